//! Measures the overhead of TLS, ACLs and quotas.
//!
//! Brokers that differ in one setting get the same load in short alternating turns, so that noise on the host affects
//! them equally.
//!
//! The loads behind the published figures:
//!
//! * Half load is half of the broker's TLS throughput with 16 KB batches.
//! * ACLs and quotas are measured with 100-byte requests, 256 in flight. The quotas are too high to throttle.
//! * Memory per connection is the growth over 1,000 connections. Kafka's is unreliable, because its heap is already
//!   resident.
//! * The storm's clients send only the ClientHello, while a producer sends 1,000 batches per second.

mod client;
mod storm;

use crate::frames;
use crate::load::Pace;
use crate::measure::Context;
use crate::peers::tls::Certificates;
use crate::peers::{Broker, Contender, Peer, Setup};
use crate::wan::Failure;
use client::{Client, Counted, Load};
use security::client::Protection;
use serde_json::{Value, json};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};
use storm::Storm;

const TOPIC: &str = "bench";
const ACL_COUNT: usize = 10_000;
const IDLE: usize = 1_000;
const STORM: usize = 10_000;
const TURN: Duration = Duration::from_millis(500);
/// Turns are shorter by this factor where small differences matter, because a shared host's speed varies within a
/// second.
const BRIEF: u32 = 10;
/// The bytes written as a warm-up. In a virtual machine, first touching a page costs more than anything measured here.
const WARM_BYTES: usize = 1 << 30;
/// For the same reason, retention keeps the log short, so that its memory is reused.
const SHORT_LOG: [(&str, &str); 5] = [
    ("log.segment.bytes", "67108864"),
    ("log.retention.bytes", "134217728"),
    ("log.retention.check.interval.ms", "200"),
    ("log.initial.task.delay.ms", "0"),
    ("log.segment.delete.delay.ms", "0"),
];

/// A broker with one connection to it.
struct Variant {
    broker: Broker,
    client: Client,
}

/// The result of one turn.
struct Turn {
    counted: Counted,
    cpu_s: f64,
}

/// Measures a contender with `turns` turns per figure. The tmpfs directory `ram` holds the data where the disk's
/// variance would hide the effect.
pub fn measure(contender: Contender, context: &Context, ram: &Path, turns: usize) -> Result<Value, Failure> {
    let certificates = Certificates::issue()?;
    let (secure, with_tls) = (certificates.client.clone(), certificates.broker_properties());
    let with_tls: Vec<(&str, &str)> = with_tls.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let with_acls = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let start = |dir, properties, protection| Variant::start(contender, context, dir, properties, protection);
    // A JVM needs more work to warm up.
    let warm = if contender.peer == Peer::Kafka { 16 } else { 2 };
    let compare = |variants: &mut [&mut Variant], load| in_turns(variants, load, TURN, warm, turns);
    let closely = |variants: &mut [&mut Variant], load| {
        in_turns(variants, load, TURN / BRIEF, warm * BRIEF as usize, 2 * turns * BRIEF as usize)
    };
    let (large, small, open) = (produce(16_000)?, produce(100)?, Protection::default());
    let writes = |request, pace| Load { request, check: |response| frames::produced(response).map(|_| ()), pace };
    let (mut plain, mut tls) = (start(&context.dir, &[], &open)?, start(&context.dir, &with_tls, &secure)?);
    let mut figures = json!({ "contender": contender.id() });

    // Measure idle connections before any load, because they would reuse its freed memory.
    let before = tls.broker.usage().resident;
    let greeted = |_| {
        Client::connect(tls.broker.address, &secure)
            .and_then(|mut it| it.send_request(&frames::versions().map_err(std::io::Error::other)?).map(|_| it))
    };
    let idle = (0..IDLE).map(greeted).collect::<Result<Vec<_>, _>>()?;
    sleep(Duration::from_secs(2));
    figures["idle_kib"] = (tls.broker.usage().resident.saturating_sub(before) as f64 / 1024.0 / IDLE as f64).into();
    drop(idle);

    let saturating = writes(&large, Pace::Closed { depth: 64 });
    let huge = produce(1_000_000)?;
    let bulk = writes(&huge, Pace::Closed { depth: 4 });
    [&mut plain, &mut tls].into_iter().try_for_each(|it| it.warm(bulk))?;
    let written = compare(&mut [&mut plain, &mut tls], bulk)?;
    let fetch = frames::FetchTemplate::new(TOPIC, 0, 1 << 20, 0)?.at(latest(&mut plain, &mut tls, &large)?).to_vec();
    let reads = Load {
        request: &fetch,
        check: |response| frames::fetch_head(response, response.len()).map(|_| ()),
        pace: Pace::Closed { depth: 2 },
    };
    let read = compare(&mut [&mut plain, &mut tls], reads)?;
    let cpu_per_gb = |turns: &Vec<Turn>| median(turns.iter().map(|it| it.cpu_s * 1e9 / it.counted.bytes as f64));
    figures["produce_cpu"] = written.iter().map(cpu_per_gb).collect();
    figures["fetch_cpu"] = read.iter().map(cpu_per_gb).collect();

    drop((plain, tls));

    let (mut plain, mut tls) = (start(ram, &[], &open)?, start(ram, &with_tls, &secure)?);
    [&mut plain, &mut tls].into_iter().try_for_each(|it| it.warm(saturating))?;
    let per_s =
        median(in_turns(&mut [&mut tls], saturating, TURN, warm, 3)?[0].iter().map(|it| it.counted.per_s)) / 2.0;
    figures["half_per_s"] = per_s.into();
    let half = writes(&large, Pace::Open { per_s });
    let p99_us = |turns: &Vec<Turn>| median(turns.iter().map(|it| it.counted.latencies.at(99.0) as f64));
    figures["p99_us"] = closely(&mut [&mut plain, &mut tls], half)?.iter().map(p99_us).collect();

    let bystander = writes(&large, Pace::Open { per_s: 1_000.0 });
    let baseline = in_turns(&mut [&mut tls], bystander, 10 * TURN, 0, 1)?[0][0].counted.latencies.at(99.0);
    let mut storm = Storm::new(tls.broker.address, secure.tls.as_ref().ok_or("TLS")?, STORM)?;
    let during = tls.client.run(bystander, || storm.step())?;
    figures["storm_p99_us"] = json!([baseline, during.latencies.at(99.0)]);
    figures["storm_s"] = storm.begin.elapsed().as_secs_f64().into();
    drop((storm, tls, plain));

    let (mut plain, mut authorized, mut limited) =
        (start(ram, &[], &open)?, start(ram, &with_acls, &open)?, start(ram, &[], &open)?);
    for from in (0..ACL_COUNT).step_by(1_000) {
        frames::altered(&authorized.client.send_request(&frames::create_acls(TOPIC, from..from + 1_000)?)?)?;
    }
    frames::altered(&limited.client.send_request(&frames::unreachable_quotas()?)?)?;
    [&mut plain, &mut authorized, &mut limited].into_iter().try_for_each(|it| it.warm(saturating))?;
    let all = closely(&mut [&mut plain, &mut authorized, &mut limited], writes(&small, Pace::Closed { depth: 256 }))?;
    figures["small_per_s"] = median(all[0].iter().map(|it| it.counted.per_s)).into();
    for (name, own) in [("rules", &all[1]), ("quotas", &all[2])] {
        figures[name] = own.iter().zip(&all[0]).map(|(own, plain)| own.counted.per_s / plain.counted.per_s).collect();
    }
    Ok(figures)
}

