//! Checks for the fuzz targets, as functions of arbitrary bytes. Each panics if a property is violated.

mod choices;
mod cluster;
mod custom;
mod objects;
mod requests;

use kelson_common::json_value::remove_nulls;
use kelson_kinds::schema;

use crate::cel::types::Type;
use crate::cel::{self, Budget, Checked, Dialect, Expression, Sizes};
use crate::protobuf::{self, encode};

pub use custom::custom_resource;

/// Bytes that choose the requests of one input. Each can add a level to a value.
const MAX_CHOICES: usize = 1024;

/// Kinds with many fields, nested messages, maps and alternatives.
const KINDS: [(&str, &str); 8] = [
    ("v1", "Pod"),
    ("v1", "Node"),
    ("v1", "Secret"),
    ("v1", "Service"),
    ("apps/v1", "StatefulSet"),
    ("batch/v1", "CronJob"),
    ("networking.k8s.io/v1", "NetworkPolicy"),
    ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
];

/// Checks objects in protobuf. The first byte selects the kind, the rest is the object's message. An object that
/// decodes must be the same after another round trip. The rest is also read as JSON text.
pub fn object(data: &[u8]) {
    let Some((&kind, message)) = data.split_first() else { return };
    for ty in [schema::kind("", "v1", "Event"), schema::kind("coordination.k8s.io", "v1", "Lease")] {
        if let (Ok(text), Some(ty)) = (std::str::from_utf8(message), ty) {
            kelson_kinds::flat_object::check_against_decoder(text, ty);
        }
    }
    let (version, kind) = KINDS[usize::from(kind) % KINDS.len()];
    let ty = schema::kind(version.split_once('/').map_or("", |(group, _)| group), "v1", kind).expect("it is built in");
    let from_text = encode::message_of_text(message, ty);
    if let Ok(parsed) = kelson_tree::parse(message) {
        assert!(from_text.is_some(), "{parsed} has a protobuf form");
    }
    let body = [encode::head(version, kind, message.len()).as_slice(), message].concat();
    // The allocation of node ports has a reader of its own.
    let _ = protobuf::RangeAllocation::decode(&body);
    let Ok(mut object) = protobuf::decode(&body) else { return };
    let encoded = protobuf::encode(&object).expect("it has a protobuf form");
    let mut again = protobuf::decode(&encoded).expect("it can be read again");
    [&mut object, &mut again].into_iter().for_each(|value| {
        let mut plain = value.take().into();
        remove_nulls(&mut plain);
        *value = plain.into();
    });
    assert_eq!(again, object);
}

/// Checks whole requests against a gateway on a store in memory. The bytes choose a resource and a few requests for it.
/// None may panic or end with 500, and whatever is stored can be read in every form and deleted.
pub fn gateway(data: &[u8]) {
    cluster::run(&mut choices::Choices(&data[..data.len().min(MAX_CHOICES)]));
}

/// Checks that the parser of trees has the outcome of `serde_json`. The first line is the model of the rest.
pub fn json_tree(data: &[u8]) {
    let (model, text) = data.split_at(memchr::memchr(b'\n', data).unwrap_or(0));
    let model = kelson_tree::parse(model).unwrap_or_default();
    let expected = serde_json::from_slice::<serde_json::Value>(text).map(|mut plain| {
        plain.sort_all_objects();
        plain.to_string()
    });
    let expected = expected.map_err(|error| error.to_string());
    // The second run finds the texts that the first has left in the model.
    for _ in 0..2 {
        let tree = kelson_tree::parse_beside(text, &model).map_err(|error| error.to_string());
        assert!(tree.iter().all(|tree| tree.text_length() == tree.to_bytes().len()));
        assert_eq!(tree.map(|tree| tree.to_string()), expected);
    }
}

/// Checks that any text is refused, or is an expression in CEL whose evaluation ends within its budget.
pub fn expression(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(checked) = Checked::new(text, &|_| Some(Type::Dyn), Dialect::Device) {
        checked.highest_cost(&Sizes::default());
    }
    let object = kelson_tree::json!({"a": [1, 2.5, "é", null, {"b": true}]});
    if let Ok(expression) = Expression::new(text, &cel::admission::stored) {
        let value =
            expression.evaluate(&|_| Some(Ok(cel::Value::from_tree(&object))), &mut Budget::new(100_000, 100_000));
        let _ = value.map(|value| value.to_json());
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proptest::prelude::*;

    use super::*;

    fn seeds(target: &str) -> Vec<Vec<u8>> {
        let folder = Path::new("../../../fuzz/corpus").join(target);
        let files = std::fs::read_dir(folder).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
        files.collect()
    }

    /// Seeds with some bytes replaced.
    fn changed(target: &str) -> impl Strategy<Value = Vec<u8>> {
        let changes = proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 0..6);
        (proptest::sample::select(seeds(target)), changes).prop_map(|(mut bytes, changes)| {
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            bytes
        })
    }

    /// `KELSON_TEST_REQUESTS` sets the number of inputs.
    #[test]
    fn no_request_panics_or_stores_what_cannot_be_deleted() {
        use rand::{Rng, SeedableRng};

        seeds("gateway").iter().for_each(|seed| gateway(seed));
        let count = std::env::var("KELSON_TEST_REQUESTS").map_or(100, |count| count.parse().unwrap());
        let fails = |seed: &u64| {
            let mut bytes = [0; 512];
            rand::rngs::StdRng::seed_from_u64(*seed).fill_bytes(&mut bytes);
            std::panic::catch_unwind(|| gateway(&bytes)).is_err()
        };
        assert_eq!((0..count).filter(fails).take(10).collect::<Vec<u64>>(), [0; 0], "the seeds that fail");
    }

    proptest! {
        #[test]
        fn any_schema_prunes_and_validates_any_object(bytes in changed("custom_resource")) {
            custom_resource(&bytes);
        }

        #[test]
        fn any_object_is_read_or_refused(bytes in changed("object")) {
            object(&bytes);
        }

        #[test]
        fn any_text_is_parsed_as_serde_json_does(bytes in changed("json_tree")) {
            json_tree(&bytes);
        }

        #[test]
        fn any_expression_is_parsed_or_refused(bytes in changed("expression")) {
            expression(&bytes);
        }
    }
}
