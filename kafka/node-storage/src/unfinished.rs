//! Partition directories whose creation was interrupted by a crash before their topic id was written.
//!
//! Such a directory belongs to no topic id, so deleting the topic would leave it behind for good.

use crate::data_dir::ORIGIN;
use crate::metadata_log::list;
use engine::io::Op;
use engine::log::{self, DataDir};
use engine::shard::Io;
use std::path::Path;

/// Removes them from the disk and from `dir`. One that cannot be removed stays listed.
pub async fn remove_all(io: &Io, dir: &mut DataDir) {
    for log in std::mem::take(&mut dir.logs) {
        let has_no_id = log.uid.is_none() && log.unreadable.is_none() && !log.hints.is_linked;
        if !(has_no_id && try_remove(io, &log.name.dir).await) {
            dir.logs.push(log);
        }
    }
}

async fn try_remove(io: &Io, path: &Path) -> bool {
    // A segment gets its name only after the topic id is durable, so temporary files here hold no records.
    let entries = list(io, path).await.unwrap_or_default();
    if entries.is_empty() || !entries.iter().all(|entry| entry.name == ORIGIN || entry.name.ends_with(".rtmp")) {
        return false;
    }

    for entry in entries {
        if log::unlink(io, &path.join(entry.name)).await.is_err() {
            return false;
        }
    }
    io.call(Op::RemoveDir { path: path.to_owned() }).await.result.is_ok()
}
