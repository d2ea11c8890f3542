//! The `sim` command. It runs seeds and prints their statistics, and for a violation the seed that reproduces it.

use clap::error::ErrorKind;
use clap::{ArgGroup, CommandFactory, Parser};
use sim::campaign::{Campaign, CampaignStats, Level, campaign, command, minimize, run, run_guarded};
use sim::planted::{self, PLANTED};
use sim::{Feature, Links, Plan, logs, print_events, reach, simulate};
use std::num::NonZero;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tracing::subscriber::NoSubscriber;

/// A run makes many small allocations, as a real node does.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates Ringlog with its clients on disks, networks and clocks that misbehave. Without --minutes or --seeds it
/// runs one seed, on a single node twice.
#[derive(Parser)]
#[command(group(ArgGroup::new("campaign").args(["minutes", "seeds"]).multiple(true)))]
struct Options {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs consecutive seeds for this many minutes, on all cores.
    #[arg(long)]
    minutes: Option<f64>,
    /// Runs this many seeds, on all cores. Only --minutes ends the campaign earlier.
    #[arg(long)]
    seeds: Option<u64>,
    /// Threads for a campaign and --planted; one per core by default.
    #[arg(long)]
    threads: Option<usize>,
    /// Runs each seed of a campaign twice and compares.
    #[arg(long)]
    twice: bool,
    /// Simulates only one shard's logs instead of the whole node (for one seed).
    #[arg(long)]
    logs: bool,
    /// A cluster of several nodes instead of one node.
    #[arg(long, conflicts_with = "logs")]
    nodes: bool,
    /// Runs only the seeds with this many nodes: 3 or 5.
    #[arg(long, value_name = "NODES", requires_all = ["nodes", "campaign"])]
    size: Option<usize>,
    /// Corrupts the traffic between nodes; only a panic or a busy loop is a failure.
    #[arg(long, requires = "nodes")]
    garbled: bool,
    /// Two clusters, of which one follows the other over a WAN link that fails while both run.
    #[arg(long, requires = "nodes", conflicts_with_all = ["garbled", "size"])]
    regions: bool,
    /// Gives every seed tiered topics and a faulty bucket. Otherwise a quarter of the seeds from 5000000 on have them.
    #[arg(long, conflicts_with_all = ["logs", "garbled", "regions"])]
    tiered: bool,
    /// Gives every seed three zones that replicate through the bucket, and a shorter run. Otherwise a quarter of the seeds
    /// from 7000000 on have zones.
    #[arg(long, requires = "nodes", conflicts_with_all = ["garbled", "regions", "tiered"])]
    zones: bool,
    /// Replaces the seed's features, e.g. --only kill,reassignments.
    #[arg(long, value_delimiter = ',', value_name = "FEATURE", conflicts_with = "campaign")]
    only: Vec<Feature>,
    /// Overrides the transport between the nodes of a --nodes seed.
    #[arg(long, requires = "nodes", conflicts_with = "campaign")]
    links: Option<Links>,
    /// Writes what a campaign ran as lines of seed and trace hash. Two such files are equal when a change kept
    /// behaviour.
    #[arg(long, value_name = "FILE", requires = "campaign")]
    traces: Option<PathBuf>,
    /// Adds features to the seed, e.g. --with quic,bad-datagrams.
    #[arg(long, value_delimiter = ',', value_name = "FEATURE", conflicts_with = "campaign")]
    with: Vec<Feature>,
    /// Removes features from the seed, e.g. --without kill,slow-disk.
    #[arg(long, value_delimiter = ',', value_name = "FEATURE")]
    without: Vec<Feature>,
    /// Virtual seconds until the faults stop.
    #[arg(long)]
    seconds: Option<u64>,
    /// The size of the workload, in clients.
    #[arg(long)]
    clients: Option<usize>,
    /// Shards of each node.
    #[arg(long)]
    shards: Option<usize>,
    /// Prints the faults and the nodes' logs.
    #[arg(long)]
    trace: bool,
    /// Minimizes a failing seed's plan.
    #[arg(long)]
    shrink: bool,
    /// Plants each known bug and shows that it is caught; a name, or a part of one, plants only those. Needs a build
    /// with RUSTFLAGS='--cfg planted', see `cargo xtask planted`.
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
    planted: Option<String>,
    /// How long a planted bug may stay hidden, in seconds.
    #[arg(long, default_value_t = 300)]
    patience: u64,
    /// Bounds the hunt for each planted bug by runs instead of time, so that every machine gets the same result. Bugs
    /// that the simulator is known to miss get a tenth of the runs, and do not fail the hunt.
    #[arg(long, requires = "planted", conflicts_with = "patience")]
    runs: Option<u64>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let ok = match &options.planted {
        Some(name) => hunt_planted_bugs(name, &options),
        None if options.minutes.is_some() || options.seeds.is_some() => run_campaign(&options),
        None => run_one_seed(&options),
    };
    if ok { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn threads(options: &Options) -> usize {
    options.threads.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, NonZero::get))
}

