use serde_json::{Value, json};

use super::expand;

fn output(expression: &str, mut template: Value) -> Result<Value, String> {
    template["resources"] = json!([]);
    template["outputs"] = json!({"a": {"value": expression}});
    Ok(expand(&template.to_string())?["outputs"]["a"]["value"].clone())
}

/// Each line has an expression as Bicep 0.29 compiles it, and the value that its `build-params` computes.
#[test]
fn functions_give_the_results_of_bicep() {
    let mut wrong = Vec::new();
    for line in include_str!("../../testdata/template-functions.txt").lines() {
        let (expression, expected): (String, Value) = serde_json::from_str(line).unwrap();
        let found = output(&expression, json!({}));
        if found.as_ref() != Ok(&expected) {
            wrong.push(format!("{expression}: {found:?}, not {expected}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_evaluation_is_bounded() {
    let call = json!({"namespace": "a", "members": {"b": {"output": {"value": "[a.b()]"}}}});
    let template = json!({"variables": {"a": "[variables('b')]", "b": "[variables('a')]"}, "functions": [call]});
    let fold = |step: &str| {
        format!("[reduce(range(0, 9999), 'x', lambda('a', 'b', {}))]", step.replace('@', "lambdaVariables('a')"))
    };
    for (expression, message) in [
        ("[variables('a')]".into(), "depends on itself"),
        ("[a.b()]".into(), "nested more than"),
        (format!("[{}1{}]", "array(".repeat(99), ")".repeat(99)), "nested more than"),
        (fold("createArray(@)"), "nested more than"),
        (fold("concat(@, @)"), "larger than"),
        (fold("length(padLeft('', 4000000))"), "too many steps"),
        ("[replace(padLeft('', 99999), ' ', padLeft('', 99999))]".into(), "larger than"),
        ("[div(1, 0)]".into(), "division by 0"),
        ("[nothing(1)]".into(), "'nothing' is not valid"),
    ] {
        let error = output(&expression, template.clone()).unwrap_err();
        assert!(error.contains(message), "{expression}: {error}");
    }
}

#[test]
fn parameters_are_checked_against_their_types() {
    let pool = json!({"type": "object", "properties": {"name": {"type": "string", "maxLength": 3}}, "additionalProperties": false});
    let check = |value: Value| {
        let pools = json!({"type": "array", "items": {"$ref": "#/definitions/pool"}, "defaultValue": [value]});
        output("[parameters('Pools')[0].NAME]", json!({"definitions": {"pool": pool}, "parameters": {"pools": pools}}))
    };
    assert_eq!(check(json!({"name": "abc"})), Ok(json!("abc")));
    for (value, message) in [
        (json!({"name": "abcd"}), "0: name: the value is above maxLength 3"),
        (json!({"name": 1}), "must have the type string"),
        (json!({}), "name: no value is given"),
        (json!({"name": "a", "size": 1}), "size: it is not allowed"),
    ] {
        assert!(check(value).unwrap_err().contains(message), "{message}");
    }
}

#[test]
fn long_names_and_formats_are_refused() {
    let copy = json!({"name": "[padLeft('a', 4000000, 'a')]", "count": 100});
    let resource = json!({"type": "A.B/c", "apiVersion": "1", "name": "[concat('n', copyIndex())]", "copy": copy});
    let error = expand(&json!({"resources": [resource]}).to_string()).unwrap_err();
    assert!(error.contains("too many steps"), "{error}");
    assert!(output("[format(concat('{0:', padLeft('0', 70000, '0'), '}'), 1)]", json!({})).is_err());
}

#[test]
fn an_output_with_a_secure_member_is_secure() {
    let type_of = |member: &str| {
        let output =
            json!({"type": "object", "properties": {"key": {"type": member}}, "value": {"key": "securestring"}});
        expand(&json!({"resources": [], "outputs": {"a": output}}).to_string()).unwrap()["outputs"]["a"]["type"].take()
    };
    assert_eq!([type_of("string"), type_of("securestring")], ["Object", "SecureObject"]);
}

#[test]
fn errors_show_only_keys_and_names_that_are_written_in_the_template() {
    let template = json!({"parameters": {"p": {"type": "securestring", "defaultValue": "Hidden"}}});
    for expression in [
        "createObject()[@]",
        "createArray()[@]",
        "tryGet(createObject('a', createObject()), 'a', @)",
        "variables(@)",
        "parameters(@)",
        "reference(@)",
        "listKeys(@, '1')",
        "resourceId(concat(@, '/b/c'), 'a')",
    ] {
        let error = output(&format!("[{}]", expression.replace('@', "parameters('p')")), template.clone()).unwrap_err();
        assert!(error.contains("<computed>") && !error.to_lowercase().contains("hidden"), "{expression}: {error}");
    }
    for expression in ["[createObject().shown]", "[variables('shown')]"] {
        assert!(output(expression, template.clone()).unwrap_err().contains("shown"), "{expression}");
    }
}

#[test]
fn look_ups_in_a_wide_root_are_charged() {
    let mut template: Value = (0..20_000).map(|at| (format!("k{at}"), 0)).collect();
    template["variables"] = json!({"a": 1});
    let sum = |rounds: u32| format!("[length(map(range(0, {rounds}), lambda('i', variables('a'))))]");
    assert_eq!(output(&sum(10), template.clone()), Ok(json!(10)));
    assert!(output(&sum(5000), template).unwrap_err().contains("too many steps"));
}
