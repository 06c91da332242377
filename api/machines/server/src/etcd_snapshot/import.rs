//! Makes the data directory of a cluster's first server from a snapshot of etcd.
//!
//! A first pass only reads, and has all refusals. The second one converts the snapshot into what a backup of a server
//! has, which is then restored like one.

use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use futures_util::future::BoxFuture;
use kelson_bolt::Db;
use kelson_common::failpoint;
use kelson_kube::KubernetesVersion;
use kelson_snapshot::file::{self, Sum};
use kelson_snapshot::latest::LatestKeys;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::encryption::{ValueEncryption, decrypt, is_encrypted};
use super::facts::ClusterFacts;
use super::kubeadm::KubeadmConfig;
use super::layout::{self, ALLOCATIONS, VERSION_RECORD};
use super::options::ImportOptions;
use super::survey::{Survey, is_discarded};
use super::{pki, settings};
use crate::backup::choice::Fetched;
use crate::data_dir::{DataDir, MemberRecord};
use crate::keys::{ClusterKeys, check_clock, key_id};
use crate::{records, restore};

/// What an import has found and decided.
#[derive(Debug)]
#[non_exhaustive]
pub struct ImportReport {
    pub objects: usize,
    pub discarded: usize,
    /// The cluster's settings, by the names of their flags.
    pub settings: Vec<(&'static str, String)>,
    /// What will differ from the earlier cluster.
    pub warnings: Vec<String>,
}

/// A snapshot that can be imported, and the cluster that it becomes.
struct ImportPlan {
    options: ImportOptions,
    snapshot: LatestKeys,
    encryption: Option<ValueEncryption>,
    keys: ClusterKeys,
    version: KubernetesVersion,
}

/// Founds a cluster with the objects of a snapshot. Boxed, so that only this crate compiles it.
///
/// # Errors
/// If `dir` has a cluster, or a server would not serve the snapshot. Nothing is changed then.
#[inline(never)]
pub fn import_snapshot(dir: &DataDir, options: ImportOptions) -> BoxFuture<'_, Result<ImportReport>> {
    Box::pin(async move {
        check_clock(SystemTime::now())?;
        check_no_cluster(dir)?;
        let (plan, report) = spawn_blocking(move || ImportPlan::new(options)).await??;
        if !plan.options.is_dry_run {
            install(dir, plan).await?;
        }
        Ok(report)
    })
}

fn check_no_cluster(dir: &DataDir) -> Result<()> {
    ensure!(
        dir.member()?.is_none(),
        "{} has a cluster already: change --data-dir, or delete that cluster with `kelson uninstall`",
        dir.path().display()
    );
    dir.check_no_token()?;
    let imported = dir.imported_ca();
    ensure!(!imported.exists(), "move {} away, and name it with --ca-cert", imported.display());
    Ok(())
}

async fn install(dir: &DataDir, plan: ImportPlan) -> Result<()> {
    let _lock = dir.lock()?;
    // A server may have started meanwhile, and the lock completes an import that was interrupted.
    check_no_cluster(dir)?;
    dir.check_unused()?;
    dir.check_replaceable()?;
    let token = plan.keys.server_token()?;
    let name = plan.options.snapshot.display().to_string();
    let disabled = plan.options.disabled.clone();

    let staging = dir.stage()?;
    let scratch = staging.dir.path().to_owned();
    failpoint::check("server-import/convert")?;
    let db = spawn_blocking(move || plan.convert(&scratch)).await??;
    restore::import(&staging.dir, Fetched { name, db }, &token).await?;

    // The same --disable at the first start is then no change, and keeps the parts that the import has added.
    let record = staging.dir.member()?.context("the imported store has no member")?;
    staging.dir.save_member(&MemberRecord { disabled, ..record })?;
    failpoint::check("server-import/install")?;
    dir.replace_with(&staging.dir).map(drop)
}