fn level(options: &Options) -> Level {
    match options {
        Options { logs: true, .. } => Level::Logs,
        Options { garbled: true, .. } => Level::Garbled,
        Options { regions: true, .. } => Level::Regions,
        Options { zones: true, .. } => Level::Zones,
        Options { tiered: true, nodes: true, .. } => Level::TieredNodes,
        Options { tiered: true, .. } => Level::Tiered,
        Options { nodes: true, .. } => Level::Nodes,
        _ => Level::SingleNode,
    }
}

fn names<'a>(features: impl IntoIterator<Item = &'a Feature>, separator: &str) -> String {
    Vec::from_iter(features.into_iter().map(Feature::to_string)).join(separator)
}

fn run_one_seed(options: &Options) -> bool {
    let Some(mut plan) = level(options).plan(options.seed) else { return run_one_log_seed(options) };
    if !options.only.is_empty() {
        plan.features.retain(|feature| {
            (options.tiered && *feature == Feature::Tiered) || (options.zones && *feature == Feature::Zones)
        });
    }
    plan.features.extend(options.only.iter().chain(&options.with));
    plan.features.retain(|feature| !options.without.contains(feature));
    plan.seconds = options.seconds.unwrap_or(plan.seconds);
    plan.clients = options.clients.unwrap_or(plan.clients);
    plan.shards = options.shards.or(plan.shards);
    plan.links = options.links.unwrap_or(plan.links);
    if let Some(feature) = plan.features.iter().find(|it| !it.applies_to(plan.nodes)) {
        let needs = if options.nodes { "a single node: leave out" } else { "several nodes: add" };
        Options::command().error(ErrorKind::InvalidValue, format!("{feature} needs {needs} --nodes")).exit();
    }

    if let Plan { nodes: 1, seed, seconds, clients, shards: Some(shards), features, .. } = &plan {
        println!("seed {seed}: {seconds} s, {clients} clients, {shards} shards, {}", names(features, " "));
    } else {
        println!("{plan:?}");
    }
    if options.shrink {
        return shrink_and_print(&plan, options);
    } else if options.trace {
        print_events();
    }
    if options.nodes {
        run(&plan).inspect(|done| println!("{done:?}")).inspect_err(|found| println!("{found}")).is_ok()
    } else {
        twice(&plan)
    }
}

/// Runs a plan twice and compares the traces, because a failure is useful only if its seed reproduces it.
fn twice(plan: &Plan) -> bool {
    let began = Instant::now();
    let Ok(once) = simulate(plan, &mut |_| ()).inspect_err(|finding| println!("{finding}")) else { return false };
    let real = began.elapsed();

    let again = tracing::subscriber::with_default(NoSubscriber::new(), || run_guarded(plan));
    let is_same = again.as_ref().is_ok_and(|again| again.trace == once.trace);
    if is_same {
        println!("{once:#?}\n{:.0} x real time", once.time.as_secs_f64() / real.as_secs_f64());
    } else {
        println!("the second run differs: trace {:016x}, then {again:?}", once.trace);
    }
    is_same
}

fn run_one_log_seed(options: &Options) -> bool {
    let report = |step: &str| {
        if options.trace {
            println!("{step}");
        }
    };
    let outcome = logs::run_drawn(options.seed, logs::STEPS_DEFAULT, report);
    outcome.inspect(|summary| println!("{summary:?}")).inspect_err(|finding| println!("{finding}")).is_ok()
}

fn shrink_and_print(plan: &Plan, options: &Options) -> bool {
    silence_panics();
    let Some((minimal, found)) = minimize(plan, &|line| println!("{line}")) else {
        println!("this seed finds nothing");
        return true;
    };
    let mut again = format!(
        "{} --seconds {} --clients {}",
        command(level(options), minimal.seed),
        minimal.seconds,
        minimal.clients
    );
    again.extend(minimal.shards.map(|shards| format!(" --shards {shards}")));
    again.extend(options.links.map(|links| format!(" --links {links:?}").to_lowercase()));
    let drawn = level(options).plan(minimal.seed).map(|plan| plan.features).unwrap_or_default();
    for (option, features) in [("with", &minimal.features - &drawn), ("without", &drawn - &minimal.features)] {
        again.extend((!features.is_empty()).then(|| format!(" --{option} {}", names(&features, ","))));
    }
    println!("{found}\n  again: {again}");
    false
}

