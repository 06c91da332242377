use kelson_tree::json;

use super::types::Type;
use super::*;

#[test]
fn evaluations_share_a_budget() {
    let expression = Expression::new("lists.range(10).map(a, a + 1).sum() == 45 + 10", &|_| None).unwrap();
    let mut budget = Budget::new(1000, 1500);
    let runs = (0..100).take_while(|_| expression.evaluate(&|_| None, &mut budget).is_ok()).count();
    assert!((5..10).contains(&runs) && budget.is_spent(), "{runs}");
    let mut budget = Budget::new(100, 1500);
    assert_eq!(expression.evaluate(&|_| None, &mut budget).err(), Some(EvaluationError::Cost));
    assert!(!budget.is_spent());
}

#[test]
fn the_fields_of_variables_are_known() {
    let fields = |source: &str| Expression::new(source, &admission::stored).unwrap().variables;
    assert_eq!(fields("variables.a + object.spec.b + variables.c > 1").unwrap(), ["a", "c"]);
    assert_eq!(fields("variables.?a.hasValue()"), None);
}

#[test]
fn policies_see_the_types_of_the_request_and_of_patches() {
    let ty = |source: &str| check(source, &admission::stored, Dialect::Mutation, "", |_| Ok(())).map(|it| it.ty);
    assert!(ty("request.userInfo.groups").unwrap().is(&Type::String.list()));
    assert!(ty("[JSONPatch{op: 'add', value: 1}]").unwrap().is(&Type::Named("JSONPatch".into()).list()));
    assert!(ty("Object{spec: Object.spec{replicas: 3}}").unwrap().is(&Type::Named("Object".into())));
    for (source, problem) in [
        ("request.object", "undefined field 'object'"),
        ("namespaceObject.metadata.labels.a > 1", "no matching overload for '_>_' applied to '(string, int)'"),
        ("JSONPatch{op: 1}", "expected type of field 'op' is 'string' but provided type is 'int'"),
        ("int('a')", "program instantiation failed: type conversion error from 'string' to 'int'"),
    ] {
        assert!(ty(source).unwrap_err().contains(problem), "{source}");
    }
}

#[test]
fn mistakes_are_found_before_an_expression_runs() {
    let deployment = types::of_kind(crate::schema::kind("apps", "v1", "Deployment").unwrap());
    let find = |source: &str| {
        let object = |name: &str| (name == "object").then(|| deployment.clone());
        Checked::new(source, &object, Dialect::Device).map(|checked| checked.ty.to_string())
    };
    for (source, ty) in [
        ("object.spec.replicas > 1 && has(object.metadata.labels)", "bool"),
        ("object.metadata.labels.exists(k, k == 'a') || 'a' in object.metadata.labels", "bool"),
        ("object.spec.template.spec.containers.map(c, c.name)", "list(string)"),
        ("object.spec.template.spec.containers.filter(c, c.image.startsWith('x')).size()", "int"),
        ("object.spec.replicas > 1 ? 'many' : 'few'", "string"),
        ("object.metadata.creationTimestamp > timestamp('2026-01-01T00:00:00Z')", "bool"),
        ("quantity('1').add(quantity('2')).isGreaterThan(quantity('2'))", "bool"),
        ("cel.bind(x, object.spec.replicas, x + 1)", "int"),
    ] {
        assert_eq!(find(source).as_deref(), Ok(ty), "{source}");
    }
    let error = find("object.spec.replicas > '1'").unwrap_err();
    let want = "ERROR: <input>:1:22: found no matching overload for '_>_' applied to '(int, string)'\n \
                | object.spec.replicas > '1'\n | .....................^";
    assert_eq!(error, want);
    for (source, problem) in [
        ("'got ' + object.spec.replicas", "found no matching overload for '_+_' applied to '(string, int)'"),
        ("object.spec.maxRetries < 10", "undefined field 'maxRetries'"),
        ("oldObject == null", "undeclared reference to 'oldObject' (in container '')"),
        ("frobnicate(1)", "undeclared reference to 'frobnicate' (in container '')"),
        (
            "object.spec.replicas.startsWith('a')",
            "found no matching overload for 'startsWith' applied to 'int.(string)'",
        ),
        ("... [] bad expression", "Syntax error"),
    ] {
        let error = find(source).unwrap_err();
        assert!(error.contains(problem), "{source}: {error}");
    }
}

/// The estimated cost of a rule for the largest value of a schema.
fn cost(schema: &kelson_tree::Value, rule: &str) -> u64 {
    let schema = crate::custom::Schema::compile(schema);
    let ty = type_of_schema(&schema, "object", false, None).unwrap();
    let checked = Checked::new(rule, &|name| matches!(name, "self" | "oldSelf").then(|| ty.clone()), Dialect::Base);
    checked.unwrap_or_else(|error| panic!("{rule}: {error}")).highest_cost(&Sizes::of(&schema, false).unwrap())
}

