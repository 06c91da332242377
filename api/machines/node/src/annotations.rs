//! Keeps the annotations of the own Node. The kubelet's certificate is the only credential that may write them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Gvr, Kubeconfig, PatchKind};
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::certificates::KubeletCertificates;
use crate::changes::Changes;
use crate::credentials;
use crate::objects::{EXTERNAL_ADDRESS, NAT_ADDRESS, NodeView};

/// Time until a failed write is repeated, and longest time of one.
const RETRY: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two looks without a change.
const IDLE: Duration = Duration::from_secs(600);

/// The wanted annotations. One that was never set stays as it is.
#[derive(Clone, Default)]
pub struct Annotations {
    wanted: Arc<Mutex<BTreeMap<&'static str, Option<String>>>>,
    changes: Changes,
}

impl Annotations {
    /// `None` removes the annotation.
    pub fn set(&self, name: &'static str, value: Option<impl ToString>) {
        let value = value.map(|value| value.to_string());
        if self.wanted.lock().insert(name, value.clone()) != Some(value) {
            self.changes.mark();
        }
    }

    /// Writes the differences whenever the Node or the wanted annotations change.
    pub async fn keep(
        self,
        name: String,
        nodes: Arc<Informer<NodeView>>,
        server: Kubeconfig,
        own: KubeletCertificates,
    ) {
        self.changes.follow(&nodes);
        loop {
            let written = match nodes.get(&name) {
                Some(node) => self.write(&node, &server, &own).await,
                None => Ok(()),
            };
            if let Err(error) = &written {
                tracing::info!("the annotations of the node cannot be written: {error:#}");
            }
            self.changes.next(if written.is_ok() { IDLE } else { RETRY }).await;
        }
    }

    async fn write(&self, node: &NodeView, server: &Kubeconfig, own: &KubeletCertificates) -> Result<()> {
        let mut differing = self.wanted.lock().clone();
        differing.retain(|name, value| node.metadata.annotations.get(*name) != value.as_ref());
        if differing.is_empty() {
            return Ok(());
        }

        let client = credentials::client(&own.identify(server)?)?;
        // Admission refuses an address of another node, which must not hold up the other annotations.
        let (addresses, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            differing.into_iter().partition(|(name, _)| [EXTERNAL_ADDRESS, NAT_ADDRESS].contains(name));
        for annotations in [others, addresses].into_iter().filter(|annotations| !annotations.is_empty()) {
            let patch = json!({"metadata": {"annotations": annotations}});
            let call = client.patch::<IgnoredAny>(&Gvr::NODES, "", &node.metadata.name, "", PatchKind::Merge, &patch);
            tokio::time::timeout(TIMEOUT, call).await??;
        }
        Ok(())
    }
}
