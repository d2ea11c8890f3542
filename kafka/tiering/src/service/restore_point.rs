//! Writes restore points for the active controller, and reads, claims and releases them for a restore.
//!
//! Every write begins by reading the head, and is conditional on it. So the service keeps no state, and a write with an
//! unknown outcome can simply be repeated.
//!
//! | The head | The controller |
//! |---|---|
//! | Does not exist, and the backup is not running yet | Creates it, and only then lets the brokers upload |
//! | Does not exist any more | Reports that, since the records are probably gone too. Disabling and enabling the backup begins a new one |
//! | Is corrupt | Continues from the newest restore point of the window, as a restore does. That loses a claim, except in the tiered manifests |
//! | Has another backup id | Writes nothing, and reports that. The id is random and lives in the metadata, so a wiped cluster with the same cluster id lacks it |
//! | Has a later controller epoch | Writes nothing |
//! | Is claimed by a restore | Suspends the backup, total retention of tiered topics and the purge of deleted ones, until the claim is released |

use super::calls::ATTEMPTS;
use super::{Inner, Service};
use crate::backup::{
    Backup, Checkpoint, Cipher, Claim, Denial, Head, NewPoint, Operation, Outcome, RestorePoint, Snapshot,
    StoredObject, Writer,
};
use crate::bucket::{BucketError, Condition, Version};
use crate::format::backup::Encrypted;
use crate::format::{FormatError, Span};
use crate::past::Window;
use crate::request::Failure;
use std::rc::Rc;
use std::sync::Arc;

/// It is outside the clusters' directories, so that a restore finds all backups without listing their records.
const BACKUPS: &str = "backups/";

pub(super) const WRONG_PASSWORD: &str = "the backup's metadata cannot be decrypted: the password differs from the \
                              remote.log.backup.password that the old cluster's active controller had";

impl Service {
    /// The ids of the clusters that have a backup in the bucket, in order.
    pub async fn list_backups(&self) -> Result<Vec<String>, Failure> {
        let listed = self.0.calls.list(BACKUPS).await?;
        let names = listed.iter().filter_map(|object| object.key.strip_prefix(BACKUPS)?.rsplit_once('/'));
        let ids = names.filter(|(_, name)| *name == "head" || name.ends_with(".point")).map(|(id, _)| id);
        let mut ids: Vec<String> = ids.map(str::to_owned).collect();
        ids.sort_unstable();
        ids.dedup();
        Ok(ids)
    }

    /// The head of a cluster's backup, if it has one. Its sequence rises for as long as the cluster is alive.
    pub async fn read_backup_head(&self, cluster_id: &str) -> Result<Option<Head>, Failure> {
        Ok(self.0.find_head(cluster_id).await?.map(|(head, _)| head))
    }

    /// A cluster's latest restore point, if it has one. A wrong password is [`Failure::Refused`].
    pub async fn read_backup(&self, cluster_id: &str, cipher: &dyn Cipher) -> Result<Option<Backup>, Failure> {
        let mut attempt = 1;
        loop {
            let Some(head) = self.read_backup_head(cluster_id).await? else { return Ok(None) };
            match self.0.fetch_point(cluster_id, head, cipher).await {
                // A cluster that is alive may have replaced the restore point meanwhile, and deleted its objects.
                Err(Failure::Corrupt(_)) if attempt < ATTEMPTS => attempt += 1,
                result => return result,
            }
        }
    }

    /// Stores `claim` in the head, which ends the old cluster's backup. It can be repeated, and it replaces any earlier
    /// claim. If the head has changed since it was `seen`, as by a write of the old cluster, it is [`Failure::Conflict`].
    pub async fn claim_backup(&self, cluster_id: &str, seen: &Head, claim: &Claim) -> Result<Head, Failure> {
        self.replace_claim(cluster_id, seen, Some(claim)).await
    }

    /// Removes the claim from the head, so that the old cluster's backup continues. It can be repeated. If the head has
    /// another claim than when it was `seen`, it is [`Failure::Conflict`].
    pub async fn release_backup(&self, cluster_id: &str, seen: &Head) -> Result<Head, Failure> {
        self.replace_claim(cluster_id, seen, None).await
    }

    async fn replace_claim(&self, cluster_id: &str, seen: &Head, claim: Option<&Claim>) -> Result<Head, Failure> {
        let mut failure = Failure::Conflict;
        for _ in 0..ATTEMPTS {
            let (head, condition) = self.0.find_head(cluster_id).await?.ok_or(Failure::Conflict)?;
            if head.claim.as_ref() == claim {
                return Ok(head);
            }
            if head != *seen {
                return Err(Failure::Conflict);
            }

            let next = Head { sequence: head.sequence + 1, claim: claim.cloned(), ..head };
            match self.0.put_head(cluster_id, &next, condition).await {
                Ok(()) => return Ok(next),
                Err(latest) => failure = latest,
            }
        }
        Err(failure)
    }
}

