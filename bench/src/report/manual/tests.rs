//! The manual must show the stored results, and a new measurement must change only its own figures.

use super::*;
use crate::report::summarize;
use crate::results::{Pair, Results};
use crate::scenario::table;
use serde_json::json;
use tempfile::TempDir;

const PAGE: &str = "performance.md";
const RESULTS: &str = "performance.results.jsonl";
const WORKLOADS_RESULTS: &str = "../bench/WORKLOADS.results.jsonl";
const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

/// A temporary copy of both pages and their results, without the plots. Names are relative to `docs`.
struct Manual(TempDir);

impl Manual {
    fn new() -> Manual {
        let manual = Manual(tempfile::tempdir().unwrap());
        for directory in ["docs", "bench"] {
            fs::create_dir(manual.0.path().join(directory)).unwrap();
        }
        for name in [PAGE, RESULTS, WORKLOADS_PAGE, WORKLOADS_RESULTS] {
            fs::copy(Path::new(DOCS).join(name), manual.path(name)).unwrap();
        }
        manual
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("docs").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn publish(&self, page: &str, records: Vec<Value>) -> Result<String, String> {
        publish(&self.path(page), records).map(|()| self.read(page))
    }
}

fn facts() -> Value {
    json!({"cores": 4, "cpu": "Test CPU", "memory": "8388608 kB", "kernel": "6.1.2", "commit": "abc+", "seconds": 9, "turns": 2})
}

/// The records of a scenario that was run once per `[ours, rival's]`.
fn compared(name: &str, pairs: &[[Value; 2]]) -> Vec<Value> {
    let (directory, scenarios) = (tempfile::tempdir().unwrap(), table::all());
    let scenario = scenarios.iter().find(|scenario| scenario.name == name).unwrap();
    let mut results = Results::open(&directory.path().join("results"), "session", false).unwrap();
    for (round, figures) in pairs.iter().enumerate() {
        let ids = [scenario.ours].into_iter().chain(scenario.rival).map(|it| it.id().to_owned());
        let runs = ids.zip(figures.clone()).collect();
        results.add(Pair { scenario: name.into(), round, fio_mb_per_s: Some(1000.0), runs, facts: facts() }).unwrap();
    }
    comparison::records(&summarize(&scenarios, &results))
}

#[track_caller]
fn assert_contains(text: &str, expected: &[&str]) {
    for part in expected {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[test]
fn the_committed_pages_and_plots_match_the_stored_results() {
    let manual = Manual::new();
    for (directory, page) in [("docs", PAGE), ("bench", "WORKLOADS.md")] {
        manual.publish(&format!("../{directory}/{page}"), Vec::new()).unwrap();
        for entry in fs::read_dir(manual.0.path().join(directory)).unwrap() {
            let name = format!("../{directory}/{}", entry.unwrap().file_name().into_string().unwrap());
            let committed = fs::read_to_string(Path::new(DOCS).join(&name)).unwrap();
            assert!(manual.read(&name) == committed, "{name} is stale: run `bench docs {directory}/{page}`");
        }
    }
}

#[test]
fn a_result_follows_its_section_to_the_other_page() {
    let manual = Manual::new();
    let before = manual.read(PAGE);
    assert_eq!(manual.publish(PAGE, vec![security::record(&facts(), &json!({}), &Value::Null)]), Ok(before));
    assert_contains(&manual.read(WORKLOADS_PAGE), &["4 cores of Test CPU"]);
}

#[test]
fn a_sweep_shows_only_the_rates_that_most_runs_sustained() {
    let manual = Manual::new();
    let low = json!({"mb_per_s": 7, "p99_at_5_us": 1_234});
    let high = json!({"mb_per_s": 12, "p99_at_5_us": 1_234, "p99_at_10_us": 9_000});
    let pairs = [&low, &low, &high].map(|ours| [ours.clone(), high.clone()]);
    let page = manual.publish(PAGE, compared("sweep-1n", &pairs)).unwrap();
    assert_contains(&page, &["| p99 at 5 MB/s, ms | 1.23 | 1.23 |"]);

    // The legend has one more dot for each system.
    let plot = manual.read("performance.sweep-1n.svg");
    assert_eq!(["bar c0", "bar c1"].map(|class| plot.matches(class).count()), [2, 3]);
}

#[test]
fn a_merged_page_is_still_accepted() {
    let manual = Manual::new();
    for name in ["performance-cluster.md", "performance-disk.md", "performance-wan.md"] {
        publish(&manual.path(name), Vec::new()).unwrap();
    }
    assert_contains(&manual.read("performance.latency.svg"), &["<svg"]);
    assert!(manual.publish("performance-typo.md", Vec::new()).is_err());
}

#[test]
fn every_scenario_appears_once_without_goals() {
    let (manual, scenarios) = (Manual::new(), table::all());
    let mut records = Vec::new();
    for scenario in &scenarios {
        let figures = json!({labels::metrics(&scenario.work)[0].key: 7});
        records.extend(compared(&scenario.name, &[[figures.clone(), figures]]));
    }

    manual.write("wan.md", "<!-- figures: bench wan -->\n<!-- end of figures -->\n");
    assert!(manual.publish("wan.md", records.clone()).is_err(), "that page has no section for them");
    let page = manual.publish(PAGE, records).unwrap();
    let workloads = manual.read(WORKLOADS_PAGE);
    for scenario in &scenarios {
        let name = format!("(`{}`) |", scenario.name);
        let shown_on = if page.contains(&name) { &page } else { &workloads };
        assert_eq!(shown_on.matches(&name).count(), 1, "{name}");
    }
    for word in (page + &workloads).split(|c: char| !c.is_alphabetic()) {
        assert!(!["goal", "goals", "met", "missed"].contains(&word), "{word}");
    }
}

#[test]
fn a_new_result_replaces_its_own_rows_and_shows_its_losses_and_setup() {
    let manual = Manual::new();
    let before = manual.read(PAGE);
    let pair = |mb| [json!({"mb_per_s": mb, "p99_us": 7770, "steal": 0.2}), json!({"mb_per_s": 100, "p99_us": 3330})];
    let after = manual.publish(PAGE, compared("16k-one", &[pair(200), pair(400)])).unwrap();

    assert_contains(
        &after,
        &[
            "(`16k-one`, 2 runs) | Throughput, MB/s | 300 | 100 | 3 [2, 4] |",
            "| p99 latency, ms | 7.77 | **3.33** |",
            "| Fraction of fio | 0.3 | – |",
            "`16k-one`: 4 cores of Test CPU, 8 GiB, Linux 6.1; commit abc with local changes; 9 s per run.",
            "CPU steal exceeded 1%",
        ],
    );
    assert_eq!(after.matches("(`16k-one`").count(), 1);
    assert_contains(&after, &Vec::from_iter(before.lines().filter(|line| line.contains("(`1m-1`"))));
    assert_contains(&manual.read("performance.latency.svg"), &[">7.77<", ">3.33<"]);
}

#[test]
fn a_cold_jvm_is_stored_but_not_compared_with() {
    let manual = Manual::new();
    let pair = [json!({"mb_per_s": 200}), json!({"mb_per_s": 123.5, "warm_up_limit_s": 30})];
    let page = manual.publish(PAGE, compared("16k-one", &[pair])).unwrap();

    assert_contains(&page, &["(`16k-one`) | Throughput, MB/s | 200 | – | – |"]);
    assert!(page.lines().any(|line| line.contains("`16k-one`") && line.contains("Kafka is left out")));
    assert!(!manual.read("performance.throughput.svg").contains("Produce 16 KB, 1 connection"));
    assert_contains(&manual.read(RESULTS), &[r#""mb_per_s":123.5"#]);
}

#[test]
fn a_disk_read_has_a_throughput_only_up_to_that_of_fio() {
    let shown = |of_fio: f64| {
        let figures = json!({"ringlog": {"mb_per_s": 9, "of_fio": of_fio}, "kafka": {"mb_per_s": 8}});
        published(&[json!({"name": "cold-one", "figures": figures})])[0]["figures"].to_string().contains("mb_per_s")
    };
    assert_eq!([0.9, 1.1].map(shown), [true, false]);
}

#[test]
fn a_version_is_shown_in_place_of_its_commit() {
    let mut facts = facts();
    facts["version"] = "9.8.7".into();
    let manual = Manual::new();
    let page = manual.publish(WORKLOADS_PAGE, vec![security::record(&facts, &json!({}), &Value::Null)]).unwrap();

    assert_contains(&page, &["Linux 6.1; version 9.8.7; medians of 2 rounds"]);
    assert_contains(&manual.read(WORKLOADS_RESULTS), &["version 9.8.7, commit abc"]);
}

#[test]
fn a_page_with_only_the_general_marker_gets_all_single_broker_results() {
    let manual = Manual::new();
    manual.write("own.md", "Before.\n<!-- figures: bench -->\nold\n<!-- end of figures -->\nAfter.\n");
    let records = compared("commits", &[[json!({"requests_per_s": 2}), json!({"requests_per_s": 1})]]);
    let page = manual.publish("own.md", records.clone()).unwrap();

    assert!(page.starts_with("Before.\n<!-- figures: bench -->\n| Workload") && page.ends_with("-->\nAfter.\n"));
    assert!(page.contains("`commits`") && !page.contains("old"));
    assert_eq!(manual.publish("own.md", records), Ok(page));
}

#[test]
fn security_results_are_converted_to_the_units_of_the_table() {
    let figures = json!({"p99_us": [500, 1500], "rules": [0.75, 0.25]});
    let page = Manual::new().publish(WORKLOADS_PAGE, vec![security::record(&facts(), &figures, &Value::Null)]).unwrap();
    assert_contains(&page, &["half load, TLS, ms | 1.5 | – |", "ACLs, % | 50 [25, 75] | – |", "medians of 2 rounds"]);
}

#[test]
fn the_latest_wan_result_replaces_its_cell() {
    let result = |goodput| json!({"contender": "quic", "kind": "line", "loss": 0.0, "burst": 1.0, "full": {"goodput": goodput}, "facts": facts()});
    let page = Manual::new().publish(PAGE, wan::records(&[result(0.1), result(0.2)])).unwrap();
    assert_contains(&page, &["| QUIC | 20.0 |", "`quic, 0% loss`: 4 cores of Test CPU"]);
    assert_eq!(page.matches("`quic, 0% loss`").count(), 1);
}

#[test]
fn bad_input_is_reported_and_leaves_the_page_unchanged() {
    let check = |file: &str, edit: fn(String) -> String, expected: &str| {
        let manual = Manual::new();
        manual.write(file, &edit(manual.read(file)));
        let before = manual.read(WORKLOADS_PAGE);
        let record = security::record(&facts(), &Value::Null, &Value::Null);
        assert_contains(&manual.publish(WORKLOADS_PAGE, vec![record]).unwrap_err(), &[expected]);
        assert_eq!(manual.read(WORKLOADS_PAGE), before);
    };
    check(WORKLOADS_PAGE, |text| text.replace("figures: bench security", ""), "bench security");
    check(WORKLOADS_PAGE, |text| text.replacen("<!-- end of figures -->", "", 1), "end of figures");
    check(WORKLOADS_RESULTS, |text| text.replacen('{', "", 1), "record 1");
    check(WORKLOADS_RESULTS, |text| text.replace("16k-one", "other"), "unknown scenario 'other'");
    assert!(into_page("# Performance\n", &[]).is_err());
}

#[test]
fn a_noisy_pair_is_left_out_only_if_five_others_remain() {
    let pair = |n| [json!({"mb_per_s": 1, "steal": if n == 0 { 0.2 } else { 0.0 }}), json!({"mb_per_s": 1})];
    for pairs in [5, 6] {
        assert_eq!(compared("16k-one", &Vec::from_iter((0..pairs).map(pair)))[0]["runs"], 5);
    }
}