fn produce(batch_bytes: usize) -> Result<Vec<u8>, Failure> {
    let (batch, _) = frames::batch(batch_bytes, batch_bytes.min(1_000), ::client::time::now_ms());
    Ok(frames::produce(TOPIC, 0, -1, &batch)?)
}

/// Writes a megabyte or two to both brokers after a common offset, and returns that offset.
fn latest(one: &mut Variant, other: &mut Variant, request: &[u8]) -> Result<i64, Failure> {
    let write = |it: &mut Variant| Ok::<_, Failure>(frames::produced(&it.client.send_request(request)?)?);
    let mut ends = [write(one)?, write(other)?];
    let offset = ends[0].max(ends[1]);
    for (variant, end) in [one, other].into_iter().zip(&mut ends) {
        while *end < offset + 2_000 {
            *end = write(variant)?;
        }
    }
    Ok(offset)
}

impl Variant {
    fn start(
        contender: Contender,
        context: &Context,
        dir: &Path,
        properties: &[(&str, &str)],
        protection: &Protection,
    ) -> Result<Variant, Failure> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let properties = &Vec::from_iter(properties.iter().chain(&SHORT_LOG).map(owned));
        let broker = Broker::start(&Setup { parent: dir, properties, ..context.setup(contender) })?;
        let mut client = Client::connect(broker.address, protection)?;
        let configs = Vec::from_iter(contender.topic_settings().iter().map(owned));
        frames::created(&client.send_request(&frames::create_topic(TOPIC, 1, 1, &configs)?)?)?;
        let (first, begin) = (produce(100)?, Instant::now());
        while let Err(error) = frames::produced(&client.send_request(&first)?) {
            if begin.elapsed() > Duration::from_secs(60) {
                return Err(error.into());
            }
            sleep(TURN);
        }
        Ok(Variant { broker, client })
    }

    fn warm(&mut self, load: Load<'_>) -> Result<(), Failure> {
        let mut bytes = 0;
        while bytes < WARM_BYTES {
            let end = Instant::now() + TURN;
            bytes += self.client.run(load, || Ok(Instant::now() < end))?.bytes;
        }
        Ok(())
    }
}

/// Runs `load` on each variant in rotating order. Returns each variant's turns after the first `warm`.
fn in_turns(
    variants: &mut [&mut Variant],
    load: Load<'_>,
    turn: Duration,
    warm: usize,
    turns: usize,
) -> Result<Vec<Vec<Turn>>, Failure> {
    let mut all = Vec::from_iter(variants.iter().map(|_| Vec::new()));
    for round in 0..warm + turns {
        for at in (0..variants.len()).map(|at| (at + round) % variants.len()).collect::<Vec<_>>() {
            let Variant { broker, client } = &mut *variants[at];
            let (before, end) = (broker.cpu_s(), Instant::now() + turn);
            let counted = client.run(load, || Ok(Instant::now() < end))?;
            all[at].extend((round >= warm).then(|| Turn { counted, cpu_s: broker.cpu_s() - before }));
        }
    }
    Ok(all)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    crate::estimate::Estimate::of(&Vec::from_iter(values)).map_or(f64::NAN, |it| it.median)
}
