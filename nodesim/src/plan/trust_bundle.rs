//! Files of projected volumes with the certificates of ClusterTrustBundles.

use std::collections::BTreeSet;

use kelson_wire::kube::LabelSelector;

use crate::sources::{Source, SourceError, SourceKind, SourceTable};
use crate::view;

const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// A source `clusterTrustBundle`, which has either a name, or a signer and a selector.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BundleFile {
    pub path: Box<str>,
    name: Box<str>,
    signer: Box<str>,
    /// As JSON, because plans are hashed. `null` selects nothing.
    selector: Box<str>,
    optional: bool,
}

impl BundleFile {
    pub fn of(source: &view::BundleSource) -> BundleFile {
        BundleFile {
            path: source.path.as_str().into(),
            name: source.name.as_str().into(),
            signer: source.signer_name.as_str().into(),
            selector: serde_json::to_string(&source.label_selector).unwrap_or_default().into(),
            optional: source.optional,
        }
    }

    /// Returns the certificates of the selected bundles, each once and without the text between them.
    pub fn content(&self, sources: &SourceTable) -> Result<String, SourceError> {
        let bundles = sources.all(SourceKind::TrustBundle).ok_or(SourceError::Waiting)?;
        let selector = serde_json::from_str::<LabelSelector>(&self.selector).ok();
        let mut certificates = BTreeSet::new();
        for (name, bundle) in &bundles {
            let Source::TrustBundle { signer, labels, pem } = &**bundle else { continue };
            if **name == *self.name
                || *signer == self.signer && selector.as_ref().is_some_and(|one| one.matches(labels))
            {
                certificates.extend(pem.split_inclusive(PEM_END).filter_map(|part| part.get(part.rfind(PEM_BEGIN)?..)));
            }
        }

        if certificates.is_empty() && !self.optional {
            return Err(SourceError::Failed(match &*self.name {
                "" => "combination of signerName and labelSelector matched zero ClusterTrustBundles".into(),
                name => {
                    format!("while getting ClusterTrustBundle: {} {name:?} not found", SourceKind::TrustBundle.name())
                }
            }));
        }
        Ok(certificates.into_iter().flat_map(|block| [block, "\n"]).collect())
    }
}