/// The numbers are those of kube-apiserver.
#[test]
fn estimated_costs_are_those_of_kubernetes() {
    let list = |items| json!({"type": "array", "items": items});
    let map = |values| json!({"type": "object", "additionalProperties": values});
    let of = |kind: &str| json!({"type": kind});
    let with = |mut schema: kelson_tree::Value, name: &str, most: u64| {
        schema[name] = most.into();
        schema
    };
    let format = |format: &str| json!({"type": "string", "format": format});
    let object = json!({"type": "object", "required": ["required"],
        "properties": {"required": {"type": "string"}, "optional": {"type": "string"}}});
    let text = of("string");
    let short = |most| with(of("string"), "maxLength", most);
    let all = "self.all(x, true)";
    for (schema, rule, want) in [
        (list(of("number")), all, 4_718_591),
        (with(list(of("number")), "maxItems", 10), all, 32),
        (list(text.clone()), all, 3_145_727),
        (list(of("boolean")), all, 1_887_437),
        (list(list(of("number"))), all, 3_145_727),
        (list(object.clone()), all, 555_128),
        (list(format("duration")), all, 2_359_295),
        (list(format("date")), all, 725_936),
        (list(format("date-time")), all, 428_963),
        (list(json!({"x-kubernetes-int-or-string": true})), all, 4_718_591),
        (map(of("number")), all, 1_348_169),
        (map(text.clone()), all, 1_179_647),
        (with(map(text.clone()), "maxProperties", 3), all, 11),
        (map(object), all, 428_963),
        (map(map(of("number"))), all, 1_179_647),
        (text.clone(), "self.contains('test')", 314_574),
        (short(10), "self.contains('test')", 5),
        (text.clone(), "self.startsWith('test')", 2),
        (text.clone(), "size(self + \"hello\") > size(\"hello\")", 314_578),
        (short(4), "size(self + \"hello\") > size(\"hello\")", 7),
        (list(of("number")), "self[1] == 0.0", 2),
        (list(text.clone()), "self[1] == self[1]", 314_577),
        (with(list(of("number")), "maxItems", 10), "self.all(x, self.all(y, true))", 352),
        (with(list(of("number")), "maxItems", 10), "self.all(x, self.all(y, self.all(z, true)))", 3_552),
        (short(50), "self.matches(\"x\")", 22),
        (text.clone(), "\"\".matches(\"(((((((((())))))))))[0-9]\")", 7),
        (text.clone(), "self.matches(\"\")", 1),
        (map(text.clone()), "self.all(x, x.contains(self[x]))", 2_752_507),
        (with(map(short(10)), "maxProperties", 10), "self.all(x, x.contains(self[x]))", 72),
        (text.clone(), "self == \"x\"", 2),
        (short(0), "self == \"x\"", 1),
        (list(of("number")), "self.all(x, x == 0.0)", 6_291_454),
        (list(map(of("number"))), "self.all(x, x.y == 25.2)", 6_291_452),
        (list(map(of("number"))), "self[0].x > 2.0", 4),
        (list(format("duration")), "self[0].getHours() == 2", 4),
        (list(json!({"x-kubernetes-int-or-string": true})), "self[0] == 5", 3),
        (text.clone(), "self.find('[0-9]+') == ''", 629_147),
        (list(text.clone()), "self.join(' ') == 'aa bb'", 329_853_068_905),
        (with(list(short(10)), "maxItems", 10), "self.join(' ') == 'aa bb'", 43),
        (list(text.clone()), "self.isSorted() == true", 329_854_432_052),
        (text, "self.lowerAscii() == 'lower!'", 314_575),
        (map(of("integer")), "oldSelf.size() == self.size()", 5),
        (map(format("date-time")), "self[\"a\"] == self[\"b\"]", 8),
        (json!({"type": "string", "enum": ["A", "LongValue"]}), "self.contains('A')", 2),
        (json!({"x-kubernetes-int-or-string": true, "maxLength": 20}), "isQuantity(self)", 9),
    ] {
        assert_eq!(cost(&schema, rule), want, "{rule} on {schema}");
    }
    let texts = json!({"type": "object", "properties": {"str": {"type": "string"},
        "before": {"type": "string", "maxLength": 2}, "after": {"type": "string", "maxLength": 4}}});
    assert_eq!(cost(&texts, "self.str.replace(self.before, self.after) == 'does not matter'"), 629_154);
    assert_eq!(cost(&texts, "self.str.split(self.str) == []"), 629_160);
}
