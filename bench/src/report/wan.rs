//! The tables and plots of [`wan`](crate::wan)'s results. Of two results with the same name, the later counts.

use super::svg::{Anchor, Scale, Svg};
use super::{figure, number};
use crate::wan::{CONTENDERS, Contender, OUTAGE, PARTITIONS};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::ops::RangeInclusive;

/// The marker after which the tables are inserted into a page.
pub const MARK: &str = "<!-- figures: bench wan -->\n";

/// One for each two contenders, of which the second is dashed. Distinct on light and dark backgrounds, and with colour
/// blindness.
const COLOURS: [&str; CONTENDERS.len() / 2] = ["#2f81f7", "#009e73", "#8c8c8c", "#e0690b"];

/// The rows that follow those of the [`CONTENDERS`].
const OTHER_ROWS: [(&str, &str); 8] = [
    ("tcp", "TCP"),
    ("java-gateway", "Java client, gateway"),
    ("java-bbr", "Java client, TLS, BBR"),
    ("java-cubic", "Java client, TLS, CUBIC"),
    ("quinn", "Plain quinn and tokio"),
    ("replication", "Broker to broker"),
    ("fetch", "Broker to gateway"),
    ("produce", "Gateway to broker"),
];

/// The results.
#[derive(Clone, Copy, Debug)]
pub struct Results<'a>(pub &'a [Value]);

/// A table's column: its heading, the [`case`] of its results, and a JSON pointer into them.
type Column<'a> = (&'a str, &'a str, &'a str);

const GOODPUT: &str = "/full/goodput";
const QUIET_P99: &str = "/full/quiet_lag_ms/1";

/// The unique name of a result, such as `quic, 2% loss`.
pub fn name(result: &Value) -> String {
    format!("{}, {}", result["contender"].as_str().unwrap_or("?"), case(result))
}

fn case(result: &Value) -> String {
    let [busy, reordered, burst, loss, partitions] = parameters(result);
    let loss = figure(loss * 100.0);
    match result["kind"].as_str().unwrap_or("?") {
        "line" if busy >= PARTITIONS as f64 => format!("{} busy partitions", figure(busy)),
        "line" if reordered > 0.0 => format!("{}% reordered", figure(reordered * 100.0)),
        "line" if burst > 1.0 => format!("{loss}% loss in bursts of {burst}"),
        "line" => format!("{loss}% loss"),
        "half" => format!("Half load, {loss}% loss"),
        "mtu" if result["silent"] == true => "MTU of the path, without ICMP".to_owned(),
        "mtu" => "MTU of both hosts".to_owned(),
        "producer" | "consumer" => {
            let role = if result["kind"] == "producer" { "Producer" } else { "Consumer" };
            format!("{role}, {partitions} partition{}", if partitions > 1.0 { "s" } else { "" })
        }
        kind => kind.to_owned(),
    }
}

/// In the order by which columns are sorted.
fn parameters(result: &Value) -> [f64; 5] {
    [("busy", (PARTITIONS - 1) as f64), ("reordered", 0.0), ("burst", 1.0), ("loss", 0.0), ("partitions", 0.0)]
        .map(|(key, default)| result[key].as_f64().unwrap_or(default))
}

/// Formats a number, a bound, `[p50, p99]` or `[median, low, high]`.
fn show(value: &Value, scale: f64) -> String {
    let part = |value| show(value, scale);
    match value.as_array().map(Vec::as_slice) {
        Some([p50, p99]) => format!("{} / {}", part(p50), part(p99)),
        Some([median, low, high]) => format!("{} [{}, {}]", part(median), part(low), part(high)),
        _ if value["below"].is_number() => format!("< {}", part(&value["below"])),
        _ if value["above"].is_number() => format!("> {}", part(&value["above"])),
        _ => number(value.as_f64().unwrap_or(f64::NAN) * scale),
    }
}

