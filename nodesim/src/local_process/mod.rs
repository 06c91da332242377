//! The connection between a simulated kubelet and a local process that plays one of its containers (`kelson run`).
//!
//! The client upgrades a request for `pods/exec` to SPDY, so it needs the right that already gives access to the
//! container's token, Secrets and ports. Then the kubelet opens all streams. The first has a line of JSON for each
//! change of the container's setup, and each further one is a connection to a port. The route is this connection: it
//! is stored nowhere, has no address, and ends when either side does.

mod client;
pub(crate) mod protocol;

pub use client::{AttachError, PodConnection, PortRequest, SetupStream};
pub use protocol::{ContainerSetup, MountedFile, MountedVolume, SetupEvent, VolumeMount};
