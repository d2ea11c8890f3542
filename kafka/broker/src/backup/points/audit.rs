//! Reads the restore point back. The active controller uploads it again if it is damaged. Every controller learns whether its
//! password is the backup's, so that a wrong one is reported before a failover, and never changes the key.

use crate::config::backup::{self as config, BackupSettings};
use crate::config::remote::has_bucket;
use crate::config::snapshot_cipher::SnapshotCipher;
use crate::io::{LeaderEpoch, Timer};
use crate::metadata::MetadataImage;
use crate::metadata::backup::TAKEN_MS;
use std::sync::Arc;
use tiering::audit::{Audit, PointState};
use tiering::backup::Cipher;

/// The backup intervals between two audits.
const INTERVALS: u64 = 8;
/// The same on a standby whose password was right. Only a change of the password can alter that.
const STANDBY_INTERVALS: u64 = 120;

/// Call [`PointAudit::poll`] on shard 0 of every controller, and [`PointAudit::handle_result`] for each audit that it returns.
#[derive(Debug, Default)]
pub(super) struct PointAudit {
    /// Of the password and the old one.
    ciphers: Vec<Arc<SnapshotCipher>>,
    is_in_flight: bool,
    /// When the last audit was sent, in monotonic milliseconds, and in which epoch if this was the active controller.
    sent: Option<(u64, Option<LeaderEpoch>)>,
    /// That audit has succeeded.
    is_answered: bool,
    is_password_wrong: bool,
}

impl PointAudit {
    /// The cipher for new snapshots; `None` without a password.
    pub(super) fn cipher(&mut self, image: &MetadataImage) -> Option<Arc<SnapshotCipher>> {
        if self.ciphers.is_empty() {
            let statics = &image.settings().statics;
            let passwords = [config::password(statics)?].into_iter().chain(config::old_password(statics));
            self.ciphers.extend(passwords.map(|password| Arc::new(SnapshotCipher::new(password))));
        }
        self.ciphers.first().cloned()
    }

    pub(super) fn is_password_wrong(&self) -> bool {
        self.is_password_wrong
    }

    /// Whether the password is wrong, and must not become the backup's.
    pub(super) fn is_locked_out(&self, image: &MetadataImage) -> bool {
        self.is_password_wrong && !image.may_replace_backup_password()
    }

    /// This controller has written a restore point, whose snapshot therefore has its password.
    pub(super) fn handle_point_written(&mut self) {
        self.is_password_wrong = false;
    }

    /// Whether the active controller may write a snapshot. The first one after the backup was enabled sets the key.
    pub(super) fn permits_snapshot(&self, image: &MetadataImage, epoch: LeaderEpoch) -> bool {
        let is_checked = self.is_answered && self.sent.is_some_and(|(_, sent_in)| sent_in == Some(epoch));
        image.backup_value(TAKEN_MS).is_none() || (is_checked && !self.is_locked_out(image))
    }

    /// `epoch` is `None` on a standby.
    pub(super) fn poll(
        &mut self,
        image: &MetadataImage,
        settings: BackupSettings,
        epoch: Option<LeaderEpoch>,
        timer: &mut Timer,
    ) -> Option<Audit> {
        if self.is_in_flight {
            return None;
        }
        if image.backup_value(TAKEN_MS).is_none() || image.running_backup().is_none() {
            (self.sent, self.is_password_wrong) = (None, false);
            return None;
        }

        let is_new_term = self.sent.is_none_or(|(_, sent_in)| epoch.is_some() && sent_in != epoch);
        let intervals = match epoch {
            _ if !self.is_answered || self.is_password_wrong => 1,
            None => STANDBY_INTERVALS,
            Some(_) => INTERVALS,
        };
        let due_ms = self.sent.map_or(0, |(sent_ms, _)| sent_ms + intervals * settings.interval_ms);
        if !(is_new_term || timer.is_due(due_ms)) || !has_bucket(&image.settings().statics) {
            return None;
        }

        self.cipher(image)?;
        let directory = image.bucket_directory()?.into();
        (self.is_in_flight, self.sent) = (true, Some((timer.now_ms, epoch)));
        self.is_answered &= !is_new_term;
        let ciphers = self.ciphers.iter().map(|cipher| Arc::clone(cipher) as Arc<dyn Cipher>);
        Some(Audit::RestorePoint { directory, ciphers: ciphers.collect() })
    }

    /// `state` is `None` after a failure. A damaged restore point says nothing of the password.
    pub(super) fn handle_result(&mut self, state: Option<&PointState>) {
        self.is_in_flight = false;
        self.is_answered |= state.is_some();
        match state {
            Some(PointState::Intact) => self.is_password_wrong = false,
            Some(PointState::WrongPassword) => self.is_password_wrong = true,
            _ => {}
        }
    }
}
