//! Keys and strings.

use std::borrow::{Borrow, Cow};
use std::fmt;
use std::ops::Deref;

use smol_str::{SmolStr, SmolStrBuilder};

/// An immutable string. Up to 23 bytes are stored in place, which covers most keys and all times. Copies of a longer
/// one share it.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(SmolStr);

impl Text {
    /// A string that is never copied, whatever its length.
    pub const fn of_static(text: &'static str) -> Text {
        Text(SmolStr::new_static(text))
    }

    /// Joins parts. A short result needs no allocation.
    pub fn concat(parts: &[&str]) -> Text {
        let mut joined = SmolStrBuilder::new();
        parts.iter().for_each(|part| joined.push_str(part));
        Text(joined.finish())
    }

    #[inline]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl Deref for Text {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Text {
    #[inline]
    fn borrow(&self) -> &str {
        self
    }
}

impl AsRef<str> for Text {
    #[inline]
    fn as_ref(&self) -> &str {
        self
    }
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl fmt::Display for Text {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), formatter)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), formatter)
    }
}

macro_rules! strings {
    ($($source:ty),+) => {$(
        impl From<$source> for Text {
            #[inline]
            fn from(text: $source) -> Text {
                Text(SmolStr::new(&*text))
            }
        }

        impl PartialEq<$source> for Text {
            #[inline]
            fn eq(&self, other: &$source) -> bool {
                *self.as_str() == other[..]
            }
        }

        impl PartialEq<Text> for $source {
            #[inline]
            fn eq(&self, other: &Text) -> bool {
                self[..] == *other.as_str()
            }
        }
    )+};
}

strings!(&str, String, &String, Cow<'_, str>);

impl PartialEq<str> for Text {
    #[inline]
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<Text> for str {
    #[inline]
    fn eq(&self, other: &Text) -> bool {
        self == other.as_str()
    }
}

impl From<&Text> for Text {
    #[inline]
    fn from(text: &Text) -> Text {
        text.clone()
    }
}

impl From<Text> for String {
    fn from(text: Text) -> String {
        text.as_str().to_owned()
    }
}

impl From<&Text> for String {
    fn from(text: &Text) -> String {
        text.as_str().to_owned()
    }
}
