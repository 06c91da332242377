//! How much of a request is recorded, and when.

/// How much of a request is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditLevel {
    None,
    Metadata,
    /// With the body of the request.
    Request,
    /// With both bodies.
    RequestResponse,
}

/// The moments at which a request is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditStage {
    RequestReceived,
    /// The response of a long request has begun.
    ResponseStarted,
    ResponseComplete,
    /// Takes the place of `ResponseComplete` if the handler has panicked.
    Panic,
}

impl AuditStage {
    pub fn name(self) -> &'static str {
        match self {
            AuditStage::RequestReceived => "RequestReceived",
            AuditStage::ResponseStarted => "ResponseStarted",
            AuditStage::ResponseComplete => "ResponseComplete",
            AuditStage::Panic => "Panic",
        }
    }
}
