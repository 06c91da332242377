//! Readiness of `kelson scheduler`, and the server of `--metrics-listen`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use http::{Request, Response, StatusCode};
use kelson_common::tasks::Tasks;
use kelson_process::{listen, status};
use kelson_scheduler::{Metrics, Requirements};
use kelson_wire::kube::{Body, Client, full};
use kelson_wire::serve::{ConnectionLimits, ResponseFuture};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::standalone::with_program_metrics;

/// Time between two checks of all requirements. One takes about 60 small requests with the plugin `Queues`.
const FULL_CHECK_PERIOD: Duration = Duration::from_secs(30);
/// Time between two checks of the requirements that are not met.
const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// Whether a scheduler places pods, or could do so as the leader.
#[derive(Clone)]
pub struct SchedulerStatus {
    metrics: Arc<Metrics>,
    is_candidate: bool,
    problems: watch::Receiver<Vec<String>>,
}

impl SchedulerStatus {
    /// Starts to check the requirements, as one of `tasks`. Each new problem is logged.
    pub fn start(
        client: Client,
        requirements: Requirements,
        metrics: Arc<Metrics>,
        is_candidate: bool,
        tasks: &mut Tasks,
    ) -> SchedulerStatus {
        let (published, problems) = watch::channel(vec!["the rights of the scheduler are not checked yet".into()]);
        let token = tasks.token();
        tasks.start("readiness", async move {
            token.run_until_cancelled(check_forever(client, requirements, published)).await;
            anyhow::Ok(())
        });
        SchedulerStatus { metrics, is_candidate, problems }
    }

    /// Serves metrics and health as one of `tasks`, and prints the URL. Only `/readyz` reports problems, because a
    /// restart after a failure of `/healthz` or `/livez` would not solve them.
    pub fn serve(self, address: SocketAddr, tasks: &mut Tasks) -> Result<()> {
        let listener = listen::on(address, "--metrics-listen")?;
        println!("metrics on http://{}/metrics", listener.local_addr()?);
        let handle = move |stream, client| self.clone().connection(stream, client);
        tasks.start("metrics", status::accept(listener, tasks.token(), handle));
        Ok(())
    }

    fn problem(&self) -> Option<String> {
        let problems = self.problems.borrow();
        if !problems.is_empty() {
            return Some(problems.join("\n"));
        }
        (!self.metrics.is_ready(self.is_candidate)).then(|| "the scheduler has not read the cluster yet".into())
    }

    async fn connection(self, stream: TcpStream, client: status::Client) {
        let metrics = self.metrics.clone();
        let page: status::Metrics = Arc::new(move || with_program_metrics(metrics.text()));
        let service = move |request: Request<Body>| -> ResponseFuture {
            let (request, _) = request.into_parts();
            if request.uri.path() == "/readyz"
                && let Some(problem) = self.problem()
            {
                let mut response = Response::new(full(format!("{problem}\n")));
                *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                return Box::pin(std::future::ready(response));
            }
            let client = client.clone();
            let page = page.clone();
            Box::pin(async move { client.answer(&request.method, request.uri.path(), &page).await })
        };

        ConnectionLimits::default().serve_http1(stream, service, CancellationToken::new()).await;
    }
}

async fn check_forever(client: Client, mut requirements: Requirements, published: watch::Sender<Vec<String>>) {
    let mut last_full_check = Instant::now();
    loop {
        let problems = requirements.check(&client).await;
        let earlier = published.send_replace(problems.clone());
        for problem in problems.iter().filter(|problem| !earlier.contains(problem)) {
            tracing::warn!("not ready: {problem}");
        }
        if problems.is_empty() && !earlier.is_empty() {
            tracing::info!("the cluster has all that the scheduler needs");
        }

        tokio::time::sleep(if problems.is_empty() { FULL_CHECK_PERIOD } else { RETRY_PERIOD }).await;
        if last_full_check.elapsed() >= FULL_CHECK_PERIOD {
            requirements.reset();
            last_full_check = Instant::now();
        }
    }
}
