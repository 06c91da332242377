//! AdmissionReviews that webhooks answer.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_tree::{Map, Value};

/// The answer of a webhook.
#[derive(Debug, Default)]
pub struct Verdict {
    pub allowed: bool,
    /// A `Status`, or null.
    pub status: Value,
    /// A JSON patch, or null.
    pub patch: Value,
    pub warnings: Vec<String>,
    pub annotations: Map,
}

/// Reads the response to the review `uid` in an API version.
///
/// # Errors
/// If the webhook broke the rules of AdmissionReview.
pub fn parse(body: &[u8], (uid, version): (&str, &str), mutates: bool) -> Result<Verdict, String> {
    let review: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let response = &review["response"];
    if !response.is_object() {
        return Err("webhook response was absent".into());
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
    let patch = text(&response["patch"]);
    let patch_type = response["patchType"].as_str();
    let allowed = response["allowed"] == true;
    if version == "v1" {
        let found = text(&response["uid"]);
        if found != uid {
            return Err(format!("expected response.uid={uid:?}, got {found:?}"));
        }
        let found = text(&review["apiVersion"]);
        let kind = text(&review["kind"]);
        if found != "admission.k8s.io/v1" || kind != "AdmissionReview" {
            let found = if found.contains('/') { found } else { format!("/{found}") };
            return Err(format!(
                "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got {found}, Kind={kind}"
            ));
        }
        let wrong = match (mutates, patch.is_empty(), patch_type) {
            (true, false, None) => Some("webhook returned response.patch but not response.patchType".into()),
            (true, true, Some(_)) => Some("webhook returned response.patchType but not response.patch".into()),
            (true, false, Some("JSONPatch")) | (true, true, None) | (false, true, None) => None,
            (true, false, Some("")) => Some("webhook returned invalid response.patchType of \"\"".into()),
            (true, false, Some(other)) => allowed.then(|| format!("unsupported patch type {other:?}")),
            (false, false, _) => Some("validating webhook may not return response.patch".into()),
            (false, true, Some(_)) => Some("validating webhook may not return response.patchType".into()),
        };
        if let Some(wrong) = wrong {
            return Err(wrong);
        }
    }
    let undecodable = |error: String| format!("received undecodable patch in webhook response: {error}");
    // The patch of a denial is not read: its faults must not turn the denial into a failure that is ignored.
    let patch = if patch.is_empty() || !mutates || !allowed {
        Value::Null
    } else {
        let text = STANDARD.decode(&patch).map_err(|error| undecodable(error.to_string()))?;
        let operations = serde_json::from_slice::<Option<Vec<Value>>>(&text);
        operations.map_err(|error| undecodable(error.to_string()))?.into()
    };
    let warnings = response["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str).map(String::from);
    Ok(Verdict {
        allowed,
        status: response["status"].clone(),
        patch,
        warnings: warnings.collect(),
        annotations: response["auditAnnotations"].as_object().cloned().unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    fn read(response: Value, mutates: bool) -> Result<Verdict, String> {
        let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
        parse(review.to_string().as_bytes(), ("u", "v1"), mutates)
    }

    #[test]
    fn answers_are_checked() {
        let patch = STANDARD.encode(r#"[{"op":"remove","path":"/a"}]"#);
        let verdict = read(json!({"uid": "u", "allowed": true, "patch": patch, "patchType": "JSONPatch"}), true);
        assert_eq!(verdict.unwrap().patch, json!([{"op": "remove", "path": "/a"}]));
        for (response, mutates, why) in [
            (Value::Null, true, "webhook response was absent"),
            (json!({"uid": "x"}), true, "expected response.uid=\"u\", got \"x\""),
            (json!({"uid": "u", "patch": patch}), true, "webhook returned response.patch but not response.patchType"),
            (json!({"uid": "u", "patch": patch}), false, "validating webhook may not return response.patch"),
        ] {
            assert_eq!(read(response, mutates).unwrap_err(), why);
        }
        let old = json!({"response": {"allowed": true}}).to_string();
        assert!(parse(old.as_bytes(), ("u", "v1beta1"), true).unwrap().allowed);
        assert_eq!(
            parse(json!({"kind": "X", "response": {"uid": "u"}}).to_string().as_bytes(), ("u", "v1"), true)
                .unwrap_err(),
            "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got /, Kind=X"
        );
    }
}