/// Goodput is stored as a share of the link's 100 Mbit/s.
fn scale_of(pointer: &str) -> f64 {
    if pointer == GOODPUT { 100.0 } else { 1.0 }
}

impl<'a> Results<'a> {
    fn at(self, contender: &str, wanted: &str, pointer: &str) -> &'a Value {
        let result = self.0.iter().rfind(|result| result["contender"] == contender && case(result) == wanted);
        result.and_then(|result| result.pointer(pointer)).unwrap_or(&Value::Null)
    }

    /// The measured cases of these kinds.
    fn cases(self, kinds: &[&str]) -> Vec<String> {
        let mut cases = Vec::new();
        for kind in kinds {
            let own = self.0.iter().filter(|result| result["kind"] == *kind);
            // The bits of non-negative numbers sort as the numbers do.
            let sorted = BTreeSet::from_iter(own.map(|result| (parameters(result).map(f64::to_bits), case(result))));
            cases.extend(sorted.into_iter().map(|(_, case)| case));
        }
        cases
    }

    fn measured(self) -> impl Iterator<Item = &'static Contender> {
        CONTENDERS
            .iter()
            .filter(move |it| self.0.iter().any(|result| result["contender"] == it.name && result["kind"] == "line"))
    }

    /// `None` if it would have no rows.
    fn table(self, title: &str, columns: &[Column<'_>]) -> Option<String> {
        let mut rows = String::new();
        for (name, label) in CONTENDERS.iter().map(|it| (it.name, it.title)).chain(OTHER_ROWS) {
            let cells = columns.iter().map(|(_, case, pointer)| (self.at(name, case, pointer), scale_of(pointer)));
            if cells.clone().any(|(value, _)| !value.is_null()) {
                let cells: Vec<String> = cells.map(|(value, scale)| show(value, scale)).collect();
                let _ = writeln!(rows, "| {label} | {} |", cells.join(" | "));
            }
        }
        let headings = Vec::from_iter(columns.iter().map(|(heading, ..)| *heading)).join(" | ");
        (!rows.is_empty()).then(|| format!("| {title} | {headings} |\n|---|{}\n{rows}", "--:|".repeat(columns.len())))
    }

    /// All figures, as the manual shows them.
    pub(super) fn tables(self) -> String {
        let by_case = |title, kinds: &[&str], pointer| {
            self.table(title, &Vec::from_iter(self.cases(kinds).iter().map(|case| (&**case, &**case, pointer))))
        };
        let outage = [("Measured", "outage", "/seconds"), ("At link speed", "outage", "/line_seconds")];
        let deaths =
            [("Active controller killed", "death", "/controller_ms"), ("Other node killed", "death", "/other_ms")];
        let cpu = [
            ("MB/s", "cpu", "/mb_per_s"),
            ("Sender CPU, s/GB", "cpu", "/sender_s_per_gb"),
            ("Receiver CPU, s/GB", "cpu", "/receiver_s_per_gb"),
            ("Total CPU, s/GB", "cpu", "/cpu_s_per_gb"),
            ("Ratio to plain quinn", "cpu", "/ratio"),
        ];
        let tables = [
            by_case("Replication goodput, Mbit/s", &["line"], GOODPUT),
            by_case("Lag of the quiet partition, saturated link, p50 / p99, ms", &["line"], "/full/quiet_lag_ms"),
            by_case("Lag of the busy partitions, p50 / p99, ms", &["half"], "/lag_ms"),
            by_case("CPU of both regions, s/GB", &["line"], "/full/cpu_s_per_gb"),
            self.table(&format!("Catch-up after a {} s outage, 1% loss, s", OUTAGE.as_secs()), &outage),
            by_case("Client throughput at 1% loss, Mbit/s", &["producer", "consumer"], "/mbit_per_s"),
            by_case("Longest stall after the MTU shrinks to 1,280, ms", &["mtu"], "/stall_ms"),
            self.table("QUIC transport on loopback", &cpu),
            self.table("Failure detection on loopback, ms", &deaths),
        ];
        Vec::from_iter(tables.into_iter().flatten()).join("\n")
    }

    /// All figures and goals, as Markdown for the terminal.
    pub fn markdown(self) -> String {
        let newest = self.0.last().map_or(&Value::Null, |result| &result["facts"]);
        let text = |key: &str| newest[key].as_str().unwrap_or("?");
        let worst = |key| self.0.iter().filter_map(|result| result["full"][key].as_f64()).fold(0.0, f64::max);
        format!(
            "{} cores of {}; commit {}; one run of {} s per cell. At worst, {:.0}% of a cell's packets were over 1 ms late, the \
             host was {:.0}% busy, and the source delayed a quiet record by {} ms.\n\n{}\n{}",
            newest["cores"],
            text("cpu"),
            text("commit"),
            newest["seconds"],
            100.0 * worst("late_packets"),
            100.0 * worst("host_busy"),
            worst("source_delay_ms"),
            self.tables(),
            self.goals()
        )
    }

    /// A bound counts against QUIC: its own misses the goal, and a rival's is taken as the rival's figure.
    fn goals(self) -> String {
        let mut out = "| Goal for QUIC | Measured | |\n|---|--:|---|\n".to_owned();
        let mut goal = |title: String, ours: &Value, unit: Option<f64>, range: RangeInclusive<f64>| {
            if let Some(unit) = unit.filter(|_| !ours.is_null()) {
                let is_met = ours.as_f64().is_some_and(|value| range.contains(&(value / unit)));
                let verdict = if is_met { "met" } else { "**missed**" };
                let _ = writeln!(out, "| {title} | {} | {verdict} |", show(ours, unit.recip()));
            }
        };
        let best = |rivals: &[&str], case: &str, pointer| {
            let values = rivals.iter().map(|rival| self.at(rival, case, pointer));
            values.filter_map(|value| value.as_f64().or(value["below"].as_f64())).reduce(f64::max)
        };

        for case in &self.cases(&["line"]) {
            let (ours, rival) = (self.at("quic", case, GOODPUT), best(&["tcp-bbr", "tcp-bbr-9"], case, GOODPUT));
            goal(format!("{case}: 0.9 × the best goodput with BBR"), ours, rival, 0.9..=f64::MAX);
            goal(format!("{case}: quiet p99 within 1 s"), self.at("quic", case, QUIET_P99), Some(1e3), 0.0..=1.0);
        }
        for case in &self.cases(&["mtu"]) {
            for name in ["quic", "java-gateway"] {
                let stall_ms = self.at(name, case, "/stall_ms");
                goal(format!("{name}, {case}: stall within 1 s"), stall_ms, Some(1e3), 0.0..=1.0);
            }
        }
        for case in &self.cases(&["producer", "consumer"]) {
            let (ours, rival) =
                (self.at("java-gateway", case, "/mbit_per_s"), best(&["java-cubic"], case, "/mbit_per_s"));
            goal(format!("{case}: 5 × TLS with CUBIC"), ours, rival, 5.0..=f64::MAX);
        }
        for (name, label) in OTHER_ROWS {
            let ratio = self.at(name, "cpu", "/ratio/0");
            goal(format!("{label}: CPU within 1.1 × plain quinn"), ratio, Some(1.0), 0.0..=1.1);
        }
        let [catch_up_s, line_s] = ["/seconds", "/line_seconds"].map(|pointer| self.at("quic", "outage", pointer));
        goal("Catch-up within 1.3 × the time at link speed".to_owned(), catch_up_s, line_s.as_f64(), 0.0..=1.3);
        out
    }

    /// The plots, each with the end of its file's name.
    pub fn plots(self) -> [(&'static str, String); 2] {
        let (bottom, top) = (250.0, 42.0);
        let goodput = self.plot("Goodput, Mbit/s (higher is better)", Scale::linear(0.0, 100.0, bottom, top), GOODPUT);
        let title = "p99 lag of a quiet partition on a saturated link, ms (log scale, lower is better)";
        let lag = self.plot(title, Scale::log(50.0, 100_000.0, bottom, top), QUIET_P99);
        [("goodput", goodput), ("lag", lag)]
    }

    /// Figures that are only bounds are left out.
    fn plot(self, title: &str, scale: Scale, pointer: &str) -> String {
        let losses: Vec<_> = self.cases(&["line"]).into_iter().filter(|case| case.ends_with("% loss")).collect();
        let last = losses.len().max(2) - 1;
        let (mut svg, x) = (Svg::new(760.0, 280.0, title), |at: usize| 72.0 + 363.0 * at as f64 / last as f64);
        svg.text("title", (14.0, 23.0), Anchor::Start, title);
        for tick in scale.ticks() {
            svg.line("grid", (x(0), scale.at(tick)), (x(last), scale.at(tick)));
            svg.text("tick", (x(0) - 8.0, scale.at(tick) + 4.0), Anchor::End, &figure(tick));
        }
        for (at, loss) in losses.iter().enumerate() {
            svg.text("tick", (x(at), 270.0), Anchor::Middle, loss);
        }
        let mut style = "polyline{fill:none;stroke-width:2}".to_owned();
        for (index, contender) in self.measured().enumerate() {
            let (class, y) = (format!("c{index}"), 52.0 + 24.0 * index as f64);
            let points = losses.iter().enumerate().filter_map(|(at, loss)| {
                Some((x(at), scale.at(self.at(contender.name, loss, pointer).as_f64()? * scale_of(pointer))))
            });
            match points.collect::<Vec<_>>()[..] {
                [(x, y)] => svg.polyline(&class, &[(x - 8.0, y), (x + 8.0, y)]),
                ref points => svg.polyline(&class, points),
            }
            svg.polyline(&class, &[(455.0, y), (475.0, y)]);
            svg.text("", (482.0, y + 4.0), Anchor::Start, contender.title);
            let dashes = ["none", "5 3"][index % 2];
            let _ = write!(style, ".{class}{{stroke:{};stroke-dasharray:{dashes}}}", COLOURS[index / 2]);
        }
        svg.into_file(&style)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wan::{Cell, GROUPS};
    use serde_json::json;

    #[test]
    fn the_later_result_counts_and_a_loss_to_the_rival_is_a_miss() {
        let result = |name: &str, goodput: f64| json!({ "contender": name, "kind": "line", "loss": 0.01, "burst": 1.0, "full": { "goodput": goodput } });
        let mut all = vec![result("quic", 0.5), result("tcp-bbr", 0.8), result("quic", 0.8)];
        assert!(Results(&all).markdown().contains("BBR | 1.00 | met |"));
        all.push(result("tcp-bbr-9", 1.0));
        assert!(Results(&all).markdown().contains("BBR | 0.800 | **missed** |"));
    }

    #[test]
    fn a_bound_is_shown_as_one_and_meets_no_goal() {
        let full = json!({ "goodput": { "below": 0.02 }, "quiet_lag_ms": [100, { "above": 500 }] });
        let text = Results(&[json!({ "contender": "quic", "kind": "line", "busy": 48, "full": full })]).markdown();
        for part in
            ["| 48 busy partitions |", "| QUIC | < 2.00 |", "| QUIC | 100 / > 500 |", "| > 0.500 | **missed** |"]
        {
            assert!(text.contains(part), "no {part} in {text}");
        }
    }

    #[test]
    fn every_cell_has_its_own_name() {
        let cells = CONTENDERS.iter().map(|it| it.name).chain(GROUPS).flat_map(Cell::group);
        let names: Vec<String> = cells.map(|cell| name(&cell.key())).collect();
        assert_eq!(BTreeSet::from_iter(&names).len(), names.len());
    }
}
