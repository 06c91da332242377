//! The managed clusters of one resource group. Each change returns when its operation has ended.

use std::collections::BTreeSet;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use kelson_clusters::plain::GPUS_FIELD;
use kelson_clusters::test_cluster::{PROFILE_FIELD, PROFILE_FOLDER, PoolProfile, TestProfile};
use kelson_common::text::closest;
use kelson_kubectl::kubeconfig::{self, RemovedContexts, SearchPath};
use kelson_kubectl::manifest::{self, Manifest};
use kelson_kubectl::wait_for_default_namespace;
use kelson_objects::Object;
use kelson_objects::azure::CredentialResults;
use kelson_wire::kube::{Client, Gvr, Https, Kubeconfig, ListParams, timestamp};
use kelson_wire::url::format_url;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::cluster_file::{Tier, plain_version};
use super::documents::{ManagedCluster, NamedList};
use super::remedy::cluster_command;
use super::remote::{REMOTE_CONTEXTS, require_local};
use super::session::{RegionSession, RegionStart};

/// How long a forced upgrade holds: it is for the upgrade that begins with it.
const FORCED: Duration = Duration::from_secs(60);
/// The administrator's kubeconfig in the folder of a cluster.
const ADMIN_KUBECONFIG: &str = "kubeconfig";
/// File in that folder with the paths of the kubeconfigs that got the cluster's context, each followed by a zero byte.
const CONTEXT_FILES: &str = "context-files";
/// Longest wait for the objects that pods of the namespace `default` need.
const NAMESPACE_TIMEOUT: Duration = Duration::from_secs(60);

/// The clusters of a resource group. All methods fail with the region's message, or if there is no such cluster.
pub struct Clusters<'a> {
    pub session: &'a RegionSession,
    pub group: &'a str,
}

/// The administrator's connection to a running cluster.
pub struct ClusterAccess(Arc<Https>);

