//! What the next minor version of Kubernetes would refuse or change in stored objects and recent requests.
//!
//! Each object passes the decoding, defaults and rules of both versions, and the results are compared. So a new version
//! needs no list of its differences here. The check writes nothing, and calls no webhook.

mod comparison;
mod outcome;
mod recent_requests;
mod report;

pub(crate) use comparison::VersionComparison;
pub(crate) use recent_requests::RecentRequests;
pub use report::{Finding, FindingEffect, OBJECTS_PATH, ObjectFinding, REQUESTS_PATH, RequestFinding, UpgradeReport};
