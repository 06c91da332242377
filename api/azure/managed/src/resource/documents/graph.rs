//! Microsoft Graph: users, groups and service principals.

use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub struct DirectoryObject {
    id: Option<String>,
    #[json("@odata.id")]
    url: String,
    object_type: String,
    app_id: Option<String>,
    display_name: Option<String>,
    user_principal_name: Option<String>,
    mail: Option<String>,
    mail_nickname: Value,
    members: List<String>,
}
