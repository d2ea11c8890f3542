//! Records as the consumer returns them and as the producer takes them.

use protocol::batch::Header;
use std::borrow::Cow;

/// A record that was read. It borrows from the answer that it came in, so that reading it costs no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "a record has Kafka's fields")]
pub struct Consumed<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since 1970; negative for none.
    pub timestamp_ms: i64,
    /// Whether the broker gave the timestamp rather than the producer.
    pub is_append_time: bool,
    pub key: Option<Cow<'a, [u8]>>,
    pub value: Option<Cow<'a, [u8]>>,
    pub headers: Headers<'a>,
}

impl Consumed<'_> {
    /// Kafka's name of where the timestamp comes from.
    pub fn timestamp_type(&self) -> &'static str {
        if self.is_append_time { "LogAppendTime" } else { "CreateTime" }
    }
}

/// Names and values of headers.
pub type Headers<'a> = Vec<TypedHeader<'a>>;
/// One of them.
pub type TypedHeader<'a> = (Cow<'a, str>, Option<Cow<'a, [u8]>>);

/// A record to produce. It borrows its contents, so that it costs no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Typed<'a> {
    /// Its key.
    pub key: Option<Cow<'a, [u8]>>,
    /// Its value; none is a tombstone.
    pub value: Option<Cow<'a, [u8]>>,
    /// Names and values, in order.
    pub headers: Headers<'a>,
}

/// What Kafka's own estimate of a record's size adds for its lengths and numbers.
const AROUND: usize = 21;
/// The same for a header's.
const AROUND_HEADER: usize = 10;

impl Typed<'_> {
    /// About what it takes in a batch.
    pub fn size_bytes(&self) -> usize {
        let len = |bytes: &Option<Cow<'_, [u8]>>| bytes.as_ref().map_or(0, |bytes| bytes.len());
        let headers = self.headers.iter().map(|(key, value)| key.len() + len(value) + AROUND_HEADER);
        len(&self.key) + len(&self.value) + headers.sum::<usize>() + AROUND
    }

    /// Its headers as batches take them.
    pub fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key: key.as_bytes(), value: value.as_deref() }).collect()
    }
}
