//! Requests on behalf of another user: the headers `Impersonate-User`, `-Uid`, `-Group` and `-Extra-<key>`.
//!
//! The sender needs one of two rights. With the verb `impersonate` on the user, groups and facts, it may do whatever
//! they may do. With `impersonate:<mode>` on these and `impersonate-on:<mode>:<verb>` on the resource of the request,
//! it may do only that. The first mode that allows the request counts.

use http::HeaderMap;
use kelson_kinds::features::{self, Feature};
use kelson_kinds::validate::format::{dns_label, dns_subdomain};
use percent_encoding::percent_decode_str;

use super::authentication::service_account_groups;
use super::node::node_name;
use super::user::{ANONYMOUS, AUTHENTICATED, MASTERS, UNAUTHENTICATED};
use super::{Attributes, Authorizer, Decision, ResourceAttributes, User};
use crate::status::{ApiResult, StatusError};

const PREFIX: &str = "impersonate-";
const EXTRA: &str = "impersonate-extra-";
const GROUP: &str = "authentication.k8s.io";
/// The fact that names the node of a service account's pod.
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";

/// The user that a request is to be served as, and the verb of the mode that allowed it, if that restricts the sender.
#[derive(Debug, PartialEq)]
pub struct Impersonated {
    pub user: User,
    pub constraint: Option<String>,
}

/// Removes the headers and returns the user that they name, as they name it.
///
/// # Errors
/// 400 if there are groups or facts without a user.
pub fn take_user(headers: &mut HeaderMap) -> ApiResult<Option<User>> {
    if !headers.keys().any(|name| name.as_str().starts_with(PREFIX)) {
        return Ok(None);
    }
    let mut user = User::default();
    let mut names = Vec::new();
    for (name, value) in headers.iter().filter(|(name, _)| name.as_str().starts_with(PREFIX)) {
        names.push(name.clone());
        let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
        match name.as_str() {
            "impersonate-user" if user.name.is_empty() => user.name = value,
            "impersonate-uid" if user.uid.is_empty() => user.uid = value,
            "impersonate-group" => user.groups.push(value),
            name => {
                if let Some(key) = name.strip_prefix(EXTRA) {
                    let key = percent_decode_str(key).decode_utf8_lossy().into_owned();
                    user.extra.entry(key).or_default().push(value);
                }
            }
        }
    }
    for name in names {
        headers.remove(name);
    }
    if !user.name.is_empty() {
        return Ok(Some(user));
    }
    if user == User::default() { Ok(None) } else { Err(nameless(&user)) }
}

fn nameless(user: &User) -> StatusError {
    // The form in which Go prints the user.
    let list = |list: &[String]| {
        let quoted: Vec<String> = list.iter().map(|text| format!("{text:?}")).collect();
        format!("{{{}}}", quoted.join(", "))
    };
    let groups = if user.groups.is_empty() { "(nil)".into() } else { list(&user.groups) };
    let extra: Vec<String> =
        user.extra.iter().map(|(key, values)| format!("{key:?}:[]string{}", list(values))).collect();
    let extra = if extra.is_empty() { "(nil)".into() } else { format!("{{{}}}", extra.join(", ")) };
    StatusError::bad_request(format!(
        "requested &user.DefaultInfo{{Name:\"\", UID:{:?}, Groups:[]string{groups}, Extra:map[string][]string{extra}}} \
         without impersonating a user name",
        user.uid
    ))
}

/// Checks that the sender of a request may act as `wanted`, and completes that user's groups.
///
/// # Errors
/// 403 of the first mode that could apply.
pub async fn impersonate(
    authorizer: &dyn Authorizer,
    request: &Attributes<'_>,
    wanted: &User,
) -> ApiResult<Impersonated> {
    let mut refusal = None;
    for mode in Mode::ALL {
        let is_enabled = mode == Mode::Unconstrained || features::enabled(Feature::ConstrainedImpersonation);
        if !is_enabled || !mode.applies(request.user, wanted) {
            continue;
        }
        match mode.check(authorizer, request, wanted).await {
            Ok(impersonated) => return Ok(impersonated),
            Err(refused) => drop(refusal.get_or_insert(refused)),
        }
    }
    // The last mode always applies.
    Err(refusal.unwrap_or_else(|| StatusError::internal("all impersonation modes failed")))
}

async fn require(authorizer: &dyn Authorizer, attributes: Attributes<'_>) -> ApiResult<()> {
    let decision = authorizer.decide(&attributes).await;
    match decision {
        Decision::Allow => Ok(()),
        Decision::Deny(reason) => Err(StatusError::access_denied(&attributes, &reason)),
    }
}

/// Kinds of permission to impersonate, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// The node of the sender's pod.
    AssociatedNode,
    ArbitraryNode,
    ServiceAccount,
    UserInfo,
    /// The verb `impersonate`.
    Unconstrained,
}

