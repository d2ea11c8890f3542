//! Writes a directory of the library API, which `engine/tests/log/embedded/released.rs` opens. Copy this file to `engine/examples/`
//! of a release, then:
//!
//! ```sh
//! cargo run -p engine --example embedded -- data
//! tar --owner=0 --group=0 --numeric-owner --mtime=@0 -czf COMMIT-embedded.tar.gz data
//! ```

use engine::{Engine, Retention, Wait};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args_os().nth(1).ok_or("usage: embedded DIRECTORY")?;
    let engine = Engine::builder().shards(2).open(&directory).wait()?;
    engine.topic("empty", 1).wait()?;

    // Retention has deleted the first segments of this topic, and others are sealed.
    let bounded = engine.topic("bounded", 1).wait()?;
    bounded.set_retention(Retention::bytes(256 << 10).or_age(Duration::from_secs(1 << 32))).wait()?;
    let partition = bounded.partition(0)?;
    for offset in 0..100 {
        partition.append(format!("{offset:8000}")).wait()?;
    }
    while partition.offsets().wait()?.start == 0 {
        std::thread::sleep(Duration::from_millis(100));
    }
    println!("bounded has the offsets {:?}", partition.offsets().wait()?);
    engine.close().wait()?;

    // The second run flushes small batches until there is a journal, and ends like a crash.
    let engine = Engine::builder().shards(2).write_buffer_bytes(1 << 20).open(&directory).wait()?;
    let orders = engine.topic("orders", 16).wait()?;
    for offset in 0..100 {
        let mut acks = Vec::new();
        for (index, partition) in orders.partitions().iter().enumerate() {
            acks.push(partition.submit(&[format!("order {index} {offset}")]).wait()?);
        }
        acks.into_iter().try_for_each(|ack| ack.wait().map(drop))?;
    }
    std::process::exit(0)
}
