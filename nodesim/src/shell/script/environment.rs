//! What a script can find out about its container.

use crate::Millis;
use crate::plan::client_call::FailedCall;

/// Environment of a script. The defaults are those of a script that knows nothing about its container.
pub(crate) trait ScriptEnvironment {
    /// Returns the value of an environment variable.
    fn variable(&self, _name: &str) -> Option<String> {
        None
    }
    /// Returns the wall clock time at the start of the run.
    fn started(&self) -> Millis {
        0
    }
    /// Returns the host name.
    fn hostname(&self) -> String {
        String::new()
    }
    /// Whether an unknown program at the end of the script runs forever.
    fn is_service(&self) -> bool {
        false
    }
    /// Returns the run time of other unknown programs.
    fn work(&self) -> Millis {
        0
    }
    /// Returns all environment variables.
    fn variables(&self) -> Vec<(String, String)> {
        Vec::new()
    }
    /// Returns a file of a mounted volume.
    fn read_file(&self, _path: &str) -> Option<String> {
        None
    }
    /// Returns the names in a directory of a mounted volume. `None` if there is none at this path.
    fn directory(&self, _path: &str) -> Option<Vec<String>> {
        None
    }
    /// Returns the result of a command at an offset from the start, if it is a network client that is known to fail.
    fn failed_call(&self, _name: &str, _args: &[String], _offset: Millis) -> Option<FailedCall> {
        None
    }
    /// Whether earlier runs left a file. `None` if it is not on a writable volume.
    fn was_written(&self, _path: &str) -> Option<bool> {
        None
    }
}
