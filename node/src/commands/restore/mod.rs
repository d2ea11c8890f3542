//! `ringlog restore`: rebuilds a cluster, or one topic, from its backup. `kafka/tiering/BACKUP.md` has the design.
//!
//! The command reads the bucket itself, and writes to the new cluster as a client. It keeps no state: each log's end
//! offset in the cluster determines where to continue.

mod cluster;
mod list;
mod new_history;
mod purge;
mod rehearsal;
mod release;
mod topic;

mod claim;
mod contents;
mod drill;
mod metadata;
mod passes;
mod replicas;
mod report;
mod running;
mod source;
mod stored_log;
mod target;
mod workers;

use clap::Args;
use cli::failure::Outcome;
use cli::io::Io;
use cli::options::{ClusterArgs, progress_mode};
use client::time;
use protocol::Uuid;
use source::Source;
use std::path::PathBuf;

pub(super) const EXAMPLES: &str = "Examples:
  ringlog restore server.properties --dry-run           verify the backup, and print what a restore would lose
  ringlog restore server.properties -b new-host:9092    restore everything into a new, empty cluster
  ringlog restore server.properties --drill -b scratch:9092
  ringlog restore server.properties --list              list the restore points, and the deleted topics with their ids
  ringlog restore server.properties --topic orders      bring back a deleted topic
  ringlog restore server.properties --topic orders --at 2025-03-01T09:30Z --as orders-before
  ringlog restore server.properties --new-history       continue after a rollback of the cluster's disks
  ringlog restore --bucket file:///mnt/backup --topic orders --as orders-copy

The bucket's settings and remote.log.backup.password come from the file or, without one, from KAFKA_* variables.
RINGLOG_BACKUP_PASSWORD overrides the password. After an interruption, run the same command again.";

/// The options that only a restore or its rehearsal has.
const RESTORE_OPTIONS: [&str; 8] =
    ["one_topic", "new_name", "deleted", "at", "exclude", "accept_loss", "drill", "lower_replication_factor"];

/// The options of `ringlog restore`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreArgs {
    /// A node's settings, of which only remote.log.storage.* and remote.log.backup.password are used.
    #[arg(value_name = "server.properties")]
    file: Option<PathBuf>,
    /// The bucket, instead of remote.log.storage.url.
    #[arg(long, value_name = "URL")]
    bucket: Option<String>,
    /// The id of the cluster that made the backup; needed if the bucket has several.
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    from: Option<String>,
    /// Restore only this topic, into any cluster. The old cluster may keep running.
    #[arg(long, value_name = "NAME", group = "one_topic")]
    topic: Option<String>,
    /// As --topic, for the topic with this id, which may be deleted; --list shows those.
    #[arg(long, value_name = "ID", group = "one_topic", allow_hyphen_values = true)]
    topic_id: Option<Uuid>,
    /// Give the topic this name.
    #[arg(long = "as", value_name = "NAME", requires = "one_topic")]
    new_name: Option<String>,
    /// Restore the last deleted topic of that name, even if another has replaced it.
    #[arg(long, requires = "topic", conflicts_with = "topic_id")]
    deleted: bool,
    /// Restore the state at this time, such as 2025-03-01T09:30:00Z or -2h. Without a zone it is UTC.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = past_time, conflicts_with = "deleted")]
    at: Option<i64>,
    /// Leave this topic out of the cluster; may be repeated.
    #[arg(long, value_name = "NAME", conflicts_with = "one_topic")]
    exclude: Vec<String>,
    /// Restore what is left of a backup that has lost objects.
    #[arg(long)]
    accept_loss: bool,
    /// Rehearse: read and verify all that the restore would copy. Needs no cluster, and changes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Restore into a scratch cluster that does not use the bucket. It only reads the bucket, so the old cluster may keep
    /// running. Tiered topics are copied whole.
    #[arg(long, conflicts_with_all = ["one_topic", "new_name", "deleted"])]
    drill: bool,
    /// Do not wait for nodes that are down, and give topics no more replicas than there are running brokers.
    #[arg(long, conflicts_with = "dry_run")]
    lower_replication_factor: bool,
    /// List the restore points and the deleted topics that the backup still has. Needs no cluster, and changes nothing.
    #[arg(long, conflicts_with_all = RESTORE_OPTIONS, conflicts_with = "dry_run")]
    list: bool,
    /// Give a backup back to the cluster in --from, after a restore whose cluster is gone for good. Needs no cluster.
    #[arg(long, conflicts_with_all = RESTORE_OPTIONS, conflicts_with_all = ["list", "dry_run"], requires = "from")]
    release_claim: bool,
    /// Let the running cluster continue in a new directory of the bucket, when another history has written its own. The
    /// old one stays restorable.
    #[arg(long, conflicts_with_all = RESTORE_OPTIONS, conflicts_with_all = ["list", "dry_run", "release_claim", "from"])]
    new_history: bool,
    /// Erase all deleted records and topics from the running cluster's backup now, and its earlier restore points.
    #[arg(long, conflicts_with_all = RESTORE_OPTIONS)]
    #[arg(conflicts_with_all = ["list", "release_claim", "new_history", "from", "force"])]
    purge: bool,
    /// Restore even if the old cluster still writes to the bucket, which ends its backup, or was restored before. With
    /// --release-claim, release it even if the restored cluster still runs. With --new-history, begin one without need.
    #[arg(long, conflicts_with_all = ["one_topic", "dry_run", "drill", "list"])]
    force: bool,
    /// How much of the backup's journal is held in memory at a time.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20)]
    journal_buffer: u64,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RestoreArgs {
    pub(super) fn run(&self, io: &mut Io<'_>) -> Outcome {
        let source = Source::configure(self.file.clone(), self.bucket.as_deref(), progress_mode(io))?;
        if !self.new_history {
            source.cipher()?;
        }
        if self.list {
            list::run(self, &source, io)
        } else if self.release_claim {
            release::run(self, &source, io)
        } else if self.new_history {
            new_history::run(self, &source, io)
        } else if self.purge {
            purge::run(self, &source, io)
        } else if self.dry_run {
            rehearsal::run(self, &source, io)
        } else if self.is_one_topic() {
            topic::run(self, &source, io)
        } else {
            cluster::run(self, &source, io)
        }
    }

    fn is_one_topic(&self) -> bool {
        self.topic.is_some() || self.topic_id.is_some()
    }
}

/// A time in the future is usually a local time without its zone.
fn past_time(text: &str) -> Result<i64, String> {
    let lacks_minus = || time::parse_timestamp_or_ago(&format!("-{text}")).is_ok();
    let explain = |error| if lacks_minus() { format!("for that long ago, write -{text}") } else { format!("{error}") };
    match time::parse_timestamp_or_ago(text).map_err(explain)? {
        at_ms if at_ms <= time::now_ms() => Ok(at_ms),
        at_ms => Err(format!("{} is in the future; add the time's zone, such as +02:00", time::text(at_ms))),
    }
}
