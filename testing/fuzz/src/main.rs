//! The runner for stable Rust. `cargo xtask fuzz` builds it with the compiler's coverage counters.
//!
//! `fuzz TARGET|all|list [--seconds N] [--executions N] [--mutations N] [--seed N] [--slower N] [--input FILE]`.
//! With `--mutations`, each target gets a fixed number of inputs and none is timed. With `--executions`, the targets
//! run round-robin for that many inputs in total. Otherwise each runs for `--seconds`. `--slower N` multiplies the time
//! limit of each input by N, for unoptimized builds and busy machines.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use fuzz::campaign::{Campaign, counters, long_run};
use fuzz::check::check;
use fuzz::coverage::Coverage;
use fuzz::meter::Meter;
use fuzz::{TARGETS, Target};

#[global_allocator]
static METER: Meter = Meter;

struct Options {
    targets: Vec<&'static Target>,
    time: Duration,
    executions: Option<u64>,
    mutations: Option<u64>,
    seed: u64,
    slower: u32,
    input: Option<PathBuf>,
}

fn main() -> ExitCode {
    let options = match options(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(message) => {
            eprintln!(
                "{message}\nusage: fuzz TARGET|all|list [--seconds N] [--executions N] [--mutations N] [--seed N] [--slower N] [--input FILE]"
            );
            return ExitCode::from(2);
        }
    };
    match run(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(finding) => {
            eprintln!("{finding}");
            ExitCode::FAILURE
        }
    }
}

fn options(mut args: impl Iterator<Item = String>) -> Result<Options, String> {
    let name = args.next().ok_or("which target?")?;
    let targets: Vec<_> = match name.as_str() {
        "list" => {
            TARGETS.iter().for_each(|target| println!("{}", target.name));
            vec![]
        }
        "all" => TARGETS.iter().collect(),
        name => vec![TARGETS.iter().find(|target| target.name == name).ok_or(format!("no target {name}"))?],
    };
    let mut options = Options {
        targets,
        time: Duration::from_secs(10),
        executions: None,
        mutations: None,
        seed: 1,
        slower: 1,
        input: None,
    };
    while let Some(option) = args.next() {
        let value = args.next().ok_or(format!("{option} needs a value"))?;
        let number = || value.parse::<u64>().map_err(|error| format!("{option} {value}: {error}"));
        match option.as_str() {
            "--seconds" => options.time = Duration::from_secs(number()?),
            "--executions" => options.executions = Some(number()?),
            "--mutations" => options.mutations = Some(number()?),
            "--seed" => options.seed = number()?,
            "--slower" => options.slower = number()?.try_into().map_err(|_| format!("{option} {value}: too large"))?,
            "--input" => options.input = Some(value.into()),
            _ => return Err(format!("no option {option}")),
        }
    }
    Ok(options)
}

fn run(options: &Options) -> Result<(), String> {
    if let Some(path) = &options.input {
        let input = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        return options.targets.iter().try_for_each(|target| {
            let cost = check(target, &input, &mut Coverage::default(), Duration::ZERO, options.slower);
            cost.map(|cost| println!("{}: passes: {cost:?}", target.name))
        });
    }
    if let Some(executions) = options.executions {
        return long_run(&options.targets, options.seed, options.slower, executions);
    }
    if options.targets.is_empty() {
        return Ok(());
    }
    println!("seed {}, {}", options.seed, counters());
    for target in &options.targets {
        let campaign = if let Some(inputs) = options.mutations {
            Campaign::run_fixed(target, options.seed, inputs)?
        } else {
            let mut campaign = Campaign::begin(target, options.seed, options.slower)?;
            campaign.run_for(options.time, u64::MAX)?;
            campaign
        };
        println!("{}", campaign.summary());
    }
    Ok(())
}
