//! Compares trees with the values of `serde_json`, and what nodes remember with fresh results.

use proptest::prelude::*;
use proptest::sample::{Index as Choice, select};
use serde::Deserialize;
use serde_json::Value as Plain;

use crate::{Fact, Map, Mark, Value, json, parse, parse_beside, parse_regular};

const KEYS: [&str; 7] = ["", "a", "b", "a/~", "k:{\"name\":\"é\"}", "terminationGracePeriodSeconds", "\u{1}\n"];

fn plain() -> impl Strategy<Value = Plain> {
    let scalar = prop_oneof![
        Just(Plain::Null),
        any::<bool>().prop_map(Plain::from),
        prop_oneof![-2..3i64, any::<i64>()].prop_map(Plain::from),
        any::<u64>().prop_map(Plain::from),
        select(&[0.0, -0.5, 1.0, 1e300][..]).prop_map(Plain::from),
        prop_oneof!["[ab]{0,2}", "[\\x00-\\x7fé😀]{0,20}", "x{100,220}"].prop_map(Plain::from),
    ];
    scalar.prop_recursive(5, 48, 5, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Plain::from),
            prop::collection::vec((select(&KEYS[..]), inner), 0..6).prop_map(Plain::from_iter),
        ]
    })
}

/// The JSON pointers of all values in one.
fn pointers(value: &Plain) -> Vec<String> {
    let children: Vec<(String, &Plain)> = match value {
        Plain::Array(items) => items.iter().enumerate().map(|(at, item)| (at.to_string(), item)).collect(),
        Plain::Object(map) => map.iter().map(|(key, item)| (key.replace('~', "~0").replace('/', "~1"), item)).collect(),
        _ => Vec::new(),
    };
    let below = |(step, child): (String, _)| pointers(child).into_iter().map(move |rest| format!("/{step}{rest}"));
    children.into_iter().flat_map(below).chain([String::new()]).collect()
}

fn depth(value: &Plain) -> usize {
    match value {
        Plain::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Plain::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn assert_agree(tree: &Value, plain: &Plain) {
    let text = plain.to_string();
    assert_eq!((tree.to_string(), tree.text_length()), (text.clone(), text.len()));
    assert_eq!(serde_json::to_string(tree).unwrap(), text);
    assert_eq!((tree.depth(), tree.value_count()), (depth(plain), Some(pointers(plain).len())));
    assert_eq!((&Plain::from(tree), &Plain::deserialize(tree).unwrap()), (plain, plain));
    assert_eq!(tree, &Value::from(plain));
    for path in KEYS.iter().flat_map(|first| KEYS.map(|second| [*first, second])) {
        let expected = plain[path[0]].get(path[1]).map(Plain::to_string);
        assert_eq!(tree.locate(&path).map(|range| text[range].to_owned()), expected);
    }
}

/// Makes the same change to a value of either type.
macro_rules! change {
    ($target:expr, $how:expr, $key:expr, $new:expr) => {{
        let (target, new) = ($target, $new);
        match $how {
            0 if target.is_object() => drop(target.as_object_mut().unwrap().insert($key.into(), new)),
            1 if target.is_object() => drop(target.as_object_mut().unwrap().remove($key)),
            2 if target.is_object() => drop(target.as_object_mut().unwrap().entry($key).or_insert(new)),
            3 if target.is_object() => target.as_object_mut().unwrap().retain(|key, _| key.as_str() > $key),
            4 if target.is_object() || target.is_null() => target[$key] = new,
            0 | 1 if target.is_array() => target.as_array_mut().unwrap().push(new),
            2 | 3 if target.is_array() => drop(target.as_array_mut().unwrap().pop()),
            _ => *target = new,
        }
    }};
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(300) })]

    #[test]
    fn changes_have_the_results_of_serde_json_and_reach_no_copy(
        mut plain in plain(),
        changes in prop::collection::vec((any::<Choice>(), 0..6, select(&KEYS[..]), plain(), any::<bool>()), 1..6),
    ) {
        let mut tree = Value::from(&plain);
        let mut copies = Vec::new();
        for (place, how, key, new, is_copied) in changes {
            copies.extend(is_copied.then(|| (tree.clone(), plain.clone())));
            // This also fills all that nodes remember.
            assert_agree(&tree, &plain);
            let pointer = place.get(&pointers(&plain)).clone();
            change!(tree.pointer_mut(&pointer).unwrap(), how, key, Value::from(&new));
            change!(plain.pointer_mut(&pointer).unwrap(), how, key, new);
        }
        for (copy, plain_copy) in &copies {
            assert_agree(copy, plain_copy);
            prop_assert_eq!(*copy == tree, *plain_copy == plain);
        }
        assert_agree(&tree, &plain);
    }

    #[test]
    fn a_model_changes_only_what_is_shared(mut plain in plain(), place: Choice, new in plain(), is_indented: bool) {
        let model = Value::from(&plain);
        let pointer = place.get(&pointers(&plain)).clone();
        *plain.pointer_mut(&pointer).unwrap() = new;
        let text = if is_indented { format!("{plain:#}") } else { plain.to_string() };
        // The second run finds the texts that the first has left in the model.
        for _ in 0..2 {
            let parsed = parse_regular(text.as_bytes(), &model).unwrap();
            assert_agree(&parsed, &plain);
            for pointer in pointers(&plain) {
                let (part, known) = (parsed.pointer(&pointer).unwrap(), model.pointer(&pointer));
                let has_float = part.to_string().contains(['.', 'e']);
                prop_assert!(known.is_none_or(|known| known != part || has_float || known.is_same(part)));
            }
        }
    }

    #[test]
    fn damaged_text_has_the_outcome_of_serde_json(
        plain in plain(),
        damage in prop::collection::vec((any::<Choice>(), 0..3usize, "[\\\\\"{}\\[\\],:0-2eE.+ un\\-\\x01é]{0,3}"), 1..3),
    ) {
        let model = Value::from(&plain);
        let mut text = model.clone().to_bytes();
        for (place, removed, added) in damage {
            let at = place.index(text.len() + 1);
            text.splice(at..(at + removed).min(text.len()), added.bytes());
        }
        let expected = serde_json::from_slice::<Plain>(&text).map_err(|error| error.to_string());
        prop_assert_eq!(parse_beside(&text, &model).map(Plain::from).map_err(|error| error.to_string()), expected);
    }
}

