//! Produce without heap allocations: a request decoded into reusable vectors, and the response for when every partition succeeds.
//!
//! The generated [`produce`](crate::messages::produce) messages define the format and encode every other response. Tests compare
//! the two in all versions, errors included.

use crate::error::{DecodeError, EncodeError};
use crate::internal::tags;
use crate::messages::keys::ApiKey;
use crate::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use crate::reader::Reader;
use crate::uuid::Uuid;
use crate::writer::{Sink, Writer};
use std::ops::Range;

/// The first version that identifies topics by id (KIP-516).
pub const TOPIC_IDS_SINCE: i16 = 13;

/// The smallest encodings of a topic and of a partition, which bound the counts that a request may claim.
const TOPIC_BYTES_MIN: usize = 3;
const PARTITION_BYTES_MIN: usize = 6;

/// The topics and partitions of one request, in request order. It does not borrow the frame.
#[derive(Debug, Default)]
pub struct FlatProduce {
    /// All topic names, concatenated.
    names: String,
    topics: Vec<FlatTopic>,
    partitions: Vec<FlatPartition>,
}

/// One topic of a [`FlatProduce`].
#[derive(Debug)]
pub struct FlatTopic {
    name: Range<usize>,
    /// Zero before [`TOPIC_IDS_SINCE`].
    pub id: Uuid,
    /// Its range in [`FlatProduce::partitions`].
    pub partitions: Range<usize>,
}

/// One partition of a [`FlatProduce`].
#[derive(Debug)]
pub struct FlatPartition {
    /// The partition index.
    pub index: i32,
    /// The position of the record set in the request body. Empty for null.
    pub records: Range<usize>,
    /// See [`PartitionProduceData::mirror_at`].
    pub mirror_at: i64,
}

impl FlatPartition {
    /// The log end offset that a mirror, a restore or a conditional append expects, from Ringlog's tagged field
    /// `MirrorAt`. `None` for an ordinary producer.
    #[inline]
    pub fn expected_end_offset(&self) -> Option<i64> {
        (self.mirror_at >= 0).then_some(self.mirror_at)
    }
}

/// The fields of a request that apply to all its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceOptions<'a> {
    /// `TransactionalId`.
    pub transactional_id: Option<&'a str>,
    /// `Acks`.
    pub acks: i16,
    /// `TimeoutMs`.
    pub timeout_ms: i32,
}

/// The response fields of a partition that succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionSuccess {
    /// `BaseOffset`.
    pub base_offset: i64,
    /// `LogAppendTimeMs`.
    pub log_append_time_ms: i64,
    /// `LogStartOffset`.
    pub log_start_offset: i64,
}

impl FlatProduce {
    /// Replaces the contents with those of a request body. Trailing bytes are ignored. After an error the contents are unspecified.
    pub fn decode<'a>(&mut self, body: &'a [u8], version: i16) -> Result<ProduceOptions<'a>, DecodeError> {
        if !ProduceRequest::VERSIONS.contains(version) {
            return Err(DecodeError::Version { got: version, known: ProduceRequest::VERSIONS });
        }
        self.names.clear();
        self.topics.clear();
        self.partitions.clear();

        let (r, flexible) = (&mut Reader::of_request(body), ApiKey::Produce.is_flexible(version));
        let transactional_id = if version >= 3 { r.str_opt(flexible)? } else { None };
        let options = ProduceOptions { transactional_id, acks: r.i16()?, timeout_ms: r.i32()? };

        let count = r.required_count(flexible, TOPIC_BYTES_MIN, size_of::<TopicProduceData<'_>>())?;
        self.topics.reserve_exact(count);
        for _ in 0..count {
            self.decode_topic(r, version, flexible)?;
        }
        if flexible {
            r.skip_tags()?;
        }
        Ok(options)
    }

    fn decode_topic(&mut self, r: &mut Reader<'_>, version: i16, flexible: bool) -> Result<(), DecodeError> {
        let (name_start, first_partition) = (self.names.len(), self.partitions.len());
        let id = if version >= TOPIC_IDS_SINCE {
            r.uuid()?
        } else {
            let at = r.position();
            self.names.push_str(r.str_opt(flexible)?.ok_or(DecodeError::Null { at })?);
            Uuid::ZERO
        };

        for _ in 0..r.required_count(flexible, PARTITION_BYTES_MIN, size_of::<PartitionProduceData<'_>>())? {
            let index = r.i32()?;
            let size = r.records(flexible)?.len();
            let (records, mut mirror_at) = (r.position() - size..r.position(), -1);
            if flexible {
                r.tags(|r, tag| {
                    if tag == tags::MIRROR_AT {
                        mirror_at = r.i64()?;
                    }
                    Ok(tag == tags::MIRROR_AT)
                })?;
            }
            self.partitions.push(FlatPartition { index, records, mirror_at });
        }
        if flexible {
            r.skip_tags()?;
        }

        let (name, partitions) = (name_start..self.names.len(), first_partition..self.partitions.len());
        self.topics.push(FlatTopic { name, id, partitions });
        Ok(())
    }

    /// All topics.
    #[must_use]
    #[inline]
    pub fn topics(&self) -> &[FlatTopic] {
        &self.topics
    }

    /// The name of one of its topics. Empty from [`TOPIC_IDS_SINCE`] on.
    #[must_use]
    #[inline]
    pub fn name(&self, topic: &FlatTopic) -> &str {
        &self.names[topic.name.clone()]
    }

    /// The partitions of all topics.
    #[must_use]
    #[inline]
    pub fn partitions(&self) -> &[FlatPartition] {
        &self.partitions
    }

    /// The heap memory that it holds.
    #[must_use]
    #[inline]
    pub fn capacity_bytes(&self) -> usize {
        self.names.capacity()
            + self.topics.capacity() * size_of::<FlatTopic>()
            + self.partitions.capacity() * size_of::<FlatPartition>()
    }

    /// Appends a whole response frame, with length and header. `success_of` takes an index into [`FlatProduce::partitions`].
    ///
    /// It cannot fail in the version of the request, unless the frame would exceed 2 GiB. An error leaves a partial frame in `w`.
    #[inline]
    pub fn encode_success(
        &self,
        w: &mut Writer,
        version: i16,
        correlation_id: i32,
        success_of: impl Fn(usize) -> PartitionSuccess,
    ) -> Result<(), EncodeError> {
        let flexible = ApiKey::Produce.is_flexible(version);
        let no_tags = |w: &mut Writer| {
            if flexible {
                w.i8(0);
            }
        };
        let start = w.begin_frame();
        w.i32(correlation_id);
        no_tags(w);

        w.length(self.topics.len(), flexible)?;
        for topic in &self.topics {
            if version >= TOPIC_IDS_SINCE {
                w.uuid(topic.id);
            } else {
                w.string(self.name(topic), flexible)?;
            }

            w.length(topic.partitions.len(), flexible)?;
            for at in topic.partitions.clone() {
                let success = success_of(at);
                w.i32(self.partitions[at].index);
                w.i16(0);
                w.i64(success.base_offset);
                if version >= 2 {
                    w.i64(success.log_append_time_ms);
                }
                if version >= 5 {
                    w.i64(success.log_start_offset);
                }
                // No record errors, a null message, and in flexible versions no tags.
                match version {
                    ..8 => {}
                    8 => w.put(&[0, 0, 0, 0, 0xff, 0xff]),
                    9.. => w.put(&[1, 0, 0]),
                }
            }
            no_tags(w);
        }

        if version >= 1 {
            w.throttle_time(0);
        }
        no_tags(w);
        w.end_frame(start)
    }
}
