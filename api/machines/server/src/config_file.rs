//! The configuration file of a server: YAML whose keys are the names of flags, as in k3s.

use anyhow::{Result, bail, ensure};
use serde_json::Value;

/// One key of the file.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// Name of the flag, without dashes before it.
    pub flag: String,
    /// The arguments that stand for it: none for `false`, one for each item of a list.
    pub arguments: Vec<String>,
}

/// Reads the text of a file.
///
/// # Errors
/// If it is no mapping of keys to scalars or lists of them. Errors do not quote values, which may be secret.
pub fn parse(text: &[u8]) -> Result<Vec<Setting>> {
    let converted = kelson_common::yaml::to_json(text)?;
    ensure!(converted.duplicates.is_empty(), "{}", converted.duplicates.join(", "));
    let fields = match converted.value {
        Value::Null => return Ok(Vec::new()),
        Value::Object(fields) => fields,
        _ => bail!("expected lines such as `name: first`"),
    };
    let setting = |(flag, value): (String, Value)| {
        let argument = |value: &Value| match value {
            Value::String(text) => Ok(format!("--{flag}={text}")),
            Value::Number(number) => Ok(format!("--{flag}={number}")),
            _ => bail!("{flag}: expected a text, a number, true, false, or a list of texts"),
        };
        let arguments = match &value {
            Value::Bool(true) => vec![format!("--{flag}")],
            Value::Bool(false) => Vec::new(),
            Value::Array(items) => items.iter().map(argument).collect::<Result<_>>()?,
            scalar => vec![argument(scalar)?],
        };
        Ok(Setting { flag, arguments })
    };
    fields.into_iter().map(setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_become_flags() {
        let settings = parse(b"api-port: 7443\nno-node: true\nother: false\ntls-san: [a, -b]\n").unwrap();
        let arguments: Vec<String> = settings.into_iter().flat_map(|setting| setting.arguments).collect();
        assert_eq!(arguments, ["--api-port=7443", "--no-node", "--tls-san=a", "--tls-san=-b"]);
        assert_eq!(parse(b"# nothing\n").unwrap(), []);
        for wrong in ["- a", "a: {b: c}", "a:", "a: 1\na: 2", "a: [[1]]"] {
            assert!(parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