impl Mode {
    const ALL: [Mode; 5] =
        [Mode::AssociatedNode, Mode::ArbitraryNode, Mode::ServiceAccount, Mode::UserInfo, Mode::Unconstrained];

    fn name(self) -> &'static str {
        match self {
            Mode::AssociatedNode => "associated-node",
            Mode::ArbitraryNode => "arbitrary-node",
            Mode::ServiceAccount => "serviceaccount",
            Mode::UserInfo => "user-info",
            Mode::Unconstrained => "",
        }
    }

    fn applies(self, sender: &User, wanted: &User) -> bool {
        let only_name = wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty();
        let node = node_name(&wanted.name);
        let account = service_account(&wanted.name);
        match self {
            Mode::AssociatedNode => {
                let own = sender.extra.get(NODE_NAME).map(Vec::as_slice);
                only_name
                    && service_account(&sender.name).is_some()
                    && node.is_some_and(|node| own.is_some_and(|own| own == [node]))
            }
            Mode::ArbitraryNode => only_name && node.is_some(),
            Mode::ServiceAccount => only_name && account.is_some(),
            Mode::UserInfo => node.is_none() && account.is_none(),
            Mode::Unconstrained => true,
        }
    }

    async fn check(
        self,
        authorizer: &dyn Authorizer,
        request: &Attributes<'_>,
        wanted: &User,
    ) -> ApiResult<Impersonated> {
        let is_constrained = self != Mode::Unconstrained;
        let verb = if is_constrained { format!("impersonate:{}", self.name()) } else { "impersonate".into() };
        if is_constrained {
            let on = format!("impersonate-on:{}:{}", self.name(), request.verb);
            require(authorizer, Attributes { verb: &on, ..*request }).await?;
        }
        let attributes = |resource| Attributes { user: request.user, verb: &verb, path: "", resource: Some(resource) };
        let ask = |resource| require(authorizer, attributes(resource));
        let refuse = |resource, why: &str| Err(StatusError::access_denied(&attributes(resource), why));
        // Users and groups are in the core group only for the verb that is not constrained.
        let part =
            |group, resource, name| ResourceAttributes { group, version: "v1", resource, name, ..Default::default() };
        let group = if is_constrained { GROUP } else { "" };
        let mut user = wanted.clone();
        match (service_account(&wanted.name), node_name(&wanted.name).filter(|_| is_constrained)) {
            (Some((namespace, name)), _) => {
                ask(ResourceAttributes { namespace, ..part(group, "serviceaccounts", name) }).await?;
                if wanted.groups.is_empty() {
                    user.groups = service_account_groups(namespace);
                }
            }
            (None, Some(node)) => {
                let node = if self == Mode::AssociatedNode { "*" } else { node };
                ask(part(group, "nodes", node)).await?;
                user.groups = vec!["system:nodes".into()];
            }
            (None, None) => ask(part(group, "users", &wanted.name)).await?,
        }
        if !wanted.uid.is_empty() {
            ask(part(GROUP, "uids", &wanted.uid)).await?;
        }
        if is_constrained && wanted.groups.iter().any(String::is_empty) {
            return refuse(part(group, "groups", ""), "impersonating the empty string group is not allowed");
        }
        if is_constrained && wanted.is_in(MASTERS) {
            return refuse(part(group, "groups", MASTERS), "impersonating the system:masters group is not allowed");
        }
        for name in &wanted.groups {
            ask(part(group, "groups", name)).await?;
        }
        for (key, values) in &wanted.extra {
            if let Some(why) = invalid_extra(key, values).filter(|_| is_constrained) {
                return refuse(part(GROUP, "userextras", ""), &why);
            }
            for value in values {
                ask(ResourceAttributes { subresource: key, ..part(GROUP, "userextras", value) }).await?;
            }
        }
        let implied = if user.name == ANONYMOUS { UNAUTHENTICATED } else { AUTHENTICATED };
        if !user.is_in(implied) && !user.is_in(UNAUTHENTICATED) {
            user.groups.push(implied.into());
        }
        Ok(Impersonated { user, constraint: is_constrained.then_some(verb) })
    }
}

/// Namespace and name of a service account's user name.
fn service_account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    (dns_label(namespace).is_empty() && dns_subdomain(name).is_empty()).then_some((namespace, name))
}