/// Silences the panic hook. A failed assertion is reported as a finding with its seed instead.
fn silence_panics() {
    std::panic::set_hook(Box::new(|_| ()));
}

fn run_campaign(options: &Options) -> bool {
    silence_panics();
    let (began, threads) = (Instant::now(), threads(options));
    let plan = Campaign {
        seeds: options.seed..options.seed.saturating_add(options.seeds.unwrap_or(u64::MAX)),
        time: options.minutes.map_or(Duration::MAX, |minutes| Duration::from_secs_f64(minutes * 60.0)),
        threads,
        twice: options.twice,
        seconds: options.seconds,
        level: (options.nodes || options.tiered).then(|| level(options)),
        size: options.size,
    };
    let tally = campaign(&plan, &|line| eprintln!("{line}"));
    report(&tally, cpu_time().unwrap_or(began.elapsed() * threads as u32));
    let written = options.traces.as_ref().is_none_or(|path| {
        std::fs::write(path, traces(&tally)).inspect_err(|error| eprintln!("{}: {error}", path.display())).is_ok()
    });
    tally.failed.is_empty() && written
}

fn traces(tally: &CampaignStats) -> String {
    tally.traces.iter().map(|(seed, trace)| format!("{seed} {trace:016x}\n")).collect()
}

/// The CPU time of this process. On a shared machine it is less than the elapsed time suggests.
fn cpu_time() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The process name is followed by the state, ten other fields, and the user and system time in units of 10 ms.
    let ticks = stat.rsplit(") ").next()?.split(' ').skip(11).take(2).map(|field| field.parse::<u64>().ok());
    Some(Duration::from_millis(10 * ticks.sum::<Option<u64>>()?))
}

fn report(tally: &CampaignStats, cpu_time_used: Duration) {
    let CampaignStats { runs, sum, logs, failed, .. } = tally;
    let hours = |time: Duration| time.as_secs_f64() / 3600.0;
    println!(
        "{runs} seeds in {:.2} core-hours: {:.2} simulated hours of clusters with {} crashes, {:.1} of logs alone with {}",
        hours(cpu_time_used),
        hours(sum.time),
        sum.crashes,
        hours(logs.time),
        logs.crashes
    );
    let rate = |amount: f64, time: Duration| amount / time.as_secs_f64().max(1e-9);
    println!(
        "clusters: {:.0} x real time a core at {:.0} answers a simulated second ({:.0} answers a second of a core)",
        rate(sum.time.as_secs_f64(), sum.real),
        rate(sum.ops as f64, sum.time),
        rate(sum.ops as f64, sum.real)
    );
    sum.faults.iter().for_each(|(fault, count)| println!("  {count:>8} {fault}"));
    println!("{} of {} marks reached", reach::MARKS.len() - reach::missing().len(), reach::MARKS.len());
    reach::missing().iter().for_each(|mark| println!("  not reached: {mark}"));
    println!("{} violations", failed.len());
}

fn hunt_planted_bugs(name: &str, options: &Options) -> bool {
    if !cfg!(planted) {
        eprintln!("this build has no planted bugs; `cargo xtask planted` makes one that has");
        return false;
    }
    silence_panics();
    if options.trace {
        print_events();
    }
    let bugs: Vec<&'static str> = PLANTED.iter().copied().filter(|bug| bug.contains(name)).collect();
    if bugs.is_empty() {
        eprintln!("no planted bug has {name:?} in its name");
        return false;
    }
    let patience = Duration::from_secs(options.patience);
    let (next, missed, known) = (AtomicUsize::new(0), AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..threads(options) {
            scope.spawn(|| {
                while let Some(bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let is_known = options.runs.is_some() && planted::KNOWN_MISSES.contains(bug);
                    let verdict = match options.runs {
                        Some(runs) => planted::examine_runs(bug, if is_known { runs / 10 } else { runs }),
                        None => planted::examine(bug, patience),
                    };
                    let hours = verdict.simulated.as_secs_f64() / 3600.0;
                    let (runs, real) = (verdict.runs, verdict.real.as_secs_f64());
                    let effort = format!("{runs} runs, {hours:.2} simulated hours, {real:.0} s");
                    match verdict.found {
                        Some(found) => println!("caught  {bug}: {effort}; {found}"),
                        None if is_known => {
                            known.fetch_add(1, Ordering::Relaxed);
                            println!("known miss  {bug}: {effort}");
                        }
                        None => {
                            missed.fetch_add(1, Ordering::Relaxed);
                            println!("MISSED  {bug}: {effort}");
                        }
                    }
                }
            });
        }
    });
    let missed = missed.into_inner();
    println!("{} of {} planted bugs caught", bugs.len() - missed - known.into_inner(), bugs.len());
    missed == 0
}