impl Inner {
    pub(super) async fn write_backup(
        self: &Rc<Self>,
        cluster_id: &Arc<str>,
        writer: Writer,
        operation: Operation,
        window: Option<Window>,
    ) -> Result<Outcome, Failure> {
        self.require_probe(cluster_id).await?;
        let (old, version) = self.fetch_head(cluster_id).await?.unzip();
        let is_beginning = !matches!(operation, Operation::Write(_));
        let mut head = match next_head(old, writer, &operation) {
            Ok(head) => head,
            Err(denial) => return Ok(Outcome::Denied(denial)),
        };

        let (mut replaces_objects, mut window_start_ms) = (false, None);
        if let Operation::Write(Some(new)) = operation {
            replaces_objects = window.is_none() && (new.checkpoint.is_some() || new.snapshot.is_some());
            head.point = Some(self.upload_point(cluster_id, &head, new).await?);
            if let Some(Window { positions, start_ms }) = window {
                self.put_point(cluster_id, &head, positions).await?;
                window_start_ms = start_ms;
            }
        }
        self.put_head(cluster_id, &head, version.map_or(Condition::Absent, Condition::Unchanged)).await?;

        // Success lets the brokers delete what the expired points have needed, so none of them may stay listed.
        if let Some(start_ms) = window_start_ms {
            self.expire_points(cluster_id, &head, start_ms).await?;
        }
        // The next sweep deletes whatever this one leaves.
        if replaces_objects && let Err(error) = self.sweep_points(cluster_id, &head).await {
            tracing::debug!(%error, "old restore points were not deleted");
        }
        if !is_beginning {
            return Ok(Outcome::Written);
        }
        let Some(point) = &head.point else { return Ok(Outcome::Begun(None)) };
        match self.fetch_object(&point.checkpoint, Checkpoint::decode).await {
            // The next restore point replaces it.
            Err(Failure::Corrupt(_)) => Ok(Outcome::Begun(None)),
            result => result.map(|checkpoint| Outcome::Begun(Some(checkpoint))),
        }
    }

    /// Uploads the objects that differ from those of the restore point in `head`.
    async fn upload_point(&self, cluster_id: &str, head: &Head, new: NewPoint) -> Result<RestorePoint, Failure> {
        let old = head.point.as_ref().ok_or(Failure::Conflict);
        let key =
            |kind: &str| format!("{}{:020}-{:016x}.{kind}", directory(cluster_id), head.sequence, self.calls.random());

        let checkpoint = match new.checkpoint {
            Some(checkpoint) => self.put_object(key("checkpoint"), checkpoint.encode()).await?,
            None => old.clone()?.checkpoint.clone(),
        };
        let snapshot = match new.snapshot {
            Some(snapshot) => {
                let nonce = std::array::from_fn(|_| self.calls.random().to_be_bytes()[0]);
                let ciphertext = new.cipher.encrypt(salt(cluster_id, head).as_bytes(), nonce, snapshot.encode());
                let ciphertext = ciphertext.ok_or_else(|| Failure::Refused("the metadata is too large".to_owned()))?;
                self.put_object(key("snapshot"), Encrypted { nonce, ciphertext }.encode()).await?
            }
            None => old?.snapshot.clone(),
        };
        Ok(RestorePoint { taken_ms: new.taken_ms, checkpoint, snapshot })
    }

    /// Deletes the objects that were uploaded for `head` or an earlier one, and that it does not name. No later head can.
    async fn sweep_points(&self, cluster_id: &str, head: &Head) -> Result<(), BucketError> {
        let directory = directory(cluster_id);
        let is_garbage = |key: &String| {
            let name = key.strip_prefix(&directory).and_then(|name| name.split_once('-'));
            let is_settled = name.is_some_and(|(it, _)| it.parse::<u64>().is_ok_and(|it| it <= head.sequence));
            is_settled && head.point.iter().all(|point| point.checkpoint.key != *key && point.snapshot.key != *key)
        };
        let listed = self.calls.list(&directory).await?;
        let garbage: Vec<String> = listed.into_iter().map(|object| object.key).filter(is_garbage).collect();
        self.calls.delete(&garbage).await
    }

    pub(super) async fn fetch_point(
        &self,
        cluster_id: &str,
        head: Head,
        cipher: &dyn Cipher,
    ) -> Result<Option<Backup>, Failure> {
        let Some(point) = &head.point else { return Ok(None) };
        let checkpoint = self.fetch_object(&point.checkpoint, Checkpoint::decode).await?;
        let Encrypted { nonce, ciphertext } = self.fetch_object(&point.snapshot, Encrypted::decode).await?;

        // The checksum has ruled out damage.
        let plaintext = cipher.decrypt(salt(cluster_id, &head).as_bytes(), nonce, ciphertext);
        let plaintext = plaintext.ok_or_else(|| Failure::Refused(WRONG_PASSWORD.to_owned()))?;
        let snapshot = Snapshot::decode(&plaintext).map_err(|error| unreadable(&point.snapshot.key, &error))?;
        let taken_ms = point.taken_ms;
        Ok(Some(Backup { head, taken_ms, checkpoint, snapshot }))
    }

