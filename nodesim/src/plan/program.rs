//! Behaviour of a container's program, derived from image and command.

use crate::Millis;
use crate::config::Timings;
use crate::plan::image::{self, Entry};
use crate::plan::network_client::has_curl_entry_point;
use crate::shell::{FileChange, Interpreter, RunEvent, Script, ScriptEnvironment, compile, program_name, sets_errexit};
use crate::view;

/// Behaviour of a program.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Program {
    /// Runs until it is stopped. Returns the exit code after SIGTERM.
    Service { lines: &'static [&'static str], on_term: i32 },
    /// Prints its output and exits with the code after some time.
    Batch { after: Millis, code: i32, output: Output },
    /// Shell script.
    Script(Script),
}

/// Output of a batch program.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Output {
    Lines(&'static [&'static str]),
    /// Digits of pi.
    Pi(u32),
    /// Single line.
    Line(Box<str>),
}

/// Exit code after SIGTERM without a signal handler.
const TERMINATED: i32 = 128 + 15;

/// Shells, which exit at once without arguments.
const SHELLS: &[&str] = &["sh", "bash", "ash", "dash", "zsh"];

impl Program {
    /// The behaviour of an unknown program: it runs forever if the pod restarts it, and otherwise succeeds.
    pub fn guessed(is_service: bool, timings: &Timings) -> Program {
        match is_service {
            true => Program::Service { lines: &[], on_term: TERMINATED },
            false => Program::Batch { after: timings.work, code: 0, output: Output::Lines(&[]) },
        }
    }

    /// Derives the behaviour of a container. `None` if its program is unknown.
    pub fn known(container: &view::Container, timings: &Timings) -> Option<Program> {
        let words = container.command.iter().chain(&container.args).map(String::as_str);
        let argv: Vec<&str> = has_curl_entry_point(container).then_some("curl").into_iter().chain(words).collect();
        let batch = |after: Millis, output| Some(Program::Batch { after, code: 0, output });
        let entry = image::entry(&container.image);
        if container.command.is_empty() {
            match (entry, argv.first()) {
                // The image of the e2e suite interprets its first argument. These three exit.
                (Entry::Service(..), Some(&("entrypoint-tester" | "mounttest" | "inclusterclient")))
                    if image::repository(&container.image).ends_with("/agnhost") =>
                {
                    return batch(timings.work, Output::Line(format!("{argv:?}").into()));
                }
                // Arguments do not change the behaviour of a server.
                (Entry::Service(lines, on_term), _) => return Some(Program::Service { lines, on_term }),
                (Entry::Shell, None) if container.stdin => {
                    return Some(Program::Service { lines: &[], on_term: TERMINATED });
                }
                (Entry::Shell, None) => return batch(1, Output::Lines(&[])),
                (Entry::Prints(lines), _) => return batch(1, Output::Lines(lines)),
                (Entry::Unknown, None) => return None,
                // The arguments of a shell image are its command. This is not so for an unknown entry point.
                (Entry::Shell, Some(_)) => {}
                (Entry::Unknown, Some(arg)) if !arg.starts_with('-') && !SHELLS.contains(&program_name(arg)) => {
                    return None;
                }
                (Entry::Unknown, Some(_)) => {}
            }
        }
        let (program, args) = argv.split_first()?;
        if SHELLS.contains(&program_name(program)) {
            let at = args.iter().position(|arg| arg.starts_with('-') && !arg.starts_with("--") && arg.ends_with('c'));
            let options = &args[..at.map_or(0, |at| at + 1)];
            let stops_early = options.iter().any(|option| sets_errexit(option));
            return match at.and_then(|at| args.get(at + 1)) {
                Some(text) if stops_early => compile(&format!("set -e\n{text}")).map(Program::Script),
                Some(text) => compile(text).map(Program::Script),
                None if args.is_empty() && !container.stdin => batch(1, Output::Lines(&[])),
                None => None,
            };
        }
        match program_name(program) {
            "perl" if let Some(digits) = args.iter().find_map(|arg| bpi(arg)) => {
                batch(timings.work.max(1), Output::Pi(digits))
            }
            "echo" | "printf" | "sleep" | "true" | "false" | "tail" | "date" | "hostname" | "seq" | "exit" | "cat"
            | "test" | "touch" | "env" | "ls" | "curl" | "wget" | "nc" | "grpc_health_probe" => {
                let quoted: Vec<String> = argv.iter().map(|arg| quote(arg)).collect();
                compile(&quoted.join(" ")).map(Program::Script)
            }
            "perl" | "python" | "python3" | "node" | "ruby" if args.iter().any(|arg| arg.starts_with('-')) => None,
            "pause" => Some(Program::Service { lines: &[], on_term: 0 }),
            // The command is the image's own server.
            _ if let Entry::Service(lines, on_term) = entry => Some(Program::Service { lines, on_term }),
            _ => None,
        }
    }

