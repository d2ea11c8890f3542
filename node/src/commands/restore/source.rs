//! The bucket: its settings, the choice of one of its backups, and its errors.

use crate::config::Config;
use crate::failure::failed;
use crate::start_args::StartArgs;
use broker::internal::{BACKUP_OLD_PASSWORD, BACKUP_PASSWORD, REMOTE_STORAGE_URL, SnapshotCipher};
use bucket::{BlockingService, Settings, Store};
use cli::exit::Exit;
use cli::failure::Failure;
use cli::progress::{Progress, ProgressMode};
use client::time;
use std::path::PathBuf;
use tiering::backup::{Backup, Head};
use tiering::keys;
use tiering::past::{ListedPoint, PastBackup};
use tiering::request::Failure as BucketFailure;

const FIRST_UPLOAD_HINT: &str =
    "the first upload has not ended. If that cluster runs, see `ringlog cluster status` there";
/// The settings that say where a bucket is.
const LOCATION_KEYS: [&str; 2] = [REMOTE_STORAGE_URL, "remote.log.storage.endpoint"];
const PASSWORD_VARIABLE: &str = "RINGLOG_BACKUP_PASSWORD";

/// The bucket settings and the cipher for reading a backup.
pub(super) struct Source {
    settings: Settings,
    /// The values of [`LOCATION_KEYS`].
    location: [String; 2],
    /// `None` without a password.
    cipher: Option<SnapshotCipher>,
    progress_mode: ProgressMode,
}

impl Source {
    /// `url` overrides the bucket in the file.
    pub(super) fn configure(
        file: Option<PathBuf>,
        url: Option<&str>,
        progress_mode: ProgressMode,
    ) -> Result<Source, Failure> {
        let overrides = Vec::from_iter(url.map(|url| format!("{REMOTE_STORAGE_URL}={url}")));
        let config = Config::load(&StartArgs { properties: file, overrides, ..StartArgs::default() })
            .map_err(|error| Failure::usage(error.to_string()))?;
        let settings = Settings::parse(&|key| config.statics.get(key).cloned()).map_err(failed)?.ok_or_else(|| {
            Failure::usage("no bucket is named").hint(format!("pass a file with {REMOTE_STORAGE_URL}, or --bucket"))
        })?;

        let passwords = [std::env::var(PASSWORD_VARIABLE).ok(), config.statics.get(BACKUP_PASSWORD).cloned()];
        let password = passwords.into_iter().flatten().find(|it| !it.trim().is_empty());
        let location = location(|key| config.statics.get(key).cloned());
        let old_password = config.statics.get(BACKUP_OLD_PASSWORD).map(String::as_str);
        let cipher = password.map(|password| SnapshotCipher::new(&password).with_old_password(old_password));
        Ok(Source { settings, location, cipher, progress_mode })
    }

    pub(super) fn cipher(&self) -> Result<&SnapshotCipher, Failure> {
        self.cipher.as_ref().ok_or_else(|| {
            Failure::usage("the backup's password is missing")
                .hint(format!("pass a file with the old cluster's {BACKUP_PASSWORD}, or set {PASSWORD_VARIABLE}"))
        })
    }

    /// Whether a node with these settings has this bucket, under the same name.
    pub(super) fn is_named_by(&self, setting: impl FnMut(&str) -> Option<String>) -> bool {
        location(setting) == self.location
    }

    /// A client for one thread.
    pub(super) fn connect(&self) -> Result<BlockingService, Failure> {
        let store = Store::open(&self.settings, &|name| std::env::var(name).ok()).map_err(failed)?;
        BlockingService::new(store).map_err(|error| failed(format!("cannot start the bucket's client: {error}")))
    }

    /// The id of the cluster whose backup is meant: `from`, or else the only one that `is_candidate`.
    pub(super) fn choose(
        &self,
        bucket: &BlockingService,
        from: Option<&str>,
        is_candidate: &dyn Fn(&str, &Head) -> bool,
    ) -> Result<String, Failure> {
        let _progress = Progress::begin(self.progress_mode, format!("looking for backups in {}", self.settings));
        let ids = bucket.run(async |it| it.list_backups().await).map_err(|error| self.explain(&error))?;
        if let Some(id) = ids.iter().find(|id| from == Some(id.as_str())) {
            return Ok(id.clone());
        }
        let mut heads = Vec::new();
        for id in ids {
            let head = self.head(bucket, &id)?;
            heads.push((id, head));
        }

        let candidates = Vec::from_iter(heads.iter().filter(|(id, head)| is_candidate(id, head)));
        let mut failure = match (from, &candidates[..]) {
            (None, [(id, _)]) => return Ok(id.clone()),
            _ if heads.is_empty() => {
                return Err(Failure::not_found(format!("{} has no backup", self.settings)).hint(
                    "check the URL with its prefix, and that the old cluster had remote.log.backup.enable=true",
                ));
            }
            (Some(id), _) => Failure::not_found(format!("{} has no backup of cluster {id}", self.settings)),
            (None, _) if heads.iter().all(|(_, head)| head.point.is_none()) => {
                return Err(Failure::usage(format!("no backup in {} has a restore point yet", self.settings))
                    .hint(FIRST_UPLOAD_HINT));
            }
            (None, _) => Failure::usage(format!("choose one of the backups in {}", self.settings)),
        };
        failure.hints.extend(heads.iter().map(|(id, head)| format!("--from {id}: {}", describe(head))));
        Err(failure)
    }

