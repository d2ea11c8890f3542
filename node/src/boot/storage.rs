//! Locks the log directories at startup, checks the metadata log, and writes the node's identity.

use super::plan::{LogCheck, MetadataLog, StartupPlan};
use super::{StartError, system};
use crate::cluster::join::Past;
use crate::cluster::{files, standalone};
use crate::config::Config;
use crate::data_dir::NOT_BY_FIRST;
use crate::identity::{self, Identity, IdentityError};
use crate::log_dirs::{LogDirsError, Places};
use crate::shards::ShardsError;
use crate::start_args::StartArgs;
use crate::{metadata_log, stopped};
use node_storage::dir_generations::DirGenerations;
use node_storage::member::{check_never_shared, is_member};
use node_storage::quorum_log::Inspected;
use protocol::Uuid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The locked log directories. Dropping this before [`LockedDirs::commit`] undoes what the start has created there.
pub(super) struct LockedDirs {
    /// The `.ringlog` directories that this start has created in Kafka's log directories. A refused start removes them,
    /// so that Kafka can start there again.
    adopted: Vec<PathBuf>,
    pub(super) log_dirs: Places,
}

impl LockedDirs {
    pub(super) fn open(configured: &[PathBuf]) -> Result<LockedDirs, LogDirsError> {
        let log_dirs = Places::open(configured)?;
        let adopted = log_dirs.usable().iter().filter_map(|dir| dir.adoption()).collect();
        Ok(LockedDirs { adopted, log_dirs })
    }

    /// The online directories. The first has the metadata log.
    pub(super) fn usable_paths(&self) -> Vec<PathBuf> {
        self.log_dirs.usable().iter().map(|dir| dir.path.clone()).collect()
    }

    /// Fails if one log directory of a single-node cluster is a stale copy, such as a restored backup. In a larger
    /// cluster the controller detects that, and takes only the replicas in that directory offline.
    pub(super) fn check_generations(&self) -> Result<(), LogDirsError> {
        let paths = self.usable_paths();
        let Err((path, why)) = DirGenerations::read(&paths).check() else { return Ok(()) };

        let is_single =
            !is_member(&paths[0]) || stopped::node_of(&paths[0]).is_some_and(|(id, image)| image.has_only_node(id));
        if is_single { Err(LogDirsError::Io { path, error: io::Error::other(why) }) } else { Ok(()) }
    }

    /// Refuses a metadata log that this node cannot start from. Returns the log if the check had to read it.
    ///
    /// `unlocked_log` was read before the directories were locked, and is reused if its files have not changed.
    pub(super) fn check_metadata_log(
        &self,
        plan: &StartupPlan,
        config: &Config,
        unlocked_log: Option<Inspected>,
    ) -> Result<Option<Arc<Inspected>>, StartError> {
        let dirs = self.log_dirs.usable();
        let metadata_dir = &dirs[0].path;
        if metadata_dir.join(metadata_log::rebuild::REBUILT).exists() {
            let why = "`ringlog rebuild-metadata` was interrupted. Run it again";
            return Err(ShardsError::Metadata(why.to_owned()).into());
        }
        if plan.metadata_log != MetadataLog::Shared {
            check_never_shared(metadata_dir).map_err(ShardsError::Metadata)?;
        }

        let quorum = match plan.log_check {
            LogCheck::Startable => config.cluster.as_ref(),
            LogCheck::OnlyVoter if is_member(metadata_dir) => None,
            LogCheck::OnlyVoter | LogCheck::Skip => return Ok(None),
        };
        let check = || -> io::Result<Inspected> {
            let log = stopped::reinspect(metadata_dir, unlocked_log)?;
            match quorum {
                Some(cluster) => log.check_startable(cluster)?,
                None => standalone::check(&log, metadata_dir, config.node_id)?,
            }
            Ok(log)
        };

        match check() {
            Ok(log) => Ok(Some(Arc::new(log))),
            Err(error) => {
                // A dry run of `rebuild-metadata` sees only partitions that have a directory.
                for error in dirs.iter().filter_map(|dir| stopped::replay_journals(&dir.path).err()) {
                    tracing::error!("a journal was not replayed, so keep its file: {error}");
                }
                Err(LogDirsError::Io { path: metadata_dir.join(metadata_log::FOLDER), error }.into())
            }
        }
    }

