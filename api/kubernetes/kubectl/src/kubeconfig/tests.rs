use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use serde_json::{Value, json};

use super::*;

const THEIRS: &str = r#"
apiVersion: v1
kind: Config
clusters: [{name: work, cluster: {server: "https://10.1.2.3:6443"}}]
users:
- name: me
  user: {token: precious, password: "yes", exec: {args: ["a b", "012", 3, []], env: null}}
contexts: [{name: work, context: {cluster: work, user: me, namespace: "1e3"}}]
current-context: work
preferences: {colors: true}
extensions: [{name: x, extension: {nested: [[1, 2.5], {deep: ~}]}}]
"#;

fn ours(name: &str, port: u16) -> String {
    let user = format!("clusterUser_default_{name}");
    let cluster =
        json!({"server": format!("https://127.0.0.1:{port}"), "certificate-authority-data": format!("CA{port}")});
    let config = json!({
        "clusters": [{"name": name, "cluster": cluster}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": user}}],
        "users": [{"name": user, "user": {"client-key-data": "S0VZ"}}],
        "current-context": name,
    });
    config.to_string()
}

fn parsed(file: &Path) -> Value {
    kelson_common::yaml::to_json(&std::fs::read(file).unwrap()).unwrap().value
}

#[test]
fn a_context_comes_and_goes_and_nothing_else_changes() {
    let folder = tempfile::tempdir().unwrap();
    let real = folder.path().join("real");
    let link = folder.path().join("config");
    std::fs::write(&real, THEIRS).unwrap();
    symlink("real", &link).unwrap();
    let mut before = parsed(&real);
    before["current-context"] = "".into();
    let stale = add(&link, &ours("kelson", 1)).unwrap();
    let added = add(&link, &ours("kelson", 2)).unwrap();
    let during = parsed(&real);
    assert_eq!((during["current-context"].as_str(), &during["users"][0]), (Some("kelson"), &before["users"][0]));
    assert_eq!(during["clusters"].as_array().unwrap().len(), 2);
    drop(stale);
    assert_eq!(parsed(&real), during, "the name belongs to a later run");
    drop(added);
    assert_eq!(parsed(&real), before);
    assert!(link.is_symlink());
    assert_eq!(std::fs::metadata(&real).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 2, "no lock and no unfinished file");
}

#[test]
fn a_local_test_cluster_is_current_again_after_any_order_of_removals() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let cluster = |number: u16| ours(&format!("c{number}"), number);
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [2, 1, 3]] {
        std::fs::write(&file, THEIRS).unwrap();
        add(&file, &cluster(9)).unwrap().keep();
        let before = parsed(&file);
        for number in [1, 2, 3, 1] {
            add(&file, &cluster(number)).unwrap().keep();
        }
        let removed = order.map(|number| remove_cluster(&file, &cluster(number)).unwrap());
        assert_eq!(removed[2], RemovedContexts { names: vec![format!("c{}", order[2])], current: Some("c9".into()) });
        assert_eq!(parsed(&file), before, "{order:?}");
    }
}

#[test]
fn no_other_cluster_becomes_current() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let tunnel = THEIRS.replace("10.1.2.3", "127.0.0.1");
    let aks = ours("work", 443).replace("127.0.0.1", "work.invalid");
    let server = ours("work", 6443).replace("clusterUser_default_work", "kelson-admin");
    for theirs in [THEIRS, &*tunnel, &*aks, &*server] {
        std::fs::write(&file, theirs).unwrap();
        add(&file, &ours("a", 1)).unwrap().keep();
        assert_eq!(remove_cluster(&file, &ours("a", 1)).unwrap().current, None, "{theirs}");
        assert_eq!(parsed(&file)["current-context"], "", "{theirs}");
    }
}

#[test]
fn a_deleted_cluster_takes_renamed_contexts_and_an_empty_file_with_it() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("new/config");
    add(&file, &ours("a", 1)).unwrap().keep();
    add(&file, &ours("a-admin", 1).replace("CA1", "earlier")).unwrap().keep();
    assert_eq!(remove_cluster(&file, &ours("a", 2)).unwrap(), RemovedContexts::default(), "another cluster");
    assert_eq!(remove_cluster(&file, &ours("a", 1)).unwrap().names, ["a", "a-admin"]);
    assert_eq!(std::fs::read_dir(folder.path().join("new")).unwrap().count(), 0);
}

