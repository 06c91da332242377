//! Health checks as probes.

use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::ComposeError;
use crate::field::Field;

const KEYS: &[&str] = &["test", "interval", "timeout", "retries", "start_period", "start_interval", "disable"];

impl Converter<'_> {
    /// Adds the probes of a container. Swarm replaces an unhealthy container and sends it no requests: that is a
    /// liveness and a readiness probe. Docker's defaults are 30 s, 30 s and 3 tries.
    pub fn probes(&self, service: &Field, container: &mut Json) -> Result<(), ComposeError> {
        let Some(check) = service.get("healthcheck") else { return Ok(()) };
        check.check_keys(KEYS)?;
        let Some(test) = check.get("test").filter(|_| !matches!(check.is_on("disable"), Ok(true))) else {
            if !check.is_on("disable")? {
                self.note_at(&check, "the check of the image is not known here; write its test");
            }
            return Ok(());
        };
        let command: Vec<String> = match test.items_or_one()?.as_slice() {
            [text] if text.path == test.path => shell(text.text()?),
            [] => return Err(test.error("is empty")),
            [first, rest @ ..] => match (first.text()?, rest) {
                ("NONE", _) => return Ok(()),
                ("CMD", rest) => rest.iter().map(|word| word.text().map(str::to_owned)).collect::<Result<_, _>>()?,
                ("CMD-SHELL", [line]) => shell(line.text()?),
                _ => return Err(test.error("begins with CMD, CMD-SHELL or NONE")),
            },
        };
        let seconds = |key, default| check.get(key).map_or(Ok(default), |field| field.seconds());
        let interval = seconds("interval", 30)?.max(1);
        let timeout = seconds("timeout", 30)?.max(1);
        let retries = check.get("retries").map_or(Ok(3), |retries| retries.number::<u32>())?.max(1);
        let probe = json!({
            "exec": {"command": command},
            "periodSeconds": interval,
            "timeoutSeconds": timeout,
            "failureThreshold": retries,
        });
        let start = seconds("start_period", 0)?;
        if start > 0 {
            // Failures within the start period do not count, those behind it do.
            let mut startup = probe.clone();
            startup["failureThreshold"] = (start.div_ceil(interval) + u64::from(retries)).into();
            container["startupProbe"] = startup;
        }
        container["livenessProbe"] = probe.clone();
        container["readinessProbe"] = probe;
        Ok(())
    }
}

fn shell(line: &str) -> Vec<String> {
    ["sh", "-c", line].map(str::to_owned).to_vec()
}
