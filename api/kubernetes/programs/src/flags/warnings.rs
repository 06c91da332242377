//! The warnings that a program would log at its start, as a list.

use std::fmt::Debug;
use std::sync::mpsc::{self, Sender};

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt};

struct Collector(Sender<String>);

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() != Level::WARN {
            return;
        }
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "message" {
                let _ = self.0.send(format!("{value:?}"));
            }
        });
    }
}

/// Runs `work`, and returns what it has logged as warnings on this thread.
pub fn collect(work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<Vec<String>> {
    let (sender, warnings) = mpsc::channel();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(Collector(sender)), work)?;
    Ok(warnings.try_iter().collect())
}