    /// As [`Inner::fetch_head`], for a restore. The cluster itself reports a missing head, because records may be missing too.
    async fn find_head(&self, cluster_id: &str) -> Result<Option<(Head, Condition)>, Failure> {
        Ok(match self.fetch_head(cluster_id).await? {
            Some((head, version)) => Some((head, Condition::Unchanged(version))),
            None => self.head_of_newest_point(cluster_id).await?.map(|head| (head, Condition::Absent)),
        })
    }

    /// The newest restore point stands in for a corrupt head, which the next write then replaces.
    async fn fetch_head(&self, cluster_id: &str) -> Result<Option<(Head, Version)>, Failure> {
        let (key, mut damaged) = (head_key(cluster_id), None);
        loop {
            let object = match self.calls.get(&key, None).await {
                Err(BucketError::Missing) => return Ok(None),
                result => result?,
            };
            let error = match Head::decode(&object.bytes) {
                Ok(head) => return Ok(Some((head, object.version))),
                Err(error) => error,
            };

            // A point has no claim, so damage on the way must not count.
            match damaged.replace(object.bytes) {
                None if !matches!(error, FormatError::Version(_)) => {}
                Some(earlier) if Some(&earlier) == damaged.as_ref() => {
                    let head = self.head_of_newest_point(cluster_id).await?.ok_or_else(|| unreadable(&key, &error))?;
                    tracing::warn!("{key} is corrupt, so the newest restore point is used instead");
                    return Ok(Some((head, object.version)));
                }
                _ => return Err(unreadable(&key, &error)),
            }
        }
    }

    async fn put_head(&self, cluster_id: &str, head: &Head, condition: Condition) -> Result<(), Failure> {
        match self.calls.put_once(&head_key(cluster_id), head.encode().into(), condition).await {
            Err(BucketError::ConditionFailed) => Err(Failure::Conflict),
            result => result.map(drop).map_err(Failure::from),
        }
    }

    pub(super) async fn fetch_object<T>(
        &self,
        stored: &StoredObject,
        decode: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<T, Failure> {
        let object = match self.calls.get(&stored.key, Some(0..stored.span.size_bytes.max(1))).await {
            Err(BucketError::Missing) => return Err(unreadable(&stored.key, &BucketError::Missing)),
            result => result?,
        };
        let decoded = stored.span.verify(&object.bytes).and_then(|()| decode(&object.bytes));
        decoded.map_err(|error| unreadable(&stored.key, &error))
    }

    async fn put_object(&self, key: String, bytes: Vec<u8>) -> Result<StoredObject, Failure> {
        let span = Span::of(&bytes, 0);
        self.calls.put(&key, bytes.into()).await?;
        Ok(StoredObject { key, span })
    }
}

/// The head with which `writer` may replace `old`.
fn next_head(old: Option<Head>, writer: Writer, operation: &Operation) -> Result<Head, Denial> {
    match (old, operation) {
        (None, Operation::Begin) => Ok(Head { writer, sequence: 1, claim: None, point: None }),
        (None, _) => Err(Denial::Missing),
        (Some(old), _) if old.writer.backup_id != writer.backup_id => Err(Denial::OtherCluster),
        (Some(Head { claim: Some(claim), .. }), _) => Err(Denial::Claimed(claim)),
        (Some(old), _) if old.writer.controller_epoch > writer.controller_epoch => Err(Denial::Deposed),
        (Some(old), _) => {
            // A restore judges transactions by the generation of its restore point, which can be from before a promotion.
            let keeps_point = old.point.is_some() && !matches!(operation, Operation::Write(Some(_)));
            let generation = if keeps_point { old.writer.generation } else { writer.generation };
            Ok(Head { writer: Writer { generation, ..writer }, sequence: old.sequence + 1, ..old })
        }
    }
}

pub(super) fn directory(cluster_id: &str) -> String {
    format!("{BACKUPS}{cluster_id}/")
}

fn head_key(cluster_id: &str) -> String {
    format!("{}head", directory(cluster_id))
}

/// It is the same for all snapshots of a backup, so that a controller derives its key once.
fn salt(cluster_id: &str, head: &Head) -> String {
    format!("{cluster_id}/{:016x}", head.writer.backup_id)
}

pub(super) fn unreadable(key: &str, error: &dyn std::error::Error) -> Failure {
    Failure::Corrupt(format!("cannot read the backup's object {key}: {error}"))
}
