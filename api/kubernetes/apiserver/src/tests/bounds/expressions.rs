//! Bounds on the source and the cost of expressions in policies, match conditions and schemas.

use super::*;

const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
/// Costs 350,000, so that two fit into an expression and 28 into a policy.
const CHECK: &str = "authorizer.group('apps').resource('deployments').check('create').allowed()";
const TOO_EXPENSIVE: &str = "operation cancelled: actual cost limit exceeded";
const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

fn checks(count: usize) -> String {
    vec![CHECK; count].join(" && ")
}

/// Creates a bound policy for ConfigMaps, of the kind `Validating` or `Mutating`.
async fn add_policy(cluster: &Cluster, kind: &str, mut spec: Value) -> Reply {
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]});
    spec["matchConstraints"] = json!({"resourceRules": [rule]});
    let mut binding = json!({"metadata": {"name": "b"}, "spec": {"policyName": "p"}});
    match kind {
        "Validating" => binding["spec"]["validationActions"] = json!(["Deny"]),
        _ => spec["reinvocationPolicy"] = json!("Never"),
    }
    let path = format!("{ADMISSION}/{}admissionpolic", kind.to_lowercase());
    cluster.post(&format!("{path}ybindings"), binding).await.ok();
    cluster.post(&format!("{path}ies"), json!({"metadata": {"name": "p"}, "spec": spec})).await
}

/// The reply to a new ConfigMap under a policy.
async fn admit(cluster: &Cluster, kind: &str, spec: Value) -> Reply {
    add_policy(cluster, kind, spec).await.ok();
    let reply = cluster.post(&format!("{MAPS}?dryRun=All"), config_map("m")).await;
    let path = format!("{ADMISSION}/{}admissionpolic", kind.to_lowercase());
    cluster.delete(&format!("{path}ybindings/b"), json!({})).await.ok();
    cluster.delete(&format!("{path}ies/p"), json!({})).await.ok();
    reply
}

fn validations(expression: &str, count: usize) -> Value {
    json!({"validations": vec![json!({"expression": expression}); count]})
}

fn conditions(expression: &str, count: usize) -> Value {
    (0..count).map(|at| json!({"name": format!("c{at}"), "expression": expression})).collect()
}

#[tokio::test]
async fn a_validating_policy_has_the_cost_limits_of_kubernetes() {
    let cluster = Cluster::new().await;
    let admit = async |spec: Value| admit(&cluster, "Validating", spec).await;
    admit(validations(&checks(2), 1)).await.ok();
    assert_refused(&admit(validations(&checks(3), 1)).await, 422, TOO_EXPENSIVE);
    assert_refused(&admit(validations(&format!("({}) || true", checks(3)), 1)).await, 422, TOO_EXPENSIVE);
    admit(validations(CHECK, 28)).await.ok();
    assert_refused(&admit(validations(CHECK, 29)).await, 422, &format!("denied request: {OUT_OF_BUDGET}"));
    let mut spec = validations("variables.a", 1);
    spec["variables"] = json!([{"name": "a", "expression": checks(3)}]);
    assert_refused(&admit(spec).await, 422, TOO_EXPENSIVE);
    // Audit annotations have a budget of their own.
    let mut spec = validations(CHECK, 28);
    spec["auditAnnotations"] = json!([{"key": "a", "valueExpression": format!("string({CHECK})")}]);
    admit(spec).await.ok();
    let mut spec = validations(CHECK, 29);
    spec["failurePolicy"] = json!("Ignore");
    admit(spec).await.ok();
}

#[tokio::test]
async fn match_conditions_and_mutations_have_cost_limits() {
    let cluster = Cluster::new().await;
    let with = |conditions: Value| json!({"matchConditions": conditions, "validations": [{"expression": "true"}]});
    admit(&cluster, "Validating", with(conditions(CHECK, 7))).await.ok();
    assert_refused(&admit(&cluster, "Validating", with(conditions(&checks(3), 1))).await, 422, TOO_EXPENSIVE);
    let exhausted = admit(&cluster, "Validating", with(conditions(CHECK, 8))).await;
    assert_refused(&exhausted, 422, &format!("denied request: {OUT_OF_BUDGET}"));
    let expression = format!("[JSONPatch{{op: 'add', path: '/data/b', value: string({})}}]", checks(3));
    let mutation = json!({"patchType": "JSONPatch", "jsonPatch": {"expression": expression}});
    assert_refused(&admit(&cluster, "Mutating", json!({"mutations": [mutation]})).await, 403, TOO_EXPENSIVE);
}

