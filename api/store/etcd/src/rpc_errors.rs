//! gRPC errors with the codes and texts of etcd. Clients match on both.

use kelson_engine::Error as EngineError;
use kelson_engine::Outcome;
use kelson_engine::auth::Refusal;
use kelson_raft::Error as RaftError;
use tonic::{Code, Status};

/// Invalid requests.
pub(crate) const EMPTY_KEY: &str = "etcdserver: key is not provided";
pub(crate) const KEY_NOT_FOUND: &str = "etcdserver: key not found";
pub(crate) const VALUE_PROVIDED: &str = "etcdserver: value is provided";
pub(crate) const LEASE_PROVIDED: &str = "etcdserver: lease is provided";
pub(crate) const TOO_MANY_OPS: &str = "etcdserver: too many operations in txn request";
pub(crate) const DUPLICATE_KEY: &str = "etcdserver: duplicate key given in txn request";
pub(crate) const INVALID_SORT: &str = "etcdserver: invalid sort option";
pub(crate) const TOO_LARGE: &str = "etcdserver: request is too large";
/// Errors of watches.
pub(crate) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
pub(crate) const EMPTY_RANGE: &str = "mvcc: watcher range is empty";
pub(crate) const DUPLICATE_WATCH: &str = "mvcc: duplicate watch ID provided on the WatchStream";
/// Authentication and availability.
pub(crate) const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
pub(crate) const NO_LEADER: &str = "etcdserver: no leader";
pub(crate) const LEARNER: &str = "etcdserver: rpc not supported for learner";
/// Membership, versions and limits.
pub(crate) const BAD_MEMBER_URLS: &str = "etcdserver: given member URLs are invalid";
pub(crate) const DOWNGRADE_FORMAT: &str = "etcdserver: wrong downgrade target version format";
pub(crate) const DOWNGRADE_TARGET: &str = "etcdserver: invalid downgrade target version";
pub(crate) const UNKNOWN_METHOD: &str = "etcdserver: unknown method";
pub(crate) const STOPPED: &str = "etcdserver: server stopped";
pub(crate) const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

pub(crate) fn invalid(text: &str) -> Status {
    Status::invalid_argument(text)
}

/// Status of an error of the state machine.
pub(crate) fn from_engine(error: &EngineError) -> Status {
    let code = match error {
        EngineError::Compacted | EngineError::FutureRevision | EngineError::LeaseTtlTooLarge => Code::OutOfRange,
        EngineError::LeaseNotFound => Code::NotFound,
        EngineError::NoSpace => Code::ResourceExhausted,
        EngineError::LeaseExists => Code::FailedPrecondition,
        EngineError::KeyNotFound | EngineError::DuplicateKey => Code::InvalidArgument,
        EngineError::Corrupt | EngineError::Storage(_) | EngineError::Malformed(_) | EngineError::OutOfOrder { .. } => {
            Code::DataLoss
        }
        EngineError::Auth(refusal) => return from_auth(*refusal),
        // Imports answer no requests.
        EngineError::Import(_) => Code::Internal,
    };
    Status::new(code, error.to_string())
}

/// Status of an authentication error.
pub(crate) fn from_auth(refusal: Refusal) -> Status {
    let code = match refusal {
        Refusal::UserEmpty
        | Refusal::RoleEmpty
        | Refusal::AuthFailed
        | Refusal::PermissionNotGiven
        | Refusal::OldRevision
        | Refusal::InvalidManagement => Code::InvalidArgument,
        Refusal::PermissionDenied => Code::PermissionDenied,
        Refusal::RootUserNotExist
        | Refusal::RootRoleNotExist
        | Refusal::UserExists
        | Refusal::UserNotFound
        | Refusal::RoleExists
        | Refusal::RoleNotFound
        | Refusal::RoleNotGranted
        | Refusal::PermissionNotGranted
        | Refusal::NotEnabled => Code::FailedPrecondition,
    };
    Status::new(code, refusal.to_string())
}

/// Status of a failed command or read.
pub(crate) fn from_raft(error: &RaftError) -> Status {
    let code = match error {
        RaftError::Engine(error) => return from_engine(error),
        RaftError::Stopped | RaftError::NoLeader | RaftError::LeaderChanged | RaftError::Timeout => Code::Unavailable,
        RaftError::TooDeep => Code::InvalidArgument,
        RaftError::NoMember => Code::NotFound,
        RaftError::MemberExists
        | RaftError::PeerUrlExists
        | RaftError::NotALearner
        | RaftError::LearnerNotReady
        | RaftError::TooManyLearners
        | RaftError::Learner
        | RaftError::NotLeader
        | RaftError::BadTransferee => Code::FailedPrecondition,
        RaftError::Unhealthy | RaftError::TransferTimeout | RaftError::Removed | RaftError::Replaced => {
            Code::Unavailable
        }
        // etcd returns these with code Unknown.
        RaftError::TooManyRequests | RaftError::NotEnoughStarted => Code::Unknown,
        RaftError::Storage(_) => Code::DataLoss,
        RaftError::InUse(_) | RaftError::Directory { .. } | RaftError::Mismatch { .. } | RaftError::Config(_) => {
            Code::Internal
        }
    };
    Status::new(code, error.to_string())
}

/// Error for an outcome of the wrong kind, which is a bug of the engine.
pub(crate) fn mismatch(outcome: &Outcome) -> Status {
    Status::internal(format!("the state machine answered with something else: {outcome:?}"))
}

/// Error for a message that cannot be decoded.
pub(crate) fn malformed() -> Status {
    Status::internal("grpc: error unmarshalling request: proto: cannot parse invalid wire-format data")
}

/// Converts tonic's errors for unreadable messages to those of Go's gRPC library.
pub(crate) fn from_decoding(status: Status) -> Status {
    let message = status.message();
    if status.code() == Code::OutOfRange && message.contains("message length too large") {
        // The text of tonic is "found N bytes, the limit is: M bytes".
        let numbers: Vec<&str> = message.split(|c: char| !c.is_ascii_digit()).filter(|word| !word.is_empty()).collect();
        if let [found, limit] = numbers[..] {
            return Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})"));
        }
        return Status::resource_exhausted("grpc: received message larger than max");
    }
    if status.code() == Code::Internal && message.starts_with("failed to decode Protobuf message") {
        return malformed();
    }
    status
}

/// Result of a method of a gRPC service.
pub(crate) type RpcResult<T> = Result<tonic::Response<T>, Status>;
