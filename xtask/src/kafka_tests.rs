//! `cargo xtask kafka-tests`: Apache Kafka's own integration tests against Ringlog processes.
//!
//! This file hands classes to workers and prints the summary. The Java side and the lists are in `testing/kafka-tests`.

mod expected;
mod harness;
mod outcome;
mod release;
mod selection;
mod verdict;
mod worker;

use expected::Expected;
use harness::Harness;
use outcome::Outcome;
use release::Release;
use selection::{Against, Options, Scope, Selection};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use std::{fs, io, thread};
use verdict::Verdict;
use worker::{Launcher, Worker};

const SUITE: &str = "testing/kafka-tests";

/// Downloads the jars of the quick slice into `.cache/` and compiles the harness, unless both are up to date.
pub(crate) fn install(root: &Path) -> Result<(), String> {
    Harness::install(root, Release::Kafka43).map(drop)
}

/// Runs the tests that `args` select against `binary`, and compares the outcomes with the expected failures.
pub(crate) fn run(root: &Path, binary: &Path, args: &[&str]) -> Result<(), String> {
    let options = Options::parse(args)?;
    let suite = root.join(SUITE);
    let classes = read(&suite.join("classes.txt"))?;
    let selections = match &options.scope {
        Scope::All => selection::resolve(&classes, classes.lines()),
        Scope::Quick => selection::resolve(&classes, read(&suite.join("quick.txt"))?.lines()),
        Scope::Named(names) => selection::resolve(&classes, names.iter().copied()),
    }?;

    let mut harnesses = BTreeMap::new();
    for release in selections.iter().map(Selection::release).collect::<BTreeSet<_>>() {
        harnesses.insert(release, Harness::install(root, release)?);
    }
    if options.scope == Scope::All {
        check_candidates(root, &harnesses, &classes)?;
    }
    let (binary, expected, directory) = match options.against {
        Against::Ringlog => {
            let expected = Expected::parse(&read(&suite.join("expected-failures.txt"))?, &classes)?;
            (Some(root.join(binary).canonicalize().map_err(at(binary))?), expected, "ringlog")
        }
        Against::Kafka => (None, Expected::default(), "kafka"),
    };
    let run = Run {
        binary_hash: harness::hash(binary.as_deref())?,
        launcher: Launcher::new(binary),
        harnesses,
        results: root.join("target/kafka-tests").join(directory),
        next: AtomicUsize::new(0),
        selections,
        expected,
        options,
    };
    fs::create_dir_all(&run.results).map_err(at(&run.results))?;

    let verdict = run.all()?;
    println!("\nKafka's tests, {} classes: {verdict}", run.selections.len());
    if verdict.problems.is_empty() {
        return Ok(());
    }
    Err(format!("{}\nkafka-tests failed; logs are in {}", verdict.problems.join("\n"), run.results.display()))
}

/// Verifies that `listed` is what `Candidates.java` derives from the jars, so that no class is dropped unnoticed.
fn check_candidates(root: &Path, harnesses: &BTreeMap<Release, Harness>, listed: &str) -> Result<(), String> {
    let derived = harnesses.values().map(Harness::candidates).collect::<Result<String, String>>()?;
    if derived == listed {
        return Ok(());
    }

    let file = root.join(".cache/kafka-tests/classes.txt");
    fs::write(&file, derived).map_err(at(&file))?;
    Err(format!("{SUITE}/classes.txt does not match the jars; replace it with {}", file.display()))
}

/// What the worker threads share.
struct Run<'a> {
    options: Options<'a>,
    selections: Vec<Selection>,
    /// Index of the first selection that no worker has taken.
    next: AtomicUsize,
    expected: Expected,
    launcher: Launcher,
    results: PathBuf,
    /// For the release of every selection.
    harnesses: BTreeMap<Release, Harness>,
    binary_hash: String,
}

impl Run<'_> {
    fn all(&self) -> Result<Verdict, String> {
        thread::scope(|scope| {
            let threads: Vec<_> = (0..self.options.jobs).map(|slot| scope.spawn(move || self.work(slot))).collect();
            let mut total = Verdict::default();
            for thread in threads {
                total.merge(thread.join().map_err(|_| "a worker thread panicked")??);
            }
            Ok(total)
        })
    }

    /// Takes classes until none is left, and keeps one JVM for as long as it is usable.
    fn work(&self, slot: usize) -> Result<Verdict, String> {
        let mut total = Verdict::default();
        let mut idle: Option<(Release, Worker)> = None;
        while let Some(selection) = self.selections.get(self.next.fetch_add(1, Ordering::Relaxed)) {
            if self.options.resume
                && let Some(verdict) = self.earlier_success(selection)
            {
                println!("{} (resumed): {verdict}", selection.name());
                total.merge(verdict);
                continue;
            }

            let started = Instant::now();
            let release = selection.release();
            // A worker of another release ends here, before its successor takes the slot.
            let reusable = idle.take().and_then(|(other, worker)| (other == release).then_some(worker));
            let worker = reusable.map_or_else(|| self.launcher.spawn(&self.harnesses[&release], slot), Ok)?;
            let log = self.file(selection, "log");
            let (outcomes, worker) =
                worker.run(selection, fs::File::create(&log).map_err(at(&log))?).map_err(at(&log))?;
            idle = worker.map(|worker| (release, worker));

            let lines: Vec<String> = outcomes.iter().map(Outcome::to_string).collect();
            let saved = self.file(selection, "tsv");
            fs::write(&saved, format!("{}\n{}\n", self.header(selection), lines.join("\n"))).map_err(at(&saved))?;

            let verdict = Verdict::of(selection, &outcomes, &self.expected);
            println!("{} ({} s): {verdict}", selection.name(), started.elapsed().as_secs());
            total.merge(verdict);
        }
        Ok(total)
    }

    /// Saved outcomes are judged again, so that an edit of the expected failures needs no new run.
    fn earlier_success(&self, selection: &Selection) -> Option<Verdict> {
        let saved = fs::read_to_string(self.file(selection, "tsv")).ok()?;
        let (_, lines) = saved.split_once('\n').filter(|(header, _)| *header == self.header(selection))?;
        let outcomes: Vec<Outcome> = lines.lines().map(Outcome::parse).collect::<Option<_>>()?;
        Some(Verdict::of(selection, &outcomes, &self.expected)).filter(|verdict| verdict.problems.is_empty())
    }

    /// The first line of a results file. It changes with the harness and with the binary under test.
    fn header(&self, selection: &Selection) -> String {
        format!("{}-{} {selection}", self.harnesses[&selection.release()].hash, self.binary_hash)
    }

    /// A run of single methods does not overwrite the results of the whole class.
    fn file(&self, selection: &Selection, extension: &str) -> PathBuf {
        let part = if selection.methods.is_empty() { "" } else { ".part" };
        self.results.join(format!("{}{part}.{extension}", selection.name()))
    }
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(at(path))
}

/// Adds the path to an I/O error.
fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
