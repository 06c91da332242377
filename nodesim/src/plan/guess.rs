//! Finds the programs whose result the simulation can only guess. Scripts report their own guesses while they run.

use crate::plan::image::{self, Entry};
use crate::plan::program::{Output, Program};
use crate::shell::program_name;
use crate::view;

/// Commands that start the server of a well-known image, beside the name of the image.
const SERVERS: [&str; 7] =
    ["httpd-foreground", "mongod", "mysqld", "pause", "rabbitmq-server", "redis-server", "valkey-server"];

/// Names what is not simulated in a container. `known` is its program, if image and command have a known one.
pub(super) fn find(container: &view::Container, known: Option<&Program>) -> Option<String> {
    let mut words = container.command.iter().chain(&container.args).map(|word| program_name(word));
    let first = container.command.first().or(container.args.first().filter(|first| !first.starts_with('-')));
    let command = first.map(|word| program_name(word));

    let is_known = match (known, command) {
        (None | Some(Program::Batch { output: Output::Line(_), .. }), _) => false,
        (Some(Program::Service { .. }), Some(command)) => {
            let repository = image::repository(&container.image);
            match program_name(&repository) {
                "agnhost" => words.all(|word| word != "connect"),
                name => name == command || SERVERS.contains(&command),
            }
        }
        (Some(_), _) => true,
    };
    if is_known {
        return None;
    }

    // Arguments may have secrets, so only the name of the program is shown.
    let has_entry_point = container.command.is_empty() && image::entry(&container.image) == Entry::Unknown;
    Some(match command.filter(|_| !has_entry_point) {
        Some(command) => format!("`{command:.64}`"),
        None => "the entry point".into(),
    })
}
