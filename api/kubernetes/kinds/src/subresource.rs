//! Subresources: paths below an object.

use http::Method;

/// A path below an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subresource {
    Approval,
    Attach,
    Binding,
    EphemeralContainers,
    Eviction,
    Exec,
    Finalize,
    Log,
    PortForward,
    Proxy,
    Resize,
    Scale,
    Status,
    Token,
}

impl Subresource {
    /// All of them.
    const ALL: [Subresource; 14] = [
        Subresource::Approval,
        Subresource::Attach,
        Subresource::Binding,
        Subresource::EphemeralContainers,
        Subresource::Eviction,
        Subresource::Exec,
        Subresource::Finalize,
        Subresource::Log,
        Subresource::PortForward,
        Subresource::Proxy,
        Subresource::Resize,
        Subresource::Scale,
        Subresource::Status,
        Subresource::Token,
    ];

    /// The subresource with this path segment.
    pub fn parse(name: &str) -> Option<Subresource> {
        Subresource::ALL.into_iter().find(|subresource| subresource.name() == name)
    }

    /// Its path segment.
    pub fn name(self) -> &'static str {
        match self {
            Subresource::Approval => "approval",
            Subresource::Attach => "attach",
            Subresource::Binding => "binding",
            Subresource::EphemeralContainers => "ephemeralcontainers",
            Subresource::Eviction => "eviction",
            Subresource::Exec => "exec",
            Subresource::Finalize => "finalize",
            Subresource::Log => "log",
            Subresource::PortForward => "portforward",
            Subresource::Proxy => "proxy",
            Subresource::Resize => "resize",
            Subresource::Scale => "scale",
            Subresource::Status => "status",
            Subresource::Token => "token",
        }
    }

    /// The verbs of discovery.
    pub fn verbs(self) -> &'static [&'static str] {
        match self {
            Subresource::Approval
            | Subresource::EphemeralContainers
            | Subresource::Resize
            | Subresource::Scale
            | Subresource::Status => &["get", "patch", "update"],
            Subresource::Attach | Subresource::Exec | Subresource::PortForward => &["create", "get"],
            Subresource::Binding | Subresource::Eviction | Subresource::Token => &["create"],
            Subresource::Finalize => &["update"],
            Subresource::Log => &["get"],
            Subresource::Proxy => &["create", "delete", "get", "patch", "update"],
        }
    }

    /// Whether requests may stay open for long.
    pub fn is_stream(self) -> bool {
        matches!(self, Subresource::Attach | Subresource::Exec | Subresource::Log | Subresource::PortForward)
            || self == Subresource::Proxy
    }

    /// Group, version and kind of what is exchanged, where that is not the object itself. `object`: kind of the object.
    pub fn kind(self, object: &str) -> Option<(&'static str, &'static str, &'static str)> {
        match self {
            Subresource::Attach => Some(("", "v1", "PodAttachOptions")),
            Subresource::Binding => Some(("", "v1", "Binding")),
            Subresource::Eviction => Some(("policy", "v1", "Eviction")),
            Subresource::Exec => Some(("", "v1", "PodExecOptions")),
            Subresource::PortForward => Some(("", "v1", "PodPortForwardOptions")),
            Subresource::Proxy => Some(match object {
                "Node" => ("", "v1", "NodeProxyOptions"),
                "Service" => ("", "v1", "ServiceProxyOptions"),
                _ => ("", "v1", "PodProxyOptions"),
            }),
            Subresource::Scale => Some(("autoscaling", "v1", "Scale")),
            Subresource::Token => Some(("authentication.k8s.io", "v1", "TokenRequest")),
            _ => None,
        }
    }

    /// Whether requests may use this method. `OPTIONS` has no verb, and is passed on to the server behind a proxy.
    pub fn allows(self, method: &Method) -> bool {
        if self == Subresource::Proxy && method == Method::OPTIONS {
            return true;
        }
        self.verbs().iter().any(|verb| match *verb {
            "get" => method == Method::GET || method == Method::HEAD,
            "patch" => method == Method::PATCH,
            "update" => method == Method::PUT,
            "delete" => method == Method::DELETE,
            _ => method == Method::POST,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_take_every_method() {
        let allows = |subresource: Subresource| {
            let methods = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE, Method::OPTIONS];
            methods.iter().filter(|method| subresource.allows(method)).count()
        };
        assert_eq!((allows(Subresource::Proxy), allows(Subresource::Status)), (6, 3));
    }
}
