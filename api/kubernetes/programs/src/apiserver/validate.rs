//! What the flags must fulfil together. Where kube-apiserver has the rule, the words are its own.

use anyhow::{Result, bail};
use kelson_kube::Feature;

use super::features;
use super::flags::FLAGS;
use super::settings::service_ranges;
use super::values::FlagValues;

/// Checks the flags as a whole.
///
/// # Errors
/// All mistakes at once, as upstream reports them.
pub fn check(values: &FlagValues) -> Result<()> {
    // Upstream reads the gates before everything else.
    let gates = features::gates(values).map_err(anyhow::Error::msg)?;
    let mut errors = Vec::new();
    for flag in ["peer-ca-file", "peer-advertise-ip", "peer-advertise-port"] {
        if values.optional(flag).is_some() && !gates.enabled(Feature::UnknownVersionInteroperabilityProxy) {
            errors.push(format!("--{flag} requires UnknownVersionInteroperabilityProxy feature to be turned on"));
        }
    }
    if values.list("etcd-servers").is_empty() {
        errors.push("--etcd-servers must be specified".to_owned());
    }
    if !matches!(values.text("storage-backend").as_str(), "" | "etcd3") {
        errors.push(
            "--storage-backend invalid, allowed values: etcd3. If not specified, it will default to 'etcd3'".into(),
        );
    }
    let port = values.number("secure-port");
    if !(1..=65_535).contains(&port) {
        errors.push(format!(
            "--secure-port {port} must be between 1 and 65535, inclusive. It cannot be turned off with 0"
        ));
    }
    errors.extend(service_ranges(values).err());
    if values.ports("service-node-port-range") == (0, 0) {
        errors.push("--service-node-port-range must be specified".into());
    }
    for name in ["max-requests-inflight", "max-mutating-requests-inflight"] {
        if values.number(name) < 0 {
            errors.push(format!("--{name} can not be negative value"));
        }
    }
    if values.duration("request-timeout").is_zero() {
        errors.push("--request-timeout can not be negative value".into());
    }
    let without_issuer = values.list("service-account-issuer").iter().all(String::is_empty);
    if without_issuer {
        errors.push("service-account-issuer is a required flag".into());
    }
    let has_signer = !values.text("service-account-signing-endpoint").is_empty();
    if has_signer && ["service-account-signing-key-file", "service-account-key-file"].iter().any(|f| values.is_set(f)) {
        errors.push(
            "can't set `--service-account-signing-key-file` and/or `--service-account-key-file` with \
             `--service-account-signing-endpoint` (They are mutually exclusive)"
                .into(),
        );
    }
    let lacks_keys = !values.switch("manage-pki") && !has_signer;
    if lacks_keys && values.list("service-account-key-file").is_empty() {
        let message = "either `--service-account-key-file` or `--service-account-signing-endpoint` must be set";
        errors.push(message.into());
    }
    if without_issuer || (lacks_keys && values.text("service-account-signing-key-file").is_empty()) {
        errors.push("--service-account-signing-key-file and --service-account-issuer are required flags".into());
    }
    if !values.switch("enable-garbage-collector") {
        errors.push("--enable-garbage-collector=false is not supported".into());
    }
    for [longer, shorter] in [["lease-duration", "renew-deadline"], ["renew-deadline", "retry-period"]] {
        let [longer, shorter] = [longer, shorter].map(|name| format!("coordinated-leadership-{name}"));
        if values.duration(&longer) <= values.duration(&shorter) {
            errors.push(format!("--{longer} must be greater than --{shorter}"));
        }
    }
    errors.extend(access_mistakes(values));
    errors.extend(features::runtime_config(values).err());
    errors.extend(conflicts(values));
    if values.is_kelson() {
        errors.extend(ignored(values));
    }
    match errors.as_slice() {
        [] => Ok(()),
        [one] => bail!("{one}"),
        several => bail!("[{}]", several.join(", ")),
    }
}

