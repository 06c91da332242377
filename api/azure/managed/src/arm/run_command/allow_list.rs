//! The kubectl commands and flags that use nothing but the cluster's API.
//!
//! kubectl gets a rewritten command line in which each flag is one word with its value. No word can then be a flag for
//! kubectl and a value for this check, whatever the version of kubectl is.

/// Commands. Not among them: those that need files (`apply`, `cp`), run programs (`diff`, `edit`, plugins), open ports
/// (`proxy`, `port-forward`) or show the credentials (`config`).
const COMMANDS: &str = "annotate api-resources api-versions attach auth autoscale certificate cluster-info cordon create \
    debug delete describe drain events exec explain expose get label logs patch rollout run scale set taint top uncordon \
    version wait";

/// Subcommands of `create`. kubectl looks for a plugin if it does not know one.
const CREATED: &str = "clusterrole clusterrolebinding configmap cm cronjob cj deployment deploy ingress ing job namespace \
    ns poddisruptionbudget pdb priorityclass pc quota resourcequota role rolebinding secret service svc serviceaccount sa \
    token";

/// Flags that need no value, with the value that they have without one if it is not `true`.
const SWITCHES: &str = "-A -h -i -q -t -w all all-containers all-namespaces all-pods allow-missing-template-keys \
    append-hash attach cascade=background client command containers current delete-emptydir-data disable-eviction \
    dry-run=client expose follow force global-default help ignore-daemonsets ignore-errors ignore-not-found list \
    namespaced no-headers now output-watch-events overwrite prefix previous privileged quiet recursive resolve rm \
    save-config server-print share-processes show-capacity show-events show-kind show-labels show-managed-fields \
    show-swap stdin sum timestamps tty use-protocol-buffers validate=strict wait watch watch-only";

/// Flags with a value that kubectl sends to the cluster or uses to format its output.
const VALUED: &str = "-L -c -e -l -n -o aggregation-rule annotation annotations api-group api-version as as-group as-uid \
    audience bound-object-kind bound-object-name bound-object-uid categories chunk-size class cluster-ip clusterip \
    clusterrole container copy-to cpu cpu-percent current-replicas default-backend description docker-email \
    docker-password docker-server docker-username duration env external-ip external-name field-manager field-selector \
    for from from-literal grace-period group hard image image-pull-policy keys label-columns labels limit-bytes limits \
    load-balancer-ip max max-log-requests max-unavailable memory min min-available name namespace node-port \
    non-resource-url output override-type overrides patch pod-running-timeout pod-selector port preemption-policy \
    protocol raw replicas request-timeout requests resource resource-name resource-version restart revision role rule \
    schedule scopes selector serviceaccount session-affinity set-image since since-time skip-wait-for-delete-timeout \
    sort-by subresource tail target target-port tcp template timeout to-revision type types user value verb verbs";

/// Output formats. The others read a template from a file.
const FORMATS: &str = "custom-columns go-template json jsonpath jsonpath-as-json kyaml name plaintext \
    plaintext-openapiv2 template wide yaml";

fn has(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|known| known == name)
}

/// How a flag gets its value.
enum FlagKind {
    /// Only after `=`; this one otherwise.
    Switch(&'static str),
    /// Also from the next word.
    Valued,
}

/// The kind of an allowed flag, `-n` or `--namespace`. `command`: the first word that is no flag, if it came already.
fn kind(flag: &str, command: &str) -> Result<FlagKind, String> {
    let name = flag.strip_prefix("--").filter(|name| !name.starts_with('-')).unwrap_or(flag);
    let mut switches = SWITCHES.split_whitespace().map(|switch| switch.split_once('=').unwrap_or((switch, "true")));
    match (command, name) {
        // In other commands `-f` names a file.
        ("logs", "-f" | "-p") => Ok(FlagKind::Switch("true")),
        ("patch", "-p") | ("create" | "run", "-r") | ("set", "containers" | "prefix") => Ok(FlagKind::Valued),
        _ if has(VALUED, name) => Ok(FlagKind::Valued),
        _ => match switches.find(|(switch, _)| *switch == name) {
            Some((_, value)) => Ok(FlagKind::Switch(value)),
            None => Err(format!("the flag {flag} is not supported")),
        },
    }
}

fn check_value(flag: &str, value: &str) -> Result<(), String> {
    let format = value.split('=').next().unwrap_or_default();
    match flag {
        "-o" | "--output" if !has(FORMATS, format) => Err(format!("the output format {format:?} is not supported")),
        "--raw" if !value.starts_with('/') || value.starts_with("//") => Err("--raw needs a path".into()),
        _ => Ok(()),
    }
}

/// Reads one word with flags, and the next word if it is a value. Returns the flags as `flag=value`.
fn flags<'a>(word: &str, next: &mut impl Iterator<Item = &'a String>, command: &str) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    let mut word = word.to_owned();
    loop {
        // Short flags may share a word: `-it`, `-oyaml`.
        let end = if word.starts_with("--") { word.find('=').unwrap_or(word.len()) } else { 2 };
        let (flag, rest) = word.split_at_checked(end).ok_or_else(|| format!("{word:?} is not supported"))?;
        let (value, rest) = match (kind(flag, command)?, rest.strip_prefix('=')) {
            (_, Some(value)) => (value, ""),
            (FlagKind::Switch(value), None) => (value, rest),
            (FlagKind::Valued, None) if !rest.is_empty() => (rest, ""),
            (FlagKind::Valued, None) => (next.next().ok_or_else(|| format!("{flag} needs a value"))?.as_str(), ""),
        };
        check_value(flag, value)?;
        found.push(format!("{flag}={value}"));
        if rest.is_empty() {
            return Ok(found);
        }
        if rest.starts_with('-') {
            return Err(format!("{word:?} is not supported"));
        }
        word = format!("-{rest}");
    }
}

