//! Opens the outputs of the log that the flags name.

use std::path::PathBuf;

use crate::log::{self, Level, Logger, Output};
use crate::rotation::{RotatingFile, Rotation};
use crate::settings::MemberSettings;
use crate::{journal, sockets};

/// Installs the logger of the process.
///
/// # Errors
/// etcd's text for flags that do not fit together, or an output that cannot be opened.
pub fn open(settings: &MemberSettings) -> Result<(), String> {
    match settings.logger.as_str() {
        "zap" => {}
        "capnslog" => return Err("--logger=capnslog is removed in v3.5".into()),
        other => return Err(format!("unknown logger option {other:?}")),
    }
    let outputs = &settings.log_outputs;
    let is = |name: &str| outputs.iter().any(|output| output == name);
    if outputs.len() > 1 && is("default") {
        return Err("multi logoutput for \"default\" is not supported yet".into());
    }
    if outputs.len() > 1 && is("systemd/journal") {
        let shown: Vec<_> = outputs.iter().map(|output| format!("{output:?}")).collect();
        return Err(format!(
            "running with systemd/journal but other '--log-outputs' values ([{}]) are configured with 'default'; override \
             'default' value with something else",
            shown.join(" ")
        ));
    }
    let is_stream = |output: &str| matches!(output, "default" | "stderr" | "stdout");
    let rotation = if settings.log_rotation {
        let files = outputs.iter().filter(|output| !is_stream(output)).count();
        if files > 1 || files == 0 && outputs.len() <= 1 {
            return Err("--log-outputs requires a single file path when --log-rotate-config-json is defined".into());
        }
        Some(Rotation::parse(&settings.log_rotation_config)?)
    } else {
        None
    };
    let console = match settings.log_format.as_str() {
        "console" => true,
        "json" | "" => false,
        other => return Err(format!("unknown log format: {other}, supported values json, console")),
    };
    let Some(level) = Level::parse(&settings.log_level) else {
        return Err(format!("unrecognized level: {:?}", settings.log_level));
    };
    let outputs = outputs.iter().map(|output| open_output(output, rotation.as_ref())).collect::<Result<Vec<_>, _>>()?;
    log::install(Logger::new(level, console, outputs));
    if rotation.is_some_and(|rotation| rotation.compress || rotation.localtime) {
        log::warn("old log files are neither compressed nor named by local time", &[]);
    }
    Ok(())
}

fn open_output(output: &str, rotation: Option<&Rotation>) -> Result<Output, String> {
    match output {
        "default" | "" | "stderr" => Ok(Output::Stderr),
        "stdout" => Ok(Output::Stdout),
        "systemd/journal" => journal::Journal::connect()
            .map(Output::Journal)
            .map_err(|error| format!("cannot reach the journal: {}", sockets::plain(&error))),
        path => {
            let path = PathBuf::from(path);
            let opened = RotatingFile::open(&path, rotation.cloned());
            opened.map(Output::File).map_err(|error| {
                format!("couldn't open sink {:?}: open {}: {}", path, path.display(), sockets::plain(&error))
            })
        }
    }
}
