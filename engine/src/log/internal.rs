//! The items of this module that only [`crate::internal`] exports.

pub use super::config::RetentionHold;
pub use super::device::{CacheBudget, Devices};
pub use super::dirs::strays::{StrayLabel, list_strays, remove_stray};
pub use super::event::{AppendError, FollowerAppendError};
pub use super::format::versions::check_version;
pub use super::limits::REPLAY_WINDOW_BYTES;
pub use super::offline::accept_corruption::{accept_corruption, preview_corruption_and_loss};
pub use super::offline::accept_journal_loss::{accept_journal_loss, preview_journal_loss};
pub use super::offline::accept_loss::preview_loss;
pub use super::offline::hand_back::read_remote_state;
pub use super::offline::members::set_strays_aside;
pub use super::offline::verify::verify_logs;
pub use super::recovery::journal::orphans::LogKey;
pub use super::recovery::{ScannedDir, recover_each, scan_data_dir_keeping, scan_data_dir_within};
pub use super::shortage::Shortage;
pub use super::write::policy::FlushPolicy;
pub use super::write::stats::FlushStats;
