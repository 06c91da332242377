//! Names of clusters, groups and months on the command line. They become segments of a path.

/// The cluster that a command is about.
#[derive(clap::Args)]
pub struct Named {
    /// Name of the cluster.
    #[arg(value_parser = parse)]
    pub name: String,
}

/// Refuses what would change the meaning of a path. The region checks the rest.
pub fn parse(name: &str) -> Result<String, String> {
    let is_plain = name.chars().all(|letter| letter.is_alphanumeric() || "-_.()".contains(letter));
    if is_plain && !name.trim_matches('.').is_empty() {
        return Ok(name.into());
    }
    Err("a name consists of letters, digits, hyphens, underscores, periods and parentheses; the last only in a group"
        .into())
}