    /// Reads or writes `meta.properties`, records the node's `membership`, and adds the directory ids to `config`.
    pub(super) fn establish_identity(
        &self,
        plan: &StartupPlan,
        membership: Past,
        config: &mut Config,
    ) -> Result<Identity, StartError> {
        let (paths, is_shared) = (self.usable_paths(), plan.metadata_log == MetadataLog::Shared);
        debug_assert_eq!(is_shared, membership != Past::Alone, "only a member of a quorum has a shared metadata log");

        let is_new_cluster = !is_shared && self.log_dirs.usable().iter().all(|dir| dir.is_new);
        if is_new_cluster && (config.is_set_up || config.shares_metadata_log()) {
            let shown = paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
            tracing::warn!(
                "{shown} is empty: creating a new cluster. If there should be data, stop this node and mount the disk. To \
                 refuse such a start, set auto.format.enable=false"
            );
        }

        let identity = identity::establish_as(&paths, config.node_id, config.cluster_id.as_deref())?;
        if let Some(id) = config.cluster_id.as_ref().filter(|id| **id != identity.cluster_id) {
            tracing::warn!(
                "CLUSTER_ID: the data belongs to cluster {}, not {id}; using the stored id",
                identity.cluster_id
            );
        }

        match plan.metadata_log {
            MetadataLog::Private => {}
            // Recovery converts the log to a shared one, and records the membership once the conversion can no longer
            // fail.
            MetadataLog::BecomesShared => {
                let private = paths[0].join(metadata_log::released::HOME);
                std::fs::create_dir_all(private).map_err(system("write to .ringlog"))?;
            }
            MetadataLog::Shared => {
                if !is_member(&paths[0]) {
                    files::inherit(&paths).map_err(system("keep Kafka's high watermarks"))?;
                }
                membership.mark(&paths[0]).map_err(system("write .ringlog/member"))?;
            }
        }

        if let Some(cluster) = &mut config.cluster {
            cluster.directory_ids = directory_ids(&self.log_dirs, &identity)?;
            cluster.metadata_directory = self.log_dirs.paths().iter().position(|path| *path == paths[0]).unwrap_or(0);
        } else if plan.is_controller_optional {
            // This generates a missing `directory.id`, which `cluster recover` needs to reopen the listener.
            directory_ids(&self.log_dirs, &identity)?;
        }
        Ok(identity)
    }

    /// Keeps what the start has created, and records in each log directory which others the node has. A new directory
    /// must not be recorded earlier, because a failed start removes it.
    pub(super) fn commit(&mut self) -> Result<(), LogDirsError> {
        self.log_dirs.keep();
        self.log_dirs.remember()?;
        self.adopted.clear();
        Ok(())
    }
}

impl Drop for LockedDirs {
    /// Runs before `log_dirs` is dropped, so the locks are still held.
    fn drop(&mut self) {
        for dir in &self.adopted {
            // A failure here is ignored, so that it does not hide the error that aborted the start.
            let _ = std::fs::remove_dir_all(dir);
        }
    }
}

/// Turns time-based retention off for Kafka's log directories if Kafka's `server.properties` was not given.
pub(super) fn disable_unknown_retention(config: &mut Config, args: &StartArgs, paths: &[PathBuf]) {
    // A node that joined with empty log directories has replicated its metadata log, so that log does not prove that
    // Kafka wrote here.
    if config.is_retention_unknown && args.join_address().is_none() && paths.iter().any(|path| is_from_kafka(path)) {
        tracing::warn!(
            "this log directory comes from Kafka, and its server.properties was not given: retention \
             (log.retention.*) is unknown, so no record expires. Start with that file, or with --override \
             log.retention.hours=168 for a week"
        );
        config.statics.insert("log.retention.ms".to_owned(), "-1".to_owned());
    }
}

/// Whether this directory came from Kafka, and its topics still inherit the broker's retention settings. Release 0.1
/// instead gave each imported topic retention overrides.
fn is_from_kafka(data: &Path) -> bool {
    metadata_log::has_kafkas(data) && data.join(NOT_BY_FIRST).exists()
}

/// The `directory.id` of each entry of `log.dirs`, or zero for an offline one. A missing id is generated and written.
fn directory_ids(log_dirs: &Places, identity: &Identity) -> Result<Vec<Uuid>, IdentityError> {
    let of = |(path, dir): (PathBuf, broker::log_dirs::LogDir)| {
        if dir.is_offline {
            return Ok(Uuid::ZERO);
        }
        let value = identity::directory_id(&path)?.map_or_else(|| identity::complete(&path, identity), Ok)?;
        value.parse().map_err(|_| IdentityError::Value {
            path,
            key: "directory.id",
            value,
            expected: "22 characters of base64",
        })
    };
    log_dirs.paths().into_iter().zip(log_dirs.log_dirs()).map(of).collect()
}
