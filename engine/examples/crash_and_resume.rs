//! Loads numbered records into four partitions in parallel, with many batches in flight. Kill it at any time, and the next run
//! resumes without a gap or a duplicate: `cargo run --release -p engine --example crash_and_resume -- DIRECTORY`.

use engine::{Engine, Partition, Wait};
use std::collections::VecDeque;
use std::thread;

const RECORDS: u64 = 10_000_000;
const RECORDS_PER_BATCH: u64 = 1000;
const BATCHES_IN_FLIGHT: usize = 16;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args_os().nth(1).ok_or("usage: crash_and_resume DIRECTORY")?;
    let engine = Engine::open(directory).wait()?;
    let topic = engine.topic("numbers", 4).wait()?;

    let partitions = topic.partitions().iter().cloned();
    let writers: Vec<_> = partitions.map(|partition| thread::spawn(move || load(&partition))).collect();
    for writer in writers {
        writer.join().map_err(|_| "a writer panicked")??;
    }
    Ok(engine.close().wait()?)
}

fn load(partition: &Partition) -> engine::Result<()> {
    // A crash leaves a prefix of the submitted batches, so the end offset says where to resume.
    let end = partition.offsets().wait()?.end;
    println!("{partition:?} resumes at {end} of {RECORDS}");

    let mut acks = VecDeque::new();
    for first in (end..RECORDS).step_by(RECORDS_PER_BATCH as usize) {
        let batch: Vec<_> = (first..first + RECORDS_PER_BATCH).map(u64::to_be_bytes).collect();
        acks.push_back(partition.submit(&batch).wait()?);
        if acks.len() == BATCHES_IN_FLIGHT
            && let Some(oldest) = acks.pop_front()
        {
            oldest.wait()?;
        }
    }
    for ack in acks {
        ack.wait()?;
    }
    Ok(())
}
