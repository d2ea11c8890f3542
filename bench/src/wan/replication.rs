//! The cells that replicate a topic across the link. Each has its own link and brokers, so none inherits a queue or a
//! congestion window.

use super::cells::{Case, Impairment};
use super::progress::{Figure, lag_percentiles};
use super::traffic::{Batch, Traffic};
use super::{CLEAN, Contender, Failure, Link, OUTAGE, PARTITIONS, SETTLE, Shape, TIMEOUT};
use crate::measure::Context;
use crate::peers::regions::{Regions, Replicator};
use serde_json::{Value, json};
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Of the quiet partition. In 20 s, twenty records lie beyond the p99.
const QUIET_RECORDS_PER_S: f64 = 100.0;
/// A saturating load starts with this backlog in bytes, and then offers [`OVERLOAD`] times the link's rate.
const BACKLOG: u64 = 64_000_000;
const OVERLOAD: f64 = 1.1;
/// The longest wait for the window's last records. Load and impairment continue meanwhile.
const LAG_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn measure(contender: &Contender, case: Case, time: Duration, context: &Context) -> Result<Value, Failure> {
    let partitions = if let Case::Saturated { busy, .. } = case { busy + 1 } else { PARTITIONS };
    let link = Link::new(CLEAN, contender.congestion, 1)?;
    let regions = Regions::start_with(contender.replicator, partitions, &link, context)?;
    let small = Batch::new(1, 100);
    let quiet_bytes_per_s = QUIET_RECORDS_PER_S * small.counted_bytes() as f64;
    let quiet = Traffic::start(&link, &regions, 0..1, small)?;
    let busy = Traffic::start(&link, &regions, 1..partitions, Batch::new(16 << 10, 1_000))?;
    quiet.drain(TIMEOUT)?;
    busy.drain(TIMEOUT)?;

    // Three JVMs compile on the same cores.
    let is_jvm = matches!(contender.replicator, Replicator::Mirror(_));
    let warm_up = if is_jvm { Duration::from_secs(3 * context.timing.warm_jvm_s) } else { SETTLE };
    let load = |impairment: Impairment, backlog, share: f64| -> Result<(), Failure> {
        impairment.apply(&link);
        busy.offer(backlog, share * CLEAN.bytes_per_s)?;
        quiet.offer(0, quiet_bytes_per_s)?;
        sleep(warm_up);
        quiet.take_source_delay();
        Ok(())
    };
    match case {
        Case::Saturated { impairment, .. } => {
            load(impairment, BACKLOG, OVERLOAD)?;
            let cpu_s = regions.cpu_s();
            let seen = link.observe(time);
            let cpu_s = regions.cpu_s() - cpu_s;
            if matches!(contender.replicator, Replicator::Region("quic", _)) && seen.udp_share < 0.5 {
                return Err("the regions replicate over TCP instead of QUIC".into());
            }
            let goodput = busy.delivered()?.rate(&seen.window, seen.payload_rates[0]);
            if busy.undelivered_bytes() < BACKLOG / 8 {
                return Err("the source was too slow to saturate the link; lower --jobs, or use a faster --dir".into());
            }
            let gb = if let Figure::Exact(rate) = goodput { rate * time.as_secs_f64() / 1e9 } else { f64::NAN };
            Ok(json!({ "full": {
                "goodput": goodput.json(CLEAN.bytes_per_s.recip()),
                "cpu_s_per_gb": cpu_s / gb,
                "source_delay_ms": quiet.take_source_delay().as_millis() as u64,
                "quiet_lag_ms": lag_ms(&quiet, &seen.window)?,
                "late_packets": seen.late_share,
                "host_busy": seen.host_busy,
            }}))
        }
        Case::HalfLoad(impairment) => {
            load(impairment, 0, 0.5)?;
            Ok(json!({ "lag_ms": lag_ms(&busy, &link.observe(time).window)? }))
        }
        Case::Mtu(shrink) => {
            load(Impairment::loss(0.0), 0, 0.2)?;
            link.shrink_mtu(shrink)?;
            let window = link.observe(time / 2).window;
            Ok(json!({ "stall_ms": busy.delivered()?.longest_stall(&window).json(1e3) }))
        }
        Case::Outage => {
            let (shape, before) = (Shape { loss: 0.01, ..CLEAN }, busy.delivered()?.total());
            link.set(Shape { is_down: true, ..shape });
            busy.offer(0, CLEAN.bytes_per_s / 2.0)?;
            sleep(OUTAGE);
            link.set(shape);
            let restored = Instant::now();
            busy.drain(TIMEOUT)?;
            let line_s = (busy.delivered()?.total() - before) as f64 / CLEAN.bytes_per_s;
            Ok(json!({ "seconds": restored.elapsed().as_secs_f64(), "line_seconds": line_s }))
        }
    }
}

/// The p50 and p99 lag of the batches that were due in `window`.
fn lag_ms(traffic: &Traffic, window: &Range<Instant>) -> Result<[Value; 2], Failure> {
    loop {
        sleep(Duration::from_millis(200));
        let (now, batches) = (Instant::now(), traffic.batches(window)?);
        if now > window.end + LAG_TIMEOUT || batches.iter().all(|(_, arrived)| arrived.is_some()) {
            return Ok(lag_percentiles(&batches, now).map(|lag| lag.json(1e3)));
        }
    }
}