#[test]
fn another_program_at_the_address_of_a_deleted_cluster_keeps_its_entries() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let theirs = THEIRS.replace("10.1.2.3:6443", "127.0.0.1:1");
    std::fs::write(&file, &theirs).unwrap();
    assert_eq!(remove_cluster(&file, &ours("a", 1)).unwrap(), RemovedContexts::default());
    assert_eq!(std::fs::read_to_string(&file).unwrap(), theirs);
}

#[test]
fn a_replaced_context_is_reported_and_takes_its_user_with_it() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    assert!(!check_name(&file, "a").unwrap());
    add(&file, &ours("a", 1)).unwrap().keep();
    assert!(check_name(&file, "a").unwrap());
    add(&file, &ours("a", 2).replace("_default_", "_other_")).unwrap().keep();
    assert_eq!(parsed(&file)["users"], json!([{"name": "clusterUser_other_a", "user": {"client-key-data": "S0VZ"}}]));
}

#[test]
fn a_special_file_is_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("socket");
    let _listener = std::os::unix::net::UnixListener::bind(&file).unwrap();
    assert!(add(&file, &ours("kelson", 1)).is_err());
    assert!(!file.metadata().unwrap().is_file());
}

#[test]
fn a_file_that_cannot_be_kept_whole_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let remote = THEIRS.replace("name: work, cluster", "name: kelson, cluster");
    let renamed = THEIRS.replace("name: work, context", "name: kelson, context");
    let local = THEIRS.replace("work", "kelson").replace("10.1.2.3", "127.0.0.1");
    let broken = ["{", "- a", "just text", "kind: Pod", "users: {a: b}", "clusters: [{cluster: {}}]", "a: 1\na: 2"];
    for text in broken.into_iter().chain([&*remote, &*renamed, &*local]) {
        std::fs::write(&file, text).unwrap();
        let error = add(&file, &ours("kelson", 1)).err().unwrap_or_else(|| panic!("{text}"));
        assert!(format!("{error:#}").contains("name another file"), "{error:#}");
        assert!(check_name(&file, "kelson").is_err(), "{text}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
    }
}

#[test]
fn values_keep_the_meaning_that_they_have_for_kubectl() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    std::fs::write(&file, "clusters: [{name: a, cluster: {insecure-skip-tls-verify: yes, x: 'no', z: 010}}]").unwrap();
    add(&file, &ours("on", 1)).unwrap().keep();
    let config = parsed(&file);
    assert_eq!(config["clusters"][0]["cluster"], json!({"insecure-skip-tls-verify": true, "x": "no", "z": 8}));
    assert_eq!(config["current-context"], "on");
}

#[test]
fn files_are_searched_and_merged_in_the_order_of_kubectl() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let write = |name: &str, text: &str| {
        std::fs::create_dir_all(at(name).parent().unwrap()).unwrap();
        std::fs::write(at(name), text).unwrap();
    };
    let whole = |server: &str| {
        format!(
            "{{current-context: c, contexts: [{{name: c, context: {{cluster: c}}}}],
              clusters: [{{name: c, cluster: {{server: '{server}', certificate-authority: ca}}}}]}}"
        )
    };
    write("first", "{current-context: mine, contexts: [{name: mine, context: {cluster: c, namespace: team}}]}");
    for (name, server) in [("other/second", "second"), ("other/third", "third"), (".kube/config", "home")] {
        write(name, &whole(server));
    }
    write("other/ca", "CA");
    write(".kube/ca", "CA of home");
    let list = std::env::join_paths(["absent", "first", "other/second", "other/third"].map(at)).unwrap();
    let home = Some(folder.path().as_os_str());

    let listed = SearchPath::of(None, Some(&list), home);
    let context = listed.context(None, None).unwrap();
    assert_eq!((&*context.config.server, &*context.namespace), ("second", "team"));
    assert_eq!(context.config.certificate_authority, b"CA", "a path is relative to the file of its entry");
    assert_eq!(listed.context(Some("c"), None).unwrap().namespace, "default");
    assert!(listed.context(Some("typo"), None).err().unwrap().to_string().contains("no context named \"typo\""));
    assert_eq!(listed.destination(), Some(&*at("first")));

    let third = at("other/third");
    let server = |path: SearchPath| path.context(None, Some(&third)).unwrap().config.server;
    assert_eq!(server(SearchPath::of(Some(&at("other/second")), Some(&list), home)), "second");
    assert_eq!(server(SearchPath::of(None, Some("".as_ref()), home)), "home");
    assert_eq!(server(SearchPath::of(None, None, Some(at("other").as_os_str()))), "third");
    assert!(SearchPath::of(Some(&at("absent")), None, home).context(None, Some(&third)).is_err());
}
