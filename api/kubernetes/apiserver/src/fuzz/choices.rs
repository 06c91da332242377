//! Decisions and extreme values from the bytes of a fuzzer.

use kelson_tree::{Value, json};

use kelson_kinds::schema::{Shape, Type};

const INTEGERS: [i64; 14] = [
    0,
    1,
    -1,
    2,
    30,
    600,
    65_536,
    1 << 32,
    253_402_300_800,
    i32::MAX as i64,
    i32::MIN as i64,
    i64::MAX - 1,
    i64::MAX,
    i64::MIN,
];
const TEXTS: &str = "|a|fuzz|c|default|a/b|example.com/a|..|ä€𝄞|100%|2147483648%|-1|10.0.0.1|10.0.0.0/33|::/0|None|Always|Never|\
    Exists|In|TCP|Running|Succeeded|True|NodePort|LoadBalancer|Indexed|orphan|*/0 * * * *|object|array|string|.spec.a|\
    (a{99}){99}|self == oldSelf|9223372036854775807h|\"\\\n\0";
const TIMES: &str = "2026-01-01T00:00:00Z|1970-01-01T00:00:00Z|0001-01-01T00:00:00Z|9999-12-31T23:59:59.999999Z|\
    9999-12-31T23:59:59-23:59|2016-12-31T23:59:60Z|";
const QUANTITIES: &str =
    "1|0|-1|1n|100m|9E|-9E|8Ei|1e2147483647|1e-2147483648|99999999999999999999999999999999999999999";
/// Members of values without a type: those of the custom kind, of schemas, and the directives of patches.
const KEYS: &str = "a|spec|status|replicas|ports|name|when|wait|text|embedded|metadata|type|properties|items|default|cpu|\
    memory|f:spec|.|$patch|$retainKeys|$setElementOrder/containers|$deleteFromPrimitiveList/finalizers|";
/// Levels around the limits for stored and for parsed objects.
const DEPTHS: [usize; 8] = [2, 30, 60, 113, 117, 119, 123, 130];

/// The bytes that are left. After their end each decision is the first alternative.
pub struct Choices<'a>(pub &'a [u8]);

impl Choices<'_> {
    /// A number below `count`, which is at most 256.
    pub fn below(&mut self, count: usize) -> usize {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        usize::from(*first) % count.max(1)
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == count - 1
    }

    pub fn pick<'t, T>(&mut self, all: &'t [T]) -> &'t T {
        &all[self.below(all.len())]
    }

    /// One of the words between the bars.
    pub fn word(&mut self, words: &'static str) -> &'static str {
        words.split('|').nth(self.below(words.split('|').count())).unwrap_or_default()
    }

    pub fn integer(&mut self) -> i64 {
        *self.pick(&INTEGERS)
    }

    pub fn key(&mut self) -> &'static str {
        self.word(KEYS)
    }

    fn text(&mut self) -> String {
        match self.below(16) {
            14 => self.word(TEXTS).repeat(300),
            15 => {
                let length = self.below(32).min(self.0.len());
                let (text, rest) = self.0.split_at(length);
                self.0 = rest;
                String::from_utf8_lossy(text).into_owned()
            }
            _ => self.word(TEXTS).to_string(),
        }
    }

    /// Any JSON value.
    pub fn any(&mut self) -> Value {
        match self.below(10) {
            0 | 1 => self.integer().into(),
            2 => self.text().into(),
            3 => self.word(TIMES).into(),
            4 => {
                self.pick(&[json!(null), json!(true), json!(f64::MAX), json!(0.5), json!(u64::MAX), json!([])]).clone()
            }
            5 => (0..*self.pick(&DEPTHS)).fold(json!(1), |inner, _| json!({"a": inner})),
            6 => (0..*self.pick(&DEPTHS)).fold(json!(1), |inner, _| json!([inner])),
            7 => json!([{self.key(): self.integer()}, {self.key(): self.text()}]),
            _ => json!({self.key(): self.integer()}),
        }
    }

    /// Changes one value somewhere in a structure, and creates what is missing on the way there.
    pub fn change(&mut self, value: &mut Value, ty: Option<&'static Type>) {
        let present: Vec<String> = value.as_object().into_iter().flatten().map(|(name, _)| name.into()).collect();
        let name = match ty.filter(|ty| !ty.fields.is_empty()) {
            _ if !present.is_empty() && self.one_in(2) => self.pick(&present).clone(),
            Some(ty) if !self.one_in(32) => self.pick(&ty.fields).name.to_string(),
            _ => self.key().to_string(),
        };
        if !value.is_object() {
            *value = json!({});
        }
        // Another kind is refused at once.
        if !matches!(name.as_str(), "apiVersion" | "kind") || self.one_in(16) {
            let shape = ty.and_then(|ty| ty.field(&name)).map_or(&Shape::Any, |field| &field.shape);
            self.change_shaped(&mut value[name.as_str()], shape);
        }
    }

    fn change_shaped(&mut self, value: &mut Value, shape: &Shape) {
        // A type that contains itself ends with the bytes.
        if self.0.is_empty() || self.one_in(24) {
            *value = self.any();
            return;
        }
        match shape {
            Shape::String(_) => *value = self.text().into(),
            Shape::Bool => *value = self.one_in(2).into(),
            Shape::Int32 => *value = self.integer().clamp(i32::MIN.into(), i32::MAX.into()).into(),
            Shape::Int64 | Shape::Float64 => *value = self.integer().into(),
            Shape::IntOrString if self.one_in(2) => *value = self.text().into(),
            Shape::IntOrString => self.change_shaped(value, &Shape::Int32),
            Shape::Bytes => *value = self.word("YQ==||=").into(),
            Shape::Time | Shape::MicroTime => *value = self.word(TIMES).into(),
            Shape::Quantity => *value = self.word(QUANTITIES).into(),
            Shape::Any if value.is_object() && !self.one_in(4) => self.change(value, None),
            Shape::Any => *value = self.any(),
            Shape::Struct(_) => self.change(value, shape.structure()),
            Shape::Map(item) => {
                let mut map = value.as_object().cloned().unwrap_or_default();
                let key = self.word("cpu|memory|a|storage|pods|");
                self.change_shaped(map.entry(key).or_insert(Value::Null), item);
                *value = map.into();
            }
            Shape::List(item) => {
                let mut list = value.as_array().cloned().unwrap_or_default();
                if list.is_empty() || self.one_in(4) {
                    list.push(list.last().cloned().unwrap_or_default());
                }
                let at = self.below(list.len());
                self.change_shaped(&mut list[at], item);
                *value = list.into();
            }
        }
    }
}
