//! Volumes: claims, files beside the Compose file, folders of the node, and memory.

use kelson_objects::Object;
use kelson_objects::core::{self, Container, PodSpec, VolumeMount};
use serde_json::{Value as Json, json};

use crate::bind::{claim_name, normalized};
use crate::container::quantity;
use crate::converter::Converter;
use crate::error::Result;
use crate::files::{is_external, object_name};
use crate::mount::Kind;
use crate::names::dns_label;
use crate::schema::{Service, Volume};

/// Sockets of container runtimes: a node of this cluster has no Docker behind them.
const SOCKETS: &[&str] = &["/var/run/docker.sock", "/run/docker.sock"];

impl Converter<'_> {
    /// Claims of all named volumes and data folders.
    pub fn claims(&self) -> Result<Vec<Json>> {
        let mut claims = Vec::new();
        for (name, volume) in self.top.volumes().entries()? {
            let volume = Volume(volume);
            volume.check_keys(Volume::KEYS)?;
            if is_external(&volume.external())? {
                continue;
            }
            let driver = volume.driver_opts().or(volume.driver());
            if driver.text_or("local") != Ok("local") {
                self.note_at(&driver, "the volume starts empty, with the cluster's default storage class");
            }
            claims.push(self.claim(&object_name(&volume, name)?));
        }
        claims.extend(self.data_folders.iter().map(|folder| self.claim(&claim_name(folder))));
        Ok(claims)
    }

    fn claim(&self, name: &str) -> Json {
        let resources = json!({"requests": {"storage": self.options.volume_size}});
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": resources});
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": self.metadata(name, None), "spec": spec})
    }

    /// The claim that has a project path, and the path in it.
    fn data_folder(&self, path: &str) -> Option<(String, String)> {
        let relative = normalized(path);
        let folder = self.data_folders.iter().find(|folder| relative.starts_with(folder))?;
        let inner = relative.strip_prefix(folder).ok()?.display().to_string();
        (self.options.read)(path.as_ref()).is_err().then(|| (claim_name(folder), inner))
    }

    /// Adds everything that a service mounts. Returns the ConfigMaps and Secrets for files.
    pub fn volumes(
        &self,
        service_name: &str,
        service: &Service,
        container: &mut Container,
        pod: &mut PodSpec,
    ) -> Result<Vec<Json>> {
        let mut files = Vec::new();
        let mut declared_files = self.mounted_files(&service.configs(), &self.top.configs(), pod)?;
        declared_files.extend(self.mounted_files(&service.secrets(), &self.top.secrets(), pod)?);
        let of_claim =
            |claim: &str| (dns_label(&format!("data-{claim}")), json!({"persistentVolumeClaim": {"claimName": claim}}));
        let mut add = |volume: core::Volume, mount: VolumeMount| {
            if !pod.volumes().as_slice().contains(&volume) {
                pod.volumes_mut().push(volume);
            }
            container.volume_mounts_mut().push(mount);
        };

        for (at, (field, mut mount)) in self.mounts(service)?.into_iter().enumerate() {
            let fallback = format!("volume{at}");
            let (name, source) = match &mount.kind {
                Kind::Named(name) => {
                    let declared = self.top.volumes().entry(name);
                    let declared =
                        declared.ok_or_else(|| field.error(format!("{name} is not declared below volumes")))?;
                    of_claim(&object_name(&declared, name)?)
                }
                Kind::Memory(None) => (fallback, json!({"emptyDir": {"medium": "Memory"}})),
                Kind::Memory(Some(size)) => {
                    (fallback, json!({"emptyDir": {"medium": "Memory", "sizeLimit": quantity(*size)}}))
                }
                Kind::Anonymous => {
                    self.note_at(&field, "an anonymous volume is deleted with its pod; name it to keep its data");
                    (fallback, json!({"emptyDir": {}}))
                }
                Kind::Bind(path) if SOCKETS.contains(&path.as_str()) => {
                    let text = "the container socket is left out: there is no Docker on the nodes, so a service that needs it fails";
                    self.note_at(&field, text);
                    continue;
                }
                Kind::Bind(path) if path.starts_with('/') => {
                    self.note_at(&field, format!("{path} is that of the node on which a pod runs"));
                    (fallback, json!({"hostPath": {"path": path}}))
                }
                Kind::Bind(path) => match self.data_folder(path) {
                    Some((claim, inner)) => {
                        self.note_at(&field, format!("{path} is stored in the claim {claim}, not on this machine"));
                        mount.sub_path = inner;
                        of_claim(&claim)
                    }
                    None => {
                        let copy = self.project_copy(&field, path, service_name, at)?;
                        if !std::mem::replace(&mut mount.is_read_only, true) {
                            self.note_at(&field, format!("the pods get a copy of {path} that they cannot change"));
                        }
                        mount.sub_path = copy.sub_path.into();
                        files.push(copy.object);
                        (fallback, copy.source)
                    }
                },
            };

            let mut volume = core::Volume::from(source);
            volume.set_name(&name);
            let mut mounted = VolumeMount::from(json!({"name": name, "mountPath": mount.target}));
            mounted.set_read_only(mount.is_read_only.then_some(true));
            if !mount.sub_path.is_empty() {
                mounted.set_sub_path(&mount.sub_path);
            }
            add(volume, mounted);
        }

        for (volume, mount) in declared_files {
            add(volume.into(), mount.into());
        }
        grant_access(container, pod);
        Ok(files)
    }
}

/// Lets a user other than root write to new volumes and read private files, which all belong to root.
fn grant_access(container: &Container, pod: &mut PodSpec) {
    let context = container.security_context();
    let is_private =
        |volume: &core::Volume| volume.persistent_volume_claim().is_present() || volume.secret().is_present();
    if let Some(user @ 1..) = context.run_as_user().filter(|_| pod.volumes().iter().any(is_private)) {
        pod.security_context_mut().set_fs_group(context.run_as_group().unwrap_or(user));
    }
    if pod.security_context().fs_group().is_some() {
        pod.security_context_mut().set_fs_group_change_policy("OnRootMismatch");
    }
}
