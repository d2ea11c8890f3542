//! The tables and plots of replication over a long line, from the results of [`wan`](crate::wan). Of two about the same, the later counts.

use super::svg::{Anchor, Scale, Svg};
use super::{figure, number};
use crate::wan::{CONTENDERS, Contender, LOSSES, OUTAGE};
use serde_json::Value;
use std::fmt::Write;

/// Behind this line of a page the tables stand.
pub const MARK: &str = "<!-- figures: bench wan -->\n";

/// One for each two contenders, of which the second is dashed. Distinct on light and dark backgrounds, and with colour blindness.
const COLOURS: [&str; CONTENDERS.len() / 2] = ["#2f81f7", "#009e73", "#8c8c8c", "#e0690b"];

/// The results.
#[derive(Clone, Copy, Debug)]
pub struct Results<'a>(pub &'a [Value]);

fn loss_name((loss, burst): (f64, f64)) -> String {
    format!("{} %{}", loss * 100.0, if burst > 1.0 { " in bursts" } else { "" })
}

pub(super) fn goodput(result: &Value) -> Option<f64> {
    result["full"]["goodput"].as_f64().map(|share| share * 100.0)
}

fn quiet_p99(result: &Value) -> Option<f64> {
    result["full"]["quiet_lag_ms"][1].as_f64()
}

/// The quiet partition's lag, as "p50 / p99".
pub(super) fn quiet_lag(result: &Value) -> Option<String> {
    Some(format!("{} / {}", number(result["full"]["quiet_lag_ms"][0].as_f64()?), number(quiet_p99(result)?)))
}

/// The worst lag of the busy partitions, as "p50 / p99".
pub(super) fn busy_lag(result: &Value) -> Option<String> {
    let lags = result["half"]["lag_ms"].as_array()?;
    let worst = |at: usize| lags.iter().skip(1).filter_map(|lag| lag[at].as_f64()).reduce(f64::max);
    Some(format!("{} / {}", number(worst(0)?), number(worst(1)?)))
}

/// A contender's name in the manual and its plots.
pub(super) fn label(contender: &Contender) -> &'static str {
    match contender.name {
        "quic" => "QUIC, stream per partition",
        "tcp-bbr-9" => "TCP, BBR, connection per partition",
        "tcp-cubic-9" => "TCP, CUBIC, connection per partition",
        "mm2" => "MirrorMaker 2 defaults, CUBIC",
        _ => contender.title,
    }
}

fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "**missed**" }
}

impl<'a> Results<'a> {
    pub(super) fn of(self, contender: &str, kind: &str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().rev().filter(move |result| result["contender"] == contender && result["kind"] == kind)
    }