#[test]
fn unusual_texts_have_the_outcome_of_serde_json() {
    let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
    let texts =
        ["-0", "01", "+1", "1.", "1e400", "18446744073709551616", r#""\ud800""#, r#""\é""#, r#""\"#, "[1,]", ""];
    for text in texts.map(String::from).into_iter().chain([nested(127), nested(128), r#"{"a":1,"a":2}"#.into()]) {
        let expected = serde_json::from_str::<Plain>(&text).ok().map(|plain| plain.to_string());
        assert_eq!(parse(text.as_bytes()).ok().map(|tree| tree.to_string()), expected, "{text}");
    }
    let model = json!({"a": 1, "b": 1});
    assert!(parse_regular(br#"{"a":1,"a":1}"#, &model).is_none(), "a repeated key is reported");
}

#[test]
fn a_model_does_not_lift_the_limit_of_depth() {
    let model = (0..128).fold(json!("x".repeat(200)), |inner, _| json!([inner]));
    let innermost = (0..127).fold(&model, |outer, _| &outer[0]);
    innermost.keep_text();
    assert!(parse_beside(&model.to_bytes(), &model).is_err());
}

#[test]
fn many_changes_at_the_start_of_a_large_map_move_few_members() {
    let key = |number: u32| format!("{number:06}");
    let mut map: Map = (1_000..2_000).map(|number| (key(number), Value::Null)).collect();
    let before = map.clone();
    for number in (0..1_000).rev() {
        map.insert(key(number).into(), number.into());
    }
    assert!(matches!(map.0.items(), Some(crate::map::Members::Tree(_))));
    assert!(map.keys().map(String::from).eq((0..2_000).map(key)) && map[&key(7)] == 7);
    (0..1_000).for_each(|number| assert_eq!(map.remove(&key(number)), Some(number.into())));
    assert_eq!(map, before);
}

#[test]
fn a_change_forgets_marks_and_derived_values_along_its_path_only() {
    let mark = Mark::new(Fact::Valid, 7);
    let mut value = json!({"changed": {"a": 1}, "other": {"a": 1}});
    let all = |value: &Value| [value.clone(), value["changed"].clone(), value["other"].clone()];
    for part in all(&value) {
        part.set_mark(mark);
        part.derive_once((0, 0), || "old".into());
        assert!(!part.has_mark(Mark::new(Fact::Valid, 8)) && !part.has_mark(Mark::new(Fact::Quiet, 7)));
        assert_eq!(part.derive_once((0, 1), || "another key".into()), "another key");
    }

    value["changed"]["a"] = 2.into();

    assert_eq!(all(&value).map(|part| part.has_mark(mark)), [false, false, true]);
    assert_eq!(all(&value).map(|part| part.derive_once((0, 0), || "new".into())), ["new", "new", "old"]);
}

#[test]
fn what_changes_nothing_stays_shared() {
    let original = json!({"a": [1], "b": "text"});
    let mut copy = original.clone();
    let members = copy.as_object_mut().unwrap();
    members.insert("b".into(), "text".into());
    assert!(members.remove("c").is_none() && members.get_mut("c").is_none() && copy.pointer_mut("/a/1").is_none());
    assert!(copy.is_same(&original));

    let mark = Mark::new(Fact::Defaulted, 0);
    copy.normalize_once(mark, |copy| copy["a"].as_array_mut().is_some());
    assert!(copy.is_same(&original) && original.has_mark(mark));
    copy.normalize_once(mark, |_| unreachable!("it has the mark"));
}

#[test]
fn literals_take_expressions_as_keys_and_values() {
    #[derive(serde::Serialize)]
    struct Port(u16);
    let (name, shared) = (String::from("b"), json!([1, -2, null]));
    let value = json!({"z": [{}, [], shared], &name: Port(80), format!("{name}c"): [1, 2].len(), "a": None::<bool>,});
    assert_eq!(value.to_string(), r#"{"a":null,"b":80,"bc":2,"z":[{},[],[1,-2,null]]}"#);
    assert!(value["z"][2].is_same(&shared));
    assert_eq!(size_of::<Value>(), 24);
}
