//! The enrollment in the certificate of a node that has joined with a token of Kelson. The API server accepts such a
//! certificate only until its Node is deleted. Requests of other users get the subject of Kubernetes' signers.

use super::request::{KUBELET_CLIENT, Request};
use crate::signing_key::oid;
use crate::view::CertificateRequest;

/// Group of the tokens of `kelson node token`.
const JOINING_GROUP: &str = "system:bootstrappers:kelson:nodes";
/// Beginning of the UID of such a node, as the API server reads it.
const UID_PREFIX: &str = "kelson-enrollment:";
/// Type of the attribute of a subject that has the user's UID.
const USER_UID: &[u64] = &[1, 3, 6, 1, 4, 1, 57683, 2];

/// The request with the enrollment in its subject: a new one for a join token, and the requester's own for a renewal.
pub(super) fn with_enrollment(object: &CertificateRequest, request: &Request) -> Request {
    let spec = &object.spec;
    let uid = if spec.signer_name != KUBELET_CLIENT {
        None
    } else if spec.groups.iter().any(|group| group == JOINING_GROUP) {
        Some(format!("{UID_PREFIX}{}", object.metadata.uid))
    } else {
        spec.uid.starts_with(UID_PREFIX).then(|| spec.uid.clone())
    };

    let subject = uid.map_or_else(|| request.subject.clone(), |uid| with_uid(&request.subject, &uid));
    Request { subject, ..request.clone() }
}

/// Appends the attribute to a subject in DER, which this controller has encoded.
fn with_uid(subject: &[u8], uid: &str) -> Vec<u8> {
    let names = yasna::parse_der(subject, |reader| reader.collect_sequence_of(|name| name.read_der()));
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            names.iter().flatten().for_each(|name| writer.next().write_der(name));
            writer.next().write_set(|writer| {
                writer.next().write_sequence(|writer| {
                    writer.next().write_oid(&oid(USER_UID));
                    writer.next().write_utf8_string(uid);
                });
            });
        });
    })
}
