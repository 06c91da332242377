//! What equal fields do not show: the relations of random values, missed specs, and objects that a step deletes again.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{Cluster, NOTHING, Step, judge, object, owned, signatures};
use crate::oracle::{Baseline, Gap, Observation, StepEnd};

fn set_password(run: &mut Cluster) -> String {
    let password = run.word(16);
    run.set("Secret", "data.password", STANDARD.encode(&password));
    password
}

fn custom(name: &str, rest: Value) -> Value {
    let mut object = object("Db", name, rest);
    object["apiVersion"] = "example.com/v1".into();
    object
}

/// Clean runs take the steps `first` and `second`. The other run has only `merged`, and the gap.
fn judge_missed(seed: u64, gap: Gap, [before, first, second, merged]: [Step; 4]) -> Vec<String> {
    let install = |number: u64| {
        let mut run = Cluster::install(seed ^ number, seed ^ number, &json!([]));
        before(&mut run);
        run.end("install", StepEnd::Settled);
        run
    };
    let clean = [1, 2].map(|number| {
        let mut run = install(number);
        first(&mut run);
        run.end("first", StepEnd::Settled);
        second(&mut run);
        run.end("second", StepEnd::Settled)
    });

    let mut run = install(3);
    merged(&mut run);
    let observation = Observation { gap, ..run.end("second", StepEnd::Settled) };
    Baseline::learn(&clean).judge_last(&observation).into_iter().map(|finding| finding.signature).collect()
}

/// A test that cleans up. The operator writes the keys before the status, and the certificate after it.
fn test_with_cleanup(seed: u64, keys: Option<&str>, phase: &str, has_certificate: bool) -> Observation {
    let mut run = Cluster::install(seed, seed, &json!([]));
    run.end("install", StepEnd::Settled);
    run.create(custom("a", json!({})));
    keys.into_iter().for_each(|size| run.create(object("Keys", "a", json!({"spec": {"size": size}}))));
    run.set("Db", "status.phase", phase);
    if has_certificate {
        run.create(object("Certificate", "a", json!({})));
        run.delete("Certificate");
    }
    run.delete("Db");
    if keys.is_some() {
        run.delete("Keys");
    }

    let mut observation = run.end("test", StepEnd::Settled);
    let names = observation.lifetimes.iter().map(|lifetime| lifetime.name.without_group());
    observation.written = names.filter(|name| name.name == "a").collect();
    observation
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn a_random_value_is_kept_or_renewed_as_in_clean_runs(seed: u64) {
        let renew: Step = &|run| {
            // Clean runs share the seed of the values that the oracle masks by itself.
            let old = run.take("Secret");
            let password = format!("{}x", old["data"]["password"].as_str().unwrap());
            run.put(old);
            run.set("Secret", "data.password", STANDARD.encode(password));
        };
        let found = |clean, faulty| signatures(&judge(seed, &json!([]), clean, faulty)).join("; ");
        prop_assert_eq!(found(NOTHING, NOTHING), "");
        prop_assert_eq!(found(renew, renew), "");
        prop_assert_eq!(found(NOTHING, renew), "regenerated-value Secret login data.password");
        prop_assert_eq!(found(renew, NOTHING), "outdated-value Secret login data.password");
    }

    #[test]
    fn a_copy_follows_its_source(seed: u64, prefix in "(pg://app:|key=|)", suffix in "(@db|\n|)") {
        let run = |number: u64, is_outdated: [bool; 2]| {
            let mut run = Cluster::install(seed ^ number, seed ^ number, &json!([]));
            let passwords = [set_password(&mut run), set_password(&mut run)];
            let password = &passwords[usize::from(!is_outdated[0])];
            run.set("ConfigMap", "data.url", format!("{prefix}{password}{suffix}"));

            let addresses = ["10.96.0.10", "10.96.0.1"];
            run.set("Service", "spec.clusterIP", addresses[1]);
            run.set("Site", "status.address", format!("http://{}:80", addresses[usize::from(!is_outdated[1])]));
            run.end("install", StepEnd::Settled)
        };
        let baseline = Baseline::learn(&[run(1, [false; 2]), run(2, [false; 2])]);
        prop_assert_eq!(baseline.judge(&run(3, [false; 2])), []);

        let findings = baseline.judge(&run(3, [true, false]));
        prop_assert!(signatures(&findings).contains(&"outdated-value ConfigMap settings data.url"), "{:?}", findings);
        let findings = baseline.judge(&run(3, [false, true]));
        prop_assert_eq!(signatures(&findings), ["outdated-value Site web status.address"]);

        let omissions = baseline.not_compared().join("\n");
        prop_assert!(omissions.contains("Secret shop/login: the exact value of data.password,"), "{}", omissions);
    }

    #[test]
    #[ignore = "slow; `make test-long` runs it"]
    fn a_missed_spec_excuses_only_records_of_the_past(seed: u64) {
        let cases: [(&str, Step); 9] = [
            ("", &|run| run.set("Site", "status.restarts", 1)),
            ("", &|run| run.set("ConfigMap", "metadata.annotations.restartedAt", "2026-01-01T10:00:00Z")),
            ("", &|run| run.create(object("ControllerRevision", "old", json!({})))),
            ("", &|run| run.create(owned(object("Pod", "migrate", json!({})), "Job", "migrate"))),
            ("", &|run| run.create(object("PersistentVolumeClaim", "data-2", json!({})))),
            ("history-dependence Ingress web", &|run| run.create(object("Ingress", "web", json!({})))),
            ("history-dependence Service web spec.type", &|run| run.set("Service", "spec.type", "NodePort")),
            ("history-dependence Service web metadata.labels.open", &|run| run.set("Service", "metadata.labels.open", "yes")),
            ("history-dependence Site web status.conditions[Ready].status", &|run| {
                run.set("Site", "status.conditions", json!([{"type": "Ready", "status": "False"}]));
            }),
        ];
        for (expected, never_undone) in cases {
            let steps = [NOTHING, never_undone, NOTHING, NOTHING];
            prop_assert_eq!(judge_missed(seed, Gap::MissedSpec, steps).join("; "), expected);
            prop_assert_eq!(judge_missed(seed, Gap::None, steps).len(), 1);
            prop_assert_eq!(judge_missed(seed, Gap::MissedEvent, steps).len(), 0);
        }
    }

    #[test]
    fn a_claim_must_not_outlive_its_pod_if_clean_runs_replace_both(seed: u64) {
        let create: Step = &|run| {
            run.create(object("PersistentVolumeClaim", "data", json!({})));
            let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
            run.create(object("Pod", "db-1", json!({"spec": {"volumes": volumes}})));
        };
        let remove: Step = &|run| drop(["Pod", "PersistentVolumeClaim"].map(|kind| run.delete(kind)));
        prop_assert_eq!(judge_missed(seed, Gap::MissedSpec, [create, remove, create, NOTHING]).len(), 0);
        let found = judge_missed(seed, Gap::InterruptedSpec, [create, remove, create, &|run| run.replace("Pod")]);
        prop_assert_eq!(found, ["missed-replacement PersistentVolumeClaim data"]);
    }

    #[test]
    fn a_status_vouches_for_what_precedes_it(seed: u64, has_certificate: bool) {
        let baseline = Baseline::learn(&[1, 2].map(|number| test_with_cleanup(seed ^ number, Some("large"), "Ready", true)));
        prop_assert!(!baseline.is_empty());
        prop_assert!(baseline.not_compared().iter().any(|sentence| sentence.starts_with("Certificate shop/a: its content")));

        for (keys, phase, expected) in [
            (Some("large"), "Ready", ""),
            (None, "Ready", "missing-object Keys a"),
            (Some("small"), "Ready", "different-field Keys a spec.size"),
            (None, "Pending", ""),
        ] {
            let run = test_with_cleanup(seed ^ 3, keys, phase, has_certificate);
            prop_assert_eq!(signatures(&baseline.judge(&run)).join("; "), expected);
            prop_assert_eq!(baseline.is_empty_for(&run), phase == "Pending");
        }
        prop_assert!(Baseline::learn(&[1, 2].map(|number| test_with_cleanup(seed ^ number, None, "Ready", true))).is_empty());
    }
}

