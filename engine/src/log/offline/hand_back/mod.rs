//! Making a log that we served one that Kafka opens as its own.
//!
//! First everything is put beside the segments that Kafka wants to find there; none of it means anything to us, so a log stays ours,
//! whatever happens meanwhile. Then our own files go, in an order that leaves a log which we open, too. Who decides that it is time, and
//! what Kafka wants to know of all logs together, is the node's business.

mod indexes;
mod repack;

use crate::io::{Op, OpenMode};
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::disk::open_file::OpenFile;
use crate::log::kafka::text_files;
use crate::log::recovery::RecoveredLog;
use crate::mem::Slice;
use crate::shard::Io;
use std::io;
use std::path::Path;

impl RecoveredLog {
    /// Puts what Kafka expects beside the segments and cuts the last one to its length. `producers` is a snapshot in Kafka's format of
    /// all producers at the end of the log; `aborted` has the entries of Kafka's `.txnindex` files, each behind the offset of its marker, in order.
    ///
    /// A log that takes no appends is left as it is: nothing was appended to it here.
    pub async fn write_for_kafka(&self, io: &Io, producers: Vec<u8>, aborted: &[(i64, Vec<u8>)]) -> io::Result<()> {
        if self.read_only {
            return Ok(());
        }
        let dir = &self.name.dir;
        if let Some((path, index)) = self.indexes().next_back() {
            cut(io, path, index.bytes).await?;
        }
        for (_, index) in self.indexes() {
            // What Kafka left there speaks of the segment as it was: an aborted transaction whose marker was compacted away would hide
            // what its producer committed later.
            for path in names::kafka_indexes(dir, index.base_offset) {
                file_ops::unlink(io, &path).await?;
            }
            // They cannot hold the offsets of a batch behind a very long gap. Without them Kafka goes through the segment.
            if index.end_offset - 1 - index.base_offset > i64::from(i32::MAX) {
                continue;
            }
            write(io, &names::kafka_index(dir, index.base_offset), indexes::offsets(index)).await?;
            write(io, &names::kafka_time_index(dir, index.base_offset), indexes::times(index)).await?;
            let [from, upto] = [index.base_offset, index.end_offset]
                .map(|offset| aborted.partition_point(|(marker, _)| *marker < offset));
            if from < upto {
                let [.., path] = names::kafka_indexes(dir, index.base_offset);
                write(io, &path, aborted[from..upto].iter().flat_map(|(_, entry)| entry).copied().collect()).await?;
            }
        }
        // Older ones know nothing of what was written since, and Kafka would send a repeated batch through.
        for entry in file_ops::list(io, dir).await?.iter().filter(|entry| names::is_kafka_snapshot(&entry.name)) {
            file_ops::unlink(io, &dir.join(&entry.name)).await?;
        }
        write(io, &names::kafka_snapshot(dir, self.end), producers).await?;
        let epochs = text_files::leader_epochs_text(&self.epochs);
        write(io, &dir.join(names::KAFKA_EPOCHS), epochs.into_bytes()).await?;
        file_ops::sync_dir(io, dir).await
    }
}

/// Cuts a segment to its last batch. Kafka would take the zeros or old batches behind it for damage, or worse, for records.
async fn cut(io: &Io, path: &Path, bytes: u64) -> io::Result<()> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    if file.len == bytes {
        return Ok(());
    }
    file_ops::set_len(io, &file, bytes).await?;
    file_ops::sync_data(io, &file).await
}

/// Writes a file, durably but for its name. Nobody looks at it before all of them are there, so it may be torn until then.
async fn write(io: &Io, path: &Path, bytes: Vec<u8>) -> io::Result<()> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    file_ops::set_len(io, &file, 0).await?;
    if !bytes.is_empty() {
        io.call(Op::WriteV { file: file.id, at: 0, bufs: vec![Slice::from(bytes)] }).await.result?;
    }
    file_ops::sync_data(io, &file).await
}

/// Removes our files from the folder of a log. What says that we wrote all of it goes first: without `ringlog.compacted` such a log
/// must have no gaps.
pub async fn remove_our_files(io: &Io, dir: &Path) -> io::Result<()> {
    let entries = file_ops::list(io, dir).await?;
    let is_native = |name: &str| match FileKind::of(name) {
        FileKind::Origin | FileKind::Adopted => Some(0),
        FileKind::Index(_)
        | FileKind::Snapshot(_)
        | FileKind::Compacted
        | FileKind::Gaps
        | FileKind::Checked
        | FileKind::Moved => Some(1),
        FileKind::Leftover if names::is_temporary(name) => Some(1),
        _ => None,
    };
    for turn in [0, 1] {
        let names: Vec<_> = entries.iter().filter(|entry| is_native(&entry.name) == Some(turn)).collect();
        for entry in &names {
            file_ops::unlink(io, &dir.join(&entry.name)).await?;
        }
        if !names.is_empty() {
            file_ops::sync_dir(io, dir).await?;
        }
    }
    Ok(())
}

/// Removes our private folder from a data folder. One rename decides: before it the data folder is ours, after it Kafka's. The name that it
/// gets is that of a deleted log, which Kafka and we remove at a start, should this end half way.
pub async fn remove_private_dir(io: &Io, data: &Path) -> io::Result<()> {
    remove_at_once(io, data, names::PRIVATE).await
}

/// Removes the folder `name` of a data folder in that way.
pub async fn remove_at_once(io: &Io, data: &Path, name: &str) -> io::Result<()> {
    let id = io.with_driver(|driver| [driver.random(), driver.random()]).map(u64::to_be_bytes).concat();
    let gone = data.join(format!("ringlog-0.{}{}", names::hex(&id), names::DELETE_SUFFIX));
    file_ops::rename(io, &data.join(name), &gone).await?;
    file_ops::sync_dir(io, data).await?;
    file_ops::remove_dir_all(io, &gone).await
}
