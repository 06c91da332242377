//! Traefik's labels as Ingresses. A route is published only if Traefik would pass all its requests to the service.

mod access;
mod rule;

use kelson_objects::networking::{HTTPIngressPath, IngressSpec};
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::Result;
use crate::names::dns_label;
use crate::ports::{Port, PortKind};
use crate::schema::Service;
use access::{Access, Proxy, Settings, local_name};
use rule::Route;

/// Keeps Traefik from serving an Ingress over HTTP. ingress-nginx redirects to HTTPS by default.
const HTTPS_ONLY: &str = "traefik.ingress.kubernetes.io/router.tls";

struct Router {
    name: String,
    settings: Settings,
    routes: Vec<Route>,
    access: Access,
}

impl Router {
    fn priority(&self) -> i64 {
        let given = self.settings.get("priority").parse::<i64>().ok().filter(|priority| *priority != 0);
        given.unwrap_or(self.settings.get("rule").len() as i64)
    }

    /// Whether this router takes some of the requests that a route of `other` matches.
    fn shadows(&self, other: &Router, route: &Route) -> bool {
        self.routes.iter().any(|own| route.covers(own) || own.covers(route) && self.priority() >= other.priority())
    }
}

/// A route that is published.
struct Backend<'r> {
    router: &'r Router,
    route: &'r Route,
    port: u16,
}

/// Swarm's provider reads the labels of the service, and the others those of the container.
fn labels(service: &Service) -> Result<Settings> {
    let pairs = [service.labels().pairs()?, service.deploy().labels().pairs()?].concat().into_iter();
    let all = pairs.map(|(key, value)| (key.to_ascii_lowercase(), value.unwrap_or_default()));
    Ok(Settings(all.collect()).section("traefik"))
}

/// The routers of Traefik 2 and 3, and the frontends of Traefik 1.
fn routers(labels: &Settings, proxy: &Proxy) -> Vec<Router> {
    let router = |name: String, settings: Settings| Router {
        name,
        routes: rule::parse(settings.get("rule")),
        access: proxy.access(&settings),
        settings,
    };
    let all = labels.section("http.routers");
    let mut routers: Vec<Router> = all.names().iter().map(|name| router(name.clone(), all.section(name))).collect();
    if !labels.get("frontend.rule").is_empty() {
        let mut frontend = router("frontend".into(), labels.section("frontend"));
        let restrictions = ["frontend.auth", "frontend.whitelist", "frontend.ratelimit", "frontend.redirect"];
        if let Some(key) = labels.0.keys().find(|key| restrictions.iter().any(|part| key.contains(part))) {
            frontend.access = Access::Restricted(format!("traefik.{key}"));
        }
        routers.push(frontend);
    }
    routers
}

