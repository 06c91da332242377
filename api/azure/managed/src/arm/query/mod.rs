//! The query options of each path. An option takes effect, or is listed here as without effect, or is refused before
//! the request changes anything.

mod filter;
mod lists;

use http::Method;

use super::request::{Reply, Request};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::resource::ResourceId;
pub use filter::Filter;
use lists::Vocabulary;

/// The service that a path belongs to.
#[derive(Clone, Copy)]
pub enum Service {
    ResourceManager,
    /// Microsoft Graph.
    Directory,
    /// The secrets of a vault.
    Vault,
    LogAnalytics,
}

/// The values of an option, in lower case; `$expand` takes several with commas. An empty list allows any text.
type Values = &'static [&'static str];
const ANY: Values = &[];
const BOOLEAN: Values = &["true", "false"];

/// What a path takes besides `api-version`, `$top` and `$skiptoken`.
#[derive(Default)]
struct Accepted {
    filter: Option<&'static Vocabulary>,
    others: &'static [(&'static str, Values)],
}

fn filtered_by(vocabulary: &'static Vocabulary, others: &'static [(&'static str, Values)]) -> Accepted {
    Accepted { filter: Some(vocabulary), others }
}

fn only(others: &'static [(&'static str, Values)]) -> Accepted {
    Accepted { filter: None, others }
}

/// `kind` is in lower case.
fn accepted_by_resource_manager(method: &Method, kind: &str, is_list: bool) -> Accepted {
    let (namespace, types) = kind.split_once('/').unwrap_or_default();
    let provider = namespace.strip_prefix("microsoft.").unwrap_or(namespace);
    match (method.as_str(), provider, types) {
        // The times of creation and change are not recorded.
        ("GET", "resources", "subscriptions/resources" | "subscriptions/resourcegroups/resources") => {
            filtered_by(&lists::RESOURCES, &[("$expand", &["createdtime", "changedtime", "provisioningstate"])])
        }
        ("GET", "resources", "subscriptions/resourcegroups") if is_list => filtered_by(&lists::GROUPS, &[]),
        ("GET", "resources", "deployments") if is_list => filtered_by(&lists::DEPLOYMENTS, &[]),
        ("GET", "authorization", "locks") if is_list => filtered_by(&lists::LOCKS, &[]),
        ("GET", "authorization", "roledefinitions") if is_list => filtered_by(&lists::ROLE_DEFINITIONS, &[]),
        ("GET", "authorization", "roleassignments") if is_list => filtered_by(&lists::ROLE_ASSIGNMENTS, &[]),
        // A region has no extended locations, and its providers no aliases and no metadata.
        ("GET", "compute", "skus") => filtered_by(&lists::SKUS, &[("includeExtendedLocations", BOOLEAN)]),
        ("GET", "resources", "subscriptions/locations") => only(&[("includeExtendedLocations", BOOLEAN)]),
        // The Azure CLI selects fields of providers, which are always returned whole.
        ("GET", "resources", "subscriptions/providers") | ("GET", _, "") => {
            only(&[("$expand", &["resourcetypes/aliases", "metadata"]), ("$select", ANY)])
        }
        // Its handler reads the filter. Meter details are always there, and there are no additional properties.
        ("GET", "consumption", "usagedetails") => {
            only(&[("$filter", ANY), ("$expand", &["properties/meterdetails", "properties/additionalproperties"])])
        }
        ("GET", "compute", "virtualmachinescalesets/virtualmachines") => only(&[("$expand", &["instanceview"])]),
        ("GET", "kelson.billing", "invoices") => only(&[("forecast", BOOLEAN)]),
        // Kubeconfigs with Entra ID login always have an exec plugin: kubectl has dropped the format `azure`.
        ("POST", "containerservice", types) if types.ends_with("credential") => {
            only(&[("server-fqdn", &["public", "private"]), ("format", &["exec", "azure"])])
        }
        // The deletion of a cluster never waits for disruption budgets.
        ("DELETE", "containerservice", "managedclusters" | "managedclusters/agentpools") => {
            only(&[("ignore-pod-disruption-budget", BOOLEAN)])
        }
        // These deletions are always immediate and final.
        ("DELETE", "resources", "subscriptions/resourcegroups") => only(&[("forceDeletionTypes", ANY)]),
        ("DELETE", "compute", "virtualmachines" | "virtualmachinescalesets") => only(&[("forceDeletion", BOOLEAN)]),
        ("DELETE", "operationalinsights", "workspaces") => only(&[("force", BOOLEAN)]),
        ("DELETE", "insights", "datacollectionrules") => only(&[("deleteAssociations", &["false"])]),
        // Stored VMs are returned with their user data.
        ("GET", "compute", "virtualmachines" | "virtualmachinescalesets") => only(&[("$expand", &["userdata"])]),
        // References to other network resources stay ids.
        ("GET", "network", _) if !is_list => only(&[("$expand", ANY)]),
        _ => Accepted::default(),
    }
}

