//! EventRateLimit: limits the writes of Events for the server, or for each namespace, user or object.

use std::collections::HashMap;
use std::time::Instant;

use kelson_objects::Object;
use kelson_objects::core::Event;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

use crate::config_file::{aggregate, decode_value};
use crate::token_bucket::TokenBucket;
use crate::ttl_cache::CacheKey;

const DEFAULT_CACHE_SIZE: usize = 4096;

#[derive(Clone, Copy, Debug, Deserialize)]
enum LimitType {
    Server,
    Namespace,
    User,
    SourceAndObject,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Limit {
    r#type: LimitType,
    qps: u32,
    burst: u32,
    /// Buckets that are kept. The one that was used longest ago goes first.
    #[serde(default)]
    cache_size: usize,
    #[serde(skip)]
    buckets: Mutex<HashMap<CacheKey, TokenBucket>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EventRateLimit {
    limits: Vec<Limit>,
}

/// The write of an Event.
#[derive(Clone, Copy)]
pub struct EventOrigin<'a> {
    pub namespace: &'a str,
    pub user: &'a str,
    /// In the form of the core group.
    pub event: &'a Value,
}

impl EventRateLimit {
    pub(super) fn new(document: Value) -> Result<EventRateLimit, String> {
        let plugin: Self = decode_value(document, "Configuration", &["eventratelimit.admission.k8s.io/v1alpha1"])?;
        match plugin.limits.iter().position(|limit| limit.qps == 0 || limit.burst == 0) {
            _ if plugin.limits.is_empty() => Err("limits: Invalid value: null: must not be empty".into()),
            Some(at) => Err(format!("limits[{at}]: Invalid value: 0: qps and burst must be positive")),
            None => Ok(plugin),
        }
    }

    /// Counts a write against every limit.
    ///
    /// # Errors
    /// The limits that are reached.
    pub fn admit(&self, origin: EventOrigin<'_>, now: Instant) -> Result<(), String> {
        let reached: Vec<String> = self.limits.iter().filter_map(|limit| limit.admit(origin, now).err()).collect();
        if reached.is_empty() { Ok(()) } else { Err(aggregate(&reached)) }
    }
}

impl Limit {
    fn admit(&self, origin: EventOrigin<'_>, now: Instant) -> Result<(), String> {
        let name: String = match self.r#type {
            LimitType::Server => String::new(),
            LimitType::Namespace => origin.namespace.into(),
            LimitType::User => origin.user.into(),
            LimitType::SourceAndObject => {
                let event = Event::of(origin.event);
                let source = [event.source().component(), event.source().host()];
                let object = event.involved_object();
                let object = [object.kind(), object.namespace(), object.name(), object.uid(), object.api_version()];
                source.into_iter().chain(object).collect()
            }
        };
        let key = CacheKey::of(name.as_bytes());
        let mut buckets = self.buckets.lock();
        let capacity = if self.cache_size == 0 { DEFAULT_CACHE_SIZE } else { self.cache_size };
        if buckets.len() >= capacity
            && !buckets.contains_key(&key)
            && let Some(oldest) = buckets.iter().min_by_key(|(_, bucket)| bucket.used).map(|(key, _)| *key)
        {
            buckets.remove(&oldest);
        }
        let bucket = buckets.entry(key).or_insert_with(|| TokenBucket::new(self.qps.into(), self.burst, now));
        bucket.take(now).map_err(|_| format!("limit reached on type {:?} for key {name}", self.r#type))
    }
}
