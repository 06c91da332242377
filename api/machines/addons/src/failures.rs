//! Pauses and reports for work that is repeated until it succeeds.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_process::redact::without_values;

/// Time after which deleted objects are created again.
const RESYNC: Duration = Duration::from_secs(300);
/// First and longest pause after a failure.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LONGEST_RETRY: Duration = Duration::from_secs(60);

/// Gets the name of a task and why it fails, or `None` when it works or has stopped.
pub type Reporter = Arc<dyn Fn(&'static str, Option<String>) + Send + Sync>;

/// The failures of consecutive runs of one task.
pub struct Failures {
    task: &'static str,
    reporter: Reporter,
    pause: Duration,
    reported: String,
}

impl Failures {
    pub fn new(task: &'static str, reporter: &Reporter) -> Failures {
        Failures { task, reporter: reporter.clone(), pause: Duration::ZERO, reported: String::new() }
    }

    /// The time until the next run. Reports a failure once, from its second time on: the objects of a new definition
    /// or namespace are often refused at first.
    pub fn pause_after(&mut self, result: Result<()>) -> Duration {
        let Err(error) = result else {
            self.pause = Duration::ZERO;
            self.reported.clear();
            (self.reporter)(self.task, None);
            return RESYNC;
        };

        let text = without_values(&format!("{error:#}"));
        if !self.pause.is_zero() && text != self.reported {
            tracing::warn!("manifests are not applied: {text}");
            (self.reporter)(self.task, Some(text.clone()));
            self.reported = text;
        }
        self.pause = (2 * self.pause).clamp(FIRST_RETRY, LONGEST_RETRY);
        self.pause
    }
}

impl Drop for Failures {
    /// The next leader reports the task.
    fn drop(&mut self) {
        (self.reporter)(self.task, None);
    }
}
