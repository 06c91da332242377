//! The check of a command line, without a start.

use crate::commandline::{self, CommandLineError};
use crate::settings::MemberSettings;
use crate::validate;

/// Returns the names of the flags that have no effect here.
///
/// # Errors
/// The text with which a start would refuse the flags.
pub fn check_flags(arguments: &[String]) -> Result<Vec<&'static str>, String> {
    let given = commandline::parse(arguments).map_err(|mistake| match mistake {
        CommandLineError::Help => "--help starts no member".to_owned(),
        CommandLineError::Usage(why) | CommandLineError::Invalid(why) => why,
    })?;
    let mut settings = MemberSettings::initial();
    for (flag, value) in given {
        settings.set(flag, value);
    }
    validate::check(&settings)?;
    Ok(settings.without_effect.into_iter().collect())
}
