//! The metrics that clients push (KIP-714). The latest push of each client is kept until it expires.
//!
//! Only the data points of OTLP gauges and sums are read, in place and field by field. A decoder that builds the
//! messages could expand one megabyte to fifty.

use crate::exposition::{Exposition, Kind, Label};
use crate::lock;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The most data points of one client, and of all clients together.
const POINTS_MAX: (usize, usize) = (2_000, 20_000);
/// The most labels of one data point.
const LABELS_MAX: usize = 8;
/// The most bytes of a name or a value.
const TEXT_MAX: usize = 128;
/// Label names that Ringlog or Prometheus reserves.
const RESERVED_LABELS: [&str; 7] = ["metric", "client_id", "client_instance_id", "job", "instance", "le", "quantile"];

/// Values by metric and attributes.
type Points = BTreeMap<(String, BTreeMap<String, String>), f64>;

#[derive(Default)]
pub(crate) struct Telemetry(Mutex<State>);

#[derive(Default)]
struct State {
    /// By client instance id: the client id, the expiry time, and the data points.
    clients: BTreeMap<String, (String, Instant, Arc<Points>)>,
    unreadable: u64,
    over_limit: u64,
}

impl Telemetry {
    pub(crate) fn take(&self, instance: String, client_id: String, interval: Duration, otlp: &[u8]) {
        let (points, state) = (points(otlp), &mut *lock(&self.0));
        state.clients.retain(|id, (_, expires_at, _)| *expires_at > Instant::now() && *id != instance);
        let stored: usize = state.clients.values().map(|(.., points)| points.len()).sum();
        match points {
            None => state.unreadable += 1,
            Some(points) if points.is_empty() => {}
            Some(points) if stored + points.len() > POINTS_MAX.1 => state.over_limit += 1,
            Some(points) => {
                let expires_at = Instant::now() + (3 * interval).max(Duration::from_secs(60));
                state.clients.insert(instance, (truncated_text(client_id.as_bytes()), expires_at, Arc::new(points)));
            }
        }
    }

    pub(crate) fn expose(&self, out: &mut Exposition<'_>) {
        let (clients, unreadable, over_limit) = {
            let state = lock(&self.0);
            let clients = Vec::from_iter(state.clients.iter().map(|(instance, it)| (instance.clone(), it.clone())));
            (clients, state.unreadable, state.over_limit)
        };
        out.family(
            "ringlog_client_pushes_dropped_total",
            Kind::Counter,
            "Client telemetry pushes (KIP-714) that were dropped.",
        );
        out.series(&[("reason", &"unreadable")], unreadable).series(&[("reason", &"too_many")], over_limit);
        out.family(
            "ringlog_client_metric",
            Kind::Untyped,
            "Latest value of a client metric (KIP-714); sums are cumulative.",
        );
        for (instance, (client_id, _, points)) in
            clients.iter().filter(|(_, (_, expires_at, _))| *expires_at > Instant::now())
        {
            for ((name, attributes), value) in points.iter() {
                let mut labels: Vec<Label<'_>> =
                    vec![(RESERVED_LABELS[0], name), (RESERVED_LABELS[1], client_id), (RESERVED_LABELS[2], instance)];
                labels.extend(attributes.iter().map(|(key, value)| (key.as_str(), value as _)));
                out.series(&labels, value);
            }
        }
    }
}

/// What a scrape shows of one push, for the fuzzer.
pub fn render_push(otlp: &[u8]) -> Vec<u8> {
    let (telemetry, mut text) = (Telemetry::default(), Vec::new());
    telemetry.take("instance".to_owned(), "client".to_owned(), Duration::ZERO, otlp);
    let mut out = Exposition::new(&mut text);
    telemetry.expose(&mut out);
    assert!(out.finish().is_ok(), "writing to memory succeeds");
    text
}