/// The arguments for kubectl that mean the same as `words`: operands, flags, and a command for a container.
///
/// # Errors
/// What is not allowed.
pub fn arguments(words: &[String]) -> Result<Vec<String>, String> {
    // kubectl looks for this flag inside of all words before it parses them.
    if words.iter().any(|word| word.contains("--kuberc")) {
        return Err("the flag --kuberc is not supported".into());
    }
    let mut operands = Vec::<String>::new();
    let mut options = Vec::new();
    let mut remote = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if word == "--" {
            remote.push(word.clone());
            remote.extend(words.by_ref().cloned());
        } else if word.starts_with('-') {
            options.extend(flags(word, &mut words, operands.first().map_or("", String::as_str))?);
        } else {
            operands.push(word.clone());
        }
    }
    match &operands[..] {
        [] => Err("a command such as `get` is missing".into()),
        [command, ..] if !has(COMMANDS, command) => Err(format!("`kubectl {command}` is not supported")),
        [command, rest @ ..] if command == "create" && !rest.first().is_some_and(|kind| has(CREATED, kind)) => {
            Err("`kubectl create` needs one of its own subcommands, such as `deployment`".into())
        }
        _ => Ok([operands, options, remote].concat()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(line: &str) -> Result<String, String> {
        arguments(&line.split(' ').map(String::from).collect::<Vec<_>>()).map(|words| words.join(" "))
    }

    #[test]
    fn each_flag_becomes_one_word_with_its_value() {
        for (line, wanted) in [
            ("-n shop get pods -Aowide --show-labels", "get pods -n=shop -A=true -o=wide --show-labels=true"),
            ("logs -fp web --tail -1", "logs web -f=true -p=true --tail=-1"),
            ("patch deploy web -p {} --dry-run", "patch deploy web -p={} --dry-run=client"),
            ("exec -it web -- cat --kubeconfig /etc/hosts", "exec web -i=true -t=true -- cat --kubeconfig /etc/hosts"),
            ("get pods -l --server=https://other.example", "get pods -l=--server=https://other.example"),
            ("create cm a --from-literal a=b -o jsonpath={.a}", "create cm a --from-literal=a=b -o=jsonpath={.a}"),
        ] {
            assert_eq!(rewritten(line).as_deref(), Ok(wanted));
        }
    }

    #[test]
    fn files_programs_and_other_servers_are_refused() {
        for line in [
            "create configmap a --from-file=note",
            "create secret tls a --cert note --key note",
            "create -f note",
            "create plugin",
            "create -- plugin",
            "get -Af note",
            "-f logs get",
            "get -k folder",
            "get pods --kubeconfig other",
            "get pods -A-kubeconfig=other",
            "get pods ---n=other",
            "get pods -s https://other.example",
            "get pods -ogo-template-file=note",
            "get pods --output jsonpath-file --template note",
            "get pods --selector=--kuberc=note",
            "get pods --profile-output=note",
            "get pods -v9",
            "get pods -é",
            "get --raw //other.example/",
            "get pods -n",
            "set env deploy/a -",
            "patch pod a --patch-file note",
            "cluster-info dump --output-directory folder",
            "config view --raw=/",
            "cp a:b note",
            "proxy",
            "-- plugin",
        ] {
            assert!(rewritten(line).is_err(), "{line}: {:?}", rewritten(line));
        }
    }
}
