//! Failures that have no `reason` of their own in a `Status`. Clients read the API server's messages only here.

/// Why an API server has refused a request, more exactly than the code says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureCause<'m> {
    /// The request is valid, but needs a WebSocket or SPDY.
    UpgradeRequired,
    /// The namespace accepts no new objects.
    NamespaceTerminating,
    /// The server does not have the resource in that version.
    ResourceNotServed,
    /// A patch has the uid of an earlier object of that name.
    Replaced,
    /// The object with this name does not exist. It is that of the request, or one that the request needs.
    NotFound(&'m str),
    /// The store has reached its quota. Nothing was written.
    StoreFull,
    /// The user lacks the permission for a verb on a resource. Admission has not seen the request.
    AccessDenied,
}

impl<'m> FailureCause<'m> {
    /// Recognizes the wording of kube-apiserver and the kubelet, which Kelson shares.
    pub fn of(code: u16, message: &'m str) -> Option<Self> {
        Some(match code {
            400 if message.contains("Upgrade request required") => Self::UpgradeRequired,
            400 if message.contains("unable to upgrade") => Self::UpgradeRequired,
            403 if message.contains("being terminated") => Self::NamespaceTerminating,
            403 if message.contains("\" cannot ") && message.contains("\" in API group ") => Self::AccessDenied,
            404 if message.contains("the requested resource") => Self::ResourceNotServed,
            422 if message.contains("metadata.uid: Invalid") => Self::Replaced,
            403 | 500 if message.contains("mvcc: database space exceeded") => Self::StoreFull,
            _ => {
                let (subject, _) = message.rsplit_once("\" not found")?;
                Self::NotFound(subject.rsplit_once('"')?.1)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::FailureCause;

    #[test]
    fn names_in_a_message_are_not_taken_for_causes() {
        assert_eq!(FailureCause::of(400, "Upgrade request required"), Some(FailureCause::UpgradeRequired));
        assert_eq!(FailureCause::of(400, "container web is not valid for pod upgrade"), None);
        let message = r#"pods "a" is forbidden: error looking up service account d/b: serviceaccount "b" not found"#;
        assert_eq!(FailureCause::of(403, message), Some(FailureCause::NotFound("b")));
        let message = r#"pods "a" is forbidden: User "b" cannot patch resource "pods" in API group "" at the cluster"#;
        assert_eq!(FailureCause::of(403, message), Some(FailureCause::AccessDenied));
    }
}