impl Clusters<'_> {
    pub(super) fn path(&self, name: &str) -> String {
        format_url!("/resourceGroups/{}/providers/Microsoft.ContainerService/managedClusters/{}", self.group, name)
    }

    /// `kelson cluster` with these arguments, for a message about this group.
    pub fn command(&self, arguments: &str) -> String {
        cluster_command(&self.session.folder, self.group, arguments)
    }

    /// Whether they run on other machines.
    pub fn is_remote(&self) -> bool {
        self.session.client.is_remote()
    }

    /// The documents of the group's clusters.
    pub async fn list(&self) -> Result<Vec<Value>> {
        let mut all = self.session.client.all_clusters().await?;
        all.retain(|cluster| group_of(cluster).eq_ignore_ascii_case(self.group));
        Ok(all)
    }

    /// The document of a cluster, if there is one.
    pub async fn find(&self, name: &str) -> Result<Option<Value>> {
        self.session.client.find(&self.path(name)).await
    }

    /// The document of a cluster. The error for a wrong name has the most similar one.
    pub async fn get(&self, name: &str) -> Result<Value> {
        if let Some(cluster) = self.find(name).await? {
            return Ok(cluster);
        }
        let all = self.session.client.all_clusters().await?;
        let all = ManagedCluster::of_slice(&all);
        let similar = closest(name, all.iter().map(ManagedCluster::name));
        let hint = match all.iter().find(|cluster| Some(cluster.name()) == similar) {
            Some(cluster) if cluster.name() == name => format!("; use `-g {}`", group_of(cluster.json())),
            Some(cluster) if group_of(cluster.json()) == self.group => format!("; did you mean {}?", cluster.name()),
            Some(cluster) => format!("; did you mean {} in {}?", cluster.name(), group_of(cluster.json())),
            None => String::new(),
        };
        let place =
            if self.group == "default" { String::new() } else { format!(" in the resource group {}", self.group) };
        bail!("there is no cluster {name}{place}{hint}")
    }

    /// The document of the cluster that the current context leads to; without such a context, of the only one. Without
    /// `is_of_group` it can be in any resource group.
    pub async fn current(&self, is_of_group: bool, search: &SearchPath) -> Result<Value> {
        ensure!(!self.is_remote(), "name the cluster: in a remote region, the current context does not choose it");
        let mut all = if is_of_group { self.list().await? } else { self.session.client.all_clusters().await? };
        let authority = search.rest_config(None, None).ok().map(|context| context.config.certificate_authority);
        let is_current = |cluster: &ManagedCluster| {
            let own =
                self.folder(cluster).ok().and_then(|folder| Kubeconfig::load(&folder.join(ADMIN_KUBECONFIG)).ok());
            own.is_some_and(|own| Some(own.certificate_authority) == authority)
        };
        let clusters = ManagedCluster::of_slice(&all);
        let is_only = all.len() == 1 && !search.may_have_current_context();
        if let Some(place) = clusters.iter().position(is_current).or(is_only.then_some(0)) {
            return Ok(all.swap_remove(place));
        }

        ensure!(!all.is_empty(), "there is no cluster: create one with `{}`", self.command("create NAME"));
        let names: Vec<&str> = clusters.iter().map(ManagedCluster::name).collect();
        bail!("the current context is none of the clusters; name one: {}", names.join(", "))
    }

    async fn document(&self, name: &str) -> Result<ManagedCluster> {
        self.get(name).await.map(ManagedCluster::from)
    }

    /// Creates a cluster, and its resource group if there is none. An existing group keeps its location.
    pub async fn create(&self, name: &str, document: &Value) -> Result<()> {
        self.prepare_creation(name, ManagedCluster::of(document).location()).await?;
        self.session.client.call(Method::PUT, &self.path(name), Some(document)).await.map(drop)
    }

    /// [`Clusters::create`] for a test cluster.
    pub async fn create_for_tests(&self, name: &str, document: &Value, profile: &TestProfile) -> Result<()> {
        if self.is_remote() {
            let mut document = document.clone();
            document[PROFILE_FIELD] = serde_json::to_value(profile)?;
            return self.create(name, &document).await;
        }

        let folder = self.session.folder.join(PROFILE_FOLDER);
        if !folder.exists() {
            let mut rest = profile.clone();
            rest.pools.retain(|_, pool| *pool != PoolProfile::default());
            ensure!(rest == TestProfile::default(), self.session.earlier_release());
            return self.create(name, document).await;
        }

        let named = || format!("cannot write to {}", folder.display());
        let mut file = tempfile::Builder::new().prefix("").rand_bytes(32).tempfile_in(&folder).with_context(named)?;
        file.write_all(&serde_json::to_vec(profile)?).with_context(named)?;
        let mut document = document.clone();
        document[PROFILE_FIELD] = file.path().file_name().unwrap_or_default().to_string_lossy().into();
        match self.create(name, &document).await {
            Err(error) if is_of_earlier_release(&error) => bail!("{}", self.session.earlier_release()),
            created => created,
        }
    }

    /// Creates the resource group if there is none, and refuses the name of an existing cluster.
    pub(super) async fn prepare_creation(&self, name: &str, location: &Value) -> Result<()> {
        let client = &self.session.client;
        let group = format_url!("/resourceGroups/{}", self.group);
        if client.find(&group).await?.is_none() {
            let created = client.call(Method::PUT, &group, Some(&json!({"location": location}))).await;
            // Another command may have created it meanwhile, in another location.
            if client.find(&group).await?.is_none() {
                created?;
            }
        }
        if self.find(name).await?.is_some() {
            bail!("the cluster {name} already exists");
        }
        Ok(())
    }

    /// Posts an action, such as `stop`.
    pub async fn act(&self, name: &str, action: &str, body: Option<&Value>) -> Result<Value> {
        self.call(Method::POST, name, action, body).await
    }

    /// Changes the number of nodes. The pool may be left out if there is one only.
    pub async fn scale(&self, name: &str, pool: Option<&str>, nodes: u32) -> Result<()> {
        let pools = pool_names(&self.document(name).await?);
        let pool = match (pool, &pools[..]) {
            (None, [only]) => only.as_str(),
            (Some(pool), _) if pools.iter().any(|known| known.eq_ignore_ascii_case(pool)) => pool,
            (Some(pool), _) => bail!("{name} has no pool {pool}; name one with --nodepool: {}", pools.join(", ")),
            _ => bail!("name a pool of {name} with --nodepool: {}", pools.join(", ")),
        };
        let path = format_url!(self.path(name), "/agentPools/{}", pool);
        self.session.client.call(Method::PUT, &path, Some(&json!({"properties": {"count": nodes}}))).await.map(drop)
    }

    /// Upgrades the control plane, and the pools if `with_pools`.
    pub async fn upgrade(&self, name: &str, version: &str, with_pools: bool, is_forced: bool) -> Result<()> {
        let version = plain_version(version);
        let mut cluster = self.document(name).await?;
        let properties = cluster.properties_mut();
        properties.set_kubernetes_version(version);
        if is_forced {
            let settings = json!({"forceUpgrade": true, "until": timestamp::format(SystemTime::now() + FORCED)});
            *properties.upgrade_settings_mut() = json!({ "overrideSettings": settings });
        }
        if with_pools {
            properties.agent_pool_profiles_mut().iter_mut().for_each(|pool| pool.set_orchestrator_version(version));
        }
        self.session.client.call(Method::PUT, &self.path(name), Some(cluster.json())).await.map(drop)
    }

    /// Changes the tier.
    pub async fn set_tier(&self, name: &str, tier: Tier) -> Result<()> {
        self.get(name).await?;
        self.session.client.call(Method::PUT, &self.path(name), Some(&json!({"sku": tier.sku()}))).await.map(drop)
    }

    /// Brings all pools back to their version before an aborted upgrade.
    pub async fn roll_back(&self, name: &str) -> Result<()> {
        for pool in pool_names(&self.document(name).await?) {
            self.act(name, &format_url!("agentPools/{}/rollback", pool), None).await?;
        }
        Ok(())
    }

    /// The text of a kubeconfig with the cluster's context.
    pub async fn kubeconfig(&self, name: &str) -> Result<String> {
        self.credential(name, "listClusterUserCredential").await
    }

    async fn credential(&self, name: &str, action: &str) -> Result<String> {
        let answer = self.act(name, action, None).await?;
        let config =
            CredentialResults::of(&answer).kubeconfigs()[0].value().context("the region returned no kubeconfig")?;
        Ok(String::from_utf8(STANDARD.decode(config)?)?)
    }

    /// The sorted names of the VMs of all pools.
    pub async fn node_names(&self, name: &str) -> Result<Vec<String>> {
        let mut names = BTreeSet::new();
        for pool in pool_names(&self.document(name).await?) {
            let machines = self.call(Method::GET, name, &format_url!("agentPools/{}/machines", pool), None).await?;
            names.extend(NamedList::of(&machines).value().iter().map(|machine| machine.name().to_owned()));
        }
        Ok(names.into_iter().collect())
    }

    /// The folder with the data and the logs of a cluster.
    pub async fn data_folder(&self, name: &str) -> Result<PathBuf> {
        require_local(&self.session.folder, "access to the files and real nodes of a cluster")?;
        self.folder(&self.document(name).await?)
    }

    /// Adds the cluster's context to a kubeconfig, and makes it the current one. A private cluster gives a warning.
    pub async fn add_context(&self, name: &str, file: &Path) -> Result<()> {
        let config = self.kubeconfig(name).await?;
        let cluster = self.document(name).await?;
        let properties = cluster.properties();
        if properties.private_fqdn().is_some() || properties.public_network_access() == "Disabled" {
            tracing::warn!(
                "{name} is private: kubectl reaches it only if `kelson cloud --connected-network CIDR` covers its \
                 address. `az aks command invoke` works without that"
            );
        }
        let folder = self.folder(&cluster)?;
        if self.is_remote() {
            std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        }
        let absolute = std::path::absolute(file)?;
        if !context_files(&folder).contains(&absolute) {
            let mut list = std::fs::OpenOptions::new().create(true).append(true).open(folder.join(CONTEXT_FILES))?;
            list.write_all(&[absolute.as_os_str().as_bytes(), b"\0"].concat())?;
        }
        kubeconfig::add(file, &config)?.keep();
        Ok(())
    }

    /// Deletes a cluster, and its contexts in the files that got them and in those of `search`. Returns what was
    /// removed from each file. A file that cannot be changed gives a warning.
    pub async fn delete(&self, name: &str, search: &SearchPath) -> Result<Vec<(PathBuf, RemovedContexts)>> {
        let folder = self.folder(&self.document(name).await?)?;
        let mut files = context_files(&folder);
        files.extend(search.files().iter().cloned());
        let admin = if self.is_remote() {
            let config = self.kubeconfig(name).await;
            config.inspect_err(|error| tracing::warn!("a context of {name} may stay: {error:#}")).unwrap_or_default()
        } else {
            // A cluster that never started has none.
            std::fs::read_to_string(folder.join(ADMIN_KUBECONFIG)).unwrap_or_default()
        };
        self.session.client.call(Method::DELETE, &self.path(name), None).await?;
        if self.is_remote() {
            // A cluster without a context has neither.
            let _ = std::fs::remove_file(folder.join(CONTEXT_FILES)).and_then(|()| std::fs::remove_dir(&folder));
        }

        let mut changed = Vec::new();
        for file in files {
            match kubeconfig::remove_cluster(&file, &admin) {
                Ok(removed) if removed.names.is_empty() => {}
                Ok(removed) => changed.push((file, removed)),
                Err(error) => tracing::warn!("a context of {name} may stay: {error:#}"),
            }
        }
        Ok(changed)
    }

    /// Connects to a cluster whose control plane runs.
    pub async fn access(&self, name: &str) -> Result<ClusterAccess> {
        let config = self.admin_config(name).await?;
        Ok(ClusterAccess(Arc::new(Https::new(&config).map_err(anyhow::Error::from_boxed)?)))
    }

    /// The address of a cluster, and the credentials of its administrator.
    pub async fn admin_config(&self, name: &str) -> Result<Kubeconfig> {
        if !self.is_remote() {
            return Ok(Kubeconfig::load(&self.data_folder(name).await?.join(ADMIN_KUBECONFIG))?);
        }
        let text = self.credential(name, "listClusterAdminCredential").await?;
        let mut file = tempfile::NamedTempFile::new_in(&self.session.folder)?;
        file.write_all(text.as_bytes())?;
        Ok(Kubeconfig::load(file.path())?)
    }

    /// That of a remote cluster has only its [`CONTEXT_FILES`].
    fn folder(&self, cluster: &ManagedCluster) -> Result<PathBuf> {
        let uid = cluster.properties().resource_uid().context("the cluster has no resourceUID")?;
        Ok(self.session.folder.join(if self.is_remote() { REMOTE_CONTEXTS } else { "clusters" }).join(uid))
    }
}

