//! The sizes of the responses to reads, as they are sent: after compression, and for a stream at its end.

use std::sync::Arc;

use http_body::Body as _;
use http_body_util::BodyExt;
use kelson_common::prometheus::{Kind, TextWriter};
use kelson_generic::metrics::Histogram;
use kelson_wire::kube::Body;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use super::metrics::RequestLabels;

/// Upper bounds in bytes, as in kube-apiserver.
const BUCKETS: &[f64] = &[1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];

/// The metric `apiserver_response_sizes`. Clones share their values.
#[derive(Clone, Default)]
pub struct ResponseSizes(Arc<Mutex<FxHashMap<RequestLabels, Histogram>>>);

impl ResponseSizes {
    /// Counts a body: at once if its size is known, and otherwise when it is dropped.
    pub fn measure(&self, labels: RequestLabels, body: Body) -> Body {
        if let Some(size) = body.size_hint().exact() {
            self.observe(labels, size);
            return body;
        }
        let mut stream = MeasuredStream { sizes: self.clone(), labels, sent: 0 };
        let counted = body.map_frame(move |frame| {
            stream.add(frame.data_ref().map_or(0, |data| data.len()));
            frame
        });
        counted.boxed_unsync()
    }

    fn observe(&self, labels: RequestLabels, size: u64) {
        self.0.lock().entry(labels).or_default().observe(BUCKETS, size as f64);
    }

    pub fn write(&self, out: &mut TextWriter<'_>) {
        // A copy, so that requests do not wait for the formatting.
        let mut all: Vec<_> = self.0.lock().clone().into_iter().collect();
        kelson_common::sort::by(&mut all, |left, right| left.0.cmp(&right.0));

        let name = "apiserver_response_sizes";
        out.describe(name, Kind::Histogram, "Bytes in the responses to reads.");
        for (labels, sizes) in &all {
            sizes.write(out, name, &labels.pairs("dry_run"), BUCKETS);
        }
    }
}

struct MeasuredStream {
    sizes: ResponseSizes,
    labels: RequestLabels,
    sent: u64,
}

impl MeasuredStream {
    fn add(&mut self, bytes: usize) {
        self.sent += bytes as u64;
    }
}

impl Drop for MeasuredStream {
    fn drop(&mut self) {
        self.sizes.observe(self.labels.clone(), self.sent);
    }
}
