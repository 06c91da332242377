use kelson_tree::json;
use proptest::prelude::*;

use super::*;
use crate::schema::Extreme;

/// Parts of the text of a pod.
const WORDS: [&str; 13] =
    ["{", "}", "[", "]", ",", "\"", "\\", "é", "1", "null", "\"spec\":", "\"volumes\":", "\"name\":"];

/// A length-delimited field.
fn part(number: u8, content: &[u8]) -> Vec<u8> {
    let key = u16::from(number) << 3 | 2;
    let mut bytes = if key > 0x7f { vec![key as u8 | 0x80, (key >> 7) as u8] } else { vec![key as u8] };
    let mut length = content.len();
    while length > 0x7f {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend_from_slice(content);
    bytes
}

fn int(number: u8, value: u8) -> Vec<u8> {
    vec![number << 3, value]
}

fn body(version: &str, kind: &str, raw: &[u8]) -> Vec<u8> {
    let meta = [part(1, version.as_bytes()), part(2, kind.as_bytes())].concat();
    [MAGIC.to_vec(), part(1, &meta), part(2, raw), part(3, b""), part(4, b"")].concat()
}

/// The names of the fields, those of inline structures included.
fn collect(numbers: &Numbers, names: &mut Vec<&'static str>) {
    for slot in numbers.values() {
        match slot {
            Slot::Field(field) | Slot::Schema(field, _) => names.push(field.name),
            Slot::Inline(inner) => collect(inner, names),
        }
    }
}

#[test]
fn every_structure_has_its_numbers() {
    for ty in schema::types() {
        let Some(numbers) = NUMBERS.get(&(ty.package().alias, ty.name)) else { panic!("{} has no numbers", ty.name) };
        let mut named: Vec<&str> = Vec::new();
        collect(numbers, &mut named);
        for field in &ty.fields {
            let is_type_meta = ty.is_kind && matches!(field.name, "apiVersion" | "kind");
            assert!(is_type_meta || named.contains(&field.name), "{}.{}", ty.name, field.name);
        }
    }
}

#[test]
fn an_object_reads_like_its_json() {
    // A Job as a Go client writes it: zero values included, the zero time as an empty message.
    let metadata = [
        part(1, b"j"),
        part(2, b""),
        part(3, b"default"),
        part(8, b""),
        part(11, &[part(1, b"a"), part(2, b"b")].concat()),
    ];
    let port = [part(1, b"http"), int(2, 0), int(3, 80), part(4, b"TCP"), part(5, b"")].concat();
    let cpu = [part(1, b"cpu"), part(2, &part(1, b"100m"))].concat();
    let probe = [
        part(1, &part(2, &[part(1, b"/"), part(2, &[int(1, 1), int(2, 0), part(3, b"http")].concat())].concat())),
        int(2, 0),
    ];
    let container = [
        part(1, b"c"),
        part(2, b"busybox"),
        part(3, b"echo"),
        part(3, b"hi"),
        part(6, &port),
        part(8, &part(2, &cpu)),
        part(10, &probe.concat()),
    ];
    let volume = [part(1, b"v"), part(2, &part(2, &part(1, b"")))].concat();
    let spec = [part(1, &volume), part(2, &container.concat()), part(3, b"Never"), int(4, 30)].concat();
    let template = part(2, &spec);
    let raw = [part(1, &metadata.concat()), part(2, &[int(1, 2), part(6, &template)].concat()), part(3, b"")].concat();
    let object = decode(&body("batch/v1", "Job", &raw)).unwrap();
    assert_eq!(
        object,
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"name": "j", "generateName": "", "namespace": "default", "creationTimestamp": null, "labels": {"a": "b"}},
            "spec": {"parallelism": 2, "template": {"spec": {
                "volumes": [{"name": "v", "emptyDir": {"medium": ""}}],
                "containers": [{
                    "name": "c", "image": "busybox", "command": ["echo", "hi"],
                    "ports": [{"name": "http", "hostPort": 0, "containerPort": 80, "protocol": "TCP", "hostIP": ""}],
                    "resources": {"requests": {"cpu": "100m"}},
                    "livenessProbe": {"httpGet": {"path": "/", "port": "http"}, "initialDelaySeconds": 0},
                }],
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 30,
            }}},
            "status": {},
        })
    );
}

