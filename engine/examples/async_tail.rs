//! One task appends while another tails, here on tokio: `cargo run -p engine --example async_tail -- DIRECTORY`.

use engine::{Engine, Partition};
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args_os().nth(1).ok_or("usage: async_tail DIRECTORY")?;
    let engine = Engine::open(directory).await?;
    let partition = engine.topic("countdown", 1).await?.partition(0)?;

    let end = partition.offsets().await?.end;
    let consumer = tokio::spawn(print_until_liftoff(partition.clone(), end));
    for value in ["three", "two", "one", "liftoff"] {
        tokio::time::sleep(Duration::from_millis(200)).await;
        partition.append(value).await?;
    }

    consumer.await??;
    Ok(engine.close().await?)
}

async fn print_until_liftoff(partition: Partition, offset: u64) -> engine::Result<()> {
    let mut tail = partition.tail(offset);
    while let Some(record) = tail.recv().await? {
        println!("{}: {}", record.offset, String::from_utf8_lossy(&record.value));
        if record.value == b"liftoff" {
            break;
        }
    }
    Ok(())
}
