//! The metrics that clients push (KIP-714): the newest of each, until it has been silent for long. Of OTLP's protobuf only the numbers of gauges
//! and sums are read, field by field where they lie; a decoder that builds the messages would let a megabyte become fifty.

use crate::exposition::{Exposition, Kind, Label};
use crate::lock;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Of one client, and of all.
const POINTS_MAX: (usize, usize) = (2_000, 20_000);
/// Of one point.
const LABELS_MAX: usize = 8;
/// Bytes of a name or a value.
const TEXT_MAX: usize = 128;
/// The labels that are ours or Prometheus'.
const TAKEN: [&str; 7] = ["metric", "client_id", "client_instance_id", "job", "instance", "le", "quantile"];

/// Values by metric and attributes.
type Points = BTreeMap<(String, BTreeMap<String, String>), f64>;

#[derive(Default)]
pub(crate) struct Telemetry(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By instance: its client id, until when it counts, and its points.
    clients: BTreeMap<String, (String, Instant, Arc<Points>)>,
    unreadable: u64,
    crowded_out: u64,
}

impl Telemetry {
    pub(crate) fn take(&self, instance: String, client_id: String, interval: Duration, otlp: &[u8]) {
        let (points, known) = (points(otlp), &mut *lock(&self.0));
        known.clients.retain(|id, (_, until, _)| *until > Instant::now() && *id != instance);
        let held: usize = known.clients.values().map(|(.., points)| points.len()).sum();
        match points {
            None => known.unreadable += 1,
            Some(points) if points.is_empty() => {}
            Some(points) if held + points.len() > POINTS_MAX.1 => known.crowded_out += 1,
            Some(points) => {
                let until = Instant::now() + (3 * interval).max(Duration::from_secs(60));
                known.clients.insert(instance, (short(client_id.as_bytes()), until, Arc::new(points)));
            }
        }
    }

    pub(crate) fn expose(&self, out: &mut Exposition<'_>) {
        let (clients, unreadable, crowded_out) = {
            let known = lock(&self.0);
            let clients = Vec::from_iter(known.clients.iter().map(|(instance, it)| (instance.clone(), it.clone())));
            (clients, known.unreadable, known.crowded_out)
        };
        out.family(
            "ringlog_client_pushes_dropped_total",
            Kind::Counter,
            "Client telemetry pushes (KIP-714) that were dropped.",
        );
        out.series(&[("reason", &"unreadable")], unreadable).series(&[("reason", &"too_many")], crowded_out);
        out.family(
            "ringlog_client_metric",
            Kind::Untyped,
            "Latest value of a client metric (KIP-714); sums are cumulative.",
        );
        for (instance, (client_id, _, points)) in clients.iter().filter(|(_, (_, until, _))| *until > Instant::now()) {
            for ((name, attributes), value) in points.iter() {
                let mut labels: Vec<Label<'_>> = vec![(TAKEN[0], name), (TAKEN[1], client_id), (TAKEN[2], instance)];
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

/// Of a `MetricsData`; `None` if it is none. The numbers are those of the fields in `metrics.proto`.
fn points(data: &[u8]) -> Option<Points> {
    let mut all = Points::new();
    each(data, 1, &mut |resource| {
        each(resource, 2, &mut |scope| {
            each(scope, 2, &mut |metric| {
                let name = short(first(metric, 1)?.unwrap_or_default());
                let Some(numbers) = first(metric, 5)?.or(first(metric, 7)?) else { return Some(()) };
                each(numbers, 1, &mut |point| {
                    let bits = |field| Some(first(point, field)?.and_then(|bytes| bytes.try_into().ok()));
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

/// Those that are text or whole numbers, with keys that Prometheus takes.
fn attributes(point: &[u8]) -> Option<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    each(point, 7, &mut |pair| {
        let key = short(first(pair, 1)?.unwrap_or_default())
            .to_ascii_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let value = match first(pair, 2)?.unwrap_or_default() {
            // Field 3, a whole number: so librdkafka names a broker.
            [0x18, number @ ..] => decode_varint(&mut &*number).ok()?.cast_signed().to_string(),
            any => short(first(any, 1)?.unwrap_or_default()),
        };
        // To Prometheus an empty label is none, which would make two series one.
        if key.starts_with(|c: char| c.is_ascii_lowercase())
            && !TAKEN.contains(&&*key)
            && !value.is_empty()
            && all.len() < LABELS_MAX
        {
            all.insert(key, value);
        }
        Some(())
    })?;
    Some(all)
}

fn short(bytes: &[u8]) -> String {
    // Replacing an invalid byte takes three.
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_MAX)]);
    text[..text.floor_char_boundary(TEXT_MAX)].to_owned()
}

fn first(message: &[u8], field: u32) -> Option<Option<&[u8]>> {
    let mut found = None;
    each(message, field, &mut |bytes| {
        found.get_or_insert(bytes);
        Some(())
    })?;
    Some(found)
}

/// Hands out the bytes of every field of that number that is no varint.
fn each<'a>(mut message: &'a [u8], field: u32, take: &mut dyn FnMut(&'a [u8]) -> Option<()>) -> Option<()> {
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
    fn numbers_are_read_and_no_bytes_do_harm() {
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
        assert!(short(&[0xff; TEXT_MAX]).len() <= TEXT_MAX);
        for at in 1..data.len() {
            assert_eq!(points(&data[..at]), None);
            for byte in [0, 0x7f, 0x80, 0xff] {
                let changed = [&data[..at], &[byte], &data[at + 1..]].concat();
                assert!(points(&changed).is_none_or(|it| it.len() <= 1));
            }
        }
    }
}
