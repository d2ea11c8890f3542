//! The options of `kafka-reassign-partitions`, and the actions that each is valid with.

use crate::options::ControllerArgs;
use clap::{ArgGroup, Args};
use std::path::PathBuf;

const ACTIONS: [&str; 5] = ["generate", "execute", "verify", "cancel", "list"];

/// The options of `kafka-reassign-partitions`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, group = ArgGroup::new("action").args(ACTIONS))]
#[command(mut_arg("bootstrap_controller", |arg| arg.conflicts_with_all(all_but(&["list", "cancel"]))))]
pub struct ReassignArgs {
    #[command(flatten)]
    pub(super) cluster: ControllerArgs,
    /// Propose a partition reassignment; changes nothing.
    #[arg(long, requires_all = ["topics_to_move_json_file", "broker_list"])]
    pub(super) generate: bool,
    /// Start the reassignment in the JSON file.
    #[arg(long, requires = "reassignment_json_file")]
    pub(super) execute: bool,
    /// Print the reassignment's status, and remove throttles once no reassignment is active.
    #[arg(long, requires = "reassignment_json_file")]
    pub(super) verify: bool,
    /// Cancel the reassignment in the JSON file.
    #[arg(long, requires = "reassignment_json_file")]
    pub(super) cancel: bool,
    /// List active reassignments.
    #[arg(long)]
    pub(super) list: bool,
    /// A file: {"partitions": [{"topic": "a", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "/b"]}]}; log_dirs may be left out.
    #[arg(long, value_name = "FILE", conflicts_with_all = all_but(&["execute", "verify", "cancel"]))]
    pub(super) reassignment_json_file: Option<PathBuf>,
    /// For --generate, a file: {"topics": [{"topic": "a"}]}.
    #[arg(long, value_name = "FILE", conflicts_with_all = all_but(&["generate"]))]
    pub(super) topics_to_move_json_file: Option<PathBuf>,
    /// For --generate: the target brokers.
    #[arg(long, value_name = "ID,…", value_delimiter = ',', conflicts_with_all = all_but(&["generate"]))]
    pub(super) broker_list: Vec<i32>,
    /// For --generate: do not spread replicas over racks.
    #[arg(long, conflicts_with_all = all_but(&["generate"]))]
    pub(super) disable_rack_aware: bool,
    /// Replication throttle for each broker, in bytes per second.
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true, conflicts_with_all = all_but(&["execute"]))]
    pub(super) throttle: Option<i64>,
    /// Throttle for moves between a broker's log directories, in bytes per second.
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true, conflicts_with_all = all_but(&["execute"]))]
    pub(super) replica_alter_log_dirs_throttle: Option<i64>,
    /// Start even if other reassignments are active; also used to change a throttle.
    #[arg(long, conflicts_with_all = all_but(&["execute"]))]
    pub(super) additional: bool,
    /// Reject reassignments that change the replication factor.
    #[arg(long, conflicts_with_all = all_but(&["execute"]))]
    pub(super) disallow_replication_factor_change: bool,
    /// Leave throttles as they are.
    #[arg(long, conflicts_with_all = all_but(&["verify", "cancel"]))]
    pub(super) preserve_throttles: bool,
    /// Milliseconds to wait for moves between log directories to begin.
    #[arg(long, value_name = "MS", default_value_t = 10_000, value_parser = crate::duration::millis, conflicts_with_all = all_but(&["execute", "cancel"]))]
    pub(super) timeout: u64,
}

fn all_but(actions: &[&str]) -> Vec<&'static str> {
    ACTIONS.into_iter().filter(|action| !actions.contains(action)).collect()
}
