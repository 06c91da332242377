//! The background work of a region: the life cycle of its clusters, and what AKS does beside it.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::region::{Begun, Region};

impl Region {
    /// Starts the clusters, goes on with operations that an earlier process left, and drives new ones until `shutdown`.
    pub async fn run(self: Arc<Region>, begun: Begun, shutdown: CancellationToken) {
        self.run_boxed(begun, shutdown).await;
    }

    #[inline(never)]
    fn run_boxed(self: Arc<Region>, begun: Begun, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        let tasks = vec![
            self.clone().follow_clock().boxed(),
            crate::workspaces::run(self.clone()).boxed(),
            crate::load_balancer::run(self.clone()).boxed(),
            crate::volumes::run(self.clone()).boxed(),
            crate::upgrade::automatic::run(self.clone()).boxed(),
        ];
        self.fleet.clone().run(begun, tasks, shutdown).boxed()
    }
}