#[test]
fn an_earlier_spec_may_replace_pods_once_more_and_nothing_else() {
    for (kind, expected) in [("Pod", ""), ("Service", "wrong-deletion Service web")] {
        let once: Step = &|run| run.replace(kind);
        let twice: Step = &|run| (0..2).for_each(|_| once(run));
        assert_eq!(judge_missed(0, Gap::RevertedSpec, [NOTHING, NOTHING, once, twice]).join("; "), expected);
    }
}

#[test]
fn an_object_that_is_kept_on_purpose_does_not_depend_on_the_history() {
    let plain = |kind| object(kind, "web-db", json!({}));
    let marked = object("Ingress", "web-db", json!({"metadata": {"annotations": {"helm.sh/resource-policy": "keep"}}}));
    let delete: Step = &|run| drop(run.delete("Db"));
    let release: Step = &|run| {
        if run.objects.iter().any(|object| object["kind"] == "Ingress") {
            run.set("Ingress", "metadata.ownerReferences", ());
        }
    };
    for (leftover, second, is_kept) in [
        (plain("Secret"), NOTHING, true),
        (plain("ConfigMap"), delete, true),
        (marked, NOTHING, true),
        (owned(plain("Ingress"), "Db", "a"), release, true),
        (plain("ConfigMap"), NOTHING, false),
        (owned(plain("Secret"), "Db", "a"), NOTHING, false),
        (plain("Ingress"), delete, false),
    ] {
        let before: Step = &|run| run.create(custom("a", json!({})));
        let first: Step = &|run| run.create(leftover.clone());
        let found = judge_missed(0, Gap::MissedSpec, [before, first, second, second]);
        assert_eq!(found.is_empty(), is_kept, "{leftover}: {found:?}");
    }

    let needed: Step = &|run| run.create(plain("Secret"));
    assert_eq!(judge_missed(0, Gap::MissedSpec, [NOTHING, NOTHING, needed, NOTHING]).len(), 1);
}