impl ImportPlan {
    /// Blocks.
    fn new(mut options: ImportOptions) -> Result<(ImportPlan, ImportReport)> {
        let load = |path: &Path| ValueEncryption::new(std::fs::read_to_string(path)?);
        let encryption = options.encryption_config.as_deref().map(load).transpose();
        let encryption = encryption.context("--encryption-provider-config")?;
        let sum = if options.skips_hash_check { Sum::Ignored } else { Sum::Needed };
        let snapshot = LatestKeys::index(file::open(&options.snapshot, sum)?)?;

        let survey = Survey::of(&snapshot, encryption.as_ref(), &options)?;
        let kubeadm = KubeadmConfig::parse(survey.facts.kubeadm.as_deref())?;
        settings::add_exported(&mut options)?;
        let version = settings::version(&options, &kubeadm)?;
        let keys = cluster_keys(&options, &survey.facts, &kubeadm)?;
        Handle::current().block_on(survey.check_served(version, &options.api_flags))?;

        let report = ImportReport {
            objects: survey.objects,
            discarded: survey.discarded,
            settings: vec![
                ("kubernetes-version", version.to_string()),
                ("cluster-cidr", keys.settings.cluster_cidr.clone()),
                ("service-cidr", keys.settings.service_cidr.clone()),
                ("cluster-domain", keys.settings.domain().into()),
                ("disable", format!("[{}]", keys.settings.disabled.join(", "))),
            ],
            warnings: [warnings(&options, &survey.facts, &keys), settings::flag_warnings(&kubeadm)].concat(),
        };
        Ok((ImportPlan { options, snapshot, encryption, keys, version }, report))
    }

    /// Blocks. No Secret reaches the disk in clear text.
    fn convert(&self, scratch: &Path) -> Result<Db> {
        let own = ValueEncryption::new(self.keys.encryption_config())?;
        let convert = |key: &[u8], stored: &[u8]| {
            // A rule for all resources can cover the bitmaps, which the API server rebuilds from the Services.
            let is_rebuilt = key.starts_with(ALLOCATIONS) && is_encrypted(stored);
            if is_rebuilt || layout::is_bookkeeping(key) || is_discarded(&self.options, key) {
                return Ok(None);
            }
            let plain = decrypt(self.encryption.as_ref(), key, stored);
            own.encrypt(key, plain.with_context(|| format!("cannot decrypt {}", key.escape_ascii()))?).map(Some)
        };

        let keys_record = records::KEYS;
        let sealed = self.keys.seal()?;
        let version = self.version.to_string();
        let added = [(&keys_record[..], &sealed[..]), (VERSION_RECORD, version.as_bytes())];
        Ok(Db::of(self.snapshot.copy(scratch, convert, &added)?, "the converted snapshot")?)
    }
}

fn cluster_keys(options: &ImportOptions, facts: &ClusterFacts, kubeadm: &KubeadmConfig) -> Result<ClusterKeys> {
    let generated = ClusterKeys::generate(settings::of_cluster(options, facts, kubeadm)?, SystemTime::now())?;
    let mut keys = generated.with_cluster_domain(settings::domain(options, facts, kubeadm)?.as_str());
    let added = keys.settings.disabled.iter().filter(|part| !options.disabled.contains(part));
    keys.disabled_by_import = added.cloned().collect();
    let ca = match (&options.ca, &options.pki_dir) {
        (None, Some(folder)) => pki::read_ca(folder, facts)?,
        (named, _) => named.clone(),
    };
    if let Some(custom) = ca {
        keys = keys.with_custom_ca(custom.0);
    }

    // As after a revocation, the leader then gives the Secrets of service accounts new tokens.
    let Some(folder) = &options.pki_dir else { return keys.retire_account_keys() };
    settings::check_token_flags(options, kubeadm, &keys.settings)?;
    pki::add_account_keys(keys, folder, facts)
}

fn warnings(options: &ImportOptions, facts: &ClusterFacts, keys: &ClusterKeys) -> Vec<String> {
    let mut warnings = Vec::new();
    if !keys.signers.cluster.is_custom() {
        warnings.push("without ca.crt in --pki-dir, the CA is new: earlier kubeconfigs do not work".into());
    }
    if options.pki_dir.is_none() {
        warnings.push("without --pki-dir, the earlier tokens of service accounts do not work".into());
    } else if facts.kubeadm.is_none() {
        warnings.push(format!(
            "if the issuer of earlier tokens is not https://{}, the server needs it as --kube-apiserver-arg \
             service-account-issuer=URL",
            keys.settings.api_name()
        ));
    }
    if let Some(signer) = key_id(&keys.service_account_key).ok().filter(|_| options.pki_dir.is_some()) {
        if facts.token_signers.is_empty() {
            warnings.push(format!(
                "the snapshot has no token to check sa.key against: `kubectl get --raw /openid/v1/jwks` on the \
                 original cluster must list the key ID {signer}"
            ));
        }
        for secret in pki::invalid_tokens(keys, facts) {
            warnings.push(format!("the token in the Secret {secret} will not work, because sa.pub lacks its key"));
        }
    }
    if facts.nodes > 0 {
        warnings.push(format!(
            "the snapshot has Nodes ({}): run `kubectl delete node NAME` before a machine joins with that name or \
             address",
            facts.nodes
        ));
    }
    warnings
}
