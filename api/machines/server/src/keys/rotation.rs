//! The steps of a rotation. The next step is taken only when all servers have applied the last one, so servers are at
//! most one step apart, and each accepts what the others use.

use std::time::SystemTime;

use anyhow::{Context, Result};

use super::authority::Authority;
use super::cluster_keys::{Authorities, ClusterKeys, EncryptionKey, Rotation, RotationKind};
use super::random::random_hex;

/// Most predecessors of the cluster's CA whose clients still accept the API servers.
const CROSS_SIGNED: usize = 3;

impl RotationKind {
    /// The name in commands and paths.
    pub fn name(self) -> &'static str {
        match self {
            RotationKind::Ca => "ca",
            RotationKind::EncryptionKey => "encryption-key",
            RotationKind::Token => "token",
        }
    }

    /// The kind of this name.
    pub fn parse(name: &str) -> Option<RotationKind> {
        [Self::Ca, Self::EncryptionKey, Self::Token].into_iter().find(|kind| kind.name() == name)
    }
}

impl ClusterKeys {
    /// The keys at the first step of a rotation. No other rotation may be under way. A custom CA stays.
    pub fn begin_rotation(&self, kind: RotationKind, now: SystemTime) -> Result<ClusterKeys> {
        let mut next = self.at_step(kind, 1);
        // A leader of an earlier release leaves the mark.
        next.skips_backups = false;
        match kind {
            RotationKind::Ca => return self.begin_ca_rotation(self.signers.custom(), now),
            RotationKind::EncryptionKey => next.encryption_keys.push(EncryptionKey::generate()?),
            RotationKind::Token => next.token_secrets.push(random_hex::<32>()?),
        }
        Ok(next)
    }

    /// The same for a rotation of the CAs, after which the API has `custom`, or else a generated one.
    pub fn begin_ca_rotation(&self, custom: Option<Authority>, now: SystemTime) -> Result<ClusterKeys> {
        let mut next = self.at_step(RotationKind::Ca, 1);
        // With a clock that is behind, the successors must not end before their predecessors.
        let mut successors = Authorities::generate(now.max(self.signers.issued()))?;
        if let Some(custom) = custom {
            successors.cluster = custom;
            next = next.in_newest_format();
        }
        next.also_trusted = Some(successors);
        Ok(next)
    }

    /// The CAs that sign after the rotation, if one of the CAs is under way.
    pub fn incoming_cas(&self) -> Option<&Authorities> {
        let rotation = self.rotation.filter(|rotation| rotation.kind == RotationKind::Ca)?;
        if rotation.step == 1 { self.also_trusted.as_ref() } else { Some(&self.signers) }
    }

    /// The keys at the next step of the rotation. After the third one there is no rotation.
    pub fn advance_rotation(&self, now: SystemTime) -> Result<ClusterKeys> {
        let Some(Rotation { kind, step: step @ (1 | 2) }) = self.rotation else {
            let mut finished = self.successor();
            finished.rotation = None;
            finished.skips_backups = false;
            return Ok(finished);
        };
        let mut next = self.at_step(kind, step + 1);
        match (kind, step) {
            (RotationKind::Ca, 1) => {
                let successors = self.also_trusted.clone().context("the new CAs are missing")?;
                let issued = now.max(successors.issued());
                next.cross_signed.insert(0, self.signers.cluster.cross_sign(&successors.cluster, issued)?);
                next.cross_signed.truncate(CROSS_SIGNED);
                next.also_trusted = Some(std::mem::replace(&mut next.signers, successors));
            }
            (RotationKind::Ca, _) => next.also_trusted = None,
            (RotationKind::EncryptionKey, 1) => next.encryption_keys.reverse(),
            (RotationKind::EncryptionKey, _) => next.encryption_keys.truncate(1),
            (RotationKind::Token, 1) => next.token_secrets.reverse(),
            (RotationKind::Token, _) => next.token_secrets.truncate(1),
        }
        Ok(next)
    }

    /// A copy for a change.
    pub fn successor(&self) -> ClusterKeys {
        let mut next = self.clone();
        next.generation += 1;
        next
    }

    /// The next keys, with these parts switched off.
    pub fn with_disabled(&self, disabled: &[String]) -> ClusterKeys {
        let mut next = self.successor();
        // Omitting a part that no flag has named must not overwrite the cluster's own.
        next.disabled_by_import.retain(|part| !disabled.contains(part));
        next.settings.disabled = [disabled, &next.disabled_by_import[..]].concat();
        next.settings.disabled.sort();
        next
    }

    fn at_step(&self, kind: RotationKind, step: u8) -> ClusterKeys {
        let mut next = self.successor();
        next.rotation = Some(Rotation { kind, step });
        next.ca_generation += u64::from(kind == RotationKind::Ca);
        next
    }
}