/// Parses the data points of a `MetricsData`; `None` if it is malformed. The numbers are the field numbers in
/// `metrics.proto`.
fn points(data: &[u8]) -> Option<Points> {
    let mut all = Points::new();
    for_each_field(data, 1, &mut |resource| {
        for_each_field(resource, 2, &mut |scope| {
            for_each_field(scope, 2, &mut |metric| {
                let name = truncated_text(first_field(metric, 1)?.unwrap_or_default());
                let Some(numbers) = first_field(metric, 5)?.or(first_field(metric, 7)?) else { return Some(()) };
                for_each_field(numbers, 1, &mut |point| {
                    let bits = |field| Some(first_field(point, field)?.and_then(|bytes| bytes.try_into().ok()));
                    let value = bits(4)?.map(f64::from_le_bytes).or(bits(6)?.map(|it| i64::from_le_bytes(it) as f64));
                    if let Some(value) = value.filter(|it| it.is_finite() && all.len() < POINTS_MAX.0) {
                        all.insert((name.clone(), attributes(point)?), value);
                    }
                    Some(())
                })
            })
        })
    })?;
    Some(all)
}

/// The string and integer attributes of a data point, with their keys converted to valid Prometheus label names.
fn attributes(point: &[u8]) -> Option<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for_each_field(point, 7, &mut |pair| {
        let key = truncated_text(first_field(pair, 1)?.unwrap_or_default())
            .to_ascii_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let value = match first_field(pair, 2)?.unwrap_or_default() {
            // Field 3 is an integer, which librdkafka uses for a broker id.
            [0x18, number @ ..] => decode_varint(&mut &*number).ok()?.cast_signed().to_string(),
            any => truncated_text(first_field(any, 1)?.unwrap_or_default()),
        };
        // Prometheus treats an empty label as absent, which could make two series identical.
        if key.starts_with(|c: char| c.is_ascii_lowercase())
            && !RESERVED_LABELS.contains(&&*key)
            && !value.is_empty()
            && all.len() < LABELS_MAX
        {
            all.insert(key, value);
        }
        Some(())
    })?;
    Some(all)
}

fn truncated_text(bytes: &[u8]) -> String {
    // The replacement of an invalid byte takes three bytes, so the text is truncated again.
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_MAX)]);
    text[..text.floor_char_boundary(TEXT_MAX)].to_owned()
}

fn first_field(message: &[u8], field: u32) -> Option<Option<&[u8]>> {
    let mut found = None;
    for_each_field(message, field, &mut |bytes| {
        found.get_or_insert(bytes);
        Some(())
    })?;
    Some(found)
}

/// Calls `take` with the bytes of every occurrence of `field`, except varints and groups.
fn for_each_field<'a>(mut message: &'a [u8], field: u32, take: &mut dyn FnMut(&'a [u8]) -> Option<()>) -> Option<()> {
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let start = message;
        skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;

        let mut value = &start[..start.len() - message.len()];
        match wire_type {
            _ if number != field => {}
            WireType::LengthDelimited => decode_varint(&mut value).ok().and_then(|_length| take(value))?,
            WireType::ThirtyTwoBit | WireType::SixtyFourBit => take(value)?,
            WireType::Varint | WireType::StartGroup | WireType::EndGroup => {}
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(number: u8, content: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, content.len() as u8], content].concat()
    }

    #[test]
    fn data_points_are_read_and_corrupt_input_is_tolerated() {
        let pair = |key: &[u8]| field(7, &[field(1, key), field(2, &field(1, b"t"))].concat());
        let point = [
            &pair(b"Topic.x")[..],
            &field(7, &[field(1, b"n"), field(2, &[3 << 3, 5])].concat()),
            &pair(b"job"),
            &pair(b"__name__"),
            &[4 << 3 | 1],
            &2.5_f64.to_le_bytes(),
        ]
        .concat();
        let data = field(1, &field(2, &field(2, &[field(1, b"lag"), field(5, &field(1, &point))].concat())));
        let key = (
            "lag".to_owned(),
            BTreeMap::from([("n".to_owned(), "5".to_owned()), ("topic_x".to_owned(), "t".to_owned())]),
        );
        assert_eq!(points(&data), Some(Points::from([(key, 2.5)])));
        assert!(truncated_text(&[0xff; TEXT_MAX]).len() <= TEXT_MAX);
        for at in 1..data.len() {
            assert_eq!(points(&data[..at]), None);
            for byte in [0, 0x7f, 0x80, 0xff] {
                let changed = [&data[..at], &[byte], &data[at + 1..]].concat();
                assert!(points(&changed).is_none_or(|it| it.len() <= 1));
            }
        }
    }
}
