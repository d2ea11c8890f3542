//! Appends a record and prints all that are stored. Run it twice: `cargo run -p engine --example quickstart -- DIRECTORY`.

use engine::{Engine, Retention, Start, Wait};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args_os().nth(1).ok_or("usage: quickstart DIRECTORY")?;
    let engine = Engine::open(directory).wait()?;
    let topic = engine.topic("greetings", 1).wait()?;
    topic.set_retention(Retention::bytes(1 << 30)).wait()?;

    let partition = topic.partition(0)?;
    partition.append(format!("hello from process {}", std::process::id())).wait()?;
    for record in partition.read(Start::Earliest) {
        let record = record?;
        println!("{}: {}", record.offset, String::from_utf8_lossy(&record.value));
    }
    Ok(engine.close().wait()?)
}
