//! The options of a request that opens a connection to a pod, node or service, as an object (`PodExecOptions`).

use kelson_tree::{Value, json};

use crate::registry::Subresource;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

/// Reads the options from the query and the path. Empty ones are left out.
///
/// # Errors
/// 400 for a dry run and for a port that is no number.
pub fn options(request: &ApiRequest<'_>) -> ApiResult<Value> {
    let query = &request.query;
    if query.has("dryRun") {
        return Err(StatusError::bad_request("dryRun is not supported"));
    }
    let subresource = request.target.subresource;
    let kind = subresource.and_then(|subresource| subresource.kind(&request.resource().kind)).map(|(.., kind)| kind);
    let mut options = json!({"apiVersion": "v1", "kind": kind});
    match subresource {
        Some(Subresource::Attach | Subresource::Exec) => {
            for name in ["stdin", "stdout", "stderr", "tty"].into_iter().filter(|name| query.flag(name)) {
                options[name] = true.into();
            }
            if !query.get("container").is_empty() {
                options["container"] = query.get("container").into();
            }
            if subresource == Some(Subresource::Exec) {
                options["command"] = query.all("command").collect();
            }
        }
        Some(Subresource::PortForward) if query.has("ports") => {
            let port = |text: &str| {
                let refusal =
                    |_| StatusError::bad_request(format!("cannot convert to []int32: {text:?} is not a port"));
                text.parse::<u16>().map_err(refusal)
            };
            let ports = query.all("ports").flat_map(|ports| ports.split(','));
            options["ports"] = ports.map(port).collect::<ApiResult<Value>>()?;
        }
        Some(Subresource::Proxy) if !request.target.proxy_path.is_empty() => {
            options["path"] = request.target.proxy_path.as_str().into();
        }
        _ => {}
    }
    Ok(options)
}

/// Checks the types in options that a hook has changed, so that validating hooks see what the connection uses.
///
/// # Errors
/// 500 with the first field of a wrong type.
pub fn check_types(options: &Value) -> ApiResult<()> {
    let fields = options.as_object().ok_or_else(|| StatusError::internal("a hook made the options no object"))?;
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
        let is_list_of = |is_item: fn(&Value) -> bool| value.as_array().is_some_and(|list| list.iter().all(is_item));
        let is_valid = match name.as_str() {
            "stdin" | "stdout" | "stderr" | "tty" => value.is_boolean(),
            "container" | "path" => value.is_string(),
            "command" => is_list_of(Value::is_string),
            "ports" => is_list_of(Value::is_u64),
            _ => true,
        };
        if !is_valid {
            return Err(StatusError::internal(format!("a hook gave the option {name} a value of the wrong type")));
        }
    }
    Ok(())
}
