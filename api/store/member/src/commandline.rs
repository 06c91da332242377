//! Flags as Go's `flag` package reads them: `-name value`, `--name=value`, `--switch`, `--switch=false`.

use kelson_common::flags::{CommandLineError as ParseError, Dialect};

use crate::flags::{self, Flag};
use crate::value::Value;

/// Flags and their values, in the order they were given; a later one of the same name wins.
pub type Given = Vec<(&'static Flag, Value)>;

/// Why a command line was not taken.
#[derive(Debug, PartialEq, Eq)]
pub enum CommandLineError {
    /// Help was asked for.
    Help,
    /// A mistake in the flags; etcd ends with status 2 and its usage.
    Usage(String),
    /// What is no flag; etcd ends with status 1.
    Invalid(String),
}

/// Reads a command line without the program's name.
pub fn parse(arguments: &[String]) -> Result<Given, CommandLineError> {
    let mut given = Given::new();
    let find = |name: &str| flags::find(name).map(|flag| (flag, flag.kind.is_switch()));
    let set = |flag: &'static Flag, text: &str| flag.kind.parse(text).map(|value| given.push((flag, value)));
    match Dialect::Standard.parse(arguments, find, set).as_deref() {
        Ok([]) => Ok(given),
        Ok([operand, ..]) => Err(CommandLineError::Invalid(format!("{operand:?} is not a valid flag"))),
        Err(ParseError::Help) => Err(CommandLineError::Help),
        Err(mistake) => Err(CommandLineError::Usage(mistake.to_string())),
    }
}

/// The arguments with the values of secret flags taken out, for the log.
pub fn without_secrets(arguments: &[String]) -> Vec<String> {
    let mut shown = Vec::with_capacity(arguments.len());
    let mut secret = false;
    for argument in arguments {
        let bare = argument.trim_start_matches('-');
        let (name, value) = bare.split_once('=').map_or((bare, None), |(name, value)| (name, Some(value)));
        let hides = argument.starts_with('-') && flags::is_secret(name);
        shown.push(match (secret, hides, value) {
            (true, ..) => "***".to_owned(),
            (false, true, Some(_)) => format!("--{name}=***"),
            _ => argument.clone(),
        });
        secret = !secret && hides && value.is_none();
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Vec<(&'static str, Value)>, CommandLineError> {
        let arguments: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        parse(&arguments).map(|given| given.into_iter().map(|(flag, value)| (flag.name, value)).collect())
    }

    #[test]
    fn reads_gos_notations() {
        let text = |text: &str| Value::Text(text.into());
        let line = "-name a --name=b=c --client-cert-auth --auto-tls=false --force 3x";
        let refused = Err(CommandLineError::Invalid("\"3x\" is not a valid flag".into()));
        assert_eq!(read(line), refused);
        assert_eq!(
            read("-name a --name=b=c --client-cert-auth --auto-tls=F --vv --heartbeat-interval 0x10 --"),
            Ok(vec![
                ("name", text("a")),
                ("name", text("b=c")),
                ("client-cert-auth", Value::Bool(true)),
                ("auto-tls", Value::Bool(false)),
                ("vv", Value::Unchanged),
                ("heartbeat-interval", Value::Number(16)),
            ])
        );
    }

    #[test]
    fn refuses_in_gos_words() {
        for (line, refusal) in [
            ("--nonsense", "flag provided but not defined: -nonsense"),
            ("--name", "flag needs an argument: -name"),
            ("---x", "bad flag syntax: ---x"),
            ("--=x", "bad flag syntax: --=x"),
            ("--client-cert-auth=maybe", "invalid boolean value \"maybe\" for -client-cert-auth: parse error"),
            ("--heartbeat-interval abc", "invalid value \"abc\" for flag -heartbeat-interval: parse error"),
        ] {
            assert_eq!(read(line), Err(CommandLineError::Usage(refusal.into())), "{line}");
        }
        assert_eq!(read("-h"), Err(CommandLineError::Help));
        assert_eq!(read("-"), Err(CommandLineError::Invalid("\"-\" is not a valid flag".into())));
        assert_eq!(read("-- --name"), Err(CommandLineError::Invalid("\"--name\" is not a valid flag".into())));
    }

    #[test]
    fn secrets_are_not_shown() {
        let line = ["--discovery-password", "hush", "--discovery-user=me:hush", "--name", "a"].map(str::to_owned);
        let shown = without_secrets(&line);
        assert_eq!(shown, ["--discovery-password", "***", "--discovery-user=***", "--name", "a"]);
    }
}