/// Values with which access would be wider than the flags suggest.
fn access_mistakes(values: &FlagValues) -> Vec<String> {
    let mut errors = Vec::new();
    if values.is_negative("service-account-max-token-expiration") {
        errors.push("the service-account-max-token-expiration must be between 1 hour and 2^32 seconds".into());
    }
    let jwks = values.text("service-account-jwks-uri");
    if !jwks.is_empty() && !jwks.to_ascii_lowercase().starts_with("https:") {
        errors.push(format!("service-account-jwks-uri requires https scheme, parsed as: {jwks}"));
    }
    for list in ["username-headers", "uid-headers", "group-headers", "extra-headers-prefix", "allowed-names"] {
        if values.list(&format!("requestheader-{list}")).iter().any(|entry| entry.trim().is_empty()) {
            errors.push(format!("empty value in \"requestheader-{list}\""));
        }
    }
    let mode = values.text("audit-log-mode");
    if !matches!(mode.as_str(), "batch" | "blocking" | "blocking-strict") {
        errors.push(format!("invalid audit log mode {mode}, allowed modes are \"batch,blocking,blocking-strict\""));
    }
    let has = |flag: &str| !values.text(flag).is_empty();
    if any_set(values, "oidc-") && has("authentication-config") {
        errors.push("authentication-config file and oidc-* flags are mutually exclusive".into());
    } else if any_set(values, "oidc-") && !(has("oidc-issuer-url") && has("oidc-client-id")) {
        errors
            .push("oidc-issuer-url and oidc-client-id must be specified together when any oidc-* flags are set".into());
    }
    if has("authorization-config") && (values.is_set("authorization-mode") || any_set(values, "authorization-webhook-"))
    {
        let others = "--authorization-mode or --authorization-webhook-* flags";
        errors.push(format!("--authorization-config can not be specified when {others} are defined"));
    }
    if values.switch("encryption-provider-config-automatic-reload") && !has("encryption-provider-config") {
        errors
            .push("--encryption-provider-config-automatic-reload must be set with --encryption-provider-config".into());
    }
    let has_plugins = values.is_set("enable-admission-plugins") || values.is_set("disable-admission-plugins");
    if values.is_set("admission-control") && has_plugins {
        let flags = "admission-control and enable-admission-plugins/disable-admission-plugins";
        errors.push(format!("{flags} flags are mutually exclusive"));
    }
    errors
}

/// Whether a flag whose name begins like this is given.
fn any_set(values: &FlagValues, prefix: &str) -> bool {
    FLAGS.iter().any(|flag| flag.name.starts_with(prefix) && values.is_set(flag.name))
}

/// Flags of the section `Kelson` together with flags that they replace or contradict.
fn conflicts(values: &FlagValues) -> Vec<String> {
    let mut errors = Vec::new();
    for (flag, replaced) in [("api-listen", "bind-address"), ("api-listen", "secure-port"), ("log", "v")] {
        if values.is_set(flag) && values.is_set(replaced) {
            errors.push(format!("--{flag} and --{replaced} are mutually exclusive"));
        }
    }
    let has = |flag: &str| !values.text(flag).is_empty();
    if !values.switch("manage-pki") {
        errors.extend(has("kubeconfig").then(|| "--kubeconfig needs --manage-pki".into()));
        return errors;
    }
    // The kubeconfigs of `--manage-pki` would not work with another authority on either side.
    for flag in ["tls-cert-file", "client-ca-file"].into_iter().filter(|flag| has(flag)) {
        errors.push(format!("--{flag} needs --manage-pki=false"));
    }
    if !has("cert-dir") {
        errors.push("--manage-pki needs --cert-dir".into());
    }
    if has("kubelet-certificate-authority") && !has("kubelet-client-certificate") {
        errors.push("--kubelet-certificate-authority needs --kubelet-client-certificate".into());
    }
    errors
}

