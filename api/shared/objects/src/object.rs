//! What all typed objects have in common: they are a JSON value under another name.

use super::json::Value;

/// A JSON value with typed fields.
///
/// # Safety
///
/// The type must be [`Value`], or a `#[repr(transparent)]` struct around it that every value is valid for.
pub unsafe trait Object: From<Value> + Into<Value> {
    /// Reads a value as this type.
    #[inline]
    fn of(value: &Value) -> &Self {
        // SAFETY: both types have one layout and the same valid values, as the trait requires.
        unsafe { &*std::ptr::from_ref(value).cast() }
    }

    /// Changes a value as this type.
    #[inline]
    fn of_mut(value: &mut Value) -> &mut Self {
        // SAFETY: as in `of`.
        unsafe { &mut *std::ptr::from_mut(value).cast() }
    }

    /// Reads values as this type.
    #[inline]
    fn of_slice(values: &[Value]) -> &[Self] {
        // SAFETY: as in `of`.
        unsafe { std::slice::from_raw_parts(values.as_ptr().cast(), values.len()) }
    }

    /// The whole value, with the fields that the type does not know.
    #[inline]
    fn json(&self) -> &Value {
        // SAFETY: as in `of`.
        unsafe { &*std::ptr::from_ref(self).cast() }
    }

    /// The whole value, for changes that the type has no method for.
    #[inline]
    fn json_mut(&mut self) -> &mut Value {
        // SAFETY: as in `of`.
        unsafe { &mut *std::ptr::from_mut(self).cast() }
    }

    /// Whether the field that this came from exists and is not null.
    #[inline]
    fn is_present(&self) -> bool {
        !self.json().is_null()
    }

    /// This object, unless its field is absent or null.
    #[inline]
    fn present(&self) -> Option<&Self> {
        self.is_present().then_some(self)
    }
}

// SAFETY: the type is `Value`.
unsafe impl Object for Value {}

/// What the code of the macros calls.
pub mod private {
    pub use serde;

    pub(crate) use super::super::json::Members;
    pub use super::super::json::Value;

    /// A member of an object, or null.
    pub fn member<'a>(object: &'a Value, key: &str) -> &'a Value {
        &object[key]
    }

    /// A member of an object, which is added as null if it is absent.
    pub fn member_mut<'a>(object: &'a mut Value, key: &str) -> &'a mut Value {
        members_mut(object).entry(key).or_insert(Value::Null)
    }

    /// Sets a member, or removes it.
    pub fn assign(object: &mut Value, key: &str, member: Option<Value>) {
        match member {
            Some(member) => *member_mut(object, key) = member,
            None => drop(object.as_object_mut().and_then(|members| members.remove(key))),
        }
    }

    /// The members of an object. Any other value is replaced by an empty object.
    pub(crate) fn members_mut(object: &mut Value) -> &mut Members {
        if !object.is_object() {
            *object = Value::Object(Members::new());
        }
        object.as_object_mut().expect("an object")
    }
}
