//! The setting that decides from which size on a state keeps its values in segments.

use kelson_engine::RocksBackend;

use crate::Error;

/// A variable and no flag, so that it reaches the store within each command.
const VARIABLE: &str = "KELSON_STORE_SEGMENTS_FROM";

/// Size of a store in bytes; `None` for the default.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentThreshold(Option<u64>);

impl SegmentThreshold {
    pub(crate) fn from_environment() -> Result<SegmentThreshold, Error> {
        let value = std::env::var_os(VARIABLE).unwrap_or_default();
        let invalid = |_| Error::Config(format!("{VARIABLE} is {value:?}: set it to a number of bytes, or to never"));
        match value.to_string_lossy().trim() {
            "" => Ok(SegmentThreshold(None)),
            "never" => Ok(SegmentThreshold(Some(u64::MAX))),
            bytes => bytes.parse().map(Some).map(SegmentThreshold).map_err(invalid),
        }
    }

    pub(crate) fn apply(self, backend: RocksBackend) -> RocksBackend {
        match self.0 {
            Some(bytes) => backend.with_segments_from(bytes),
            None => backend,
        }
    }
}