/// What is wrong with a fact, for the modes that are strict about it.
fn invalid_extra(key: &str, values: &[String]) -> Option<String> {
    if key.is_empty() {
        return Some("impersonating the empty string key in extra is not allowed".into());
    }
    let is_path = |path: &str| {
        !path.is_empty()
            && path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte))
    };
    if !key.split_once('/').is_some_and(|(domain, path)| dns_subdomain(domain).is_empty() && is_path(path)) {
        let why = "must be a domain-prefixed path (such as \"acme.io/foo\")";
        return Some(format!(
            "impersonating an invalid key in extra is not allowed: extra.key: Invalid value: {key:?}: {why}"
        ));
    }
    if key.chars().any(char::is_uppercase) {
        return Some(format!("impersonating a non-lowercase key in extra is not allowed: {key:?}"));
    }
    let empty = values.iter().any(String::is_empty);
    empty.then(|| "impersonating the empty string value in extra is not allowed".into())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use http::header::HeaderName;

    use super::*;

    /// Allows these pairs of verb and resource.
    struct Only(&'static [(&'static str, &'static str)]);

    impl Authorizer for Only {
        fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
            let resource = attributes.resource.unwrap();
            let allowed = self.0.contains(&(attributes.verb, resource.resource));
            if allowed { Decision::Allow } else { Decision::Deny(String::new()) }
        }
    }

    /// Lists pods with these headers. Returns the user's name and groups with the constraint, or the refusal.
    fn ask(allowed: &'static [(&'static str, &'static str)], pairs: &[(&'static str, &'static str)]) -> String {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        let wanted = match take_user(&mut headers) {
            Ok(Some(wanted)) => wanted,
            Ok(None) => return "nobody".into(),
            Err(refused) => return refused.message().into(),
        };
        assert!(headers.keys().all(|name| !name.as_str().starts_with(PREFIX)));
        let mut sender = User::new("system:serviceaccount:a:agent", &[]);
        sender.extra.insert(NODE_NAME.into(), vec!["n1".into()]);
        let resource = ResourceAttributes { resource: "pods", ..ResourceAttributes::default() };
        let request = Attributes { user: &sender, verb: "list", path: "", resource: Some(resource) };
        match futures_util::FutureExt::now_or_never(impersonate(&Only(allowed), &request, &wanted)).unwrap() {
            Ok(Impersonated { user, constraint }) => {
                format!("{} {} {}", user.name, user.groups.join(","), constraint.unwrap_or_default())
            }
            Err(refused) => refused.message().to_string(),
        }
    }

    const USER: (&str, &str) = ("impersonate-user", "bob");

    #[test]
    fn the_old_verb_allows_everything() {
        const ALL: &[(&str, &str)] = &[
            ("impersonate", "users"),
            ("impersonate", "groups"),
            ("impersonate", "serviceaccounts"),
            ("impersonate", "uids"),
            ("impersonate", "userextras"),
        ];
        assert_eq!(ask(ALL, &[("accept", "a")]), "nobody");
        assert_eq!(ask(ALL, &[USER]), "bob system:authenticated ");
        assert_eq!(
            ask(ALL, &[USER, ("impersonate-group", "system:masters")]),
            "bob system:masters,system:authenticated "
        );
        assert_eq!(ask(ALL, &[("impersonate-user", ANONYMOUS)]), "system:anonymous system:unauthenticated ");
        assert_eq!(
            ask(ALL, &[("impersonate-user", "system:serviceaccount:a:b"), ("impersonate-uid", "7")]),
            "system:serviceaccount:a:b system:serviceaccounts,system:serviceaccounts:a,system:authenticated "
        );
        assert_eq!(
            ask(&[], &[("impersonate-group", "dev")]),
            "requested &user.DefaultInfo{Name:\"\", UID:\"\", Groups:[]string{\"dev\"}, Extra:map[string][]string(nil)} without \
             impersonating a user name"
        );
    }

    #[test]
    fn constrained_modes_need_a_right_on_the_request() {
        const AGENT: &str = "User \"system:serviceaccount:a:agent\" cannot";
        let refused = format!(
            "pods is forbidden: {AGENT} impersonate-on:user-info:list resource \"pods\" in API group \"\" at the cluster scope"
        );
        assert_eq!(ask(&[("impersonate:user-info", "users")], &[USER]), refused);
        let both = &[("impersonate:user-info", "users"), ("impersonate-on:user-info:list", "pods")];
        assert_eq!(ask(both, &[USER]), "bob system:authenticated impersonate:user-info");
        let masters = ask(both, &[USER, ("impersonate-group", "system:masters")]);
        assert!(masters.ends_with(": impersonating the system:masters group is not allowed"), "{masters}");

        let own = &[("impersonate:associated-node", "nodes"), ("impersonate-on:associated-node:list", "pods")];
        let node = |name| ask(own, &[("impersonate-user", name)]);
        assert_eq!(
            node("system:node:n1"),
            "system:node:n1 system:nodes,system:authenticated impersonate:associated-node"
        );
        assert_eq!(
            node("system:node:n2"),
            format!(
                "pods is forbidden: {AGENT} impersonate-on:arbitrary-node:list resource \"pods\" in API group \"\" at the cluster scope"
            )
        );
    }
}
