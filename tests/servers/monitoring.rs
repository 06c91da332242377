//! The ports for metrics. `make monitoring` has a real Prometheus.

use super::fixture::Fixture;
use super::*;

const CONTROLLERS: u16 = 16_257;
const SCHEDULER: u16 = 16_259;
const DEFAULT_STORE: u16 = 10_281;
const RESTORABLE: &str = "kelson_server_last_restorable_backup_timestamp_seconds";

fn value(page: &str, series: &str) -> Option<f64> {
    page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn a_server_has_the_metrics_of_each_component_although_a_default_port_is_taken() {
    let machine = Machine::new("first");
    let address = machine.address.clone();
    // If this fails, another test has the port on all addresses.
    let _taken = TcpListener::bind((address.as_str(), DEFAULT_STORE));
    let controllers = format!("--kube-controller-manager-arg=secure-port={CONTROLLERS}");
    let scheduler = format!("--kube-scheduler-arg=secure-port={SCHEDULER}");
    let cluster = Fixture::start(machine, &[&controllers, &scheduler]);
    let admin = cluster.server.kubeconfig();
    let worker = cluster.worker();
    let get = |user: &Kubeconfig, port: u16, path: &str| {
        let user = Kubeconfig { server: format!("https://{address}:{port}"), ..user.clone() };
        cluster.send(&user, "GET", path, &Value::Null)
    };

    for port in [CONTROLLERS, SCHEDULER] {
        let stranger = Kubeconfig { token: "wrong".into(), ..admin.anonymous() };
        let users = [&admin.anonymous(), &stranger, &worker, &admin];
        assert_eq!(users.map(|user| get(user, port, "/metrics").0), [403, 401, 403, 200]);
        assert_eq!(get(&admin.anonymous(), port, "/healthz").0, 200);
        let (_, indicators) = get(&admin, port, "/metrics/slis");
        assert_eq!(value(&indicators, r#"kubernetes_healthcheck{name="ping",type="healthz"}"#), Some(1.0));
        poll::until("the component has called the API server", START, || {
            let (_, page) = get(&admin, port, "/metrics");
            let reads = value(&page, r#"rest_client_requests_total{code="200",host="in-process",method="GET"}"#);
            reads.map(drop).ok_or(page)
        });
    }

    let container = json!({"name": "c", "image": "i", "resources": {"limits": {"cpu": "500m", "memory": "0"}}});
    let pod = json!({"metadata": {"name": "web"}, "spec": {"schedulerName": "other", "containers": [container]}});
    poll::until("the namespace has its account", START, || {
        let (code, body) = cluster.send(&admin, "POST", "/api/v1/namespaces/default/pods", &pod);
        if code == 201 { Ok(()) } else { Err(body) }
    });
    let (_, page) = get(&admin, SCHEDULER, "/metrics/resources");
    let labels = r#"namespace="default",node="",pod="web",priority="0",resource="cpu",scheduler="other",unit="cores""#;
    for kind in ["request", "limit"] {
        assert_eq!(value(&page, &format!("kube_pod_resource_{kind}{{{labels}}}")), Some(0.5), "{page}");
    }
    assert_eq!(page.matches(r#"pod="web""#).count(), 2, "{page}");
    assert_eq!(get(&worker, SCHEDULER, "/metrics/resources").0, 403);
    assert_eq!(get(&admin, CONTROLLERS, "/metrics/resources").0, 404);

    let (_, page) = get(&admin, CONTROLLERS, "/metrics");
    let saved = value(&page, "kelson_server_last_backup_timestamp_seconds");
    assert!(saved > Some(0.0) && value(&page, RESTORABLE) == saved, "{page}");
    assert!(value(&page, r#"kelson_certificate_expiration_timestamp_seconds{certificate="ca"}"#) > saved, "{page}");
    let (_, page) = get(&admin, API_PORT, "/kelson/v1/metrics");
    assert!(value(&page, "etcd_mvcc_put_total") > Some(0.0), "{page}");
}

#[test]
fn a_named_port_must_be_free() {
    let machine = Machine::new("first");
    let _taken = TcpListener::bind((machine.address.as_str(), SCHEDULER)).expect("a free port");
    machine.expect_refusal(&[&format!("--store-metrics-port={SCHEDULER}")], "change --store-metrics-port");
    machine.expect_refusal(&[&format!("--store-metrics-port={PEER_PORT}")], "has another use");
}

#[test]
fn the_failures_of_a_webhook_are_counted() {
    let cluster = Fixture::start(Machine::new("first"), &[]);
    let admin = cluster.server.kubeconfig();
    let webhook = json!({
        "name": "absent.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"], "operations": ["CREATE"]}],
        "clientConfig": {"service": {"namespace": "default", "name": "absent"}},
    });
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    let configuration = json!({"metadata": {"name": "absent"}, "webhooks": [webhook]});
    assert_eq!(cluster.send(&admin, "POST", path, &configuration).0, 201);
    poll::until("the webhook is called", START, || {
        let secret = json!({"metadata": {"generateName": "a"}});
        let (code, body) = cluster.send(&admin, "POST", "/api/v1/namespaces/default/secrets", &secret);
        if code == 500 { Ok(()) } else { Err(body) }
    });

    let (_, page) = cluster.send(&admin, "GET", "/metrics", &Value::Null);
    for series in [
        concat!(
            r#"apiserver_admission_webhook_rejection_count{error_type="calling_webhook_error","#,
            r#"name="absent.example.com",operation="CREATE",rejection_code="503",type="validating"}"#
        ),
        r#"apiserver_admission_step_admission_duration_seconds_count{operation="CREATE",rejected="true",type="validate"}"#,
    ] {
        assert!(value(&page, series) >= Some(1.0), "{series} is not in\n{page}");
    }
    assert!(page.contains("apiserver_admission_controller_admission_duration_seconds_count{name="), "{page}");
}

#[test]
fn the_services_of_kube_prometheus_stack_get_the_servers_as_targets() {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    let admin = cluster.server.kubeconfig();
    let post = |path: &str, object: Value| assert_eq!(cluster.send(&admin, "POST", path, &object).0, 201);
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({"metadata": {"name": "servicemonitors.monitoring.coreos.com"}, "spec": {
        "group": "monitoring.coreos.com", "scope": "Namespaced",
        "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    }});
    post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    let monitors = "/apis/monitoring.coreos.com/v1/servicemonitors?labelSelector=release%3Dstack";
    cluster.get(monitors);

    let components = [("kube-scheduler", "http-metrics"), ("etcd", "kelson-https")];
    for (name, _) in components {
        // A server on a loopback address publishes no slice itself.
        let labels = json!({
            "kubernetes.io/service-name": format!("kelson-{name}"),
            "endpointslice.kubernetes.io/managed-by": "server.kelson.dev",
        });
        let slice = json!({
            "metadata": {"name": name, "labels": labels}, "addressType": "IPv4",
            "endpoints": [{"addresses": ["192.0.2.7"]}], "ports": [{"port": 7}],
        });
        post("/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices", slice);
        let service = json!({
            "metadata": {"name": name, "labels": {"app": name, "jobLabel": name, "release": "stack"}},
            "spec": {"clusterIP": "None", "selector": {"component": name}, "ports": [{"name": "http-metrics", "port": 1}]},
        });
        post("/api/v1/namespaces/kube-system/services", service);
    }

    let monitor =
        cluster.until("a monitor", |cluster| cluster.get(monitors).pointer("/items/0").cloned().ok_or("none"));
    assert_eq!(monitor["spec"]["endpoints"][0]["scheme"], "https");
    for (name, port) in components {
        let path = format!("/api/v1/namespaces/kube-system/endpoints?labelSelector=app%3D{name},release%3Dstack");
        let expect = |expected: Value| {
            poll::until("the targets", START, || {
                let list = cluster.get(&path);
                let all = list["items"].as_array().into_iter().flatten();
                let subsets: Value = all.filter_map(|endpoints| endpoints.pointer("/subsets/0").cloned()).collect();
                if subsets == expected { Ok(()) } else { Err(subsets) }
            });
        };
        expect(json!([{"addresses": [{"ip": "192.0.2.7"}], "ports": [{"name": port, "port": 7, "protocol": "TCP"}]}]));
        cluster.send(&admin, "DELETE", &format!("/api/v1/namespaces/kube-system/services/{name}"), &Value::Null);
        expect(json!([]));
    }
}