    /// Returns the result of a run, as far as it is known at the start.
    pub fn outcome(&self, environment: &dyn ScriptEnvironment) -> Outcome {
        match self {
            Program::Service { on_term, .. } => {
                Outcome { exit: None, on_term: Some(*on_term), files: Vec::new(), guess: None }
            }
            Program::Batch { after, code, .. } => {
                Outcome { exit: Some((*after, *code)), on_term: Some(TERMINATED), files: Vec::new(), guess: None }
            }
            Program::Script(script) => {
                let mut run = Interpreter::default();
                let exit = loop {
                    match run.next(script, environment, Millis::MAX, false) {
                        RunEvent::Line(..) => {}
                        RunEvent::Ended(at, code) => break Some((at, code)),
                        RunEvent::Later(_) | RunEvent::Forever => break None,
                    }
                };
                Outcome { exit, on_term: (!run.ignores_term).then_some(TERMINATED), files: run.files, guess: run.guess }
            }
        }
    }
}

/// Result of a run that is known at its start.
pub(crate) struct Outcome {
    /// Offset and exit code if the program exits by itself.
    pub exit: Option<(Millis, i32)>,
    /// Exit code after SIGTERM. `None` if the program ignores it.
    pub on_term: Option<i32>,
    /// Files that the program creates or removes.
    pub files: Vec<FileChange>,
    /// The first step of a script that is not simulated.
    pub guess: Option<String>,
}

fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// Returns the number of digits in an argument like `print bpi(2000)`.
fn bpi(argument: &str) -> Option<u32> {
    let digits = argument.split_once("bpi(")?.1.split_once(')')?.0;
    Some(digits.trim().parse().unwrap_or(100).clamp(1, 5_000))
}

/// Returns pi with this number of significant digits (spigot algorithm of Rabinowitz and Wagon).
pub(crate) fn pi(digits: u32) -> String {
    let wanted = digits as usize;
    let mut cells = vec![2u32; wanted * 10 / 3 + 16];
    let mut out: Vec<u8> = Vec::with_capacity(wanted + 8);
    // Additional digits ensure that no carry can change the last one.
    while out.len() < wanted + 6 {
        let mut carry = 0u64;
        for at in (0..cells.len()).rev() {
            let value = u64::from(cells[at]) * 10 + carry;
            let (divisor, factor) = if at == 0 { (10, 1) } else { (2 * at as u64 + 1, at as u64) };
            cells[at] = u32::try_from(value % divisor).unwrap_or(0);
            carry = if at == 0 { value / 10 } else { value / divisor * factor };
        }
        // A digit of ten is carried to the digits before it.
        if carry >= 10 {
            for digit in out.iter_mut().rev() {
                *digit += 1;
                if *digit < 10 {
                    break;
                }
                *digit = 0;
            }
        }
        out.push(u8::try_from(carry % 10).unwrap_or(0));
    }
    out.truncate(wanted);
    let mut text: String = out.iter().map(|digit| char::from(b'0' + digit)).collect();
    if text.len() > 1 {
        text.insert(1, '.');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(image: &str, command: &[&str], args: &[&str], is_service: bool) -> Program {
        let text = |list: &[&str]| list.iter().map(|arg| arg.to_string()).collect();
        let container = view::Container {
            image: image.into(),
            command: text(command),
            args: text(args),
            ..view::Container::default()
        };
        let timings = Timings::instant_ish();
        Program::known(&container, &timings).unwrap_or_else(|| Program::guessed(is_service, &timings))
    }

    #[test]
    fn images_and_commands_decide() {
        let service = |program: Program| matches!(program, Program::Service { .. });
        let batch = |program: Program| matches!(program, Program::Batch { code: 0, .. });
        assert!(service(program("nginx:1.27", &[], &[], true)));
        assert!(service(program("my/app", &[], &[], true)));
        assert!(batch(program("my/app", &[], &[], false)));
        assert!(service(program("my/app", &["/app/run"], &["--x"], true)));
        assert!(batch(program("busybox", &[], &[], true)));
        assert!(batch(program("hello-world", &[], &[], false)));
        assert!(service(program("registry.k8s.io/e2e-test-images/agnhost:2.53", &[], &["netexec"], false)));
        assert!(matches!(program("busybox", &["sh", "-c", "exit 3"], &[], true), Program::Script(_)));
        assert!(matches!(program("busybox", &[], &["/bin/sh", "-ec", "sleep 1"], true), Program::Script(_)));
        assert!(matches!(program("busybox", &["sleep"], &["3600"], true), Program::Script(_)));
        assert!(service(program("x/y", &["sh", "-c", "f() { x; }; f"], &[], true)), "what is not understood serves");
        let perl = program("perl:5.34", &["perl", "-Mbignum=bpi", "-wle", "print bpi(2000)"], &[], false);
        assert!(matches!(perl, Program::Batch { output: Output::Pi(2000), .. }));
    }

    #[test]
    fn pi_is_pi() {
        assert_eq!(pi(1), "3");
        assert_eq!(pi(50), "3.1415926535897932384626433832795028841971693993751");
        // Digits 762 to 767 are six nines, which test the carry.
        assert_eq!(&pi(800)[763..769], "999999");
    }
}