/// Go clients send definitions in this form.
#[test]
fn schemas_keep_what_stands_in_their_place() {
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "a"},
        "spec": {"group": "g", "scope": "Cluster", "names": {"plural": "a", "kind": "A"}, "versions": [{
            "name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {
                "list": {"type": "array", "items": {"type": "object", "additionalProperties": {"type": "string"}}},
                "pair": {"type": "array", "items": [{"type": "string"}, {"type": "integer", "minimum": 2}]},
                "map": {"type": "object", "additionalProperties": true, "default": {"a": [1]}},
                "closed": {"type": "object", "additionalProperties": false},
            }}},
        }]},
        "status": {"conditions": null, "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": null},
    });
    let mut decoded = decode(&super::encode(&definition).unwrap()).unwrap();
    validate::decode(&mut decoded, type_of(&definition).unwrap()).unwrap();
    assert_eq!(decoded["spec"]["versions"], definition["spec"]["versions"]);
    // As Go writes it: an empty title is a field, and a schema comes with `allows`.
    let items = part(24, &part(1, &[part(5, b"string"), part(7, b"")].concat()));
    let schema = [part(5, b"array"), items].concat();
    let value = Alternative::Array.decode(&part(1, &schema), "items", Scope { depth: 9, layout: None }).unwrap();
    assert_eq!(value, json!({"type": "array", "items": {"type": "string"}}));
}

#[test]
fn times_bytes_and_negative_numbers() {
    let seconds = [0x08, 0x80, 0xe2, 0xcf, 0xaa, 0x06];
    let micro = [&seconds[..], &[0x10, 0xe8, 0x07]].concat();
    let spec = [part(1, b"me"), part(4, &micro)].concat();
    let lease = decode(&body("coordination.k8s.io/v1", "Lease", &part(2, &spec))).unwrap();
    assert_eq!(lease["spec"], json!({"holderIdentity": "me", "renewTime": "2023-11-14T22:13:20.000001Z"}));
    let secret = decode(&body("v1", "Secret", &part(2, &[part(1, b"k"), part(2, b"\xff\0")].concat()))).unwrap();
    assert_eq!(secret["data"], json!({"k": "/wA="}));
    let minus = [vec![1 << 3], vec![0xff; 9], vec![1]].concat();
    let scale = decode(&body("autoscaling/v1", "Scale", &part(2, &minus))).unwrap();
    assert_eq!(scale["spec"]["replicas"], -1);
}

#[test]
fn what_is_no_object_is_refused() {
    assert_eq!(decode(b"{}"), Err(DecodeError::NoMagic));
    assert!(matches!(decode(&body("v1", "Nothing", b"")), Err(DecodeError::UnknownKind { .. })));
    assert_eq!(decode(&body("v1", "Pod", &[0x0a, 0x7f])), Err(DecodeError::Truncated));
    assert!(matches!(decode(&body("v1", "Pod", &int(1, 1))), Err(DecodeError::WireType { .. })));
    let cut = decode(&body("v1", "Pod", &part(1, &part(1, b"a\xe2\x82")))).unwrap();
    assert_eq!(cut["metadata"]["name"], "a\u{fffd}\u{fffd}");
}

/// Protobuf has `apiVersion` and `kind` only in its envelope, and not in items of lists.
fn remove_type_meta(value: &mut Value, shape: &Shape) {
    match (value, shape) {
        (Value::Array(items), Shape::List(item)) => items.iter_mut().for_each(|value| remove_type_meta(value, item)),
        (Value::Object(fields), Shape::Struct(_)) => {
            let ty = shape.structure().unwrap();
            fields.retain(|name, _| !ty.is_kind || !matches!(name.as_str(), "apiVersion" | "kind"));
            fields.iter_mut().for_each(|(name, value)| remove_type_meta(value, &ty.field(name).unwrap().shape));
        }
        _ => {}
    }
}

/// Each field of each kind, in the forms of text that other programs write.
#[test]
fn every_kind_comes_back_from_its_protobuf_form() {
    let mut compared = 0;
    for ty in schema::types().iter().filter(|ty| ty.is_kind && ty.group() != "apiextensions.k8s.io") {
        for extreme in [Extreme::Largest, Extreme::Smallest] {
            // Go's zero time is read as null, and the last second of the year 9999 has no fraction.
            let sample = schema::sample(ty, extreme).to_string();
            let sample = sample.replace("0001-01-01", "2026-02-03").replace("9999-12-31", "2026-02-03");
            let mut wanted: Value = serde_json::from_str(&sample).unwrap();
            remove_type_meta(&mut wanted, &Shape::Struct(ty.index));

            let escaped = wanted.to_string().replace("\"odd\"", "\"\\u006fdd\"").replace("\"name\"", "\"n\\u0061me\"");
            for text in [wanted.to_string(), format!(" {wanted:#}\n"), escaped] {
                let encoded = encode::message_of_text(text.as_bytes(), ty).unwrap();
                let mut decoded = Map::new();
                message(&encoded, ty, &mut decoded, Scope { depth: MAX_DEPTH, layout: None }).unwrap();
                assert_eq!(Value::Object(decoded), wanted, "{}", ty.name);
                compared += 1;
            }
        }
    }
    assert!(compared > 600, "{compared}");
}

