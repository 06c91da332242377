//! Splits a command line into flags with their values, and operands.

use self::CommandLineError::Mistake;
use super::Dialect;

/// Why a command line was not taken.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommandLineError {
    #[error("help was asked for")]
    Help,
    /// In the words of the Go package.
    #[error("{0}")]
    Mistake(String),
}

impl Dialect {
    /// Reads a command line without the program's name, and returns its operands. `find` returns the flag of a name,
    /// and whether it is a switch, which alone means `true`. `set` takes a value, or says what is wrong with it.
    ///
    /// # Errors
    /// The first mistake or request for help from the left.
    pub fn parse<F>(
        self,
        arguments: &[String],
        find: impl Fn(&str) -> Option<(F, bool)>,
        mut set: impl FnMut(F, &str) -> Result<(), String>,
    ) -> Result<Vec<&str>, CommandLineError> {
        let mut operands = Vec::new();
        let mut rest = arguments.iter().map(String::as_str);
        while let Some(argument) = rest.next().filter(|argument| *argument != "--") {
            if argument == "-" || !argument.starts_with('-') {
                operands.push(argument);
                match self {
                    Dialect::Standard => break,
                    Dialect::Pflag => continue,
                }
            }

            let mention = self.split(argument)?;
            let name = if self == Dialect::Pflag { &mention.name.replace('_', "-") } else { mention.name };
            let (flag, is_switch) = find(name).ok_or_else(|| self.unknown(&mention))?;

            let text = mention.value.or(is_switch.then_some("true")).or_else(|| rest.next());
            let text = text.ok_or_else(|| Mistake(format!("flag needs an argument: {}", mention.shown)))?;
            set(flag, text).map_err(|why| Mistake(format!("{}: {why}", self.invalid(name, is_switch, text))))?;
        }
        operands.extend(rest);
        Ok(operands)
    }

    /// Takes apart an argument that begins with a dash.
    fn split(self, argument: &str) -> Result<Mention<'_>, CommandLineError> {
        let long = match (argument.strip_prefix("--"), self) {
            (Some(long), _) => long,
            (None, Dialect::Standard) => &argument[1..],
            (None, Dialect::Pflag) => return Ok(Mention::shorthand(&argument[1..])),
        };
        if long.starts_with(['-', '=']) {
            return Err(Mistake(format!("bad flag syntax: {argument}")));
        }

        let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
        let dashes = if self == Dialect::Standard { "-" } else { "--" };
        Ok(Mention { name, value, shown: format!("{dashes}{name}"), is_shorthand: false })
    }

    fn unknown(self, mention: &Mention<'_>) -> CommandLineError {
        let problem = match (self, mention.name, mention.is_shorthand) {
            (_, "help", _) | (Dialect::Standard, "h", _) | (_, "h", true) => return CommandLineError::Help,
            (Dialect::Standard, ..) => "flag provided but not defined",
            (Dialect::Pflag, _, true) => "unknown shorthand flag",
            (Dialect::Pflag, _, false) => "unknown flag",
        };
        Mistake(format!("{problem}: {}", mention.shown))
    }

    fn invalid(self, name: &str, is_switch: bool, text: &str) -> String {
        match self {
            Dialect::Standard if is_switch => format!("invalid boolean value {text:?} for -{name}"),
            Dialect::Standard => format!("invalid value {text:?} for flag -{name}"),
            Dialect::Pflag if name.len() == 1 => format!("invalid argument {text:?} for \"-{name}, --{name}\" flag"),
            Dialect::Pflag => format!("invalid argument {text:?} for \"--{name}\" flag"),
        }
    }
}

/// An argument that names a flag.
struct Mention<'a> {
    name: &'a str,
    /// The value, if it is in the same argument.
    value: Option<&'a str>,
    /// How messages name it.
    shown: String,
    is_shorthand: bool,
}

impl Mention<'_> {
    /// Reads `v`, `v2` or `v=2`. Only a flag whose name is one letter has a shorthand.
    fn shorthand(text: &str) -> Mention<'_> {
        let letter = text.chars().next().unwrap_or_default();
        let (name, attached) = text.split_at(letter.len_utf8());
        let value = (!attached.is_empty()).then(|| attached.strip_prefix('=').unwrap_or(attached));
        Mention { name, value, shown: format!("{letter:?} in -{text}"), is_shorthand: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(dialect: Dialect, line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').map(String::from).collect();
        let find = |name: &str| ["v", "on", "size"].contains(&name).then(|| (name.to_owned(), name == "on"));
        let mut words = Vec::new();
        let set = |name, text: &str| {
            let value: i32 = if text == "true" { 1 } else { text.parse().map_err(|_| "bad")? };
            words.push(format!("{name}:{value}"));
            Ok(())
        };
        match dialect.parse(&arguments, find, set) {
            Ok(operands) => words.iter().map(String::as_str).chain(operands).collect::<Vec<_>>().join(" "),
            Err(CommandLineError::Help) => "help".into(),
            Err(Mistake(why)) => why,
        }
    }

    #[test]
    fn each_dialect_has_its_syntax_and_its_words() {
        for (line, standard, pflag) in [
            ("--on --size 2 -v=3 -v 4 -- --on", "on:1 size:2 v:3 v:4 --on", "on:1 size:2 v:3 v:4 --on"),
            ("a --on -", "a --on -", "on:1 a -"),
            ("-size=2", "size:2", "unknown shorthand flag: 's' in -size=2"),
            ("-v2", "flag provided but not defined: -v2", "v:2"),
            ("-é", "flag provided but not defined: -é", "unknown shorthand flag: 'é' in -é"),
            ("-=1", "bad flag syntax: -=1", "unknown shorthand flag: '=' in -=1"),
            ("---on", "bad flag syntax: ---on", "bad flag syntax: ---on"),
            ("-v", "flag needs an argument: -v", "flag needs an argument: 'v' in -v"),
            ("--size", "flag needs an argument: -size", "flag needs an argument: --size"),
            ("-v=", "invalid value \"\" for flag -v: bad", "invalid argument \"\" for \"-v, --v\" flag: bad"),
            ("--on=x", "invalid boolean value \"x\" for -on: bad", "invalid argument \"x\" for \"--on\" flag: bad"),
            ("--h", "help", "unknown flag: --h"),
            ("-help --nonsense", "help", "help"),
        ] {
            assert_eq!([Dialect::Standard, Dialect::Pflag].map(|dialect| read(dialect, line)), [standard, pflag]);
        }
    }
}
