//! The nulls of kube-apiserver in the responses to one request. See [`kelson_kinds::nulls`].

use std::borrow::Cow;

use kelson_kinds::nulls::Gaps;
use kelson_kinds::schema::{self, Type};

use crate::cache::Entry;
use crate::registry::{ObjectType, Served};
use crate::request::ApiRequest;
use crate::request::negotiation::{Encoding, Form};

/// Adds them to the text of built-in objects.
#[derive(Clone, Copy, Default)]
pub struct Nulls {
    /// The kind of the objects, and the served minor version. `None` if objects go out as they are.
    wanted: Option<(&'static Type, u32)>,
}

impl Nulls {
    /// Protobuf has no null, and the components in this process read an absent member alike.
    pub fn of(request: &ApiRequest<'_>) -> Nulls {
        let shows_objects = matches!(request.accept.form, Form::Object | Form::Table(_));
        if request.internal || request.accept.encoding == Encoding::Protobuf || !shows_objects {
            return Nulls::default();
        }
        let resource = &request.target.served.resource;
        let exchanged = request.target.subresource.and_then(|subresource| subresource.kind(&resource.kind));
        let ty = match (exchanged, &resource.object) {
            (Some((group, version, kind)), _) => schema::kind(group, version, kind),
            (None, ObjectType::BuiltIn(ty)) => Some(*ty),
            (None, ObjectType::Custom(_)) => None,
        };
        Nulls { wanted: ty.map(|ty| (ty, request.cluster.config.features.emulated_minor())) }
    }

    pub fn are_wanted(self) -> bool {
        self.wanted.is_some()
    }

    /// The text of an object with its nulls; `None` if it needs none.
    pub fn added(self, text: &[u8]) -> Option<Vec<u8>> {
        let (ty, minor) = self.wanted?;
        let gaps = Gaps::find(text, ty, minor);
        (!gaps.is_empty()).then(|| gaps.fill(text))
    }

    /// The gaps of a cached object in its stored version; `None` if it needs no nulls.
    pub fn gaps(self, entry: &Entry) -> Option<&Gaps> {
        let (ty, minor) = self.wanted?;
        Some(entry.gaps(ty, minor)).filter(|gaps| !gaps.is_empty())
    }

    /// The `text` of a cached object, as `served` presents it, with its nulls.
    pub fn complete<'a>(self, served: &Served, entry: &Entry, text: &'a [u8]) -> Cow<'a, [u8]> {
        let filled = if served.is_stored() { self.gaps(entry).map(|gaps| gaps.fill(text)) } else { self.added(text) };
        filled.map_or(Cow::Borrowed(text), Cow::Owned)
    }
}
