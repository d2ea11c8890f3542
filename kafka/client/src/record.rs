//! Records as the consumer returns them and as the producer takes them.

#[doc(hidden)]
pub use crate::compat::in_record::*;

use protocol::batch::Header;
use std::borrow::Cow;

/// A consumed record. It borrows from its fetch response, so that its key and value are not copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "a record has Kafka's fields")]
pub struct ConsumerRecord<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch, or negative if the record has no timestamp.
    pub timestamp_ms: i64,
    /// Whether the broker gave the timestamp rather than the producer.
    pub is_append_time: bool,
    pub key: Option<Cow<'a, [u8]>>,
    pub value: Option<Cow<'a, [u8]>>,
    pub headers: Headers<'a>,
}

impl ConsumerRecord<'_> {
    /// Kafka's name for the timestamp type.
    pub fn timestamp_type(&self) -> &'static str {
        if self.is_append_time { "LogAppendTime" } else { "CreateTime" }
    }
}

/// Names and values of headers.
pub type Headers<'a> = Vec<ProducerHeader<'a>>;
/// One header's name and value.
pub type ProducerHeader<'a> = (Cow<'a, str>, Option<Cow<'a, [u8]>>);

/// A record to produce. It borrows its contents, so that it costs no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord<'a> {
    /// Its key.
    pub key: Option<Cow<'a, [u8]>>,
    /// Its value; none is a tombstone.
    pub value: Option<Cow<'a, [u8]>>,
    /// Names and values, in order.
    pub headers: Headers<'a>,
}

/// Kafka's upper bound for the lengths, deltas and attributes of a record.
const RECORD_OVERHEAD_BYTES: usize = 21;
/// The corresponding bound for the two lengths of a header.
const HEADER_OVERHEAD_BYTES: usize = 10;

impl ProducerRecord<'_> {
    /// An estimate of the record's size in a batch.
    pub fn size_bytes(&self) -> usize {
        let len = |bytes: &Option<Cow<'_, [u8]>>| bytes.as_ref().map_or(0, |bytes| bytes.len());
        let headers = self.headers.iter().map(|(key, value)| key.len() + len(value) + HEADER_OVERHEAD_BYTES);
        len(&self.key) + len(&self.value) + headers.sum::<usize>() + RECORD_OVERHEAD_BYTES
    }

    /// The headers in the form that `BatchBuilder` takes.
    pub fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key: key.as_bytes(), value: value.as_deref() }).collect()
    }
}