/// Removes about half of the members of each object, but never the last one: protobuf has no empty maps.
fn thin_out(value: &mut Value, random: &mut u64) {
    match value {
        Value::Object(members) => {
            let mut left = members.len();
            members.retain(|_, _| {
                *random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let is_removed = left > 1 && *random >> 63 == 1;
                left -= usize::from(is_removed);
                !is_removed
            });
            members.values_mut().for_each(|member| thin_out(member, random));
        }
        Value::Array(elements) => elements.iter_mut().for_each(|element| thin_out(element, random)),
        _ => {}
    }
}

#[test]
fn any_part_of_each_kind_comes_back_from_its_protobuf_form() {
    let mut random = 1;
    for ty in schema::types().iter().filter(|ty| ty.is_kind && ty.group() != "apiextensions.k8s.io") {
        let sample = schema::sample(ty, Extreme::Largest).to_string();
        let sample = sample.replace("0001-01-01", "2026-02-03").replace("9999-12-31", "2026-02-03");
        let mut whole: Value = serde_json::from_str(&sample).unwrap();
        remove_type_meta(&mut whole, &Shape::Struct(ty.index));
        for _ in 0..10 {
            let mut wanted = whole.clone();
            thin_out(&mut wanted, &mut random);
            let encoded = encode::message_of_text(wanted.to_string().as_bytes(), ty).unwrap();
            let mut decoded = Map::new();
            message(&encoded, ty, &mut decoded, Scope { depth: MAX_DEPTH, layout: None }).unwrap();
            assert_eq!(Value::Object(decoded), wanted, "{}", ty.name);
        }
    }
}

#[test]
fn nulls_and_unknown_fields_are_left_out_and_other_types_become_zero() {
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "other": {"spec": [1]}, "status": 1,
        "metadata": {"name": 1, "labels": {"a": null}, "generation": "1", "finalizers": null},
    });
    let decoded = decode(&super::encode(&pod).unwrap()).unwrap();
    let metadata = json!({"name": "", "labels": {"a": ""}, "generation": 0});
    assert_eq!(decoded, json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": {}}));
}

#[test]
fn lists_of_metadata_have_the_field_numbers_of_their_version() {
    let item = |name: &[u8]| part(1, &part(1, name));
    for (version, metadata, items) in [("meta.k8s.io/v1", 1, 2), ("meta.k8s.io/v1beta1", 2, 1)] {
        let list = json!({
            "apiVersion": version, "kind": "PartialObjectMetadataList", "metadata": {"resourceVersion": "7"},
            "items": [{"metadata": {"name": "a"}}, {"metadata": {"name": "b"}}],
        });
        let raw = [part(metadata, &part(2, b"7")), part(items, &item(b"a")), part(items, &item(b"b"))].concat();
        let head = encode::head(version, "PartialObjectMetadataList", raw.len());
        assert_eq!(super::encode(&list), Some([head, raw].concat()));
    }
}

#[test]
fn text_that_is_cut_off_or_nested_without_end_has_no_protobuf_form() {
    let pod = r#"{"apiVersion":"v1","kind":"Pod","spec":{"containers":[{"name":"é\n"}],"priority":1}}"#.as_bytes();
    assert!(encode_text(pod).is_some());
    assert!((0..pod.len()).all(|end| encode_text(&pod[..end]).is_none()));

    let deep = format!("{}{{}}{}", r#"{"not":"#.repeat(100_000), "}".repeat(100_000));
    assert_eq!(encode::message_of_text(deep.as_bytes(), alternative::schema_type().unwrap()), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn garbage_never_panics(raw in prop::collection::vec(any::<u8>(), 0..80)) {
        let _ = decode(&body("v1", "Pod", &raw));
        let _ = decode(&raw);
    }

    #[test]
    fn garbage_text_never_panics(words in prop::collection::vec(prop::sample::select(&WORDS[..]), 0..30)) {
        let _ = encode_text(format!(r#"{{"apiVersion":"v1","kind":"Pod",{}"#, words.concat()).as_bytes());
    }
}
