//! The flags that `kube-controller-manager` and `kube-scheduler` share. `docs/reference/kube-controller-manager.md` has
//! the same table; a test compares them.

use crate::flags::table::FlagEffect::{None as Nothing, Same};
use crate::flags::table::Section::{Authentication, Authorization, Election, Generic, Global, Logs, Metrics, Serving};
use crate::flags::table::{Flag, flag};
use crate::flags::value::FlagKind::{
    Bool, Duration, Float, Int, Int32, Ip, List, Pairs, Switches, Text, Texts, Version,
};

#[rustfmt::skip]
pub const SHARED_FLAGS: &[Flag] = &[
    flag(Generic, "kubeconfig", Text, "", Same, "Kubeconfig with the API server and the credentials. Empty: the service account of the pod."),
    flag(Generic, "master", Text, "", Same, "Address of the API server, in place of that in the kubeconfig."),
    flag(Generic, "kube-api-content-type", Text, "application/vnd.kubernetes.protobuf", Nothing, "Format of requests; JSON is used."),
    flag(Generic, "kube-api-qps", Float, "0", Nothing, "Requests per second; the number of workers is the only limit."),
    flag(Generic, "kube-api-burst", Int32, "0", Nothing, "Burst of requests."),
    flag(Generic, "feature-gates", Switches, "", Same, "Feature gates, as NAME=BOOL. One without effect causes a warning."),
    flag(Generic, "emulated-version", List, "", Same, "Version whose behaviour and default gates apply, such as 1.35."),
    flag(Generic, "min-compatibility-version", List, "", Nothing, "Oldest version that the emulated one stays compatible with."),
    flag(Generic, "profiling", Bool, "true", Same, "Serves CPU profiles at /debug/pprof/profile, and sets the verbosity at /debug/flags/v."),
    flag(Generic, "contention-profiling", Bool, "false", Nothing, "Profiles locks."),

    flag(Election, "leader-elect", Bool, "true", Same, "Works only while it holds a lease, so that several processes may run."),
    flag(Election, "leader-elect-lease-duration", Duration, "15s", Same, "Time for which others wait after the last renewal."),
    flag(Election, "leader-elect-renew-deadline", Duration, "10s", Same, "Time without a renewal after which the leader ends."),
    flag(Election, "leader-elect-retry-period", Duration, "2s", Same, "Time between two attempts to take or renew the lease."),
    flag(Election, "leader-elect-resource-lock", Text, "leases", Same, "Kind of the lock; only leases."),
    flag(Election, "leader-elect-resource-namespace", Text, "kube-system", Same, "Namespace of the lease."),

    flag(Serving, "bind-address", Ip, "0.0.0.0", Same, "Address for --secure-port."),
    flag(Serving, "cert-dir", Text, "", Same, "Directory for a generated serving certificate. Empty: it is kept in memory."),
    flag(Serving, "tls-cert-file", Text, "", Same, "Serving certificate, PEM. It is read at the start."),
    flag(Serving, "tls-private-key-file", Text, "", Same, "Key of that certificate."),
    flag(Serving, "tls-sni-cert-key", Texts, "", Same, "Further certificates, as CERTIFICATE,KEY or CERTIFICATE,KEY:NAME,NAME."),
    flag(Serving, "tls-cipher-suites", List, "", Same, "Cipher suites of TLS 1.2."),
    flag(Serving, "tls-curve-preferences", List, "", Same, "Key exchange groups by their numbers."),
    flag(Serving, "tls-min-version", Text, "", Same, "VersionTLS12 or VersionTLS13."),
    flag(Serving, "disable-http2-serving", Bool, "false", Nothing, "Serves only HTTP/1.1; always done."),
    flag(Serving, "http2-max-streams-per-connection", Int, "0", Nothing, "Streams of one HTTP/2 connection."),
    flag(Serving, "permit-address-sharing", Bool, "false", Nothing, "Sets SO_REUSEADDR; always done."),
    flag(Serving, "permit-port-sharing", Bool, "false", Nothing, "Sets SO_REUSEPORT."),

    flag(Authentication, "authentication-kubeconfig", Text, "", Same, "Kubeconfig for TokenReviews. Empty, outside a pod: requests with tokens are anonymous."),
    flag(Authentication, "authentication-skip-lookup", Bool, "false", Same, "Does not read the CA of client certificates from the cluster."),
    flag(Authentication, "authentication-token-webhook-cache-ttl", Duration, "10s", Nothing, "Time for which a review is kept; each request has its own."),
    flag(Authentication, "client-ca-file", Text, "", Same, "CA of client certificates. Empty: the one that the API server publishes at the start."),
    flag(Authentication, "requestheader-allowed-names", List, "", Nothing, "Names of proxies; no headers of proxies are trusted."),
    flag(Authentication, "requestheader-client-ca-file", Text, "", Nothing, "CA of proxies."),
    flag(Authentication, "requestheader-extra-headers-prefix", List, "x-remote-extra-", Nothing, "Prefixes of headers with further facts."),
    flag(Authentication, "requestheader-group-headers", List, "x-remote-group", Nothing, "Headers with groups."),
    flag(Authentication, "requestheader-uid-headers", List, "", Nothing, "Headers with the uid."),
    flag(Authentication, "requestheader-username-headers", List, "x-remote-user", Nothing, "Headers with the user."),

    flag(Authorization, "authorization-always-allow-paths", List, "/healthz,/readyz,/livez", Same, "Paths that need no authorization; a final * makes a prefix."),
    flag(Authorization, "authorization-kubeconfig", Text, "", Same, "Kubeconfig for SubjectAccessReviews. Empty, outside a pod: only system:masters may read other paths."),
    flag(Authorization, "authorization-webhook-cache-authorized-ttl", Duration, "10s", Nothing, "Time for which a permission is kept; each request has its own review."),
    flag(Authorization, "authorization-webhook-cache-unauthorized-ttl", Duration, "10s", Nothing, "Time for which a refusal is kept."),

    flag(Metrics, "allow-metric-labels", Pairs, "", Nothing, "Values of metric labels that are shown."),
    flag(Metrics, "allow-metric-labels-manifest", Text, "", Nothing, "File with these values."),
    flag(Metrics, "disabled-metrics", List, "", Nothing, "Metrics to leave out."),
    flag(Metrics, "show-hidden-metrics-for-version", Text, "", Nothing, "Shows metrics that were hidden in a version."),

    flag(Logs, "log-flush-frequency", Duration, "5s", Nothing, "Time between flushes of the log; each line is written at once."),
    flag(Logs, "log-json-info-buffer-size", Text, "0", Nothing, "Buffer for information in JSON."),
    flag(Logs, "log-json-split-stream", Bool, "false", Nothing, "Writes information to the standard output."),
    flag(Logs, "log-text-info-buffer-size", Text, "0", Nothing, "Buffer for information in text."),
    flag(Logs, "log-text-split-stream", Bool, "false", Nothing, "Writes information to the standard output."),
    flag(Logs, "logging-format", Text, "text", Same, "Format of the log: text or json."),
    flag(Logs, "v", Int32, "0", Same, "Verbosity of the log: 4 shows debug messages, 8 everything."),
    flag(Logs, "vmodule", Text, "", Nothing, "Verbosity by source file, as PATTERN=N."),

    flag(Global, "version", Version, "", Same, "Prints the version and ends; raw prints its parts."),
];
