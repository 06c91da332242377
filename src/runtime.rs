//! The runtime of the controllers and the scheduler as processes of their own.

use tokio::runtime::{Builder, Runtime};

/// Cores for each thread. The API server spends about four times the CPU of its busiest client.
const CORES_PER_THREAD: usize = 4;

/// A single thread serves a request without waking another, and sends the requests of one round with one write.
/// `TOKIO_WORKER_THREADS` sets another number.
pub fn for_clients() -> std::io::Result<Runtime> {
    if std::env::var_os("TOKIO_WORKER_THREADS").is_some() {
        return Builder::new_multi_thread().enable_all().build();
    }
    match std::thread::available_parallelism().map_or(1, usize::from).div_ceil(CORES_PER_THREAD) {
        1 => {
            kelson_wire::http2::connection::combine_writes();
            Builder::new_current_thread().enable_all().build()
        }
        threads => Builder::new_multi_thread().worker_threads(threads).enable_all().build(),
    }
}
