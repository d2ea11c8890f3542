//! The results file: one JSON line per completed pair, so that an interrupted comparison can resume.
//!
//! Each pair belongs to a session, which identifies the binary and settings. Lines of other sessions are kept.

use crate::estimate::Estimate;
use crate::goal::{Measured, Metric};
use crate::scenario::Scenario;
use serde_json::{Value, json};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A pair is noisy if CPU steal exceeded this fraction in any of its runs.
pub const STEAL_MAX: f64 = 0.01;

/// One run of each contender, back to back.
#[derive(Clone, Debug, PartialEq)]
pub struct Pair {
    /// The scenario's name.
    pub scenario: String,
    /// Which repetition.
    pub round: usize,
    /// fio's throughput just before the pair.
    pub fio_mb_per_s: Option<f64>,
    /// Contender's id and figures, in the order in which they were measured.
    pub runs: Vec<(String, Value)>,
    /// The time and environment of the measurement.
    pub facts: Value,
}

impl Pair {
    /// A contender's figures.
    pub fn of(&self, id: &str) -> Option<&Value> {
        self.runs.iter().find(|(who, _)| who == id).map(|(_, figures)| figures)
    }

    /// One figure.
    pub fn figure(&self, id: &str, metric: &str) -> Option<f64> {
        self.of(id)?[metric].as_f64()
    }

    /// Whether CPU steal stayed within [`STEAL_MAX`] in all its runs.
    pub fn is_quiet(&self) -> bool {
        self.runs.iter().all(|(_, f)| f["steal"].as_f64().unwrap_or(0.0) <= STEAL_MAX)
    }

    fn to_json(&self, session: &str) -> Value {
        let runs: Vec<Value> = self.runs.iter().map(|(who, figures)| json!({"who": who, "figures": figures})).collect();
        json!({"session": session, "scenario": self.scenario, "round": self.round,
            "fio_mb_per_s": self.fio_mb_per_s, "runs": runs, "facts": self.facts})
    }

    fn from_json(mut v: Value) -> Option<Pair> {
        let runs = v["runs"].as_array_mut()?.iter_mut();
        let runs = runs.map(|r| Some((r["who"].as_str()?.to_owned(), r["figures"].take())));
        Some(Pair {
            runs: runs.collect::<Option<_>>()?,
            scenario: v["scenario"].as_str()?.to_owned(),
            round: usize::try_from(v["round"].as_u64()?).ok()?,
            fio_mb_per_s: v["fio_mb_per_s"].as_f64(),
            facts: v["facts"].take(),
        })
    }
}

/// The results file, and this session's pairs in it.
#[derive(Debug)]
pub struct Results {
    path: PathBuf,
    session: String,
    /// In the order in which they were measured.
    pub pairs: Vec<Pair>,
    /// The number of lines from other sessions.
    pub foreign: usize,
}

impl Results {
    /// Loads the file, skipping a line that a killed run left truncated. `fresh` discards this session's pairs.
    pub fn open(path: &Path, session: &str, fresh: bool) -> io::Result<Results> {
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error),
        };
        let of_session = |v: &Value| v["session"].as_str() == Some(session);
        let lines: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let (mine, others): (Vec<Value>, Vec<Value>) = lines.into_iter().partition(of_session);
        let mine = if fresh { Vec::new() } else { mine };
        let foreign = others.len();
        if let Some(dir) = path.parent() {
            fs::create_dir_all(dir)?;
        }
        // Rewrite the file, so that the next line is not appended to a truncated one.
        let kept: String = others.iter().chain(&mine).map(|v| format!("{v}\n")).collect();
        let beside = path.with_extension("tmp");
        fs::write(&beside, kept)?;
        fs::rename(&beside, path)?;
        let pairs = mine.into_iter().filter_map(Pair::from_json).collect();
        Ok(Results { path: path.to_owned(), session: session.to_owned(), pairs, foreign })
    }

    /// Whether the pair exists, with a run for each of `ids`.
    pub fn has(&self, scenario: &str, round: usize, ids: &[&str]) -> bool {
        let complete = |p: &Pair| ids.iter().all(|id| p.of(id).is_some());
        self.pairs.iter().any(|p| p.scenario == scenario && p.round == round && complete(p))
    }

    /// Appends a pair to the file, and then adds it in memory.
    pub fn add(&mut self, pair: Pair) -> io::Result<()> {
        let mut file = fs::OpenOptions::new().append(true).create(true).open(&self.path)?;
        file.write_all(format!("{}\n", pair.to_json(&self.session)).as_bytes())?;
        self.pairs.retain(|p| p.scenario != pair.scenario || p.round != pair.round);
        self.pairs.push(pair);
        Ok(())
    }

    /// A scenario's pairs by round.
    pub fn of(&self, scenario: &str) -> Vec<&Pair> {
        let mut found: Vec<&Pair> = self.pairs.iter().filter(|p| p.scenario == scenario).collect();
        found.sort_by_key(|p| p.round);
        found
    }

    /// The newest session of a file.
    pub fn newest_session(path: &Path) -> io::Result<Option<String>> {
        let text = fs::read_to_string(path)?;
        let last = text.lines().rev().find_map(|line| serde_json::from_str::<Value>(line).ok());
        Ok(last.and_then(|v| v["session"].as_str().map(str::to_owned)))
    }
}

