//! The user of a token, or of this request.

use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;

use crate::auth::User;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

/// `TokenReview`.
pub async fn token(request: &ApiRequest<'_>, review: &mut Value) -> ApiResult<()> {
    let authenticator = &request.access.authenticator;
    let token = review["spec"]["token"].as_str().unwrap_or("");
    if token.is_empty() {
        return Err(StatusError::bad_request("token is required for TokenReview in authentication"));
    }
    let wanted: Vec<String> = kelson_tree::from_value(review["spec"]["audiences"].clone()).unwrap_or_default();
    let audiences = if wanted.is_empty() { &authenticator.audiences } else { &wanted };
    review["status"] = match authenticator.token(request.cluster, token, audiences).await {
        Ok(found) => {
            let mut status = json!({"authenticated": true, "user": found.user.info()});
            if !found.audiences.is_empty() {
                status["audiences"] = json!(found.audiences);
            }
            status
        }
        Err(None) => json!({"user": {}, "error": "invalid bearer token"}),
        Err(Some(reason)) => json!({"user": {}, "error": format!("[invalid bearer token, {reason}]")}),
    };
    Ok(())
}

/// `SelfSubjectReview`.
pub fn own(user: &User, review: &mut Value) {
    review["metadata"] = json!({"creationTimestamp": timestamp::now()});
    review["status"] = json!({"userInfo": user.info()});
}