    pub(super) fn at(self, contender: &str, (loss, burst): (f64, f64)) -> Option<&'a Value> {
        self.of(contender, "line").find(|result| result["loss"] == loss && result["burst"] == burst)
    }

    fn measured(self) -> impl Iterator<Item = &'static Contender> {
        CONTENDERS.iter().filter(move |contender| self.of(contender.name, "line").next().is_some())
    }

    fn table(self, out: &mut String, title: &str, cell: impl Fn(&Value) -> Option<String>) {
        let _ = write!(
            out,
            "\n| {title} | {} |\n|---|{}\n",
            LOSSES.map(loss_name).join(" | "),
            "---|".repeat(LOSSES.len())
        );
        for contender in self.measured() {
            let cells =
                LOSSES.map(|loss| self.at(contender.name, loss).and_then(&cell).unwrap_or_else(|| "–".to_owned()));
            let _ = writeln!(out, "| {} | {} |", contender.title, cells.join(" | "));
        }
    }

    /// All figures and goals, as Markdown for the terminal.
    pub fn markdown(self) -> String {
        let newest = self.0.last().map_or(&Value::Null, |result| &result["facts"]);
        let text = |key: &str| newest[key].as_str().unwrap_or("?");
        let late = self.0.iter().filter_map(|result| result["full"]["late_packets"].as_f64()).fold(0.0, f64::max);
        let mut out = format!(
            "{} cores of {}; commit {}; one run of {} s a cell. In the worst cell the line was over 1 ms late with {:.0} % of its packets.\n",
            newest["cores"],
            text("cpu"),
            text("commit"),
            newest["seconds"],
            late * 100.0
        );
        self.goals(&mut out);
        self.table(&mut out, "goodput, Mbit/s", |result| goodput(result).map(|value| format!("{value:.1}")));
        self.table(&mut out, "quiet partition on a full line: lag p50 / p99, ms", quiet_lag);
        self.table(&mut out, "worst busy partition at 50 Mbit/s: lag p50 / p99, ms", busy_lag);
        self.table(&mut out, "processor time of both ends, s/GB", |result| {
            result["full"]["cpu_s_per_gb"].as_f64().map(number)
        });
        let _ = write!(
            out,
            "\n| after {} s of outage, at 1 % | caught up in | of the line's own time |\n|---|---|---|\n",
            OUTAGE.as_secs()
        );
        for (contender, (seconds, ratio)) in
            CONTENDERS.iter().filter_map(|contender| Some((contender, self.outage(contender.name)?)))
        {
            let _ = writeln!(out, "| {} | {seconds:.1} s | {ratio:.2} × |", contender.title);
        }
        out.push_str(
            "\n| from `kill -9` until clients are told, ms | the active controller | another node |\n|---|---|---|\n",
        );
        for (transport, result) in
            ["tcp", "quic"].into_iter().filter_map(|transport| Some((transport, self.of(transport, "death").next()?)))
        {
            let cell = |key: &str| [0, 1, 2].map(|at| number(result[key][at].as_f64().unwrap_or(f64::NAN)));
            let [one, other] =
                ["controller_ms", "other_ms"].map(cell).map(|[median, low, high]| format!("{median} [{low}, {high}]"));
            let _ = writeln!(out, "| links over {} | {one} | {other} |", transport.to_uppercase());
        }
        out
    }

    /// Seconds, and their ratio to what the line needs.
    pub(super) fn outage(self, contender: &str) -> Option<(f64, f64)> {
        let result = self.of(contender, "outage").next()?;
        Some((result["seconds"].as_f64()?, result["seconds"].as_f64()? / result["line_seconds"].as_f64()?))
    }

    fn goals(self, out: &mut String) {
        out.push_str("\n| goal for QUIC | measured | |\n|---|---|---|\n");
        for loss in LOSSES.into_iter().filter(|(_, burst)| *burst <= 1.0) {
            let [ours, theirs] = ["quic", "mm2-tuned"].map(|name| self.at(name, loss).and_then(goodput));
            if let (Some(ours), Some(theirs), least) = (ours, theirs, 90.0 * (1.0 - loss.0)) {
                let (name, met) = (loss_name(loss), verdict(ours >= least && ours > theirs));
                let _ = writeln!(
                    out,
                    "| at {name}: {least:.1} Mbit/s, and more than MirrorMaker tuned | {ours:.1} and {theirs:.1} | {met} |"
                );
            }
        }
        for loss in [(0.01, 1.0), (0.02, 1.0)] {
            if let [Some(ours), Some(theirs)] = ["quic", "tcp-bbr"].map(|name| self.at(name, loss).and_then(quiet_p99))
            {
                let (name, ratio) = (loss_name(loss), ours / theirs);
                let _ = writeln!(
                    out,
                    "| at {name}: a quiet partition's p99 0.25 × one TCP connection's | {ratio:.2} × | {} |",
                    verdict(ratio <= 0.25)
                );
            }
        }
        if let Some((_, ratio)) = self.outage("quic") {
            let _ = writeln!(
                out,
                "| after an outage: 1.3 × the line's own time, nothing lost | {ratio:.2} × | {} |",
                verdict(ratio <= 1.3)
            );
        }
        for (key, whose) in [("controller_ms", "the active controller's"), ("other_ms", "another node's")] {
            let of = |transport, at: usize| self.of(transport, "death").next()?[key][at].as_f64();
            if let (Some(ours), Some(low), Some(theirs), Some(high)) =
                (of("quic", 0), of("quic", 1), of("tcp", 0), of("tcp", 2))
            {
                let _ = writeln!(
                    out,
                    "| {whose} end is seen as fast as over TCP: the intervals meet | {:.2} × | {} |",
                    ours / theirs,
                    verdict(low <= high)
                );
            }
        }
    }

    /// The plots, each with the end of its file's name.
    pub fn plots(self) -> [(&'static str, String); 2] {
        let (bottom, top) = (250.0, 42.0);
        [
            (
                "goodput",
                self.plot("Goodput, Mbit/s (higher is better)", Scale::linear(0.0, 100.0, bottom, top), goodput),
            ),
            (
                "lag",
                self.plot(
                    "p99 lag of a quiet partition on a saturated link, ms (log scale, lower is better)",
                    Scale::log(50.0, 100_000.0, bottom, top),
                    quiet_p99,
                ),
            ),
        ]
    }

    fn plot(self, title: &str, scale: Scale, value: fn(&Value) -> Option<f64>) -> String {
        let (mut svg, x) = (Svg::new(760.0, 280.0, title), |at: usize| 72.0 + 121.0 * at as f64);
        let losses: Vec<_> = LOSSES.into_iter().filter(|(_, burst)| *burst <= 1.0).collect();
        svg.text("title", (14.0, 23.0), Anchor::Start, title);
        for tick in scale.ticks() {
            svg.line("grid", (x(0), scale.at(tick)), (x(losses.len() - 1), scale.at(tick)));
            svg.text("tick", (x(0) - 8.0, scale.at(tick) + 4.0), Anchor::End, &figure(tick));
        }
        for (at, (loss, _)) in losses.iter().enumerate() {
            svg.text("tick", (x(at), 270.0), Anchor::Middle, &format!("{}% loss", loss * 100.0));
        }
        let mut style = "polyline{fill:none;stroke-width:2}".to_owned();
        for (index, contender) in self.measured().enumerate() {
            let (class, y) = (format!("c{index}"), 52.0 + 24.0 * index as f64);
            let points = losses
                .iter()
                .enumerate()
                .filter_map(|(at, loss)| Some((x(at), scale.at(value(self.at(contender.name, *loss)?)?))));
            svg.polyline(&class, &points.collect::<Vec<_>>());
            svg.polyline(&class, &[(455.0, y), (475.0, y)]);
            svg.text("", (482.0, y + 4.0), Anchor::Start, label(contender));
            let dashes = ["none", "5 3"][index % 2];
            let _ = write!(style, ".{class}{{stroke:{};stroke-dasharray:{dashes}}}", COLOURS[index / 2]);
        }
        svg.into_file(&style)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_later_result_counts_and_a_loss_to_the_rival_is_a_miss() {
        let result = |name: &str, goodput: f64| json!({ "contender": name, "kind": "line", "loss": 0.01, "burst": 1.0, "full": { "goodput": goodput } });
        let mut all = vec![result("quic", 0.5), result("mm2-tuned", 0.9), result("quic", 0.92)];
        assert!(Results(&all).markdown().contains("| 92.0 and 90.0 | met |"));
        all.push(result("mm2-tuned", 0.93));
        assert!(Results(&all).markdown().contains("| 92.0 and 93.0 | **missed** |"));
    }
}
