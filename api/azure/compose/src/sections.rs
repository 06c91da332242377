//! Named keys for documents that `json_object` cannot read, such as those whose errors name a line or a path.

/// Declares a type for each map of a document, with a method for each key, so that a misspelt key does not compile.
///
/// The first line has the type of any value, and the function that reads one of its keys. Each type dereferences to
/// that value. A key is `name`, with `= "key"` if the document spells it differently, and `: Type` if it holds a map.
#[doc(hidden)]
#[macro_export]
macro_rules! sections {
    (@type $value:ident $n:lifetime) => { $value<$n> };
    (@type $value:ident $n:lifetime $inner:ident) => { $inner<$n> };
    (
        $value:ident, $member:path;
        $($(#[$doc:meta])* $name:ident { $($key:ident $(= $text:literal)? $(: $inner:ident)?),* $(,)? })*
    ) => {$(
        $(#[$doc])*
        pub(crate) struct $name<'n>(pub $value<'n>);

        // Some keys are only checked, and never read.
        #[allow(dead_code)]
        impl<'n> $name<'n> {
            pub const KEYS: &'static [&'static str] = &[$([$($text,)? stringify!($key)][0]),*];

            $(pub fn $key(&self) -> $crate::sections!(@type $value 'n $($inner)?) {
                $($inner)?($member(&self.0, [$($text,)? stringify!($key)][0]))
            })*
        }

        impl<'n> std::ops::Deref for $name<'n> {
            type Target = $value<'n>;

            fn deref(&self) -> &$value<'n> {
                &self.0
            }
        }
    )*};
}