/// The pairs whose ratios count: the quiet ones, or, where none was quiet, all of them.
pub fn usable<'a>(pairs: &[&'a Pair]) -> Vec<&'a Pair> {
    let quiet: Vec<&Pair> = pairs.iter().copied().filter(|p| p.is_quiet()).collect();
    if quiet.is_empty() { pairs.to_vec() } else { quiet }
}

/// One contender's metric over pairs.
pub fn estimate(pairs: &[&Pair], id: &str, metric: &str) -> Option<Estimate> {
    Estimate::of(&pairs.iter().filter_map(|p| p.figure(id, metric)).collect::<Vec<_>>())
}

/// What a goal on `metric` is judged by.
pub fn measured(scenario: &Scenario, pairs: &[&Pair], metric: Metric) -> Measured {
    let (ours, key) = (scenario.ours.id(), metric.key);
    let ratio = |p: &&Pair| Some(p.figure(ours, key)? / p.figure(scenario.rival?.id(), key)?);
    let of_disk = |p: &&Pair| Some(p.figure(ours, key)? / p.fio_mb_per_s?);
    let more = |p: &&Pair| Some(p.figure(ours, key)? - p.figure(scenario.rival?.id(), key)?);
    Measured {
        more: Estimate::of(&pairs.iter().filter_map(more).collect::<Vec<_>>()),
        ours: estimate(pairs, ours, key),
        ratio: Estimate::of(&pairs.iter().filter_map(ratio).collect::<Vec<_>>()),
        of_disk: Estimate::of(&pairs.iter().filter_map(of_disk).collect::<Vec<_>>()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(round: usize, ours: f64, theirs: f64, steal: f64) -> Pair {
        let figures = |mb: f64| json!({"mb_per_s": mb, "steal": steal});
        Pair {
            scenario: "16k-4p".into(),
            round,
            fio_mb_per_s: Some(2_000.0),
            runs: vec![("ringlog".into(), figures(ours)), ("kafka".into(), figures(theirs))],
            facts: json!({"commit": "abc"}),
        }
    }

    #[test]
    fn a_session_resumes_after_its_last_complete_pair() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep/results.jsonl");
        let mut results = Results::open(&path, "a", false).unwrap();
        results.add(pair(0, 800.0, 200.0, 0.0)).unwrap();
        results.add(pair(1, 900.0, 200.0, 0.0)).unwrap();
        // Simulate a crash while the third pair is written.
        let whole = fs::read_to_string(&path).unwrap();
        fs::write(&path, whole.clone() + &whole[..40]).unwrap();

        let mut again = Results::open(&path, "a", false).unwrap();
        assert_eq!(again.pairs, results.pairs);
        assert!(again.has("16k-4p", 1, &["ringlog", "kafka"]) && !again.has("16k-4p", 2, &["ringlog", "kafka"]));
        assert!(!again.has("16k-4p", 1, &["ringlog", "kafka", "nats"]), "a peer that was added is measured");
        again.add(pair(2, 850.0, 200.0, 0.0)).unwrap();
        assert_eq!(Results::open(&path, "a", false).unwrap().of("16k-4p").len(), 3);
    }

    #[test]
    fn sessions_do_not_mix_and_a_fresh_one_forgets_its_own_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("results.jsonl");
        Results::open(&path, "a", false).unwrap().add(pair(0, 800.0, 200.0, 0.0)).unwrap();
        let mut b = Results::open(&path, "b", false).unwrap();
        assert_eq!((b.pairs.len(), b.foreign), (0, 1));
        b.add(pair(0, 1.0, 1.0, 0.0)).unwrap();
        assert_eq!(Results::newest_session(&path).unwrap().as_deref(), Some("b"));
        let fresh = Results::open(&path, "b", true).unwrap();
        assert_eq!((fresh.pairs.len(), fresh.foreign), (0, 1));
        assert_eq!(Results::open(&path, "a", false).unwrap().pairs.len(), 1);
    }

    #[test]
    fn ratios_are_taken_pair_by_pair_and_noisy_pairs_left_out() {
        let all = [pair(0, 800.0, 200.0, 0.0), pair(1, 300.0, 100.0, 0.0), pair(2, 10.0, 100.0, 0.2)];
        let pairs = usable(&all.iter().collect::<Vec<_>>());
        assert_eq!(pairs.len(), 2);
        let scenario = crate::scenario::table::all().into_iter().find(|s| s.name == "16k-4p").unwrap();
        let m = measured(&scenario, &pairs, crate::goal::MB_PER_S);
        assert_eq!(m.ratio.unwrap().median, 3.5, "the median of 4 and 3, not a ratio of medians");
        assert_eq!(m.of_disk.unwrap().high, 0.4);
        let noisy = [pair(0, 1.0, 1.0, 0.5)];
        assert_eq!(usable(&noisy.iter().collect::<Vec<_>>()).len(), 1, "better a noisy pair than none");
    }
}
