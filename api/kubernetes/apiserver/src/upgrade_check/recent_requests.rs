//! A bounded record of the successful requests that the next version may treat differently.
//!
//! Nothing is parsed before a check asks for it. Reads, statuses, bindings, Leases and Events, which are most requests,
//! reach neither the lock nor the allocator unless their API is about to be removed.
//!
//! Invariants: the samples have at most [`MAX_BYTES`]; each recorded request is counted in a sample or as dropped; a
//! source that floods takes samples only from sources with more bytes than it has.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use http::header;
use kelson_kinds::features::FeatureGates;
use parking_lot::Mutex;

use crate::Config;
use crate::registry::Resource;
use crate::request::{ApiRequest, negotiation};

const MAX_SOURCES: usize = 512;
/// Different requests that are kept of one source.
const MAX_SAMPLES: usize = 64;
const MAX_BYTES: usize = 4 << 20;
/// Largest sample, in bytes.
const MAX_SAMPLE_BYTES: usize = 256 << 10;
/// Characters that are kept of a user's name and of an agent.
const MAX_NAME: usize = 200;
/// Resources whose bodies are not kept, because they are frequent or confidential.
const UNRECORDED: [&str; 4] = ["configmaps", "events", "leases", "secrets"];

/// A client with one verb on one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RequestSource {
    pub user: String,
    pub user_agent: String,
    pub verb: &'static str,
    pub api_version: &'static str,
    pub plural: String,
}

/// What a request has sent. It is empty for a removed API.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RequestContent {
    pub namespace: String,
    pub name: String,
    pub media_type: String,
    pub body: Bytes,
}

/// Equal requests of one source.
#[derive(Clone)]
pub(super) struct RequestSample {
    pub content: Arc<RequestContent>,
    pub count: u64,
    pub last_seen: SystemTime,
}

#[derive(Clone, Default)]
pub(super) struct SourceSamples {
    /// The least recent one comes first.
    pub samples: VecDeque<RequestSample>,
    bytes: usize,
    /// Number of the source's last request. The order does not depend on the clock.
    last_request: u64,
}

#[derive(Clone, Default)]
pub(super) struct RequestRecord {
    pub sources: BTreeMap<RequestSource, SourceSamples>,
    /// Requests whose samples are gone.
    pub dropped: u64,
    requests: u64,
    bytes: usize,
}

/// The record of one API server since its start.
pub(crate) struct RecentRequests {
    next_minor: u32,
    record: Mutex<RequestRecord>,
}

impl RecentRequests {
    /// `None` if there is no next version.
    pub fn new(config: &Config) -> Option<RecentRequests> {
        let next_minor = config.features.emulated_minor() + 1;
        (next_minor <= FeatureGates::NEWEST_MINOR).then(|| RecentRequests { next_minor, record: Mutex::default() })
    }

    pub fn record(&self, request: &ApiRequest<'_>) {
        let target = &request.target;
        let resource = &target.served.resource;
        let headers = &request.parts.headers;
        let writes_object = target.subresource.is_none() && matches!(request.verb, "create" | "update" | "patch");
        let content = if self.is_removed(resource) {
            RequestContent::default()
        } else if writes_object && has_recorded_bodies(resource) {
            RequestContent {
                namespace: target.namespace.clone(),
                name: target.name.clone(),
                media_type: negotiation::content_type(headers).into(),
                // The body itself may keep a larger buffer of its connection alive.
                body: Bytes::copy_from_slice(request.body),
            }
        } else {
            return;
        };

        let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        let source = RequestSource {
            user: request.user.name.chars().take(MAX_NAME).collect(),
            user_agent: agent.chars().take_while(|letter| *letter != ' ').take(MAX_NAME).collect(),
            verb: request.verb,
            api_version: resource.strategy.api_version,
            plural: resource.plural.clone(),
        };
        self.record.lock().add(source, content);
    }

