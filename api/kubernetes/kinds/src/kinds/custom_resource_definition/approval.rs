//! Definitions in the groups of the Kubernetes project need its approval.

use kelson_tree::Value;

use crate::custom::formats::has_scheme_and_host;
use crate::validate::error::quote;
use crate::validate::read::{child, text};
use crate::validate::{Errors, Path};

const ANNOTATION: &str = "api-approved.kubernetes.io";

/// What the annotation says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Approval {
    Missing,
    Invalid,
    /// It has the reason why there is no approval.
    Unapproved,
    /// It has the URL of the approval.
    Approved,
}

impl Approval {
    pub fn of(annotation: &str) -> Approval {
        match annotation {
            "" => Approval::Missing,
            text if text.starts_with("unapproved") => Approval::Unapproved,
            text if has_scheme_and_host(text) => Approval::Approved,
            _ => Approval::Invalid,
        }
    }

    /// The reason of the condition.
    pub fn reason(self) -> &'static str {
        match self {
            Approval::Missing => "MissingAnnotation",
            Approval::Invalid => "InvalidAnnotation",
            Approval::Unapproved => "UnapprovedAnnotation",
            Approval::Approved => "ApprovedAnnotation",
        }
    }

    pub fn message(self, annotation: &str) -> String {
        let rule = format!("protected groups must have approval annotation {ANNOTATION:?}");
        let reference = "see https://github.com/kubernetes/enhancements/pull/1111";
        match self {
            Approval::Missing => format!("{rule}, {reference}"),
            Approval::Invalid => {
                format!("{rule} with either a URL or a reason starting with \"unapproved\", {reference}")
            }
            Approval::Unapproved => format!("not approved: {}", quote(annotation)),
            Approval::Approved => format!("approved in {annotation}"),
        }
    }
}

pub fn annotation(definition: &Value) -> &str {
    text(child(child(definition, "metadata"), "annotations"), ANNOTATION)
}

pub fn is_protected(definition: &Value) -> bool {
    let group = text(child(definition, "spec"), "group");
    let is_below =
        |domain: &&str| group.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    ["k8s.io", "kubernetes.io"].iter().any(is_below)
}

/// An update may keep a missing or invalid annotation.
pub fn check(definition: &Value, old: Option<&Value>, errors: &mut Errors) {
    let text = annotation(definition);
    let approval = Approval::of(text);
    if !is_protected(definition) || old.is_some_and(|old| Approval::of(annotation(old)) == approval) {
        return;
    }
    let path = Path::ROOT.field("metadata.annotations");
    match approval {
        Approval::Missing => errors.required(&path.entry(ANNOTATION), approval.message(text)),
        Approval::Invalid => errors.invalid(&path.entry(ANNOTATION), text, approval.message(text)),
        Approval::Unapproved | Approval::Approved => {}
    }
}
