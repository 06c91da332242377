//! The long-running tasks of a process: started, watched, and stopped in order.

use std::error::Error;
use std::fmt;
use std::pin::Pin;

use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

type BoxError = Box<dyn Error + Send + Sync>;

/// The name and the result of a task.
type Outcome = (&'static str, Result<(), BoxError>);

/// Why a task ended. The format `{:#}` appends all causes.
#[derive(Debug)]
pub enum TaskError {
    /// The task of this name returned before it was asked to stop.
    Ended(&'static str),
    /// The task returned an error.
    Failed {
        /// Name of the task.
        name: &'static str,
        /// Its error.
        source: BoxError,
    },
    /// A task panicked.
    Panicked(JoinError),
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TaskError::Ended(name) => write!(f, "{name} ended unexpectedly")?,
            TaskError::Failed { name, .. } => f.write_str(name)?,
            TaskError::Panicked(panic) => write!(f, "{panic}")?,
        }
        if f.alternate() {
            for cause in std::iter::successors(self.source(), |&cause| cause.source()) {
                write!(f, ": {cause}")?;
            }
        }
        Ok(())
    }
}

impl Error for TaskError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            TaskError::Failed { source, .. } => Some(&**source),
            TaskError::Ended(_) | TaskError::Panicked(_) => None,
        }
    }
}

/// Tasks that stop together. The first one that fails stops the process.
#[derive(Default)]
pub struct Tasks {
    running: JoinSet<Outcome>,
    stop: CancellationToken,
}

impl Tasks {
    /// Cancelled when these tasks are to stop.
    pub fn token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Spawns a task. Errors begin with its name.
    pub fn start<E>(&mut self, name: &'static str, task: impl Future<Output = Result<(), E>> + Send + 'static)
    where
        E: Into<BoxError> + 'static,
    {
        self.spawn(Box::pin(async move { (name, task.await.map_err(Into::into)) }));
    }

    /// Takes a boxed future, so that tokio's code for a task is compiled once.
    fn spawn(&mut self, task: Pin<Box<dyn Future<Output = Outcome> + Send>>) {
        self.running.spawn(task);
    }

    /// Waits until a task ends by itself, which is a failure.
    pub async fn failed(&mut self) -> TaskError {
        match self.running.join_next().await {
            Some(Ok((name, Ok(())))) => TaskError::Ended(name),
            Some(Ok((name, Err(source)))) => TaskError::Failed { name, source },
            Some(Err(panic)) => TaskError::Panicked(panic),
            None => std::future::pending().await,
        }
    }

    /// Stops all tasks and waits for them.
    ///
    /// # Errors
    /// The first error that a task returns.
    pub async fn stop(mut self) -> Result<(), TaskError> {
        self.stop.cancel();
        let mut first = Ok(());
        while let Some(ended) = self.running.join_next().await {
            let ended = match ended {
                Ok((name, result)) => result.map_err(|source| TaskError::Failed { name, source }),
                Err(panic) => Err(TaskError::Panicked(panic)),
            };
            first = first.and(ended);
        }
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failure_names_its_task_and_stopping_waits() {
        let mut tasks = Tasks::default();
        tasks.start("scheduler", async { Err(std::io::Error::other("no quorum")) });
        assert_eq!(format!("{:#}", tasks.failed().await), "scheduler: no quorum");
        let token = tasks.token();
        tasks.start("store", async move {
            token.cancelled().await;
            Ok::<_, std::io::Error>(())
        });
        tasks.stop().await.unwrap();
    }
}
