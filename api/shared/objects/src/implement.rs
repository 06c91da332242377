//! The traits of a typed object.

/// Implements `Object` and the standard traits for a transparent struct whose first field is a `Value`. The path in
/// parentheses is the module with both types.
#[doc(hidden)]
#[macro_export]
macro_rules! implement_object {
    ([$($parameter:ident)?] $type:ty $(, $marker:expr)?) => {
        $crate::implement_object!(($crate) [$($parameter)?] $type $(, $marker)?);
    };
    (($($root:tt)+) [$($parameter:ident)?] $type:ty $(, $marker:expr)?) => {
        const _: () = {
            use $($root)+::private::{Value, serde};

            // SAFETY: `json_object`, `List` and `Map` declare transparent structs around any value.
            unsafe impl<$($parameter)?> $($root)+::Object for $type {}

            impl<$($parameter)?> From<Value> for $type {
                #[inline]
                fn from(value: Value) -> Self {
                    Self(value $(, $marker)?)
                }
            }

            impl<$($parameter)?> From<$type> for Value {
                #[inline]
                fn from(object: $type) -> Self {
                    object.0
                }
            }

            impl<$($parameter)?> Clone for $type {
                #[inline]
                fn clone(&self) -> Self {
                    <Self as From<Value>>::from(self.0.clone())
                }
            }

            impl<$($parameter)?> Default for $type {
                #[inline]
                fn default() -> Self {
                    <Self as From<Value>>::from(Value::Null)
                }
            }

            impl<$($parameter)?> PartialEq for $type {
                #[inline]
                fn eq(&self, other: &Self) -> bool {
                    self.0 == other.0
                }
            }

            impl<$($parameter)?> ::std::fmt::Debug for $type {
                #[inline]
                fn fmt(&self, formatter: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                    ::std::fmt::Display::fmt(&self.0, formatter)
                }
            }

            impl<$($parameter)?> serde::Serialize for $type {
                fn serialize<S: serde::Serializer>(&self, serializer: S) -> ::std::result::Result<S::Ok, S::Error> {
                    self.0.serialize(serializer)
                }
            }

            impl<'de, $($parameter)?> serde::Deserialize<'de> for $type {
                fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> ::std::result::Result<Self, D::Error> {
                    <Value as serde::Deserialize>::deserialize(deserializer).map(<Self as From<Value>>::from)
                }
            }
        };
    };
}
