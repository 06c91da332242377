//! Where a template is deployed, and the functions that depend on that.

use kelson_objects::Object;
use serde_json::{Value, json};

use super::fault::{Outcome, invalid};
use super::functions::{self, Call, dates};
use crate::guid::random_guid;
use crate::resource::documents::Resource;

/// The scope of a deployment.
#[derive(Clone, Debug, Default)]
pub struct Context {
    pub tenant: String,
    pub subscription: String,
    /// The document of the resource group; none in a deployment to the subscription.
    pub group: Option<Value>,
    /// Name and location of the deployment.
    pub name: String,
    pub location: Option<String>,
    /// Object id of the caller.
    pub deployer: String,
    /// Address of the region.
    pub url: String,
    /// Seconds since 1970.
    pub now: i64,
}

/// `Namespace/type/name/subtype/subname` for a type and its names.
pub(super) fn typed_path(kind: &str, names: &[&str]) -> Outcome<String> {
    let names: Vec<&str> = names.iter().flat_map(|name| name.split('/')).collect();
    let mut types = kind.split('/').filter(|segment| !segment.is_empty());
    let namespace = types.next().unwrap_or_default();
    let types: Vec<&str> = types.collect();
    if types.is_empty() || types.len() != names.len() || names.contains(&"") {
        return invalid(format!("a resource of the type '{kind}' needs {} names that are not empty", types.len()));
    }
    let pairs: Vec<String> = types.iter().zip(names).map(|(kind, name)| format!("{kind}/{name}")).collect();
    Ok(format!("{namespace}/{}", pairs.join("/")))
}

impl Context {
    /// Id of the group or the subscription. What is not given is that of the deployment.
    pub(super) fn scope(&self, subscription: Option<&str>, group: Option<&str>) -> String {
        let root = format!("/subscriptions/{}", subscription.unwrap_or(&self.subscription));
        let own = self.group.as_ref().and_then(|group| Resource::of(group).name());
        group.or(own).map_or(root.clone(), |group| format!("{root}/resourceGroups/{group}"))
    }

    /// Calls a function of the scope, or else one that needs only its arguments.
    pub(super) fn call(&self, call: &Call<'_>) -> Outcome {
        let root = format!("/subscriptions/{}", self.subscription);
        Ok(match call.name {
            "resourcegroup" => match &self.group {
                Some(group) => group.clone(),
                None => return invalid("resourceGroup() is not expected in a deployment to a subscription"),
            },
            "subscription" => {
                json!({"id": root, "subscriptionId": self.subscription, "tenantId": self.tenant, "displayName": "Kelson"})
            }
            "tenant" => {
                json!({"id": format!("/tenants/{}", self.tenant), "tenantId": self.tenant, "displayName": "Kelson"})
            }
            "deployment" => json!({"name": self.name, "location": self.location, "properties": {}}),
            "deployer" => json!({"objectId": self.deployer, "tenantId": self.tenant}),
            "environment" => json!({
                "name": "Kelson", "resourceManager": format!("{}/", self.url), "portal": self.url,
                "authentication": {
                    "loginEndpoint": format!("{}/", self.url), "audiences": [self.url], "tenant": "common",
                    "identityProvider": "AAD",
                },
                "suffixes": {
                    "storage": "kelson.local", "keyvaultDns": ".vault.kelson.local",
                    "acrLoginServer": ".azurecr.kelson.local",
                },
            }),
            "newguid" => random_guid().into(),
            "utcnow" => dates::format(self.now, call.optional_text(0)?.unwrap_or(dates::COMPACT))?.into(),
            "resourceid" | "subscriptionresourceid" | "tenantresourceid" => self.resource_id(call)?.into(),
            "extensionresourceid" => {
                let texts = call.texts()?;
                let path = typed_path(call.text(1)?, texts.get(2..).unwrap_or_default())?;
                format!("{}/providers/{path}", call.text(0)?).into()
            }
            _ => functions::call(call)?,
        })
    }

    /// The type is the first argument with a slash. Subscription and group may come before it.
    fn resource_id(&self, call: &Call<'_>) -> Outcome<String> {
        let texts = call.texts()?;
        let Some(at) = texts.iter().position(|text| text.contains('/')) else { return call.wrong("a resource type") };
        let scope = match (call.name, &texts[..at]) {
            ("tenantresourceid", []) => String::new(),
            ("subscriptionresourceid", []) => format!("/subscriptions/{}", self.subscription),
            ("subscriptionresourceid", [subscription]) => format!("/subscriptions/{subscription}"),
            ("resourceid", []) => self.scope(None, None),
            ("resourceid", [subscription]) if self.group.is_none() && *subscription == self.subscription => {
                self.scope(None, None)
            }
            ("resourceid", [group]) => self.scope(None, Some(group)),
            ("resourceid", [subscription, group]) => self.scope(Some(subscription), Some(group)),
            _ => return call.wrong("fewer arguments before the resource type"),
        };
        if texts[at].eq_ignore_ascii_case("Microsoft.Resources/resourceGroups") {
            return Ok(self.scope(None, Some(call.text(at + 1)?)));
        }
        Ok(format!("{scope}/providers/{}", typed_path(texts[at], &texts[at + 1..])?))
    }
}