/// Flags and values that would change nothing. Under the name `kube-apiserver` they are accepted.
fn ignored(values: &FlagValues) -> Vec<String> {
    let names = values.without_effect().chain(values.deprecated().map(|(name, _)| name));
    let mut errors: Vec<String> = names.map(|name| format!("--{name} has no effect here: remove it")).collect();
    errors
        .extend(features::without_effect(values).iter().map(|value| format!("{value} has no effect here: remove it")));
    let has = |flag: &str| !values.text(flag).is_empty();
    for (flag, needed) in [
        ("etcd-certfile", "etcd-keyfile"),
        ("etcd-keyfile", "etcd-certfile"),
        ("audit-webhook-config-file", "audit-policy-file"),
        ("audit-log-path", "audit-policy-file"),
    ] {
        if has(flag) && !has(needed) {
            errors.push(format!("--{flag} needs --{needed}"));
        }
    }
    if has("audit-policy-file") && !has("audit-log-path") && !has("audit-webhook-config-file") {
        errors.push("--audit-policy-file needs --audit-log-path or --audit-webhook-config-file".into());
    }
    for webhook in ["audit-webhook-", "authentication-token-webhook-", "authorization-webhook-"] {
        if any_set(values, webhook) && !has(&format!("{webhook}config-file")) {
            errors.push(format!("--{webhook}* needs --{webhook}config-file"));
        }
    }
    // An unset variable of a shell would otherwise give every user all rights.
    if values.list("authorization-mode").is_empty() {
        errors.push("--authorization-mode is empty: name the authorizers, or AlwaysAllow".into());
    }
    if !matches!(values.text("logging-format").as_str(), "text" | "json") {
        errors.push("--logging-format must be text or json".into());
    }
    if values.is_negative("etcd-compaction-interval") {
        errors.push("--etcd-compaction-interval must not be negative".into());
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::super::flags::ProgramName;
    use super::*;
    use crate::flags::commandline::parse_line;

    fn checked(line: &str) -> String {
        let values = parse_line(ProgramName::KubeApiserver, line);
        check(&values).map_or_else(|error| error.to_string(), |()| "ok".into())
    }

    const NEEDED: &str = "--etcd-servers=http://127.0.0.1:1 --service-account-issuer=i --service-account-key-file=p \
                          --service-account-signing-key-file=k";

    #[test]
    fn mistakes_are_reported_together() {
        assert_eq!(checked(NEEDED), "ok");
        assert_eq!(
            checked(""),
            "[--etcd-servers must be specified, service-account-issuer is a required flag, either \
             `--service-account-key-file` or `--service-account-signing-endpoint` must be set, \
             --service-account-signing-key-file and --service-account-issuer are required flags]"
        );
        let port = checked(&format!("{NEEDED} --secure-port=0"));
        assert_eq!(port, "--secure-port 0 must be between 1 and 65535, inclusive. It cannot be turned off with 0");
        assert!(checked(&format!("{NEEDED} --service-cluster-ip-range=x")).contains("service-cluster-ip-range"));
    }

    #[test]
    fn feature_gates_are_known_by_name() {
        assert_eq!(checked(&format!("{NEEDED} --feature-gates=AllAlpha=true,AllBeta=true,kube:WatchList=false")), "ok");
        assert_eq!(checked("--feature-gates=Nonsense=true"), "unrecognized feature gate: Nonsense");
    }

    #[test]
    fn values_that_restrict_nothing_are_accepted() {
        for flag in [
            "--runtime-config=api/all=true,api/alpha=false,batch/v1beta1=false,storage.k8s.io/v1alpha1",
            "--runtime-config=apps/v1=true,example.com/v1=false",
            "--feature-gates=AllAlpha=false,ConstrainedImpersonation=true",
            "--emulated-version=kube=1.36",
            "--audit-log-mode=batch",
        ] {
            assert_eq!(checked(&format!("{NEEDED} {flag}")), "ok", "{flag}");
        }
        let narrow = checked(&format!("{NEEDED} --runtime-config=batch/v1=false,batch/v1/jobs,batch/v1/cronjobs=true"));
        assert_eq!(narrow, "ok");
    }

    #[test]
    fn kelson_apiserver_needs_only_a_store_and_ignores_no_flag() {
        let checked = |flags: &str| {
            let values = parse_line(ProgramName::Kelson, &format!("--etcd-servers=http://127.0.0.1:1 {flags}"));
            check(&values).map_or_else(|error| error.to_string(), |()| "ok".into())
        };
        for (flags, expected) in [
            ("", "ok"),
            ("--api-listen 127.0.0.1:0 --kubeconfig k --log debug --profiling=true", "ok"),
            ("--contention-profiling", "--contention-profiling has no effect here: remove it"),
            ("--apiserver-count=3", "--apiserver-count has no effect here: remove it"),
            ("--api-listen=127.0.0.1:1 --secure-port=2", "--api-listen and --secure-port are mutually exclusive"),
            ("--log=info -v4", "--log and --v are mutually exclusive"),
            ("--client-ca-file=ca.crt", "--client-ca-file needs --manage-pki=false"),
            ("--authorization-mode=", "--authorization-mode is empty: name the authorizers, or AlwaysAllow"),
            ("--logging-format=xml", "--logging-format must be text or json"),
            ("--etcd-certfile=c", "--etcd-certfile needs --etcd-keyfile"),
            ("--audit-log-path=-", "--audit-log-path needs --audit-policy-file"),
            ("--etcd-compaction-interval=-1s", "--etcd-compaction-interval must not be negative"),
        ] {
            assert_eq!(checked(flags), expected, "{flags}");
        }
    }

    #[test]
    fn kube_apiserver_takes_the_flags_of_kelson_apiserver() {
        assert_eq!(checked(&format!("{NEEDED} --api-listen=127.0.0.1:0 --contention-profiling")), "ok");
        assert_eq!(checked(&format!("{NEEDED} --kubeconfig=k")), "--kubeconfig needs --manage-pki");
        assert_eq!(checked("--etcd-servers=e --service-account-issuer=i --manage-pki --kubeconfig=k"), "ok");
    }

    #[test]
    fn flags_for_access_that_contradict_each_other_are_refused() {
        for (flags, why) in [
            ("--oidc-issuer-url=https://i --oidc-client-id=c --encryption-provider-config=e", "ok"),
            ("--oidc-groups-claim=g", "oidc-issuer-url and oidc-client-id must be specified together"),
            ("--oidc-client-id=c --authentication-config=a", "authentication-config file and oidc-* flags"),
            ("--authorization-config=a --authorization-mode=RBAC", "--authorization-config can not be specified"),
            ("--encryption-provider-config-automatic-reload", "--encryption-provider-config-automatic-reload must"),
            ("--service-account-signing-endpoint=p", "can't set `--service-account-signing-key-file` and/or"),
        ] {
            assert!(checked(&format!("{NEEDED} {flags}")).starts_with(why), "{flags}");
        }
    }
}