    /// Whether the next version lacks this version of a resource.
    pub(super) fn is_removed(&self, resource: &Resource) -> bool {
        resource.strategy.beta.is_some() && !resource.strategy.exists_in(self.next_minor)
    }

    pub(super) fn snapshot(&self) -> RequestRecord {
        self.record.lock().clone()
    }
}

fn has_recorded_bodies(resource: &Resource) -> bool {
    resource.codec.is_none() && !resource.unstored && !UNRECORDED.contains(&resource.plural.as_str())
}

impl RequestContent {
    fn size(&self) -> usize {
        size_of::<Self>() + self.namespace.len() + self.name.len() + self.media_type.len() + self.body.len()
    }
}

impl SourceSamples {
    fn pop_oldest(&mut self) -> Option<RequestSample> {
        self.samples.pop_front().inspect(|sample| self.bytes -= sample.content.size())
    }
}

impl RequestRecord {
    fn add(&mut self, source: RequestSource, content: RequestContent) {
        self.requests += 1;
        if content.size() > MAX_SAMPLE_BYTES {
            self.dropped += 1;
            return;
        }

        let own = self.sources.entry(source).or_default();
        let equal = own.samples.iter().position(|sample| *sample.content == content);
        let earlier = equal.and_then(|at| own.samples.remove(at)).map_or(0, |sample| sample.count);
        if equal.is_none() {
            own.bytes += content.size();
            self.bytes += content.size();
        }
        own.last_request = self.requests;
        let sample = RequestSample { content: content.into(), count: earlier + 1, last_seen: SystemTime::now() };
        own.samples.push_back(sample);

        if own.samples.len() > MAX_SAMPLES {
            let oldest = own.pop_oldest();
            self.count_dropped(oldest);
        }
        self.make_room();
    }

    fn make_room(&mut self) {
        if self.sources.len() > MAX_SOURCES {
            let idle = self.sources.iter().min_by_key(|(_, own)| own.last_request).map(|(source, _)| source.clone());
            let removed = idle.and_then(|source| self.sources.remove(&source)).unwrap_or_default();
            self.count_dropped(removed.samples);
        }
        while self.bytes > MAX_BYTES {
            let oldest = self.sources.values_mut().max_by_key(|own| own.bytes).and_then(SourceSamples::pop_oldest);
            self.count_dropped(oldest);
        }
    }

    fn count_dropped(&mut self, samples: impl IntoIterator<Item = RequestSample>) {
        for sample in samples {
            self.bytes -= sample.content.size();
            self.dropped += sample.count;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    static BODY: [u8; MAX_SAMPLE_BYTES] = [0; MAX_SAMPLE_BYTES];

    fn source(number: usize) -> RequestSource {
        RequestSource { user: number.to_string(), ..RequestSource::default() }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn the_record_is_bounded_counts_each_request_and_keeps_a_quiet_client(
            clients in prop::sample::select(vec![1, 20, 4 * MAX_SOURCES]),
            shift in prop::sample::select(vec![0, 8]),
            requests in prop::collection::vec((any::<usize>(), 0..=128_usize), 1000),
        ) {
            let mut record = RequestRecord::default();
            record.add(source(clients), RequestContent::default());
            for (client, size) in &requests {
                let body = Bytes::from_static(&BODY[..(size * MAX_SAMPLE_BYTES / 128) >> shift]);
                record.add(source(client % clients), RequestContent { body, ..RequestContent::default() });
            }

            let samples = || record.sources.values().flat_map(|own| &own.samples);
            assert_eq!(samples().map(|sample| sample.content.size()).sum::<usize>(), record.bytes);
            assert!(record.bytes <= MAX_BYTES && record.sources.len() <= MAX_SOURCES);
            assert!(record.sources.values().all(|own| own.samples.len() <= MAX_SAMPLES));
            assert_eq!(samples().map(|sample| sample.count).sum::<u64>() + record.dropped, 1001);
            assert!(clients >= MAX_SOURCES || record.sources[&source(clients)].samples.len() == 1);
        }
    }
}
