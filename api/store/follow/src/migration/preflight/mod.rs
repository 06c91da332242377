//! Checks before the fence that the cut-over loses nothing that the copy lacks: clients, settings and keys of v2.

mod clients;
mod settings;
mod sockets;

use std::sync::Arc;

use futures_util::future::try_join_all;
use kelson_raft::{Dial, Node};
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use super::control::CutOver;
use super::{fence, peers, v2};
use crate::error::{Error, Result};
use crate::source::{Source, SourceOptions};
use clients::Survey;
pub(super) use settings::Settings;

pub(super) struct Preflight {
    pub node: Node,
    pub dial: Arc<dyn Dial>,
    pub options: SourceOptions,
    pub settings: Settings,
    /// Allows one survey at a time.
    pub surveying: Mutex<()>,
}

impl Preflight {
    /// Fails with all obstacles that `request` does not accept, one on each line. Returns what it could not check.
    pub async fn check(&self, source: &Source, request: CutOver) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        let mut obstacles = Vec::new();
        if !request.ignores_clients {
            obstacles.extend(self.check_clients(source).await?);
            notes.extend(self.note_on_discovery(source).await?);
        }
        if !request.ignores_settings {
            let members = self.collect(self.settings.clone(), peers::SETTINGS).await?;
            let names = self.node.members().into_iter().map(|member| member.name);
            for name in names.filter(|name| members.iter().all(|(answered, _)| answered != name)) {
                let remedy = "restart it with this one, or add --ignore-settings";
                obstacles.push(format!("{name} runs an earlier release: {remedy}"));
            }
            obstacles.extend(settings::compare(&self.options, source, &members).await?);
        }
        if !request.discards_v2_keys {
            match v2::check_v2_keys(&self.options, &source.transfer).await {
                Ok(note) => notes.extend(note),
                Err(error) => obstacles.push(error.to_string()),
            }
        }
        if obstacles.is_empty() { Ok(notes) } else { Err(Error::Failed(obstacles.join("\n"))) }
    }

    pub async fn survey(&self) -> Survey {
        let _turn = self.surveying.lock().await;
        clients::survey(&self.options).await
    }

    async fn surveys(&self) -> Result<Vec<Survey>> {
        let named = self.collect(self.survey().await, peers::CLIENTS).await?;
        Ok(named.into_iter().map(|(_, survey)| survey).collect())
    }

    async fn check_clients(&self, source: &Source) -> Result<Vec<String>> {
        let surveys = self.surveys().await?;
        let mut direct = clients::direct(&surveys);
        if !direct.is_empty() {
            direct = clients::confirmed(direct, &self.surveys().await?);
        }
        let unseen = clients::unseen(&surveys, &fence::members(&source.transfer).await?);
        Ok(clients::describe(&direct, &unseen, self.options.remote.tls.is_some()))
    }

    /// With TLS, a client that has no connection now may have learnt etcd's own addresses.
    async fn note_on_discovery(&self, source: &Source) -> Result<Option<String>> {
        const NOTE: &str =
            "etcd has listed its own addresses to clients with TLS: restart idle clients that discover members";
        let ours: Vec<_> = self.node.members().into_iter().flat_map(|member| member.client_urls).collect();
        let mut listed = fence::members(&source.transfer).await?.into_iter().flat_map(|member| member.client_ur_ls);
        Ok(listed.any(|url| url.starts_with("https://") && !ours.contains(&url)).then(|| NOTE.into()))
    }

    /// The document of each member with its name, that of this member first.
    async fn collect<T: DeserializeOwned>(&self, own: T, path: &str) -> Result<Vec<(String, T)>> {
        let own_id = self.node.status().member_id;
        let (this, others): (Vec<_>, Vec<_>) = self.node.members().into_iter().partition(|member| member.id == own_id);
        let requests: Vec<_> = others.iter().map(|member| peers::read(&*self.dial, member, path)).collect();
        let documents = [Some(own)].into_iter().chain(try_join_all(requests).await?);
        let members = this.into_iter().chain(others);
        Ok(members.zip(documents).filter_map(|(member, document)| Some((member.name, document?))).collect())
    }
}
