//! Creates the selected controllers, and starts each one when its caches are complete.

use std::sync::Arc;

use kelson_wire::kube::Client;
use kelson_wire::kube::informer::Startable;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::context::ControllerContext;
use crate::controller::{AnyController, Controller, start};
use crate::error::Error;
use crate::names::ControllerName;

/// Number of workers of most controllers.
pub(crate) const WORKERS: usize = 5;

/// The informers that a controller reads, directly or through an index.
pub(crate) type Informers = Vec<Arc<dyn Startable>>;

/// Returns some informers of a context as [`Informers`].
macro_rules! reads {
    ($context:ident: $($informer:ident)*) => {
        vec![$($context.$informer.clone() as std::sync::Arc<dyn kelson_wire::kube::informer::Startable>),*]
    };
}
pub(crate) use reads;

/// Starts the tasks of one controller.
pub(crate) type Starter = Box<dyn FnOnce(&mut JoinSet<()>, &CancellationToken) + Send>;

/// A controller that has not started yet.
pub(crate) struct Waiting {
    /// Its caches. It must not work before they are complete. A resource that cannot be listed, for example because of
    /// an undecodable object, holds back only the controllers that read it.
    informers: Informers,
    starter: Starter,
}

impl Waiting {
    pub(crate) fn new(informers: Informers, starter: Starter) -> Waiting {
        Waiting { informers, starter }
    }

    pub(crate) async fn run(self, shutdown: CancellationToken) -> Result<(), Error> {
        for informer in &self.informers {
            if shutdown.run_until_cancelled(informer.synced()).await.is_none() {
                return Ok(());
            }
        }
        let mut tasks = JoinSet::new();
        (self.starter)(&mut tasks, &shutdown);
        join(tasks).await
    }
}

/// Waits for all tasks.
pub(crate) async fn join(mut tasks: JoinSet<()>) -> Result<(), Error> {
    while let Some(ended) = tasks.join_next().await {
        ended?;
    }
    Ok(())
}

/// The controllers that were created so far.
pub(crate) struct Startup<'a> {
    /// Context with the client of the manager.
    pub shared: Arc<ControllerContext>,
    /// Returns the client of a service account.
    pub connect: &'a dyn Fn(&'static str) -> Client,
    pub waiting: Vec<Waiting>,
}

impl Startup<'_> {
    /// Returns the context of a controller, with its own client. `None` if the controller is not selected.
    pub(crate) fn context(&self, name: &str) -> Option<Arc<ControllerContext>> {
        let controller = ControllerName::find(name);
        debug_assert!(controller.is_some(), "{name} is not in the table");
        let selected = controller.filter(|controller| controller.is_selected(&self.shared.config.controllers))?;
        Some(self.shared.with_client((self.connect)(selected.account)))
    }

    /// Returns the number of workers of a controller.
    pub(crate) fn workers(&self, name: &str, default: usize) -> usize {
        self.shared.config.workers.get(name).copied().unwrap_or(default)
    }

    /// Creates a controller with a work queue if it is selected.
    pub(crate) fn add<C: Controller>(
        &mut self,
        name: &str,
        informers: Informers,
        create: impl FnOnce(&Arc<ControllerContext>) -> Arc<C>,
    ) {
        if let Some(context) = self.context(name) {
            self.add_workers(name, informers, create(&context));
        }
    }

    /// Adds a controller with a work queue.
    pub(crate) fn add_workers(&mut self, name: &str, informers: Informers, controller: Arc<dyn AnyController>) {
        let workers = self.workers(name, WORKERS);
        self.add_tasks(informers, move |tasks, shutdown| start(controller, workers, tasks, shutdown));
    }

    /// Adds the tasks of a controller. They also wait for the informers that it has just requested.
    pub(crate) fn add_tasks(
        &mut self,
        mut informers: Informers,
        starter: impl FnOnce(&mut JoinSet<()>, &CancellationToken) + Send + 'static,
    ) {
        informers.extend(self.shared.take_requested());
        self.waiting.push(Waiting::new(informers, Box::new(starter)));
    }
}
