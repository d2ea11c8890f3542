//! What fio gets from the disk just before a pair. Both systems are loaded and judged by the same baseline.

use super::{Context, steady};
use crate::disk::{self, Fio, FioFiles};
use crate::estimate::Estimate;
use crate::load::Pace;
use crate::peers::contender::RINGLOG_NONE;
use crate::scenario::{ClusterWork, Scenario, Work};
use std::time::Duration;

/// The most files that fio writes round-robin. Each must hold at least one block.
const FILES_MAX: usize = 100;

/// The most writes that fio keeps in flight. Devices have no deeper queues.
const DEPTH_MAX: usize = 256;

/// One-second runs of fio at the steady load's rate.
const PACED_RUNS: u64 = 5;

/// Empty without fio, and for workloads that are not compared with the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Baseline {
    pub(crate) mb_per_s: Option<f64>,
    /// p99 of a durable write at the steady load's rate.
    pub(super) paced_p99_us: Option<f64>,
    /// Mean of one small durable write at a time.
    pub(crate) flush_us: Option<f64>,
}

impl Baseline {
    pub(crate) fn measure(context: &Context, scenario: &Scenario) -> Baseline {
        let Some(fio) = fio_job(scenario, context.timing.fio_s) else { return Baseline::default() };
        let Some(files) = FioFiles::new(&context.dir, context.cpus.broker.first()) else { return Baseline::default() };
        match scenario.work {
            Work::ColdRead => Baseline { mb_per_s: files.read_mb_per_s(&fio), ..Baseline::default() },
            Work::EndToEndLatency => Baseline { flush_us: files.write_mean_us(&fio), ..Baseline::default() },
            Work::Steady(_) => {
                let mb_per_s = files.write_mb_per_s(&fio);
                let paced_p99_us = mb_per_s.and_then(|it| paced_p99_us(&files, fio, steady::requests_per_s(it)));
                Baseline { mb_per_s, paced_p99_us, flush_us: None }
            }
            _ => Baseline { mb_per_s: files.write_mb_per_s(&fio), ..Baseline::default() },
        }
    }

    /// Roughly how many seconds [`Baseline::measure`] takes.
    pub(crate) fn estimate_s(scenario: &Scenario, fio_s: u64) -> u64 {
        let paced_s = if matches!(scenario.work, Work::Steady(_)) { PACED_RUNS + 2 } else { 0 };
        fio_job(scenario, fio_s).map_or(0, |fio| fio.seconds + 2 + paced_s)
    }
}

/// The median of several runs: one stall in the baseline would let any broker meet the goal.
fn paced_p99_us(files: &FioFiles, fio: Fio, writes_per_s: f64) -> Option<f64> {
    // A throttled disk needs a moment to recover from the bandwidth test.
    disk::settle();
    std::thread::sleep(Duration::from_secs(1));

    let paced = Fio { block: steady::BATCH_BYTES.next_multiple_of(4096), depth: 16, seconds: 1, ..fio };
    let runs: Vec<f64> = (0..PACED_RUNS).filter_map(|_| files.paced_p99_us(&paced, writes_per_s)).collect();
    Estimate::of(&runs).map(|it| it.median)
}

/// A produce load gets fio with its durability, block size, depth and file count. Most others get the disk's bandwidth.
fn fio_job(scenario: &Scenario, seconds: u64) -> Option<Fio> {
    let any = Fio { block: 1 << 20, depth: 8, files: 1, synced: false, ramp_s: 0, seconds };
    let load = match &scenario.work {
        Work::Produce(load) | Work::Cluster(ClusterWork::Produce(load)) => load,
        Work::Cluster(_) | Work::Replay { .. } | Work::Sweep(_) | Work::ProducerPerformance => return None,
        Work::Json(_) => return None,
        Work::Steady(_) => return Some(Fio { synced: true, files: 4, ..any }),
        Work::EndToEndLatency => return Some(Fio { block: 4096, depth: 1, synced: true, ..any }),
        _ => return Some(any),
    };

    let depth = match load.pace {
        Pace::Closed { depth } => load.connections * depth,
        Pace::Open { .. } => load.connections,
    };
    let files = usize::try_from(load.partitions).unwrap_or(1).min(FILES_MAX);
    let synced = scenario.ours != RINGLOG_NONE;
    Some(Fio { block: load.batch.next_multiple_of(4096), depth: depth.min(DEPTH_MAX), files, synced, ..any })
}