    pub(super) fn head(&self, bucket: &BlockingService, cluster_id: &str) -> Result<Head, Failure> {
        let head =
            bucket.run(async |it| it.read_backup_head(cluster_id).await).map_err(|error| self.explain(&error))?;
        head.ok_or_else(|| Failure::not_found(format!("{} has no backup of cluster {cluster_id}", self.settings)))
    }

    /// A cluster's latest restore point.
    pub(super) fn read(&self, bucket: &BlockingService, cluster_id: &str) -> Result<Backup, Failure> {
        let _progress = Progress::begin(self.progress_mode, format!("reading the backup of cluster {cluster_id}"));
        let cipher = self.cipher()?;
        let backup = bucket.run(async |it| it.read_backup(cluster_id, cipher).await);
        backup.map_err(|error| self.explain(&error))?.ok_or_else(|| {
            Failure::not_found(format!("the backup of cluster {cluster_id} has no restore point yet"))
                .hint(FIRST_UPLOAD_HINT)
        })
    }

    /// The restore point for `--at`, with what else is known of that time, or else the latest one.
    pub(super) fn read_at(
        &self,
        bucket: &BlockingService,
        cluster_id: &str,
        at_ms: Option<i64>,
    ) -> Result<(Backup, Option<PastBackup>), Failure> {
        let Some(at_ms) = at_ms else { return Ok((self.read(bucket, cluster_id)?, None)) };
        let _progress = Progress::begin(self.progress_mode, format!("reading the backup of cluster {cluster_id}"));
        let cipher = self.cipher()?;
        let past = bucket.run(async |it| it.read_backup_at(cluster_id, at_ms, cipher).await);
        if let Some(past) = past.map_err(|error| self.explain(&error))? {
            return Ok((past.backup.clone(), Some(past)));
        }

        let failure =
            Failure::not_found(format!("the backup of cluster {cluster_id} does not go back to {}", time::text(at_ms)));
        let failure = failure.hint(match self.points(bucket, cluster_id)?.first() {
            Some(first) => format!("its earliest time is {}", point_time(first)),
            None => "a cluster keeps earlier restore points from ringlog.version 3 on".to_owned(),
        });
        let earlier = self.other_histories(bucket, cluster_id)?.into_iter().chain(self.ancestors(bucket, cluster_id)?);
        Err(earlier.fold(failure, |failure, other| failure.hint(format!("--from {other} may have that time"))))
    }

    /// The other directories of the same cluster id.
    pub(super) fn other_histories(&self, bucket: &BlockingService, directory: &str) -> Result<Vec<String>, Failure> {
        let mut others = bucket.run(async |it| it.list_backups().await).map_err(|error| self.explain(&error))?;
        others.retain(|other| other != directory && keys::cluster_id_of(other) == keys::cluster_id_of(directory));
        Ok(others)
    }

    /// The backups that a cluster descends from by restores, the latest first.
    pub(super) fn ancestors(&self, bucket: &BlockingService, directory: &str) -> Result<Vec<String>, Failure> {
        let mut claims = Vec::new();
        for other in bucket.run(async |it| it.list_backups().await).map_err(|error| self.explain(&error))? {
            // Another cluster's head may be damaged, or closed to these credentials.
            let head = bucket.run(async |it| it.read_backup_head(&other).await).ok().flatten();
            claims.extend(head.and_then(|head| head.claim).map(|claim| (other, claim.cluster_id)));
        }

        let mut ancestors = Vec::<String>::new();
        loop {
            let heir = keys::cluster_id_of(ancestors.last().map_or(directory, String::as_str));
            let Some(index) = claims.iter().position(|(_, claimant)| claimant == heir) else { return Ok(ancestors) };
            ancestors.push(claims.swap_remove(index).0);
        }
    }

    /// The restore points that `--at` can use, oldest first.
    pub(super) fn points(&self, bucket: &BlockingService, cluster_id: &str) -> Result<Vec<ListedPoint>, Failure> {
        bucket.run(async |it| it.list_points(cluster_id).await).map_err(|error| self.explain(&error))
    }

    pub(super) fn explain(&self, error: &BucketFailure) -> Failure {
        let message = format!("{}: {error}", self.settings);
        match error {
            BucketFailure::Refused(cause) if cause.contains(BACKUP_PASSWORD) => Failure::new(Exit::Denied, message)
                .hint(format!("a restore point from before a change of the password needs {BACKUP_OLD_PASSWORD} too")),
            BucketFailure::Refused(_) => Failure::new(Exit::Denied, message),
            BucketFailure::Corrupt(_) => Failure::failed(message)
                .hint("a cluster that runs replaces objects; then run this command again")
                .hint("otherwise recover the object from the bucket's versions, or leave its topic out with --exclude"),
            _ => Failure::failed(message).hint("run this command again; it continues where it stopped"),
        }
    }
}

/// The time for `--at` that selects a restore point.
pub(super) fn point_time(point: &ListedPoint) -> String {
    exact_time(point.taken_ms)
}

/// As [`time::text`], with milliseconds.
pub(super) fn exact_time(ms: i64) -> String {
    format!("{}.{:03}Z", time::text(ms).trim_end_matches('Z'), ms.rem_euclid(1000))
}

fn location(mut setting: impl FnMut(&str) -> Option<String>) -> [String; 2] {
    LOCATION_KEYS.map(|key| setting(key).unwrap_or_default().trim().trim_end_matches('/').to_owned())
}

fn describe(head: &Head) -> String {
    match (&head.point, &head.claim) {
        (None, _) => "no restore point yet".to_owned(),
        (Some(point), None) => format!("restore point of {}", time::text(point.taken_ms)),
        (Some(point), Some(claim)) => {
            format!("restore point of {}, restored into cluster {}", time::text(point.taken_ms), claim.cluster_id)
        }
    }
}
