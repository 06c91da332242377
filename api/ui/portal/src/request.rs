//! One request of a signed-in user.

use std::ops::Deref;
use std::sync::Arc;

use futures_util::future::join_all;
use http::{HeaderMap, Method, header};
use hyper::upgrade::OnUpgrade;
use kelson_wire::kube::ApiError;

use crate::access::Right;
use crate::account::ClusterAccount;
use crate::api::escape;
use crate::query::Query;
use crate::resource::{Resource, Resources};
use crate::state::PortalState;
use crate::table::{Snapshot, Table};

/// Namespaces of one address.
const MAX_NAMESPACES: usize = 500;

/// What a browser of a signed-in user asks for.
pub struct Call {
    pub shared: Arc<PortalState>,
    /// Begins the addresses of all pages: empty, or that of one of the region's clusters.
    pub base: String,
    /// The session's cookie.
    pub cookie: String,
    pub method: Method,
    pub headers: HeaderMap,
    /// The connection, if the browser asks for another protocol on it.
    pub upgrade: Option<OnUpgrade>,
    /// Decoded segments of the path below `base`.
    pub path: Vec<String>,
    pub query: Query,
    /// Fields of a posted form.
    pub form: Query,
    /// Seconds since 1970.
    pub now: i64,
}

impl Call {
    /// The address of this page, without its name of the server.
    pub fn url(&self) -> String {
        let segments: String = self.path.iter().map(|segment| format!("/{}", escape(segment))).collect();
        self.query.to_url(&self.at(if segments.is_empty() { "/" } else { &segments }))
    }

    /// The address of a page, given as a path below `base`.
    pub fn at(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }
}

/// A request for a page of a cluster.
pub struct Request {
    pub call: Call,
    pub account: Arc<ClusterAccount>,
    pub resources: Arc<Resources>,
    /// See [`ClusterAccount::own_namespaces`].
    pub own_namespaces: Vec<String>,
}

impl Deref for Request {
    type Target = Call;

    fn deref(&self) -> &Call {
        &self.call
    }
}

impl Request {
    /// Finds out what the pages need to know of the cluster and the user.
    pub async fn new(call: Call, account: Arc<ClusterAccount>) -> Result<Request, ApiError> {
        let mut resources = account.resources().await?;
        // A resource may have been defined just now.
        if let [_, group, version, plural, ..] = &call.path[..]
            && resources.at(group, version, plural).is_none()
        {
            resources = account.discover().await?;
        }
        let own_namespaces = account.own_namespaces().await;
        Ok(Request { call, account, resources, own_namespaces })
    }

    /// The namespaces that the address asks for; empty for all.
    pub fn namespaces(&self) -> Vec<String> {
        self.query.all("ns").filter(|name| !name.is_empty()).take(MAX_NAMESPACES).map(String::from).collect()
    }

    /// `?ns=a&ns=b`, so that a link keeps the scope.
    pub fn scope(&self) -> String {
        self.namespaces().into_iter().map(|name| ("ns".into(), name)).collect::<Query>().to_url("")
    }

    /// The namespaces of the address, or else the user's own.
    pub fn searched(&self) -> Vec<String> {
        Some(self.namespaces()).filter(|chosen| !chosen.is_empty()).unwrap_or_else(|| self.own_namespaces.clone())
    }

    /// The watched table of a resource, with rows in it. `None` if the API server does not serve the resource.
    ///
    /// All namespaces share one table. A user that may not list it gets the rows of [`Request::searched`].
    pub async fn table(&self, group: &str, plural: &str, complete: bool) -> Option<Arc<Table>> {
        Some(self.table_of(self.resources.find(group, plural)?, &self.searched(), complete).await)
    }

    /// The same with all rows of at least one namespace; an empty one means the whole cluster.
    pub async fn table_in(&self, group: &str, plural: &str, namespace: &str) -> Option<Arc<Table>> {
        let namespaces = if namespace.is_empty() { self.own_namespaces.clone() } else { vec![namespace.to_string()] };
        Some(self.table_of(self.resources.find(group, plural)?, &namespaces, true).await)
    }

    async fn table_of(&self, resource: &Resource, namespaces: &[String], complete: bool) -> Arc<Table> {
        let all = self.account.table(resource, "").await;
        all.ready(complete).await;
        if !all.read().is_refused() || !resource.namespaced || namespaces.is_empty() {
            return all;
        }
        let mut rows = Snapshot::default();
        for namespace in namespaces {
            let part = self.account.table(resource, namespace).await;
            part.ready(complete).await;
            let part = part.read();
            if part.error.is_none() {
                self.account.namespaces.visit(namespace);
            }
            rows.add(namespace, &part);
        }
        Arc::new(Table::fixed(rows))
    }

    /// Whether the user has a right in the whole cluster, or in one of [`Request::searched`].
    pub async fn may_somewhere(&self, right: Right<'_>) -> bool {
        if self.account.may(right).await {
            return true;
        }
        let namespaces = self.searched();
        let reviews: Vec<_> =
            namespaces.iter().map(|namespace| self.account.may(Right { namespace, ..right })).collect();
        join_all(reviews).await.contains(&true)
    }

    /// Whether the user may use a verb on some objects of a resource.
    pub async fn may(&self, verb: &str, resource: &Resource) -> bool {
        let right = Right::to(verb, resource, "");
        resource.allows(verb)
            && if resource.namespaced { self.may_somewhere(right).await } else { self.account.may(right).await }
    }

    /// The ids of those resources that the API server serves, for [`crate::reply::Page::live`].
    pub fn live(&self, resources: &[(&str, &str)]) -> Vec<String> {
        resources.iter().filter_map(|(group, plural)| self.resources.find(group, plural)).map(Resource::id).collect()
    }

    /// Address of an object's page, if the API server serves the resource.
    pub fn link(&self, group: &str, plural: &str, namespace: &str, name: &str) -> Option<String> {
        self.resources.find(group, plural).map(|resource| resource.object_url(namespace, name))
    }
}

/// The value of a cookie.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(known, _)| *known == name).map(|(_, value)| value)
}
