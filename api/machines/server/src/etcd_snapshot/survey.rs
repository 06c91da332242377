//! Reads each object of a snapshot, and finds those that a server would not serve as the earlier cluster did.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use kelson_common::shell_words::quote;
use kelson_generic::storage::GroupResource;
use kelson_kube::interceptor::decode_stored;
use kelson_kube::{Config, Gateway, KubernetesVersion, User};
use kelson_process::store_quota;
use kelson_programs::apiserver::{api_gates, api_settings};
use kelson_snapshot::latest::LatestKeys;
use kelson_wire::kube::Client;
use kelson_wire::model::ModelStore;
use serde::de::IgnoredAny;

use super::encryption::{ValueEncryption, decrypt, is_encrypted};
use super::facts::ClusterFacts;
use super::layout::{self, ALLOCATIONS, DEFAULT_NAMESPACE, REGISTRY, folder_of};
use super::options::ImportOptions;
use crate::credentials::MASTERS;

/// Most lines of one refusal.
const MAX_OBSTACLES: usize = 20;

/// Why keys cannot be imported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Foreign,
    Undecryptable,
    Undecodable,
    LosesEncryption,
}

/// The number of keys and one example, for each obstacle and folder.
#[derive(Default)]
struct Obstacles(BTreeMap<(Obstacle, String), (usize, String)>);

impl Obstacles {
    fn add(&mut self, obstacle: Obstacle, key: &[u8], cause: &str) {
        let group = (obstacle, folder_of(key));
        if self.0.len() < MAX_OBSTACLES || self.0.contains_key(&group) {
            let (count, _) = self.0.entry(group).or_insert_with(|| (0, format!("{}{cause}", key.escape_ascii())));
            *count += 1;
        }
    }

    fn check(&self) -> Result<()> {
        let mut lines = Vec::new();
        for ((obstacle, folder), (count, example)) in &self.0 {
            let advice = match obstacle {
                Obstacle::Foreign => {
                    &format!("Kelson serves no such resource; leave them out with `--discard {}`", quote(folder))
                }
                Obstacle::Undecryptable => "name the API server's file with --encryption-provider-config",
                Obstacle::Undecodable => {
                    "they cannot be decoded; write them again with kubectl and take a new snapshot, or use --discard"
                }
                Obstacle::LosesEncryption => "a server encrypts only Secrets; accept that with `--allow-unencrypted`",
            };
            lines.push(format!("  {count} in {} (such as {example}): {advice}", folder.escape_debug()));
        }
        ensure!(lines.is_empty(), "some keys cannot be imported:\n{}", lines.join("\n"));
        Ok(())
    }
}

/// The content of a snapshot whose objects are all readable.
#[derive(Default)]
pub struct Survey {
    pub facts: ClusterFacts,
    pub objects: usize,
    pub discarded: usize,
    /// The folder of each resource with objects, by its name.
    resources: BTreeMap<String, String>,
}

pub fn is_discarded(options: &ImportOptions, key: &[u8]) -> bool {
    options.discarded.iter().any(|named| match named.ends_with('/') {
        true => key.starts_with(named.as_bytes()),
        false => key == named.as_bytes(),
    })
}

impl Survey {
    /// Blocks.
    pub fn of(snapshot: &LatestKeys, encryption: Option<&ValueEncryption>, options: &ImportOptions) -> Result<Survey> {
        ensure!(!snapshot.is_corrupt(), "etcd had the alarm CORRUPT: repair it, and take a new snapshot");
        ensure!(
            snapshot.contains(DEFAULT_NAMESPACE) && !is_discarded(options, DEFAULT_NAMESPACE),
            "the snapshot has no cluster below {REGISTRY}: for other data, or another --etcd-prefix, use `kelson \
             snapshot restore`"
        );

        let names = layout::resource_keys();
        let mut survey = Survey::default();
        let mut obstacles = Obstacles::default();
        let mut bytes = 0;
        snapshot.visit(|_, pair| {
            let key = pair.key;
            if is_discarded(options, key) {
                survey.discarded += 1;
            } else if layout::is_bookkeeping(key) || key.starts_with(ALLOCATIONS) {
                // These are no objects.
            } else if let Some(resource) = names.resource(key) {
                bytes += (key.len() + pair.value.len()) as u64;
                let resource = resource.to_string();
                if is_encrypted(pair.value) && resource != "secrets" && !options.allows_unencrypted {
                    obstacles.add(Obstacle::LosesEncryption, key, "");
                }
                match decrypt(encryption, key, pair.value).map(|plain| decode_stored(&plain)) {
                    Ok(Some(object)) if object.get("metadata").is_some() => survey.facts.add(&resource, &object),
                    // AES-CBC can return noise for a wrong key.
                    Ok(_) if is_encrypted(pair.value) => obstacles.add(Obstacle::Undecryptable, key, ": no object"),
                    Ok(_) => obstacles.add(Obstacle::Undecodable, key, ""),
                    Err(error) => obstacles.add(Obstacle::Undecryptable, key, &format!(": {error}")),
                }
                survey.objects += 1;
                survey.resources.entry(resource).or_insert_with(|| folder_of(key));
            } else {
                obstacles.add(Obstacle::Foreign, key, "");
            }
            Ok(())
        })?;

        obstacles.check()?;
        // How well the objects compress is not known yet, and Secrets do not compress at all.
        let quota_bytes = options.store_quota_bytes.unwrap_or(store_quota::DEFAULT_BYTES).unsigned_abs();
        ensure!(
            bytes < quota_bytes,
            "the objects have {} MiB, and the server's quota is {} MiB: give the import and the server a larger \
             --store-quota, or leave some out, as with `--discard /registry/events/`",
            bytes.div_ceil(1 << 20),
            quota_bytes >> 20
        );
        Ok(survey)
    }

    /// Asks an API server with this version and these flags for each resource. Its store is empty, so it calls none of
    /// the cluster's webhooks.
    pub async fn check_served(&self, version: KubernetesVersion, flags: &[String]) -> Result<()> {
        let mut settings_flags = vec![format!("emulated-version={version}")];
        settings_flags.retain(|_| !flags.iter().any(|flag| flag.contains("emulated-version")));
        settings_flags.extend_from_slice(flags);
        let address = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 6443);
        let settings = api_settings(&settings_flags, address).context("--kube-apiserver-arg")?;
        let config = Config {
            version: version.numbers(),
            features: api_gates(flags, version.minor).context("--kube-apiserver-arg")?,
            runtime_config: settings.config.runtime_config,
            ..Config::default()
        };
        let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await?;
        let client = Client::new(gateway.transport(User::new("import", &[MASTERS])), "kelson-server");

        for (name, folder) in &self.resources {
            if !is_served(&client, name).await? {
                bail!(
                    "the snapshot has {name}, which Kubernetes {version} does not serve with these flags: check \
                     --kubernetes-version, add the cluster's runtime-config and feature-gates to \
                     --kube-apiserver-arg, or leave them out with `--discard {folder}`"
                );
            }
        }
        Ok(())
    }
}

async fn is_served(client: &Client, resource: &str) -> Result<bool> {
    let paths = layout::api_paths(GroupResource::parse(resource));
    for path in &paths {
        match client.get_path::<IgnoredAny>(path, &[("limit", "1")]).await {
            Ok(_) => return Ok(true),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error.into()),
        }
    }
    // A custom resource is served by its definition.
    Ok(paths.is_empty())
}
