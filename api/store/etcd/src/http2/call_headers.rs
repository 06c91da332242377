//! Reads the headers of KV calls in one pass.

use http::HeaderValue;
use tokio::time::Instant;

use super::request_headers::HeaderFields;
use crate::auth::Caller;
use crate::grpc::deadline;
use crate::tls::PeerCertificates;

/// Methods that bypass tonic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KvMethod {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
}

impl KvMethod {
    /// The method of a request; `None` if tonic has to handle it.
    pub(super) fn of(http_method: &[u8], path: &[u8]) -> Option<Self> {
        let method = match path.strip_prefix(b"/etcdserverpb.KV/")? {
            b"Range" => KvMethod::Range,
            b"Put" => KvMethod::Put,
            b"DeleteRange" => KvMethod::DeleteRange,
            b"Txn" => KvMethod::Txn,
            b"Compact" => KvMethod::Compact,
            _ => return None,
        };
        (http_method == b"POST").then_some(method)
    }

    /// Index in [`crate::methods::METHODS`].
    pub(super) const fn method_index(self) -> usize {
        match self {
            KvMethod::Range => 0,
            KvMethod::Put => 2,
            KvMethod::DeleteRange => 3,
            KvMethod::Txn => 4,
            KvMethod::Compact => 5,
        }
    }
}

/// Headers of a call.
#[derive(Debug, Default)]
pub(super) struct CallHeaders {
    pub(super) caller: Caller,
    /// Fails the call while there is no leader.
    pub(super) needs_leader: bool,
    pub(super) deadline: Option<Instant>,
}

impl CallHeaders {
    /// Returns `None` for calls that tonic has to handle or refuse: not gRPC, compressed, or with a malformed timeout.
    pub(super) fn read(fields: &HeaderFields, peer: Option<&PeerCertificates>) -> Option<Self> {
        let mut head = CallHeaders::default();
        let mut is_grpc = false;
        let mut token = None;
        let mut authorization = None;
        let mut gateway = false;
        let mut leader = None;
        for (name, value) in fields.all() {
            match name {
                b"content-type" => is_grpc = value.starts_with(b"application/grpc"),
                b"grpc-timeout" => head.deadline = deadline::after(deadline::parse(value).ok()?),
                b"grpc-encoding" if value != b"identity" => return None,
                b"token" => _ = token.get_or_insert(value),
                b"authorization" => _ = authorization.get_or_insert(value),
                b"grpcgateway-accept" => gateway = true,
                b"hasleader" => _ = leader.get_or_insert(value),
                _ => {}
            }
        }
        head.needs_leader = leader.is_some_and(|value| value == b"true");
        let given = token.or(authorization).map(HeaderValue::from_bytes).transpose().ok()?;
        head.caller = Caller::new(given.as_ref(), peer.filter(|_| !gateway));
        is_grpc.then_some(head)
    }
}

#[cfg(test)]
mod tests {
    use kelson_wire::http2::session::FieldSink;

    use super::*;
    use crate::methods;

    fn head(headers: &[(&str, &str)]) -> Option<CallHeaders> {
        let mut fields = HeaderFields::default();
        headers.iter().for_each(|(name, value)| _ = fields.push(name.as_bytes(), value.as_bytes()));
        CallHeaders::read(&fields, None)
    }

    const GRPC: (&str, &str) = ("content-type", "application/grpc");

    #[test]
    fn paths_lead_to_their_methods() {
        let of = |method: &str, path: &str| KvMethod::of(method.as_bytes(), path.as_bytes());
        for name in ["Range", "Put", "DeleteRange", "Txn", "Compact"] {
            let path = format!("/etcdserverpb.KV/{name}");
            let method = of("POST", &path).unwrap();
            assert_eq!(methods::method_index(&path), Some(method.method_index()));
            assert_eq!(methods::METHODS[method.method_index()].1, format!("{method:?}"));
            assert_eq!(of("GET", &path), None);
        }
        for path in ["/etcdserverpb.KV/RangeStream", "/etcdserverpb.KV/", "/etcdserverpb.Lease/Range", "/"] {
            assert_eq!(of("POST", path), None);
        }
    }

    #[test]
    fn unusual_requests_are_left_to_tonic() {
        assert!(head(&[]).is_none());
        assert!(head(&[("content-type", "application/json")]).is_none());
        assert!(head(&[GRPC, ("grpc-encoding", "gzip")]).is_none());
        assert!(head(&[GRPC, ("grpc-encoding", "identity")]).is_some());
        assert!(head(&[GRPC, ("grpc-timeout", "soon")]).is_none());
        assert!(head(&[("content-type", "application/grpc+proto")]).is_some());
    }

    #[test]
    fn the_first_of_several_counts() {
        let read = head(&[GRPC, ("hasleader", "true"), ("hasleader", "false"), ("grpc-timeout", "3S")]).unwrap();
        assert!(read.needs_leader);
        assert!(read.deadline.unwrap() <= deadline::after(std::time::Duration::from_secs(3)).unwrap());
        let read = head(&[GRPC, ("hasleader", "false"), ("hasleader", "true")]).unwrap();
        assert!(!read.needs_leader && read.deadline.is_none());
        let caller = |headers: &[_]| head(&[&[GRPC], headers].concat()).unwrap().caller;
        let tokens = caller(&[("authorization", "Bearer a"), ("token", "b"), ("token", "c")]);
        assert_eq!(format!("{tokens:?}"), format!("{:?}", caller(&[("token", "b")])));
        let bearer = caller(&[("authorization", "Bearer a")]);
        assert_eq!(format!("{bearer:?}"), format!("{:?}", caller(&[("token", "a")])));
    }
}