#[tokio::test]
async fn an_expression_cannot_multiply_a_value() {
    let cluster = Cluster::new().await;
    let text = format!("'{}'", "x".repeat(20_000));
    let doubled = |pair: &str| format!("[{text}]{}.all(a, a == a)", format!(".map(a, {pair})").repeat(21));
    for expression in [
        doubled("a + a"),
        doubled("[a, a]"),
        doubled("{'x': a, 'y': a}"),
        format!("{text}.replace('', {text}).replace('', '{}').size() > 0", "y".repeat(50)),
        format!("lists.range(999).map(i, '').join({text}.replace('', '{}')).size() > 0", "y".repeat(100)),
        "lists.range(1000).distinct().size() > 0".to_string(),
        "sets.contains(lists.range(2000), lists.range(2000))".to_string(),
    ] {
        assert_refused(&admit(&cluster, "Validating", validations(&expression, 1)).await, 422, TOO_EXPENSIVE);
    }
}

#[tokio::test]
async fn the_source_of_an_expression_is_bounded() {
    let cluster = Cluster::new().await;
    let create = async |source: String| {
        let mut schema = open();
        schema["x-kubernetes-validations"] = json!([{"rule": source}]);
        define(&cluster, definition(schema)).await
    };
    for link in [" + 1", ".a", "[0]", ".size()", " == 1"] {
        assert_refused(&create(format!("dyn(1){}", link.repeat(2000))).await, 422, "max recursion depth exceeded");
    }
    assert_refused(&create(format!("{}true", "(".repeat(10_000))).await, 422, "recursion limit exceeded: 250");
    assert_refused(&create(format!("'{}' == ''", "x".repeat(100_000))).await, 422, "code point size exceeds limit");
    let unknown = create(format!("[{}] == []", "x,".repeat(1000))).await;
    assert!(unknown.code == 422 && unknown.text.len() < 2 << 20, "{} bytes", unknown.text.len());
    let open = "[".repeat(60);
    let close = "]".repeat(60);
    create(format!("0{} == 200 && {open}1{close}.size() == 1{}", " + 1".repeat(200), " && 1 < 2".repeat(300)))
        .await
        .ok();
    cluster.post(THINGS, thing("a", json!({}))).await.ok();
}

#[tokio::test]
async fn a_pattern_that_is_too_long_is_refused_before_it_is_parsed() {
    let cluster = Cluster::new().await;
    let schema = json!({"type": "string", "pattern": "a".repeat(100_001)});
    assert_refused(&define(&cluster, definition(schema)).await, 422, "expression too large");
}

#[tokio::test]
async fn a_rule_names_a_reserved_word_with_or_without_its_escape() {
    let rules = json!([
        {"rule": "!has(self.namespace) || self.namespace != 'a'", "message": "plain"},
        {"rule": "self.?__namespace__.orValue('') != 'b'", "message": "optional"},
        {"rule": "!has(self.__namespace__) || self.__namespace__ != 'c'", "message": "escaped"},
    ]);
    let properties = json!({"namespace": {"type": "string"}});
    let cluster = with_things(json!({"type": "object", "properties": properties, "x-kubernetes-validations": rules}));
    let cluster = cluster.await;
    for (namespace, message) in [("a", "plain"), ("b", "optional"), ("c", "escaped")] {
        assert_refused(&cluster.post(THINGS, thing("a", json!({"namespace": namespace}))).await, 422, message);
    }
    cluster.post(THINGS, thing("a", json!({"namespace": "d"}))).await.ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_long_evaluation_leaves_the_thread_of_the_runtime() {
    use std::sync::atomic::{AtomicBool, Ordering};

    let cluster = Arc::new(Cluster::new().await);
    let long = "lists.range(70).all(a, lists.range(70).all(b, a + b >= 0))";
    add_policy(&cluster, "Validating", validations(long, 1)).await.ok();
    // The first request compiles the policy.
    cluster.post(MAPS, config_map("first")).await.ok();
    let request = async move {
        // The only worker runs the other task before the end of one poll only if the evaluation has left it.
        let has_run = Arc::new(AtomicBool::new(false));
        let flag = has_run.clone();
        tokio::spawn(async move { flag.store(true, Ordering::SeqCst) });
        let body = Request::post(format!("{MAPS}?dryRun=All")).body(config_map("m").to_string().into()).unwrap();
        let user = admin();
        let mut reply = std::pin::pin!(cluster.gateway.handle(&user, body));
        let first = futures_util::poll!(reply.as_mut());
        first.is_pending() || has_run.load(Ordering::SeqCst)
    };
    assert!(tokio::spawn(request).await.unwrap());
}