impl Converter<'_> {
    /// The Ingresses of a service. Their ports are added to `ports`, because the Service must have them.
    pub fn ingresses(&self, name: &str, service: &Service, ports: &mut Vec<Port>) -> Result<Vec<Json>> {
        let field = service.deploy().labels().or(service.labels());
        let own = labels(service)?;
        if own.0.is_empty() {
            return Ok(Vec::new());
        }
        let proxy = self.proxy()?;
        if !proxy.exposes(&own) {
            return Ok(Vec::new());
        }
        if own.0.keys().any(|key| key.starts_with("http.middlewares.") || key.ends_with(".middlewares")) {
            self.note_at(&field, "Traefik's middlewares have no equivalent in an Ingress and are left out");
        }
        if own.0.keys().any(|key| key.starts_with("tcp.") || key.starts_with("udp.")) {
            self.note_at(&field, "TCP and UDP routers are not published; use ports");
        }

        let servers = own.section("http.services");
        let server_names = servers.names();
        let target = |router: &Router| local_name(router.settings.get("service"));
        let is_own = |target: &String| server_names.contains(target) || server_names.is_empty() && target == name;
        let mut own_routers = routers(&own, &proxy);
        let mut redirects = routers(&own, &proxy);
        redirects.retain(|router| router.access == Access::Redirect);
        for router in own_routers.iter_mut().filter(|router| router.access <= Access::Https) {
            let target = target(router);
            if !target.is_empty() && !is_own(&target) {
                router.access = Access::Restricted(format!("its service {target}"));
            } else if router.routes.iter().any(|route| redirects.iter().any(|other| other.shadows(router, route))) {
                router.access = Access::Https;
            }
        }
        // The labels of another service can guard a path of this one.
        let mut others = Vec::new();
        for (_, other) in self.all_services()? {
            others.extend(routers(&labels(&other)?, &proxy).into_iter().filter(|router| is_own(&target(router))));
        }
        let all: Vec<&Router> = own_routers.iter().chain(&others).collect();

        let declared = ports.iter().find(|port| port.kind != PortKind::Host).map(|port| port.target);
        let mut backends = Vec::new();
        for router in &own_routers {
            for route in &router.routes {
                if let Some(why) = obstacle(router, route, &all) {
                    self.note_at(&field, format!("a route of the router {} is not published: {why}", router.name));
                    continue;
                }
                let server = Some(target(router)).filter(|name| !name.is_empty()).or(server_names.first().cloned());
                let label =
                    server.map_or(own.get("port"), |name| servers.get(&format!("{name}.loadbalancer.server.port")));
                let Some(port) = label.parse::<u16>().ok().or(declared) else {
                    let text = format!("the router {} has no port: add a label loadbalancer.server.port", router.name);
                    return Err(field.error(text));
                };
                if !ports.iter().any(|known| known.target == port && known.protocol == "TCP") {
                    ports.push(Port {
                        target: port,
                        published: None,
                        protocol: "TCP".into(),
                        kind: PortKind::Internal,
                    });
                }
                backends.push(Backend { router, route, port });
            }
        }

        let allows_http = |backend: &&Backend| {
            backends.iter().any(|other| other.route == backend.route && other.router.access == Access::Http)
        };
        let (http, https): (Vec<&Backend>, Vec<&Backend>) = backends.iter().partition(allows_http);
        let groups = [http, https].into_iter().filter(|group| !group.is_empty());
        let names = [name.to_owned(), dns_label(&format!("https-{name}"))];
        Ok(groups.zip(names).map(|(group, object)| self.ingress(&object, name, &group)).collect())
    }

    fn ingress(&self, object: &str, service: &str, backends: &[&Backend]) -> Json {
        let mut spec = IngressSpec::default();
        let mut metadata = self.metadata(object, Some(service));
        if backends.iter().all(|backend| backend.router.access == Access::Https) {
            metadata.annotations_mut().insert(HTTPS_ONLY, "true");
        }
        for Backend { router, route, port } in backends {
            let backend = json!({"service": {"name": service, "port": {"number": port}}});
            let kind = if route.is_exact { "Exact" } else { "Prefix" };
            let path = HTTPIngressPath::from(json!({"path": route.path(), "pathType": kind, "backend": backend}));
            let rule = spec.rules_mut().iter_mut().find(|rule| rule.host() == route.host);
            match rule {
                Some(rule) if rule.http().paths().as_slice().contains(&path) => {}
                Some(rule) => rule.http_mut().paths_mut().push(path),
                None => spec.rules_mut().push(json!({"host": route.host, "http": {"paths": [path]}})),
            }
            if router.access != Access::Https {
                continue;
            }

            let secret = dns_label(&format!("{service}-{}-tls", router.name));
            let entry = spec.tls_mut().iter_mut().find(|entry| entry.secret_name() == secret);
            match entry {
                Some(entry) if entry.hosts().contains(&route.host) => {}
                Some(entry) => entry.hosts_mut().push(route.host.as_str()),
                None => spec.tls_mut().push(json!({"hosts": [route.host], "secretName": secret})),
            }
            let resolver = router.settings.get("tls.certresolver");
            if !resolver.is_empty() {
                metadata.annotations_mut().insert("cert-manager.io/cluster-issuer", dns_label(resolver));
            }
        }
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec})
    }

    fn proxy(&self) -> Result<Proxy> {
        let mut proxy = Proxy::default();
        for (_, service) in self.all_services()? {
            proxy.middlewares.0.extend(labels(&service)?.section("http.middlewares").0);
            let image = service.image().text_or("")?.rsplit('/').next().unwrap_or_default();
            if image.split([':', '@']).next() != Some("traefik") {
                continue;
            }

            for (name, value) in self.variables(&service)? {
                let key = name.strip_prefix("TRAEFIK_").map(|key| key.to_ascii_lowercase().replace('_', "."));
                proxy.flags.0.extend(key.zip(value));
            }
            let words = service.command().words()?;
            for (at, word) in words.iter().enumerate() {
                let Some(flag) = word.strip_prefix("--") else { continue };
                let next = words.get(at + 1).filter(|next| !next.starts_with('-'));
                let (key, value) = flag.split_once('=').unwrap_or((flag, next.map_or("true", String::as_str)));
                proxy.flags.0.insert(key.to_ascii_lowercase(), value.to_owned());
            }
            if !service.ports().items()?.is_empty() {
                let public = self.ports(&service)?.into_iter().filter(|port| port.kind != PortKind::Internal);
                proxy.public_ports.get_or_insert_default().extend(public.map(|port| port.target));
            }
        }
        Ok(proxy)
    }
}

/// Why an Ingress for a route would admit more than Traefik does.
fn obstacle(router: &Router, route: &Route, all: &[&Router]) -> Option<String> {
    match &router.access {
        Access::Redirect => Some("it only redirects to HTTPS".into()),
        Access::Restricted(setting) => Some(format!("an Ingress would bypass {setting}")),
        _ if route.is_conditional || route.host.is_empty() => Some("its rule has no equivalent in an Ingress".into()),
        _ => all.iter().filter(|other| other.shadows(router, route)).find_map(|other| match &other.access {
            Access::Restricted(setting) => Some(format!("it would bypass the router {} with {setting}", other.name)),
            _ => None,
        }),
    }
}
