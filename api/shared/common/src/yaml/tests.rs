use serde_json::{Value, json};

use super::*;
use crate::recorded;

fn outcome(case: &Value) -> Value {
    match to_json(case["yaml"].as_str().unwrap().as_bytes()) {
        Ok(Converted { value, duplicates }) => {
            let written = from_json(&value).unwrap();
            assert_eq!(to_json(&written).unwrap().value, value, "{}", String::from_utf8_lossy(&written));
            json!({"value": value, "duplicates": duplicates})
        }
        // These messages go on with values in the syntax of Go, which the recording leaves out.
        Err(error) if error.0.contains("map key") => error.0.split_inclusive("map key").next().into(),
        Err(error) => error.0.into(),
    }
}

#[test]
fn documents_have_the_values_and_errors_that_go_recorded() {
    let cases = include_bytes!("../../testdata/yaml.jsonl.gz");
    recorded::compare(cases, include_str!("../../testdata/yaml-differences.txt"), "yaml", outcome);
}

#[test]
fn aliases_add_neither_much_depth_nor_much_size() {
    let error = |yaml: String| to_json(yaml.as_bytes()).unwrap_err().0;
    let chain = |count, link: &str| {
        let links = (0..count).map(|at| format!("- &a{} {}\n", at + 1, link.replace('*', &format!("*a{at}"))));
        format!("- &a0 {{}}\n{}", links.collect::<String>())
    };
    assert_eq!(error(chain(200, "[*]")), "yaml: exceeded max depth of 127");
    assert_eq!(error(chain(200, "{<<: *}")), "yaml: exceeded max depth of 127");
    assert_eq!(error(chain(40, "{<<: [*, *]}")), "yaml: document contains excessive aliasing");
}

#[test]
fn strings_that_look_like_other_types_are_written_with_quotes() {
    let value = json!({"a": ["no", "0644", "1:30", "2001-01-01", "text", "x\ny\n", 1, null], "on": {}});
    let want =
        "a:\n- \"no\"\n- \"0644\"\n- \"1:30\"\n- \"2001-01-01\"\n- text\n- |\n  x\n  y\n- 1\n- null\n\"on\": {}\n";
    assert_eq!(String::from_utf8(from_json(&value).unwrap()).unwrap(), want);
}

#[test]
fn short_strings_of_indicators_are_read_as_they_were_written() {
    let alphabet = ['!', ',', ':', '#', '-', '?', '\'', ' ', '\n'];
    for number in 0..alphabet.len().pow(4) {
        let text: String = (0..4).map(|at| alphabet[number / alphabet.len().pow(at) % alphabet.len()]).collect();
        let value = json!({format!("a{text}"): [format!("a{text}"), text]});
        assert_eq!(to_json(&from_json(&value).unwrap()).ok().map(|read| read.value), Some(value));
    }
}

#[test]
fn a_null_field_of_a_configuration_file_is_missing() {
    let read = |yaml: &str| decode::<Value>(yaml.as_bytes()).unwrap();
    assert_eq!(read("a:\nb: [{c: ~, d: off}]"), json!({"b": [{"d": false}]}));
    assert_eq!(read("# nothing"), json!({}));
}
