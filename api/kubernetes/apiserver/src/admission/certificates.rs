//! CertificateSigningRequests: the user that asks for a certificate is recorded in the request.

use kelson_tree::Value;

use crate::User;

/// Replaces what the body says about the requester by what is known about it.
pub fn set_requester(user: &User, value: &mut Value) {
    let Some(spec) = value.get_mut("spec").and_then(Value::as_object_mut) else { return };
    for field in ["username", "uid", "groups", "extra"] {
        spec.remove(field);
    }
    if let Value::Object(info) = user.info() {
        spec.extend(info);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    #[test]
    fn a_requester_cannot_claim_another_name() {
        let mut value = json!({"spec": {"username": "admin", "uid": "1", "extra": {"a": ["b"]}, "request": "x"}});
        set_requester(&User::new("ada", &["dev"]), &mut value);
        assert_eq!(value, json!({"spec": {"username": "ada", "groups": ["dev"], "request": "x"}}));
    }
}
