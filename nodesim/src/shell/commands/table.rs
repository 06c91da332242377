//! The table of all commands.

use super::filters::{self, FilterFunction};
use super::print::{self, PrintFunction};
use crate::plan::client_call::{curl_output, wget_output};

/// What a command does.
#[derive(Clone, Copy)]
pub(crate) enum CommandKind {
    /// Prints text that depends only on the arguments and the process.
    Print(PrintFunction),
    /// Transforms standard input or files.
    Filter(FilterFunction),
    /// Has no effect in the simulation, and exits with this code.
    Status(i32),
    /// Reads or changes the state of the shell.
    Builtin(Builtin),
    /// Reads or changes files.
    File,
    Tar,
    /// Prints the response to a request, given whether there is one. `kubectl exec` does not have it.
    HttpClient(fn(&[String], bool) -> String),
    /// Creates a link. `kubectl exec` does not have it, because its file system has no links.
    Link,
}

/// Command that needs the state of the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Builtin {
    Break,
    ChangeDirectory,
    Continue,
    /// Replaces the shell with the command in its arguments.
    Exec,
    Exit,
    Export,
    Read,
    /// Starts another shell.
    Shell,
    Shift,
    Sleep,
    Test,
    Trap,
    Unset,
    Wait,
    Which,
    /// Runs the command in its arguments.
    Wrapper,
}

impl CommandKind {
    /// Returns the command with this name, which has no directory.
    pub fn find(name: &str) -> Option<CommandKind> {
        Some(match name {
            "basename" => CommandKind::Print(print::basename),
            "date" => CommandKind::Print(print::date),
            "dirname" => CommandKind::Print(print::dirname),
            "echo" => CommandKind::Print(print::echo),
            "env" => CommandKind::Print(print::env),
            "expr" => CommandKind::Print(print::expr),
            "hostname" => CommandKind::Print(print::hostname),
            "id" => CommandKind::Print(print::id),
            "printenv" => CommandKind::Print(print::printenv),
            "printf" => CommandKind::Print(print::printf),
            "ps" => CommandKind::Print(print::ps),
            "pwd" => CommandKind::Print(print::pwd),
            "seq" => CommandKind::Print(print::seq),
            "uname" => CommandKind::Print(print::uname),
            "whoami" => CommandKind::Print(print::whoami),

            "awk" => CommandKind::Filter(filters::awk),
            "cut" => CommandKind::Filter(filters::cut),
            "grep" | "egrep" => CommandKind::Filter(filters::grep),
            "head" => CommandKind::Filter(filters::head),
            "sort" => CommandKind::Filter(filters::sort),
            "tail" => CommandKind::Filter(filters::tail),
            "tr" => CommandKind::Filter(filters::tr),
            "uniq" => CommandKind::Filter(filters::uniq),
            "wc" => CommandKind::Filter(filters::wc),

            "true" | ":" | "alias" | "chown" | "kill" | "set" | "stty" | "sync" | "ulimit" | "umask" => {
                CommandKind::Status(0)
            }
            "false" => CommandKind::Status(1),

            "break" => CommandKind::Builtin(Builtin::Break),
            "cd" => CommandKind::Builtin(Builtin::ChangeDirectory),
            "command" | "nohup" | "time" => CommandKind::Builtin(Builtin::Wrapper),
            "continue" => CommandKind::Builtin(Builtin::Continue),
            "exec" => CommandKind::Builtin(Builtin::Exec),
            "exit" | "return" => CommandKind::Builtin(Builtin::Exit),
            "export" | "local" | "readonly" => CommandKind::Builtin(Builtin::Export),
            "read" => CommandKind::Builtin(Builtin::Read),
            "sh" | "ash" | "bash" | "dash" => CommandKind::Builtin(Builtin::Shell),
            "shift" => CommandKind::Builtin(Builtin::Shift),
            "sleep" => CommandKind::Builtin(Builtin::Sleep),
            "test" | "[" | "[[" => CommandKind::Builtin(Builtin::Test),
            "trap" => CommandKind::Builtin(Builtin::Trap),
            "unset" => CommandKind::Builtin(Builtin::Unset),
            "wait" => CommandKind::Builtin(Builtin::Wait),
            "which" => CommandKind::Builtin(Builtin::Which),

            "cat" | "chmod" | "cp" | "find" | "ls" | "mkdir" | "mv" | "rm" | "rmdir" | "tee" | "touch" => {
                CommandKind::File
            }
            "tar" => CommandKind::Tar,
            "ln" => CommandKind::Link,

            "curl" => CommandKind::HttpClient(curl_output),
            "wget" => CommandKind::HttpClient(wget_output),
            _ => return None,
        })
    }
}

/// Returns the code of `exit` with these arguments. `status` is the exit code of the command before.
pub(crate) fn exit_code(args: &[String], status: i32) -> i32 {
    args.first().map_or(status, |code| code.parse().unwrap_or(2) & 255)
}
