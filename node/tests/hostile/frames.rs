//! Counts of 2³¹−1 at every possible position, in every version of every request that the broker serves. Each costs at
//! most its connection, never memory or the process. The decoders' own bound is tested in `protocol`.

use crate::common::{Broker, DRIVERS, temp_dir};
use crate::sample::{Rng, Sample};
use crate::samples::each_message;
use crate::without_warnings;
use protocol::messages::*;
use protocol::{ApiKey, DecodeError, Reader, RequestHeader, Str, Writer};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

/// 2³¹−1 as a classic count, as a compact one and as a number of tagged fields; 2¹⁵−1 as the length of a classic
/// string.
const COUNTS: [&[u8]; 4] =
    [&[0x7f, 0xff, 0xff, 0xff], &[0x80, 0x80, 0x80, 0x80, 0x08], &[0xff, 0xff, 0xff, 0xff, 0x07], &[0x7f, 0xff]];

/// The number of concurrent connections.
const AT_ONCE: usize = 16;

/// One request: its key, its versions, sample bodies, and whether a body decodes.
struct Served {
    key: ApiKey,
    versions: Vec<i16>,
    body: fn(u64, i16) -> Vec<u8>,
    decode: fn(&[u8], i16) -> Result<(), DecodeError>,
}

/// Every request that a client may send to a broker. Of two messages for one key, the later one has the newer versions.
fn served() -> Vec<Served> {
    let mut all = BTreeMap::new();
    macro_rules! add {
        ($module:ident, $message:ident) => {
            if let Some(key) = broker_key(stringify!($message)) {
                let served = Served {
                    key,
                    versions: $module::$message::VERSIONS.iter().collect(),
                    body: |seed, version| {
                        let mut writer = Writer::new();
                        $module::$message::sample(&mut Rng::new(seed), version).encode(&mut writer, version).unwrap();
                        writer.into_bytes().unwrap()
                    },
                    decode: |body, version| $module::$message::decode(&mut Reader::new(body), version).map(drop),
                };
                all.insert(key, served);
            }
        };
    }
    each_message!(add);
    all.into_values().collect()
}

/// The key of a message, if it is a request to a broker.
fn broker_key(message: &str) -> Option<ApiKey> {
    let name = message.strip_suffix("Request")?;
    protocol::VERSIONS.iter().map(|row| row.key).find(|key| key.name() == name && protocol::supported(*key).is_some())
}

fn header(key: ApiKey, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    let client_id = Some(Str::from("hostile"));
    let header = RequestHeader { api_key: key as i16, api_version: version, correlation_id: 1, client_id };
    header.encode(&mut writer).unwrap();
    writer.into_bytes().unwrap()
}

fn frame(request: &[u8]) -> Vec<u8> {
    [&u32::try_from(request.len()).unwrap().to_be_bytes()[..], request].concat()
}

/// Variants of `body` with each of [`COUNTS`] at each position. Variants that miss a count field and still decode are
/// left out: they are merely different requests, which other tests cover.
fn hostile<'a>(served: &'a Served, version: i16, body: &'a [u8]) -> impl Iterator<Item = Vec<u8>> + 'a {
    let places = (0..body.len()).flat_map(|at| COUNTS.iter().map(move |count| (at, *count)));
    let damaged = places.map(move |(at, count)| {
        let rest = body.get(at + count.len()..).unwrap_or_default();
        [&body[..at], count, rest].concat()
    });
    damaged.filter(move |body| (served.decode)(body, version).is_err())
}

/// A small sample body with non-empty arrays.
fn sample_body(served: &Served, version: i16) -> Vec<u8> {
    let bodies: Vec<Vec<u8>> = (0..8).map(|seed| (served.body)(seed, version)).collect();
    let enough = |body: &&Vec<u8>| (40..160).contains(&body.len());
    bodies.iter().find(enough).or(bodies.iter().max_by_key(|body| body.len().min(300))).unwrap().clone()
}

