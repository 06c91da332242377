//! Applications and users that the owner adds.

use super::*;

async fn graph(api: &Api, method: &str, path: &str, body: Value) -> Value {
    let (status, answer) = api.call_root(method, &format!("/v1.0/{path}"), body).await;
    assert!(status < 300, "{method} {path}: {answer}");
    answer
}

async fn log_in(api: &Api, form: &str) -> Option<Value> {
    let (status, answer) = api.send(http::Request::post("/adfs/oauth2/token"), form.into()).await;
    (status == 200).then_some(answer)
}

/// The status of a request with the token of a login.
async fn read_group(api: &Api, login: &Value) -> String {
    Api { token: text(login, "access_token").into(), ..api.clone() }.code("GET", GROUP, Value::Null).await
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object[key].as_str().unwrap()
}

#[tokio::test]
async fn an_application_logs_in_with_a_valid_password_and_has_no_rights_of_its_own() {
    let api = Api::start().await;
    let app = graph(&api, "POST", "applications", json!({"displayName": "ci"})).await;
    let path = format!("applications/{}", text(&app, "id"));
    let add = async |credential: Value| {
        graph(&api, "POST", &format!("{path}/addPassword"), json!({"passwordCredential": credential})).await
    };
    let valid = add(json!({})).await;
    let expired = add(json!({"endDateTime": "2020-01-01T00:00:00Z"})).await;
    let form = |secret: &str| {
        format!("grant_type=client_credentials&client_id={}&client_secret={secret}", text(&app, "appId"))
    };
    let right = form(text(&valid, "secretText"));
    assert_eq!(log_in(&api, &right).await, None, "it has no service principal yet");

    graph(&api, "POST", "servicePrincipals", json!({"appId": app["appId"]})).await;
    assert_eq!(read_group(&api, &log_in(&api, &right).await.unwrap()).await, "403 AuthorizationFailed");
    for wrong in ["", text(&expired, "secretText"), &api.region.identity().secret] {
        assert_eq!(log_in(&api, &form(wrong)).await, None);
    }
    assert!(!json!(*api.region.accounts.list("")[0].1).to_string().contains(text(&valid, "secretText")));

    graph(&api, "POST", &format!("{path}/removePassword"), json!({"keyId": valid["keyId"]})).await;
    assert_eq!(log_in(&api, &right).await, None);
}

#[tokio::test]
async fn the_refresh_token_of_a_user_is_only_for_that_user() {
    let api = Api::start().await;
    let user = |name: &str| json!({"displayName": "Ann", "userPrincipalName": name, "passwordProfile": {"password": "long-enough"}});
    graph(&api, "POST", "users", user("ann@kelson.local")).await;
    for wrong in ["Admin@kelson.local", "system:admin"] {
        assert_eq!(api.call_root("POST", "/v1.0/users", user(wrong)).await.0, 400);
    }

    let login = log_in(&api, "grant_type=password&username=Ann@kelson.local&password=long-enough").await.unwrap();
    let refresh = format!("grant_type=refresh_token&refresh_token={}", text(&login, "refresh_token"));
    assert_eq!(read_group(&api, &log_in(&api, &refresh).await.unwrap()).await, "403 AuthorizationFailed");
    assert_eq!(log_in(&api, &refresh.replace("ann@kelson.local~", "")).await, None);

    graph(&api, "DELETE", "users/ann@kelson.local", Value::Null).await;
    assert_eq!(log_in(&api, &refresh).await, None);
}
