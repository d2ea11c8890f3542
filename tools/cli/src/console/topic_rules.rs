//! Predicts from a topic's settings which records a broker would reject.
//!
//! The broker has the final say. A setting that cannot be read, as without the DESCRIBE_CONFIGS permission, is not
//! checked here.

use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use client::admin::configs::resource::{Kind, Resource};
use client::producer::ProducerSettings;
use client::record::ProducerRecord;
use client::time::now_ms;
use protocol::batch::{BatchBuilder, NO_TIMESTAMP};
use protocol::compress::Codec;
use schemas::wire::{KEY_HEADER, VALUE_HEADER};

const MESSAGE_BYTES: &str = "max.message.bytes";
const SEGMENT_BYTES: &str = "segment.bytes";
const DECOMPRESSED_BYTES: &str = "max.decompressed.message.bytes";
const BEFORE_MS: &str = "message.timestamp.before.max.ms";
const AFTER_MS: &str = "message.timestamp.after.max.ms";
const SCHEMA_VALIDATION: [&str; 2] = ["confluent.key.schema.validation", "confluent.value.schema.validation"];

/// More than a batch's header and a codec's framing add to a record.
const BATCH_OVERHEAD_MAX: usize = 256;

/// What a topic requires of each record.
#[derive(Debug)]
pub(super) struct TopicRules {
    topic: String,
    /// The smaller of the two settings that limit a batch, and its value.
    batch_bytes_max: Option<(&'static str, usize)>,
    codec: Codec,
    /// The codec and level to which the broker converts batches. The size limit applies to the result too.
    stored_as: Option<(Codec, Option<i32>)>,
    decompressed_bytes_max: Option<usize>,
    is_compacted: bool,
    before_ms_max: Option<i64>,
    after_ms_max: Option<i64>,
    /// For the key and for the value.
    needs_schema_id: [bool; 2],
}

impl TopicRules {
    /// Reads the topic's settings or, if it does not exist yet, the defaults that it would be created with.
    pub(super) fn fetch(client: &mut Client, producer: &ProducerSettings) -> TopicRules {
        let name = producer.topic.as_str();
        let resource = client.metadata(Topics::Named(&[name])).ok().and_then(|cluster| {
            if cluster.is_missing(name) {
                Some(Resource::new(Kind::Brokers, cluster.brokers.first()?.id.to_string()))
            } else {
                Some(Resource::new(Kind::Topics, name))
            }
        });
        let entries = resource.and_then(|resource| resource.read(client, true).ok()).unwrap_or_default();
        TopicRules::new(producer, |key| {
            // A broker has most topic settings under the prefix `log.`.
            let default = if key == MESSAGE_BYTES { "message.max.bytes".to_owned() } else { format!("log.{key}") };
            entries.iter().find(|entry| entry.name == key || entry.name == default)?.value.as_deref().map(str::trim)
        })
    }

