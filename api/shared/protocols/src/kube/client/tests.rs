//! Tests of paths, requests and the decoding of responses.

use super::*;

#[test]
fn the_name_of_a_created_object_is_read_from_any_form_of_json() {
    let compact = r#"{"name":"x","metadata":{"labels":{"name":"y"},"name":"a-1"}}"#;
    for text in [compact.to_string(), compact.replace(':', ": "), compact.replace('-', "\\u002d")] {
        assert_eq!(name_of(text.as_bytes()).unwrap(), "a-1", "{text}");
    }
    assert!(name_of(b"<html>").is_err());
}

#[test]
fn a_name_cannot_address_another_object_or_a_subresource() {
    assert_eq!(Gvr::PODS.path("a b", "c?d#", "status"), "/api/v1/namespaces/a%20b/pods/c%3Fd%23/status");
    for (namespace, name, subresource) in [("a", "b/log", ""), ("a/secrets", "b", ""), ("a", "", "status")] {
        let refusal = url::parse(Gvr::PODS.path(namespace, name, subresource)).unwrap_err();
        assert_eq!(ApiError::from(refusal).code(), 400);
    }
}

/// Fails with the kind of response that the request asks for.
struct Echo;

#[async_trait::async_trait]
impl Transport for Echo {
    async fn call(&self, request: Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        Err(if request.extensions().get::<BriefResponse>().is_some() { "brief" } else { "whole" }.into())
    }
}

#[tokio::test]
async fn only_writes_whose_objects_are_not_read_ask_for_brief_responses() {
    use serde::de::IgnoredAny;
    use serde_json::Value;

    let client = Client::new(Arc::new(Echo), "test");
    let (gvr, body) = (&Gvr::PODS, &Value::Null);
    let brief = [
        client.create::<IgnoredAny>(gvr, "n", body).await.unwrap_err(),
        client.create_named(gvr, "n", body).await.unwrap_err(),
        client.update_brief::<Value>(gvr, "n", "a", body).await.unwrap_err(),
        client.patch_status(gvr, "n", "a", PatchKind::Merge, body).await.unwrap_err(),
        client.delete(gvr, "n", "a", body).await.unwrap_err(),
    ];
    let whole = [
        client.get::<IgnoredAny>(gvr, "n", "a").await.unwrap_err(),
        client.create::<Value>(gvr, "n", body).await.unwrap_err(),
        client.patch::<Value>(gvr, "n", "a", "", PatchKind::Merge, body).await.unwrap_err(),
    ];
    assert_eq!(brief.map(|error| error.to_string()), ["brief"; 5]);
    assert_eq!(whole.map(|error| error.to_string()), ["whole"; 3]);
}

#[test]
fn invalid_utf8_does_not_fail_a_response() {
    let meta: crate::kube::ObjectMeta = decode(b"{\"name\":\"a\",\"other\":\"\xff\"}").unwrap();
    assert_eq!(&*meta.name, "a");
}