/// Does work on the clusters of a group. Starts the region if it does not run.
pub async fn in_region(folder: &Path, group: &str, work: impl AsyncFnOnce(&Clusters<'_>) -> Result<()>) -> Result<()> {
    let session = open_region(folder, RegionStart::Always).await?.context("no region")?;
    let done = work(&Clusters { session: &session, group }).await;
    done.and(session.close().await)
}

/// [`RegionSession::open`] with a note on standard error if the region has to start.
pub async fn open_region(folder: &Path, start: RegionStart) -> Result<Option<RegionSession>> {
    RegionSession::open(folder, start, || eprintln!("starting the region in the background")).await
}

impl ClusterAccess {
    pub fn client(&self) -> Client {
        Client::new(self.0.clone(), "kelson")
    }

    /// The number of registered nodes.
    pub async fn node_count(&self) -> Result<u64> {
        let params = ListParams::default();
        let nodes = self.client().list::<IgnoredAny>(&Gvr::NODES, "", &params).await?;
        Ok(nodes.items.len() as u64)
    }

    /// Waits until the namespace `default` takes pods, and applies manifests.
    pub async fn prepare(&self, manifests: &[Manifest]) -> Result<()> {
        let client = self.client();
        let ready = tokio::time::timeout(NAMESPACE_TIMEOUT, wait_for_default_namespace(&client)).await;
        ready.context("the namespace default has no ServiceAccount")?;
        manifest::apply(self.0.clone(), manifests).await
    }
}

/// The number of nodes in a cluster's document.
pub fn node_count(cluster: &Value) -> u64 {
    ManagedCluster::of(cluster).properties().agent_pool_profiles().iter().map(|pool| pool.count()).sum()
}

/// The resource group in a cluster's document.
pub fn group_of(cluster: &Value) -> &str {
    ManagedCluster::of(cluster).id().split('/').nth(4).unwrap_or_default()
}

/// Whether a region that still runs an earlier release has refused `gpus`. Only its message shows that.
fn is_of_earlier_release(error: &anyhow::Error) -> bool {
    error.to_string() == format!("The parameter {GPUS_FIELD} is unknown.")
}

fn pool_names(cluster: &ManagedCluster) -> Vec<String> {
    cluster.properties().agent_pool_profiles().iter().map(|pool| pool.name().into()).collect()
}

fn context_files(folder: &Path) -> BTreeSet<PathBuf> {
    let list = std::fs::read(folder.join(CONTEXT_FILES)).unwrap_or_default();
    let paths = list.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    paths.map(|path| std::ffi::OsStr::from_bytes(path).into()).collect()
}
