//! Test clusters: the managed clusters of `kelson cluster create`, with settings that Azure does not have.
//!
//! These settings name programs, files and ports of the region's machine. So no request carries them: the client writes
//! them to a file in the region's data directory, and the request names that file.

mod ipv6;
mod placement;
mod profile;

pub use ipv6::Ipv6Ranges;
pub use placement::{PLACEMENT_LABEL, node_kind};
pub use placement::{Placement, PodRule};
pub use profile::{
    ComponentFlags, KindProfile, Mount, PoolProfile, PortMapping, Protocol, ProxyMode, SharedNetwork, StoreProfile,
    TestProfile,
};

/// The field of a request for a new cluster that names the file with its [`TestProfile`].
pub const PROFILE_FIELD: &str = "kelsonTestProfile";
/// The folder of these files in the region's data directory.
pub const PROFILE_FOLDER: &str = "profiles";
