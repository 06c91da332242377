//! Persistent volumes: binding, protection, expansion, attachment, volumes of single pods, and a simulated CSI driver.

mod attachment;
mod attributes_class;
mod binder;
mod cloud_disks;
mod ephemeral;
mod expansion;
mod informers;
mod matching;
mod migration;
mod protection;
mod simulated;
mod unused;

use std::sync::Arc;

use crate::controller::{Controller, start};
use crate::startup::{Informers, Startup, WORKERS, reads};
pub(crate) use attachment::Attachments;
use attributes_class::AttributesClassProtection;
pub(crate) use binder::VolumeBinder;
use ephemeral::EphemeralVolumes;
use expansion::Expansion;
pub(crate) use informers::StorageInformers;
use protection::{ClaimProtection, VolumeProtection};
use simulated::SimulatedDriver;
use unused::UnusedClaims;

/// Creates the storage controllers, which share their informers.
struct StorageStartup<'a, 'b> {
    startup: &'a mut Startup<'b>,
    storage: Arc<StorageInformers>,
    informers: Informers,
}

impl StorageStartup<'_, '_> {
    fn add<C: Controller>(&mut self, name: &str, create: impl FnOnce(&Arc<StorageInformers>) -> Arc<C>) {
        let storage = &self.storage;
        self.startup.add(name, self.informers.clone(), |context| {
            create(&Arc::new(StorageInformers { context: context.clone(), ..StorageInformers::clone(storage) }))
        });
    }
}

/// Creates the selected storage controllers.
pub(crate) fn add_controllers(startup: &mut Startup<'_>) {
    let shared = startup.shared.clone();
    let storage = StorageInformers::new(&shared);
    let mut informers = reads!(shared: pods nodes volume_claims);
    informers.extend(shared.take_requested());
    if shared.config.simulated_storage {
        let driver = SimulatedDriver::new(&storage);
        startup.add_tasks(informers.clone(), move |tasks, shutdown| {
            driver.install();
            start(driver, WORKERS, tasks, shutdown);
        });
    }
    let mut all = StorageStartup { startup, storage, informers };
    all.add("persistentvolume-binder-controller", VolumeBinder::new);
    all.add("persistentvolumeclaim-protection-controller", ClaimProtection::new);
    if shared.features.unused_claims {
        all.add("persistentvolumeclaim-protection-controller", UnusedClaims::new);
    }
    all.add("persistentvolume-protection-controller", VolumeProtection::new);
    if shared.features.attributes_classes {
        all.add("volumeattributesclass-protection-controller", AttributesClassProtection::new);
    }
    all.add("persistentvolume-expander-controller", Expansion::new);
    all.add("persistentvolume-attach-detach-controller", Attachments::new);
    all.add("ephemeral-volume-controller", EphemeralVolumes::new);
}
