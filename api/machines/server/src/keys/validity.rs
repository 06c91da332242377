//! The validity of the CAs, and its repair.
//!
//! A repair signs a CA's certificate again, with the same name and key. All that the CA has signed stays valid, and
//! servers that are repaired one by one accept each other. A custom CA is not signed again: the administrator provides
//! its replacement.

use std::time::SystemTime;

use anyhow::{Result, bail, ensure};
use kelson_wire::kube::timestamp;

use super::authority::{Authority, CA_LIFE, ca_start, validity};
use super::cluster_keys::{Authorities, ClusterKeys, Rotation, RotationKind};

/// The remedy in errors about certificates and keys.
pub const REPAIR: &str = "run `kelson server repair-certificates`";
const SET_CLOCK: &str = "set it, as with `timedatectl set-ntp true`";

/// Refuses the time of a machine whose clock was never set.
pub fn check_clock(now: SystemTime) -> Result<()> {
    ensure!(now >= ca_start(), "this machine's clock shows {}: {SET_CLOCK}", timestamp::format(now));
    Ok(())
}

fn is_valid(certificate: &str, now: SystemTime) -> bool {
    validity(certificate).is_some_and(|period| period.contains(&now))
}

impl Authorities {
    fn all(&self) -> [&Authority; 4] {
        [&self.cluster, &self.kubelet, &self.proxy, &self.store]
    }

    /// When the first of them ends, or an issuer of a custom CA.
    pub fn first_end(&self) -> SystemTime {
        self.cluster.chain().filter_map(validity).map(|period| period.end).fold(self.expires(), SystemTime::min)
    }

    /// Signs the generated certificates again unless they are valid. Their end does not become earlier.
    fn repair(&mut self, now: SystemTime) -> Result<()> {
        if self.all().iter().all(|authority| authority.is_custom() || is_valid(&authority.certificate, now)) {
            return Ok(());
        }

        let issued = now.max(self.issued());
        for authority in [&mut self.cluster, &mut self.kubelet, &mut self.proxy, &mut self.store] {
            if !authority.is_custom() {
                authority.sign_again(issued)?;
            }
        }
        self.expires = (issued + CA_LIFE).duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
        Ok(())
    }
}

impl ClusterKeys {
    /// Whether each CA has a readable certificate, and the key for it.
    pub fn are_intact(&self) -> bool {
        self.ca_sets().flat_map(Authorities::all).all(Authority::is_intact)
    }

    /// Checks the CAs that sign, and those that are about to.
    pub fn check_validity(&self, now: SystemTime) -> Result<()> {
        check_clock(now)?;

        let successors = self.also_trusted.as_ref().filter(|_| self.is_at_ca_step(1));
        for authority in std::iter::once(&self.signers).chain(successors).flat_map(Authorities::all) {
            let fault = match validity(&authority.certificate) {
                None => bail!("a CA of the cluster is damaged: {REPAIR}"),
                Some(period) if now < period.start => {
                    format!("are valid only from {}", timestamp::format(period.start))
                }
                Some(period) if now >= period.end => format!("have expired at {}", timestamp::format(period.end)),
                Some(_) => continue,
            };
            let flags = if authority.is_custom() { " with a valid CA of yours in --ca-cert and --ca-key" } else { "" };
            bail!(
                "the cluster's CAs {fault}, and this machine's clock shows {}. If the clock is wrong, {SET_CLOCK}. If \
                 it is right, stop the server and {REPAIR}{flags}",
                timestamp::format(now)
            );
        }
        Ok(())
    }

    /// The next keys, whose CAs are valid at `now`. `None` if these are. `custom` replaces a custom CA that is not.
    pub fn repaired(&self, now: SystemTime, custom: Option<&Authority>) -> Result<Option<ClusterKeys>> {
        self.repaired_with(now, &|_| custom.cloned())
    }

    /// The same with the custom CAs of `model`, which are these keys after a repair.
    pub fn repaired_like(&self, now: SystemTime, model: &ClusterKeys) -> Result<Option<ClusterKeys>> {
        self.repaired_with(now, &|own| model.ca_sets().find(|set| set.store.key == own.store.key)?.custom())
    }

    /// Whether this CA signs for the API, or is trusted during a rotation.
    pub fn has_ca(&self, authority: &Authority) -> bool {
        self.ca_sets().any(|set| set.cluster == *authority)
    }

    fn ca_sets(&self) -> impl Iterator<Item = &Authorities> {
        std::iter::once(&self.signers).chain(&self.also_trusted)
    }

    fn repaired_with(
        &self,
        now: SystemTime,
        replacement: &dyn Fn(&Authorities) -> Option<Authority>,
    ) -> Result<Option<ClusterKeys>> {
        check_clock(now)?;
        if self.check_validity(now).is_ok() {
            return Ok(None);
        }

        let mut next = self.successor();
        next.ca_generation += 1;
        for authorities in std::iter::once(&mut next.signers).chain(&mut next.also_trusted) {
            authorities.repair(now)?;
            if authorities.cluster.is_custom()
                && !is_valid(&authorities.cluster.certificate, now)
                && let Some(custom) = replacement(authorities)
            {
                authorities.cluster = custom;
            }
        }
        next.check_validity(now)?;

        // The key of a predecessor is gone after the second step of its rotation.
        let predecessors = next.also_trusted.as_ref().filter(|_| self.is_at_ca_step(2));
        if let (Some(predecessors), Some(newest)) = (predecessors, next.cross_signed.first_mut()) {
            *newest = predecessors.cluster.cross_sign(&next.signers.cluster, next.signers.issued())?;
        }
        next.cross_signed.retain(|certificate| is_valid(certificate, now));
        Ok(Some(next))
    }

    fn is_at_ca_step(&self, step: u8) -> bool {
        self.rotation == Some(Rotation { kind: RotationKind::Ca, step })
    }
}