/// The checked options of a request.
pub struct Query {
    filter: Option<(Filter, &'static Vocabulary)>,
    /// Of the list, in lower case.
    scope: String,
}

impl Query {
    /// # Errors
    /// 400 for an option that the path does not take, that is repeated, or whose value is invalid.
    pub fn parse(service: Service, request: &Request) -> ArmResult<Query> {
        let path = request.path().to_lowercase();
        let id = ResourceId::parse(&path);
        let is_get = request.method == Method::GET;
        let accepted = match (service, &id) {
            (Service::ResourceManager, Some(id)) => {
                let is_list = id.names.len() < id.types.len();
                accepted_by_resource_manager(&request.method, &id.kind().to_lowercase(), is_list)
            }
            // The path of a provider has no type.
            (Service::ResourceManager, None) => accepted_by_resource_manager(&request.method, "/", false),
            // Objects have all of their few fields.
            (Service::Directory, _) if is_get => filtered_by(&lists::DIRECTORY, &[("$select", ANY)]),
            // Without `$top` a list has one page.
            (Service::Vault, _) if is_get => only(&[("maxresults", ANY)]),
            _ => Accepted::default(),
        };

        let mut query = Query { filter: None, scope: id.map(|id| id.scope).unwrap_or_default() };
        let options = request.options();
        for (at, (name, value)) in options.iter().enumerate() {
            if options[..at].iter().any(|(earlier, _)| earlier.eq_ignore_ascii_case(name)) {
                return Err(refusal(name, "it is given twice"));
            }
            let values = accepted.others.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
            match (name.to_lowercase().as_str(), values, accepted.filter) {
                ("api-version", ..) => {}
                ("$top" | "$skiptoken", ..) if is_get => {}
                // The Azure CLI sends an empty filter for none.
                ("$filter", ..) if is_get && value.trim().is_empty() => {}
                ("$filter", _, Some(vocabulary)) => query.filter = Some((parse_filter(value, vocabulary)?, vocabulary)),
                (_, Some((_, values)), _) => check_value(name, value, values)?,
                _ => return Err(refusal(name, &format!("{} {} does not take it", request.method, request.path()))),
            }
        }
        Ok(query)
    }

    /// Filters a list, and cuts it to the requested page.
    ///
    /// # Errors
    /// 400 if an option for lists came with a request for something else.
    pub fn apply(&self, region: &Region, request: &Request, mut reply: Reply) -> ArmResult<Reply> {
        let Some(items) = reply.items() else {
            let mut given = ["$top", "$skiptoken"].into_iter().filter(|name| request.query(name).is_some());
            let name = given.next().or(self.filter.as_ref().map(|_| "$filter"));
            return name.map_or(Ok(reply), |name| Err(refusal(name, "it applies only to lists")));
        };
        if let Some((filter, vocabulary)) = &self.filter {
            items.retain(|item| vocabulary.matches(region, &self.scope, filter, item));
        }
        reply.paged(region, request)
    }
}

/// The text of a request's filter that is just `field eq 'text'`. `field` is in lower case.
pub fn only_value(request: &Request, field: &str) -> Option<String> {
    Filter::parse(request.query("$filter")?).ok()?.only_value(field).map(String::from)
}

fn parse_filter(text: &str, vocabulary: &Vocabulary) -> ArmResult<Filter> {
    let checked = Filter::parse(text).and_then(|filter| vocabulary.check(&filter).map(|()| filter));
    checked.map_err(|why| ArmError::bad("InvalidFilterInQueryString", format!("The $filter is invalid: {why}.")))
}

fn check_value(name: &str, value: &str, known: Values) -> ArmResult<()> {
    let is_known = |part: &str| known.iter().any(|one| one.eq_ignore_ascii_case(part));
    let is_valid = if name.starts_with('$') { value.split(',').map(str::trim).all(is_known) } else { is_known(value) };
    if is_valid || known.is_empty() {
        return Ok(());
    }
    Err(refusal(name, &format!("its value must be one of {}", known.join(", "))))
}

fn refusal(name: &str, why: &str) -> ArmError {
    ArmError::bad("InvalidQueryParameter", format!("The query option '{name}' is not supported: {why}."))
}
