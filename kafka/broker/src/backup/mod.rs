//! Continuous backup. `kafka/tiering/BACKUP.md` explains the design.
//!
//! | Module | Runs on | Job |
//! |---|---|---|
//! | [`stream`] | Every shard | Writes the committed batches that no extent has yet. It is a layer below `partition`, which feeds it |
//! | [`points`] | The active controller | Takes and writes restore points. It is a layer above `region`, whose checkpoints it uses |
//! | [`final_restore_point`] | A node that stops | Requests a restore point, and waits for it |
//! | [`topic_deletions`] | The active controller | Does the same before a topic is deleted |
//!
//! Extents are tiering's (`partition/remote/leader`), and a restore finds its consistent cut as a region failover does
//! (`region/cut/backup.rs`).

pub(crate) mod final_restore_point;
pub(crate) mod points;
pub(crate) mod stream;
pub(crate) mod topic_deletions;
