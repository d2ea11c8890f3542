//! Command line of the rigs: see `--help`.

use clap::{Args, Parser, Subcommand, ValueEnum};
use rigs::disk::FileSystem;
use rigs::node::{NodeOptions, find_binary};
use rigs::run::{RunOptions, run};
use rigs::summary::Summary;
use rigs::trial::{Fault, TrialOptions, missing};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Real fault injection: kills `ringlog` or cuts its disk's power under load, restarts it, and reads everything back.
///
/// The binary is the one beside this program, or the one that RINGLOG_BIN names. Exits with 0 if there was no
/// violation, and with 77 if this machine cannot inject the fault.
#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Cmd,
}

#[derive(Subcommand)]
enum Cmd {
    /// SIGKILL under load, during startup and during clean shutdown.
    Kill(Options),
    /// Power cuts on a file system of the rig's own on a loop device; needs root.
    Powercut {
        /// Which file system.
        #[arg(long, value_enum)]
        fs: Fs,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Args)]
struct Options {
    /// How many faults.
    #[arg(long, default_value_t = 20)]
    times: u64,
    /// Determines fault timing, sizes and drivers; random by default.
    #[arg(long)]
    seed: Option<u64>,
    /// When the node acknowledges.
    #[arg(long, value_enum, default_value_t = Durability::Fsync)]
    durability: Durability,
    /// The I/O driver; by default, each start picks one at random.
    #[arg(long, value_enum)]
    io: Option<Driver>,
    /// Where log directories and loop device images are created.
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// The time limit of the run.
    #[arg(long, value_name = "MINUTES", default_value_t = 60)]
    minutes: u64,
    /// A bug to plant in the node, which must have been built with `--cfg planted`.
    #[arg(long, value_name = "NAME")]
    planted: Option<String>,
    /// Succeed only if acknowledged records are lost, and stop at the first loss.
    #[arg(long)]
    expect_loss: bool,
    /// Copy the data here after a violation.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

#[derive(Clone, Copy, ValueEnum)]
enum Fs {
    Ext4,
    Xfs,
}

#[derive(Clone, Copy, ValueEnum)]
enum Durability {
    Fsync,
    Interval,
    None,
}

#[derive(Clone, Copy, ValueEnum)]
enum Driver {
    Uring,
    Posix,
    TokioUring,
    Glommio,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

/// The exit code that test runners read as a skipped test.
const SKIPPED: u8 = 77;

fn main() -> ExitCode {
    let (fault, options) = match Cli::parse().command {
        Cmd::Kill(options) => (Fault::Kill, options),
        Cmd::Powercut { fs: Fs::Ext4, options } => (Fault::PowerCut(FileSystem::Ext4), options),
        Cmd::Powercut { fs: Fs::Xfs, options } => (Fault::PowerCut(FileSystem::Xfs), options),
    };
    if let Some(reason) = missing(fault, &options.dir) {
        eprintln!("rigs: cannot run here: {reason}");
        return ExitCode::from(SKIPPED);
    }
    match execute(fault, options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("rigs: {reason}");
            ExitCode::FAILURE
        }
    }
}

fn execute(fault: Fault, options: Options) -> Result<(), String> {
    let (expects_loss, output) = (options.expect_loss, options.output);
    let may_lose = matches!(fault, Fault::PowerCut(_)) && !matches!(options.durability, Durability::Fsync);
    let options = run_options(fault, options)?;
    eprintln!("rigs: seed {}, binary {}", options.seed, options.trial.node.binary.display());
    let summary = run(&options, |line| eprintln!("rigs: {line}")).map_err(|error| error.to_string())?;
    match output {
        Output::Text => println!("{summary}"),
        Output::Json => println!("{}", summary.json()),
    }
    verdict(&summary, expects_loss, may_lose)
}

fn run_options(fault: Fault, options: Options) -> Result<RunOptions, String> {
    let durability = match options.durability {
        Durability::Fsync => "fsync",
        Durability::Interval => "interval",
        Durability::None => "none",
    };
    let io = options.io.map(|io| match io {
        Driver::Uring => "uring",
        Driver::Posix => "posix",
        Driver::TokioUring => "tokio-uring",
        Driver::Glommio => "glommio",
    });
    let binary = find_binary().ok_or("no binary `ringlog` beside this program; build it with `cargo build -p node`")?;
    let node = NodeOptions { binary, durability: durability.into(), io: "auto", shards: 1, planted: options.planted };
    Ok(RunOptions {
        trial: TrialOptions { fault, dir: options.dir, node, io, keep: options.keep },
        times: options.times,
        seed: options.seed.unwrap_or_else(|| u64::from(std::process::id()) ^ since_epoch_ns()),
        time_max: Duration::from_secs(options.minutes * 60),
        until_loss: options.expect_loss,
    })
}

fn since_epoch_ns() -> u64 {
    std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_nanos() as u64)
}

/// A power cut may lose records that were acknowledged without a flush, but must not duplicate, reorder or invent any.
fn verdict(summary: &Summary, expects_loss: bool, may_lose: bool) -> Result<(), String> {
    if expects_loss {
        let missed = || format!("{} faults, and no loss was found where one was planted", summary.faults);
        return if summary.lost > 0 { Ok(()) } else { Err(missed()) };
    }
    let is_consistent = summary.duplicated + summary.reordered + summary.phantom == 0;
    if summary.is_clean() || (may_lose && is_consistent) {
        Ok(())
    } else {
        Err("a guarantee was violated, see above".into())
    }
}
