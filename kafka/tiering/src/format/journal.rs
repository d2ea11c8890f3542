//! A journal object: the batches of many partitions, and a footer that lists them.

use super::codec::{self, Field, fields};
use super::{FormatError, Span, require};
use crate::journal::{Footer, NewObject, Progress, Run, Section, StreamId, Writer};
use crate::request::{RemotePartition, RemoteTopic};
use std::sync::Arc;

const MAGIC: [u8; 4] = *b"RLJN";

/// The span of the footer, and the magic number.
pub(crate) const TRAILER_BYTES: u64 = 24;

fields!(Footer: stream, sequence, written_ms, sections, progress);
fields!(Section: partition, leader_epoch, offsets, span);
fields!(Progress: partition, writer, log_start, tiered_end, runs, last_epoch, log_end);
fields!(Run: writer, offsets);
fields!(Writer: leader_epoch, stream);
fields!(StreamId: number, random);
fields!(RemotePartition: topic, index);
fields!(RemoteTopic: cluster_id, name, id);

impl Field for Arc<str> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u32).write(out);
        out.extend_from_slice(self.as_bytes());
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        String::read(input).map(Arc::from)
    }
}

/// Builds the object in the buffer that already holds the batches.
pub(crate) fn encode(new: NewObject) -> Result<Vec<u8>, FormatError> {
    let NewObject { stream, sequence, written_ms, batches: mut object, sections: new_sections, progress } = new;
    let mut sections = Vec::with_capacity(new_sections.len());
    for new in new_sections {
        let batches = object.get(new.bytes.clone()).ok_or(FormatError::Invalid("a section is outside its batches"))?;
        let span = Span::of(batches, new.bytes.start);
        sections.push(Section { partition: new.partition, leader_epoch: new.leader_epoch, offsets: new.offsets, span });
    }
    let footer = Footer { stream, sequence, written_ms, sections, progress };
    footer.check(object.len() as u64)?;

    let mut tail = codec::encode(MAGIC, &footer);
    Span::of(&tail, object.len()).write(&mut tail);
    MAGIC.write(&mut tail);
    object.reserve_exact(tail.len());
    object.extend_from_slice(&tail);
    Ok(object)
}

/// The span of the footer, from the last bytes of an object of `size_bytes`.
pub(crate) fn decode_trailer(mut trailer: &[u8], size_bytes: u64) -> Result<Span, FormatError> {
    let span = Span::read(&mut trailer)?;
    require(trailer == MAGIC, "it has the wrong magic number")?;
    require(size_bytes.checked_sub(TRAILER_BYTES) == Some(span.range().end), "its footer is not at its end")?;
    Ok(span)
}

impl Footer {
    /// Decodes the footer at `position` of the object with this stream and sequence. The caller has verified the checksum.
    pub(crate) fn decode(bytes: &[u8], position: u64, name: (StreamId, u64)) -> Result<Footer, FormatError> {
        let footer: Footer = codec::decode(MAGIC, bytes)?;
        require((footer.stream, footer.sequence) == name, "it belongs under another key")?;
        footer.check(position)?;
        Ok(footer)
    }

    /// Checks the invariants, both after a read and before a write.
    fn check(&self, batch_bytes: u64) -> Result<(), FormatError> {
        let mut position = 0;
        for Section { offsets, span, .. } in &self.sections {
            require(0 <= offsets.start && offsets.start < offsets.end, "a section covers no offsets")?;
            require(span.position == position, "its sections are not consecutive")?;
            position = span.range().end;
        }
        require(position == batch_bytes, "its sections do not cover it")?;

        for progress in &self.progress {
            require(progress.log_start >= 0 && progress.tiered_end >= 0, "a partition's offsets are negative")?;
            let mut end = progress.covered_end();
            for Run { offsets, .. } in &progress.runs {
                require(offsets.start == end && !offsets.is_empty(), "a partition's runs are not consecutive")?;
                end = offsets.end;
            }
        }
        Ok(())
    }
}
