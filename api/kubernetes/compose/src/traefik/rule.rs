//! The rule of a router, such as ``Host(`a`) && (PathPrefix(`/b`) || Path(`/c`))``, as a list of alternatives.

const MAX_DEPTH: usize = 16;
const MAX_ROUTES: usize = 1024;

/// One alternative of a rule. An empty host or path matches any.
#[derive(Clone, Default, PartialEq)]
pub struct Route {
    pub host: String,
    pub path: String,
    pub is_exact: bool,
    /// Whether it has further conditions, which an Ingress cannot express.
    pub is_conditional: bool,
}

impl Route {
    fn unknown() -> Route {
        Route { is_conditional: true, ..Route::default() }
    }

    fn and(&self, other: &Route) -> Route {
        let differ = |one: &str, other: &str| !one.is_empty() && !other.is_empty() && one != other;
        let conflicts = differ(&self.host, &other.host) || differ(&self.path, &other.path);
        Route {
            host: std::cmp::max(&self.host, &other.host).clone(),
            path: std::cmp::max(&self.path, &other.path).clone(),
            is_exact: self.is_exact || other.is_exact,
            is_conditional: self.is_conditional || other.is_conditional || conflicts,
        }
    }

    pub fn path(&self) -> &str {
        if self.path.is_empty() { "/" } else { &self.path }
    }

    /// Whether this route matches a request for the host and path of `other`.
    pub fn covers(&self, other: &Route) -> bool {
        let is_any = |host: &str| host.is_empty() || host.starts_with('*');
        let has_host = is_any(&self.host) || is_any(&other.host) || self.host == other.host;
        // An Ingress ignores the last slash of a prefix.
        let prefix = self.path().trim_end_matches('/');
        has_host && if self.is_exact { self.path() == other.path() } else { other.path().starts_with(prefix) }
    }
}

/// A rule that cannot be parsed may match any request.
pub fn parse(rule: &str) -> Vec<Route> {
    let mut parser = Parser { rest: rule };
    let routes = parser.alternatives(0).filter(|_| parser.rest.trim().is_empty());
    routes.or_else(|| parse_version_1(rule)).unwrap_or_else(|| vec![Route::unknown()])
}

/// `Host:a,b;PathPrefix:/c`.
fn parse_version_1(rule: &str) -> Option<Vec<Route>> {
    rule.split(';').filter(|part| !part.trim().is_empty()).try_fold(vec![Route::default()], |routes, part| {
        let (name, arguments) = part.split_once(':')?;
        let alternatives: Vec<Route> = arguments.split(',').map(|one| matcher(name.trim(), one.trim())).collect();
        product(&routes, &alternatives)
    })
}

fn matcher(name: &str, argument: &str) -> Route {
    match name.to_ascii_lowercase().as_str() {
        _ if argument.is_empty() || argument.contains('{') => Route::unknown(),
        "host" | "hostheader" => Route { host: argument.to_ascii_lowercase(), ..Route::default() },
        "pathprefix" | "pathprefixstrip" => Route { path: argument.into(), ..Route::default() },
        "path" => Route { path: argument.into(), is_exact: true, ..Route::default() },
        _ => Route::unknown(),
    }
}

fn product(left: &[Route], right: &[Route]) -> Option<Vec<Route>> {
    let routes = left.iter().flat_map(|one| right.iter().map(move |other| one.and(other)));
    (left.len() * right.len() <= MAX_ROUTES).then(|| routes.collect())
}

struct Parser<'r> {
    rest: &'r str,
}

impl Parser<'_> {
    fn take(&mut self, token: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(token);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn alternatives(&mut self, depth: usize) -> Option<Vec<Route>> {
        let mut all = Vec::new();
        while all.len() <= MAX_ROUTES {
            let mut routes = self.operand(depth)?;
            while self.take("&&") {
                routes = product(&routes, &self.operand(depth)?)?;
            }
            all.extend(routes);
            if !self.take("||") {
                return Some(all);
            }
        }
        None
    }

    fn operand(&mut self, depth: usize) -> Option<Vec<Route>> {
        if depth > MAX_DEPTH {
            return None;
        }
        if self.take("!") {
            return self.operand(depth + 1).map(|_| vec![Route::unknown()]);
        }
        if self.take("(") {
            return self.alternatives(depth + 1).filter(|_| self.take(")"));
        }
        let (name, rest) = self.rest.split_once('(')?;
        self.rest = rest;
        let mut routes = Vec::new();
        while routes.is_empty() || self.take(",") {
            let quote = ["`", "\"", "'"].into_iter().find(|quote| self.take(quote))?;
            let (argument, rest) = self.rest.split_once(quote)?;
            self.rest = rest;
            routes.push(matcher(name.trim(), argument));
        }
        self.take(")").then_some(routes)
    }
}
