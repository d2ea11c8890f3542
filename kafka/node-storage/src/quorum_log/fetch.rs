//! Reads batches and snapshots of the open log for the quorum, and checks them before they go to another replica.

use super::segment::Segment;
use super::{QuorumLog, name_of, open, read};
use crate::metadata_log::{self, FILE_BYTES_MAX};
use engine::io::{FileId, Op, OpenMode};
use engine::log;
use engine::mem::Buf;
use protocol::batch::BatchView;
use raft::OffsetAndEpoch;
use std::io;

impl QuorumLog {
    pub(super) async fn read_batches(&self, offset: i64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let Some(segment) = self.segments.iter().find(|segment| (segment.base..segment.end()).contains(&offset)) else {
            return Ok(Vec::new());
        };
        let (first, from) = segment.below(offset);
        let fitting = segment.batches.partition_point(|(_, position)| *position <= from + bytes_max as u64);
        let size_bytes = (segment.batches[fitting.max(first + 1) - 1].1 - from) as usize;
        let name = metadata_log::segment_name(segment.base);
        let active = self.segments.last().zip(self.active).map(|(last, (_, reader))| (last.base, reader));
        let mut bytes = match active.into_iter().chain(self.lost_reader).find(|(base, _)| *base == segment.base) {
            Some((_, file)) => self.read(file, from, size_bytes).await?,
            None => self.read_file(&name, from, size_bytes).await?,
        };

        let mut read = Segment::new(offset);
        read.note(&bytes);
        let valid =
            read.batches.iter().zip(&segment.batches[first..]).take_while(|(read, written)| read.0 == written.0);
        if let Some(((_, size_bytes), _)) = valid.last() {
            bytes.truncate(*size_bytes as usize);
            return Ok(bytes);
        }

        // The only voter could not start again, so it keeps running for as long as its followers can reject the batch themselves.
        let is_rejected = BatchView::parse(&bytes)
            .is_ok_and(|(batch, _)| batch.base_offset() == offset && batch.check_crc().is_err());
        if is_rejected && self.acknowledged.membership.is_only_voter {
            Ok(bytes)
        } else {
            Err(corrupt(&format!("{name} at byte {from}")))
        }
    }

    /// A leader with a corrupt snapshot must make way for another, or no follower that needs the snapshot ever catches up.
    pub(super) async fn check_snapshot(&self, id: OffsetAndEpoch) -> io::Result<()> {
        if self.acknowledged.membership.is_only_voter {
            return Ok(());
        }
        let name = name_of(id).file_name();
        let bytes = log::read_whole(&self.io, &self.dir.join(&name), FILE_BYTES_MAX).await?;
        read::check_snapshot(id, &bytes).map(drop).map_err(|_| corrupt(&name))
    }

    pub(super) async fn read_file(&self, name: &str, at: u64, size_bytes: usize) -> io::Result<Vec<u8>> {
        let file = open(&self.io, self.dir.join(name), OpenMode::Read).await?;
        let bytes = self.read(file, at, size_bytes).await;
        self.io.detach(Op::Close { file });
        bytes
    }

    async fn read(&self, file: FileId, at: u64, size_bytes: usize) -> io::Result<Vec<u8>> {
        let done = self.io.call(Op::Read { file, at, buf: Buf::with_capacity(size_bytes) }).await;
        let Op::Read { buf, .. } = done.op else { unreachable!("a completion returns its op") };
        done.result?;
        Ok(buf.as_slice().get(..size_bytes).ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
    }
}

fn corrupt(place: &str) -> io::Error {
    io::Error::other(format!(
        "{place} is corrupt. Start this node again: it fetches the metadata log from the other voters, if any"
    ))
}