    fn new<'v>(producer: &ProducerSettings, value: impl Fn(&str) -> Option<&'v str>) -> TopicRules {
        let bytes = |key: &str| value(key)?.parse::<usize>().ok();
        let limits = [MESSAGE_BYTES, SEGMENT_BYTES].into_iter().filter_map(|key| Some((key, bytes(key)?)));

        let stored_codec = match value("compression.type") {
            Some("uncompressed") => Some(Codec::None),
            name => Codec::ALL.into_iter().find(|codec| Some(codec.name()) == name),
        };
        let stored_as = stored_codec.filter(|codec| *codec != producer.codec).map(|codec| {
            let level = value(&format!("compression.{}.level", codec.name())).and_then(|it| it.parse::<i32>().ok());
            // For gzip, -1 stands for the default.
            (codec, level.filter(|level| codec != Codec::Gzip || *level >= 0))
        });

        let keeps_timestamps = value("message.timestamp.type") == Some("CreateTime");
        let window_ms = |key: &str| value(key).filter(|_| keeps_timestamps)?.parse::<i64>().ok();
        TopicRules {
            topic: producer.topic.clone(),
            batch_bytes_max: limits.min_by_key(|(_, bytes)| *bytes),
            codec: producer.codec,
            stored_as,
            decompressed_bytes_max: bytes(DECOMPRESSED_BYTES).filter(|_| producer.codec != Codec::None),
            is_compacted: value("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            before_ms_max: window_ms(BEFORE_MS),
            after_ms_max: window_ms(AFTER_MS),
            needs_schema_id: SCHEMA_VALIDATION.map(|key| value(key).is_some_and(|it| it.eq_ignore_ascii_case("true"))),
        }
    }

    /// Fails if the broker would reject the record. One without a timestamp gets the current time.
    pub(super) fn check(&self, record: &ProducerRecord<'_>, timestamp_ms: Option<i64>) -> Outcome {
        if self.is_compacted && record.key.is_none() {
            let text = format!("the record has no key, which the compacted topic `{}` requires", self.topic);
            return Err(Failure::failed(text).hint("--key-separator, --key-column or --key gives records a key"));
        }
        if let Some(timestamp_ms) = timestamp_ms.filter(|ms| *ms != NO_TIMESTAMP) {
            self.check_timestamp(timestamp_ms)?;
        }
        self.check_schema_ids(record)?;
        self.check_size(record)
    }

    fn check_timestamp(&self, timestamp_ms: i64) -> Outcome {
        let ahead_ms = timestamp_ms.saturating_sub(now_ms());
        let (key, limit_ms, side) = if ahead_ms > 0 {
            (AFTER_MS, self.after_ms_max, "future")
        } else {
            (BEFORE_MS, self.before_ms_max, "past")
        };
        match limit_ms {
            Some(limit_ms) if ahead_ms.saturating_abs() > limit_ms => {
                let text = format!("timestamp {timestamp_ms} is further in the {side} than {key}={limit_ms} allows");
                Err(self.exceeded(text, key).hint("a timestamp is in milliseconds since 1970"))
            }
            _ => Ok(()),
        }
    }

    /// Only the broker knows whether an id is registered, so this finds only a missing one.
    fn check_schema_ids(&self, record: &ProducerRecord<'_>) -> Outcome {
        let parts = [("key", KEY_HEADER, &record.key), ("value", VALUE_HEADER, &record.value)];
        for (at, (name, header, bytes)) in parts.into_iter().enumerate().filter(|(at, _)| self.needs_schema_id[*at]) {
            // An id or a GUID follows a magic byte of 0 or 1. Null needs neither.
            let has_prefix = matches!(bytes.as_deref(), None | Some([0 | 1, _, _, _, _, ..]));
            if !has_prefix && !record.headers.iter().any(|it| it.0 == header) {
                let text = format!("the {name} has no schema id, which {}=true requires", SCHEMA_VALIDATION[at]);
                return Err(Failure::failed(text).hint("--encode encodes values, and --key-subject keys too"));
            }
        }
        Ok(())
    }

    /// The producer splits a batch that is rejected for its size, so a record must only fit into a batch of its own.
    fn check_size(&self, record: &ProducerRecord<'_>) -> Outcome {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let payload_bytes = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
        if let Some(max) = self.decompressed_bytes_max.filter(|max| payload_bytes > *max) {
            let text = format!("a record of {payload_bytes} bytes is larger than {DECOMPRESSED_BYTES}={max} allows");
            return Err(self.exceeded(text, DECOMPRESSED_BYTES));
        }

        // No codec doubles its input, so most records need no trial batch.
        let may_exceed = |(_, max): &(&str, usize)| 2 * record.size_bytes() + BATCH_OVERHEAD_MAX > *max;
        let Some((setting, max)) = self.batch_bytes_max.filter(may_exceed) else { return Ok(()) };
        for (codec, level) in [(self.codec, None)].into_iter().chain(self.stored_as) {
            let mut batch = BatchBuilder::new().compression(codec, level);
            batch.append(0, key, value, &record.headers());
            let bytes = batch.build_unsealed().len();
            if bytes > max {
                let text =
                    format!("the record needs a batch of {bytes} bytes, which is larger than {setting}={max} allows");
                return Err(self.exceeded(text, setting));
            }
        }
        Ok(())
    }

    fn exceeded(&self, text: String, setting: &str) -> Failure {
        Failure::failed(text).hint(format!("`ringlog configs set topic {} {setting}=…` raises the limit", self.topic))
    }
}