/// Sends each frame on its own connection. The broker must close every one.
fn send_all(broker: &Broker, frames: &[Vec<u8>], what: &str) {
    for some in frames.chunks(AT_ONCE) {
        let mut peers: Vec<TcpStream> = some.iter().map(|_| broker.client().stream).collect();
        for (peer, frame) in peers.iter_mut().zip(some) {
            // The broker may close the connection during the write.
            let _ = peer.write_all(frame);
            let _ = peer.shutdown(Shutdown::Write);
        }
        for (mut peer, frame) in peers.into_iter().zip(some) {
            let mut reply = Vec::new();
            if let Err(error) = peer.read_to_end(&mut reply) {
                let is_over = error.kind() == std::io::ErrorKind::ConnectionReset;
                assert!(is_over, "{what}: {error} after {frame:?}");
            }
        }
    }
}

#[test]
fn counts_of_two_gi_in_every_request() {
    check_counts(Versions::Newest);
}

#[test]
#[ignore = "full tier: over 50,000 connections"]
fn counts_of_two_gi_in_every_version() {
    check_counts(Versions::All);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Versions {
    Newest,
    All,
}

fn check_counts(versions: Versions) {
    let served = served();
    for (nth, driver) in DRIVERS.into_iter().enumerate() {
        // The decoders are the same with each driver.
        let has_all_versions = versions == Versions::All && nth == 0;
        let data = temp_dir();
        let broker = without_warnings(data.path(), &["--io", driver, "--shards", "1"]);
        let mut witness = broker.client_with_batch("t", &["x"]);
        send_all(&broker, &vec![frame(&[0x7f, 0xff, 0, 0, 0, 0, 0, 0]); 2 * AT_ONCE], "warm-up");
        let (before, mut sent) = (broker.peak_kib(), 0);
        for (number, served) in served.iter().enumerate() {
            let skipped = if has_all_versions { 0 } else { served.versions.len() - 1 };
            for version in &served.versions[skipped..] {
                let head = header(served.key, *version);
                let body = sample_body(served, *version);
                let frames: Vec<_> =
                    hostile(served, *version, &body).map(|body| frame(&[&head[..], &body].concat())).collect();
                send_all(&broker, &frames, &format!("{driver} {} v{version}", served.key.name()));
                sent += frames.len();
            }
            assert_eq!(witness.produce("t", 0, &["x"]), (0, number as i64 + 1), "{driver}: {}", served.key.name());
        }
        broker.assert_peak_bounded(before, &format!("{driver}: {sent} frames"));
        let least = if has_all_versions { 50_000 } else { 5_000 };
        assert!(sent > least, "{driver}: {sent} frames");
        assert_eq!(witness.fetch_all("t", 0).len(), served.len() + 1);
    }
}

/// Request bodies of one repeated byte, so that arrays are as deep and long as the bytes allow. Some decode and get a
/// response. Memory use stays proportional to their size.
#[test]
fn frames_that_are_nothing_but_lists() {
    const BODY_BYTES: usize = 30_000;
    let data = temp_dir();
    let broker = without_warnings(data.path(), &["--shards", "1"]);
    let mut witness = broker.client_with_batch("t", &["x"]);
    let before = broker.peak_kib();
    for served in served() {
        for version in [served.versions[0], served.versions[served.versions.len() - 1]] {
            for byte in [0, 1, 2, 0x10, 0x7f] {
                let request = [header(served.key, version), vec![byte; BODY_BYTES]].concat();
                send_all(&broker, &[frame(&request)], &format!("{} v{version} of {byte}", served.key.name()));
            }
        }
    }
    broker.assert_peak_bounded(before, "frames of lists");
    assert_eq!(witness.produce("t", 0, &["y"]), (0, 1));
}

/// `count` unknown tagged fields of one byte each, with a repeated tag or with descending tags.
fn unknown_tags(count: u32, is_repeated: bool) -> Vec<u8> {
    let mut bytes = varint(count);
    for number in (0..count).rev() {
        bytes.extend(varint(if is_repeated { 90 } else { 90 + number }));
        bytes.extend([1, 7]);
    }
    bytes
}

pub(crate) fn varint(mut number: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// Thousands of unknown tagged fields after every struct of every flexible request, including its header
/// (CVE-2026-111115 used two bytes each in the header of ApiVersions). They are skipped as KIP-482 requires, so they
/// cost only their bytes. Where they are invalid, the connection is closed.
#[test]
fn tagged_fields_by_the_thousand() {
    const COUNT: u32 = 2_000;
    let data = temp_dir();
    let broker = without_warnings(data.path(), &["--shards", "1"]);
    let mut witness = broker.client_with_topic("t", 1);
    let tags = [unknown_tags(COUNT, true), unknown_tags(COUNT, false)];
    // Tagged fields that claim a count of 2 Gi, and a value of 2 GiB.
    let lies = [vec![0xff, 0xff, 0xff, 0xff, 0x07], vec![1, 90, 0xff, 0xff, 0xff, 0xff, 0x07]];
    // The peak rises 2 MiB at a time with the first frames of these lengths, whatever is in them.
    let nonsense = |at: usize| frame(&vec![0x7f; tags[at % 2].len() + at % 200]);
    send_all(&broker, &(0..2_000).map(nonsense).collect::<Vec<_>>(), "warm-up");
    // What the requests cost without tags is not judged here.
    for served in served() {
        let version = served.versions[served.versions.len() - 1];
        let plain = frame(&[header(served.key, version), sample_body(&served, version)].concat());
        send_all(&broker, &vec![plain; 2 * AT_ONCE], "warm-up");
    }
    let (before, mut nested) = (broker.peak_kib(), 0);
    for served in served() {
        let Some(version) = served.versions.iter().copied().rfind(|version| served.key.is_flexible(*version)) else {
            continue;
        };
        let (head, body) = (header(served.key, version), sample_body(&served, version));
        let mut frames = Vec::new();
        for tags in tags.iter().chain(&lies) {
            // A flexible header ends with the number of its tagged fields.
            frames.push(frame(&[&head[..head.len() - 1], tags, &body].concat()));
            for at in (0..body.len()).filter(|at| body[*at] == 0) {
                let grown = [&body[..at], tags, &body[at + 1..]].concat();
                nested += usize::from((served.decode)(&grown, version).is_ok());
                frames.push(frame(&[&head[..], &grown].concat()));
            }
        }
        send_all(&broker, &frames, &format!("{} v{version}", served.key.name()));
    }
    broker.assert_peak_bounded(before, &format!("{nested} requests with tags where tags may stand"));
    assert!(nested > 100, "{nested} of them");
    assert_eq!(witness.produce("t", 0, &["x"]), (0, 0));
}

/// Every API that the broker advertises must be in `served`, so that the tests above cover new ones.
#[test]
fn every_served_request_is_here() {
    let broker = Broker::fresh(&[]);
    let reply = broker.client().ask(0, &ApiVersionsRequest::default());
    let advertised: Vec<i16> = reply.read().api_keys.iter().map(|key| key.api_key).collect();
    let known: Vec<i16> = served().iter().map(|served| served.key as i16).collect();
    let missing: Vec<_> = advertised.iter().filter(|key| !known.contains(key)).collect();
    assert!(!advertised.is_empty() && missing.is_empty(), "not in served(): {missing:?}");
}

/// Unsupported API keys and versions close the connection and are logged. Only ApiVersions responds to any version.
#[test]
fn unknown_keys_and_versions() {
    let broker = Broker::fresh(&[]);
    for (key, version, printed) in [
        (-1, 0, "API key -1"),
        (9999, 0, "9999"),
        (ApiKey::Produce as i16, 99, "Produce version 99"),
        (ApiKey::Fetch as i16, -1, "Fetch version -1"),
        (ApiKey::Metadata as i16, i16::MAX, "Metadata version 32767"),
        // Only controllers use this API.
        (ApiKey::Vote as i16, 0, "Vote version 0"),
    ] {
        let mut peer = broker.client();
        let request =
            [&key.to_be_bytes()[..], &i16::to_be_bytes(version), &[0, 0, 0, 1], &[0xFF, 0xFF], &[0; 8]].concat();
        peer.stream.write_all(&frame(&request)).expect("it reads");
        assert!(peer.is_closed(), "key {key} version {version}");
        let line = broker.logged(printed);
        assert!(line.contains("WARN"), "{line}");
    }
    let mut peer = broker.client();
    let request = [&18i16.to_be_bytes()[..], &i16::MAX.to_be_bytes(), &[0, 0, 0, 1], &[0xFF, 0xFF], &[0; 8]].concat();
    peer.stream.write_all(&frame(&request)).expect("it reads");
    let reply = peer.receive();
    // A version 0 response: the correlation id, then UNSUPPORTED_VERSION.
    assert_eq!(reply[..6], [0, 0, 0, 1, 0, 35]);
}
