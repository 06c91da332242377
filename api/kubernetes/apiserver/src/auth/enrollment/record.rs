//! The record of a machine's admission under a node's name: annotations of a Secret in `kube-system`.

use std::time::{Duration, SystemTime};

use kelson_objects::tree::Object;
use kelson_objects::tree::core::Secret;
use kelson_tree::{Value, json};
use kelson_wire::kube::{ObjectMeta, timestamp};

/// Namespace of the records, of join tokens and of kube-proxy's account.
pub(crate) const NAMESPACE: &str = "kube-system";
/// Beginning of the UID in the subject of a node's certificate. The signer of the controllers has it, too.
pub(crate) const UID_PREFIX: &str = "kelson-enrollment:";

const ID: &str = "kelson.dev/enrollment";
const JOIN_TOKEN: &str = "kelson.dev/join-token";
/// Repeats the owner reference, which a deletion with the policy `Orphan` removes.
const NODE_UID: &str = "kelson.dev/node-uid";
/// Time in which a machine registers its Node if a server of an earlier release has admitted it.
const REGISTRATION: Duration = Duration::from_secs(3600);

/// A machine's admission under the name of a node. The node's certificates have its ID, and end with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Enrollment {
    /// Empty in the record of an earlier release, whose certificates have none.
    pub id: String,
    /// The Node, from a time between its registration and its deletion on.
    pub node_uid: Option<String>,
    /// `NAME/UID` of the Secret of the join token.
    join_token: Option<String>,
    created: Option<SystemTime>,
}

/// Whether an enrollment admits a certificate.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Standing<'a> {
    Valid,
    Ended,
    /// The Node is not registered yet, and this join token decides.
    Joining(&'a str),
}

impl Enrollment {
    /// The name of the Secret.
    pub fn secret_name(node: &str) -> String {
        format!("node-password-{node}")
    }

    /// Reads the metadata of the Secret.
    pub fn of(secret: &ObjectMeta) -> Enrollment {
        let annotation = |name: &str| secret.annotations.get(name).cloned();
        let owner = secret.owner_references.first().map(|owner| owner.uid.clone());
        Enrollment {
            id: annotation(ID).unwrap_or_default(),
            node_uid: annotation(NODE_UID).or(owner),
            join_token: annotation(JOIN_TOKEN),
            created: secret.creation_timestamp.as_deref().and_then(timestamp::parse),
        }
    }

    /// Makes the enrollment depend on the join token in this Secret until the Node is registered.
    pub fn set_join_token(&mut self, secret: &ObjectMeta) {
        self.join_token = Some(format!("{}/{}", secret.name, secret.uid));
    }

    /// The UID for the subject of a certificate.
    pub fn subject_uid(&self) -> Option<String> {
        (!self.id.is_empty()).then(|| format!("{UID_PREFIX}{}", self.id))
    }

    /// A new Secret with the record.
    pub fn to_secret(&self, node: &str) -> serde_json::Value {
        self.secret(node).into()
    }

    pub(crate) fn secret(&self, node: &str) -> Value {
        let metadata = json!({"name": Enrollment::secret_name(node), "namespace": NAMESPACE});
        let mut secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque"});
        self.write_to(&mut secret, node);
        secret
    }

    /// Replaces the record in a Secret, and keeps its other annotations.
    pub(crate) fn write_to(&self, secret: &mut Value, node: &str) {
        let metadata = Secret::of_mut(secret).metadata_mut();
        let mut annotations = metadata.annotations().json().as_object().cloned().unwrap_or_default();
        let id = Some(&self.id).filter(|id| !id.is_empty());
        for (name, value) in [(ID, id), (JOIN_TOKEN, self.join_token.as_ref()), (NODE_UID, self.node_uid.as_ref())] {
            match value {
                Some(value) => annotations.insert(name.into(), value.as_str().into()),
                None => annotations.remove(name),
            };
        }
        *metadata.annotations_mut() = Value::Object(annotations).into();

        let owner = |uid: &String| json!({"apiVersion": "v1", "kind": "Node", "name": node, "uid": uid});
        *metadata.owner_references_mut() = self.node_uid.iter().map(owner).collect();
    }

    /// `id` is that of the certificate, and `node_uid` that of the present Node with its name.
    pub(super) fn standing(&self, id: &str, node_uid: Option<&str>, now: SystemTime) -> Standing<'_> {
        // A server of an earlier release drops the ID when it writes the record.
        if !self.id.is_empty() && self.id != id {
            return Standing::Ended;
        }

        let is_valid = match (&self.node_uid, node_uid, &self.join_token) {
            (Some(bound), present, _) => present == Some(bound.as_str()),
            (None, Some(_), _) => true,
            (None, None, Some(token)) => return Standing::Joining(token),
            (None, None, None) => self.created.is_some_and(|created| now < created + REGISTRATION),
        };
        if is_valid { Standing::Valid } else { Standing::Ended }
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Ended, Joining, Valid};
    use super::*;

    fn read(secret: &Value) -> Enrollment {
        Enrollment::of(&kelson_tree::from_value(secret["metadata"].clone()).unwrap())
    }

    #[test]
    fn an_enrollment_follows_its_join_token_and_then_one_node() {
        let now = SystemTime::now();
        let mut enrollment = Enrollment { id: "x".into(), join_token: Some("t/1".into()), ..Enrollment::default() };
        assert_eq!(read(&enrollment.secret("a")), enrollment);
        assert_eq!(enrollment.standing("x", None, now), Joining("t/1"));
        assert_eq!(enrollment.standing("x", Some("1"), now), Valid);
        for other in ["", "y"] {
            assert_eq!(enrollment.standing(other, Some("1"), now), Ended);
        }

        enrollment.node_uid = Some("1".into());
        let mut orphan = enrollment.secret("a");
        orphan["metadata"]["ownerReferences"] = json!([]);
        let orphan = read(&orphan);
        assert_eq!([Some("1"), Some("2"), None].map(|node| orphan.standing("x", node, now)), [Valid, Ended, Ended]);
    }

    #[test]
    fn the_record_of_an_earlier_release_ends_with_its_owner_or_soon_without_one() {
        let created = "2026-01-01T00:00:00Z";
        let start = timestamp::parse(created).unwrap();
        let mut secret = json!({"metadata": {"creationTimestamp": created}});
        assert_eq!(read(&secret).standing("", None, start), Valid);
        assert_eq!(read(&secret).standing("", None, start + REGISTRATION), Ended);

        secret["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "Node", "name": "a", "uid": "1"}]);
        assert_eq!(read(&secret).standing("", Some("1"), start + REGISTRATION), Valid);
        assert_eq!(read(&secret).standing("", None, start), Ended);
    }
}
