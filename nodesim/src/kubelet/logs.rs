//! `/containerLogs`: the log of a container as a stream.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use http::{Response, StatusCode, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use kelson_wire::kube::ObjectKey;

use super::messages::{Answer, PodRequest, Refusal, query};
use crate::Millis;
use crate::config::Timings;
use crate::driver::shared::SimulatorState;
use crate::logs::reader::{LogNext, LogReader};
use crate::logs::tail::{LogOptions, Tail};
use crate::node::{Mode, Node};
use crate::pod::Pod;
use crate::pod::environment::ProgramEnvironment;

/// Interval at which a followed container is checked for its end.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);
/// Size of log chunks in bytes.
const CHUNK_BYTES: usize = 16 << 10;

pub(super) fn logs(shared: &Arc<SimulatorState>, request: PodRequest<'_>) -> Answer {
    let PodRequest { http, namespace, pod: name, container } = request;
    let now = shared.clock.now();
    let options = LogOptions::parse(query(http.uri()), now).map_err(|message| (StatusCode::BAD_REQUEST, message))?;
    let reader = {
        let core = shared.core.lock();
        let found = core.agents.find(namespace, name).filter(|(_, node)| node.mode == Mode::Up);
        let (pod, node) = found
            .ok_or_else(|| (StatusCode::NOT_FOUND, format!("pod \"{name}\" not found in namespace \"{namespace}\"")))?;
        pod.log(container, options.previous, node, &core.agents.runtime.timings)?
    };
    let followed = options.follow.then(|| FollowedRun::new(shared, request, &reader));
    let stream = stream(Tail::new(reader, options), followed, shared.clock.now());
    let mut response = Response::new(StreamBody::new(stream).map_err(|never| match never {}).boxed_unsync());
    response.headers_mut().insert(header::CONTENT_TYPE, http::HeaderValue::from_static("text/plain"));
    Ok(response)
}

/// Container whose log is followed.
pub(super) struct FollowedRun {
    pub shared: Arc<SimulatorState>,
    pub key: String,
    pub container: String,
    pub started: Millis,
}

impl FollowedRun {
    pub fn new(shared: &Arc<SimulatorState>, request: PodRequest<'_>, reader: &LogReader) -> FollowedRun {
        let key = format!("{}/{}", request.namespace, request.pod);
        FollowedRun { shared: shared.clone(), key, container: request.container.into(), started: reader.started() }
    }

    /// Returns the end of the followed run. `None` while it is running.
    fn end(&self) -> Option<Millis> {
        let core = self.shared.core.lock();
        let ObjectKey { namespace, name } = ObjectKey::parse(&self.key);
        match core.agents.find(namespace, name) {
            Some((pod, _)) => pod.run_end(&self.container, self.started),
            None => Some(self.shared.clock.now()),
        }
    }
}

pub(super) fn stream(
    tail: Tail,
    followed: Option<FollowedRun>,
    now: Millis,
) -> impl Stream<Item = Result<Frame<Bytes>, Infallible>> {
    futures_util::stream::unfold((tail, followed, now), |(mut tail, followed, mut now)| async move {
        let mut chunk = String::new();
        loop {
            match tail.next(now) {
                LogNext::Line(at, line) => {
                    tail.render(at, &line, &mut chunk);
                    if chunk.len() >= CHUNK_BYTES || tail.is_full() {
                        break;
                    }
                }
                LogNext::End => break,
                LogNext::Later(at) => {
                    let Some(followed) = followed.as_ref().filter(|_| chunk.is_empty()) else { break };
                    tail.reader.end = tail.reader.end.or_else(|| followed.end());
                    if tail.reader.end.is_none() {
                        let pause = Duration::from_millis(at.saturating_sub(now).max(1)).min(FOLLOW_INTERVAL);
                        tokio::time::sleep(pause).await;
                    }
                    now = followed.shared.clock.now();
                }
            }
        }
        let frame = Frame::data(Bytes::from(chunk));
        if frame.data_ref().is_none_or(Bytes::is_empty) { None } else { Some((Ok(frame), (tail, followed, now))) }
    })
}

impl Pod {
    /// Returns the log of a container.
    pub(crate) fn log(
        &self,
        container: &str,
        previous: bool,
        node: &Node,
        timings: &Timings,
    ) -> Result<LogReader, Refusal> {
        let pod = self.object_key().name;
        let index = self.plan.containers.iter().position(|plan| &*plan.name == container);
        let index = index
            .ok_or_else(|| (StatusCode::NOT_FOUND, format!("container {container} is not valid for pod {pod}")))?;
        let run = &self.containers[index];
        let (started, end) = match (previous, run.running_since(), &run.exited, &run.last) {
            (false, Some(since), _, _) => (since, None),
            (_, None, Some(ended), _) | (false, None, None, Some(ended)) | (true, Some(_), _, Some(ended)) => {
                (ended.started, Some(ended.finished))
            }
            (true, ..) => {
                let text = format!("previous terminated container \"{container}\" in pod \"{pod}\" not found");
                return Err((StatusCode::BAD_REQUEST, text));
            }
            (false, None, None, None) => {
                let reason = run.waiting_error().unwrap_or(self.default_waiting_reason());
                let text = format!("container \"{container}\" in pod \"{pod}\" is waiting to start: {reason}");
                return Err((StatusCode::BAD_REQUEST, text));
            }
        };
        Ok(LogReader::new(ProgramEnvironment::new(self, index, started, node, timings), end))
    }

    /// Returns the end of the container run that started at `started`. `None` while it is running.
    pub(crate) fn run_end(&self, container: &str, started: Millis) -> Option<Millis> {
        let index = self.plan.containers.iter().position(|plan| &*plan.name == container)?;
        let run = &self.containers[index];
        if run.running_since() == Some(started) {
            return None;
        }
        let ended = [&run.exited, &run.last].into_iter().flatten().find(|ended| ended.started == started);
        Some(ended.map_or(started, |ended| ended.finished))
    }
}
