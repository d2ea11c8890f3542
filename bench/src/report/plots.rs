//! The HTML report's plots: ratios with their intervals and goals, latency by percentile, and throughput and maximum
//! latency per second.

use super::summary::Row;
use super::svg::{Anchor, Scale, Svg};
use super::{number, table::interval};
use crate::estimate::Estimate;
use crate::goal::{Bound, Goal, Verdict};
use crate::scenario::{SWEEP_STEPS, SweepStep, Work};
use crate::stats::WINDOW_S;
use serde_json::Value;

const WIDTH: f64 = 460.0;
const HEIGHT: f64 = 230.0;
/// Room for labels: left, right, top, bottom.
const MARGINS: (f64, f64, f64, f64) = (56.0, 14.0, 26.0, 34.0);

/// One line of the ratio chart.
struct Bar {
    label: String,
    ratio: Estimate,
    goal: f64,
    verdict: Verdict,
    more_is_better: bool,
}

/// Every ratio that has a goal, on one logarithmic axis.
pub(super) fn ratios(rows: &[Row<'_>]) -> String {
    let bars: Vec<Bar> = rows.iter().flat_map(|row| row.goals.iter().filter_map(|g| bar(row, g))).collect();
    if bars.is_empty() {
        return String::new();
    }
    let (width, left, line) = (940.0, 330.0, 22.0);
    let height = bars.len() as f64 * line + 56.0;
    let mut svg = Svg::new(width, height, "ratios of ours to theirs, with 95 % intervals and goals");
    let low = bars.iter().map(|b| b.ratio.low.min(b.goal)).fold(1.0, f64::min) / 1.3;
    let high = bars.iter().map(|b| b.ratio.high.max(b.goal)).fold(1.0, f64::max) * 1.3;
    let x = Scale::log(low, high, left, width - 150.0);
    for tick in x.ticks() {
        svg.line("grid", (x.at(tick), 18.0), (x.at(tick), height - 28.0));
        svg.text("tick", (x.at(tick), height - 14.0), Anchor::Middle, &format!("{} ×", number(tick)));
    }
    svg.line("axis", (x.at(1.0), 12.0), (x.at(1.0), height - 28.0));
    for (n, b) in bars.iter().enumerate() {
        let y = 24.0 + n as f64 * line;
        let class = match b.verdict {
            Verdict::Met => "met",
            Verdict::Unsure | Verdict::Shortened => "unsure",
            Verdict::Missed(_) | Verdict::NotMeasured => "missed",
        };
        let (from, to) = (x.at(b.ratio.median.min(1.0)), x.at(b.ratio.median.max(1.0)));
        let hint = format!("{}: {} ({})", b.label, number(b.ratio.median), b.verdict);
        svg.rect(class, (from, y), (to - from, 12.0), &hint);
        svg.line("whisker", (x.at(b.ratio.low), y + 6.0), (x.at(b.ratio.high), y + 6.0));
        svg.line("goal", (x.at(b.goal), y - 2.0), (x.at(b.goal), y + 14.0));
        svg.text("label", (left - 10.0, y + 10.0), Anchor::End, &b.label);
        let sense = if b.more_is_better { "≥" } else { "≤" };
        let text = format!("{} × (goal {sense} {})", number(b.ratio.median), number(b.goal));
        svg.text("value", (width - 142.0, y + 10.0), Anchor::Start, &text);
    }
    svg.finish()
}

fn bar(row: &Row<'_>, judged: &super::summary::Judged) -> Option<Bar> {
    let ratio = judged.ratio?;
    let Goal { metric, bound } = judged.goal;
    let (goal, more_is_better) = match bound {
        Bound::RatioMin(v) | Bound::RatioMinOrDisk { ratio: v, .. } => (v, true),
        Bound::RatioMax(v) => (v, false),
        Bound::AtMost(_) | Bound::AtLeast(_) | Bound::MoreMax(_) | Bound::Never => return None,
    };
    let label = format!("{} {}: {}", row.scenario.row, row.scenario.name, metric.title);
    Some(Bar { label, ratio, goal, verdict: judged.verdict, more_is_better })
}

/// The curves of a typical pair: latency at each percentile.
pub(super) fn latency(row: &Row<'_>) -> Option<String> {
    let pair = row.typical()?;
    let curves: Vec<Vec<(f64, f64)>> =
        row.contenders.iter().map(|c| points(pair.of(c.id()).map(|f| &f["curve"]))).collect();
    let values = || curves.iter().flatten().map(|(_, us)| *us).filter(|us| *us > 0.0);
    let (low, high) = (values().fold(f64::INFINITY, f64::min), values().fold(0.0, f64::max));
    if high == 0.0 {
        return None;
    }
    let mut svg = Svg::new(WIDTH, HEIGHT, &format!("latency by percentile: {}", row.scenario.title));
    let (left, right, top, bottom) = MARGINS;
    let y = Scale::log(low / 1.2, high * 1.2, HEIGHT - bottom, top);
    // Each additional nine of the percentile gets the same width.
    let x = Scale::log(1.0, 100_000.0, left, WIDTH - right);
    let place = |percent: f64| x.at(100.0 / (100.0 - percent).max(0.001));
    vertical(&mut svg, &y, "latency, µs");
    for (percent, label) in [(0.0, "0"), (90.0, "90 %"), (99.0, "99 %"), (99.9, "99.9 %"), (99.99, "99.99 %")] {
        svg.line("grid", (place(percent), top), (place(percent), HEIGHT - bottom));
        svg.text("tick", (place(percent), HEIGHT - bottom + 14.0), Anchor::Middle, label);
    }
    for (n, curve) in curves.iter().enumerate() {
        let line: Vec<(f64, f64)> = curve.iter().map(|(p, us)| (place(*p), y.at(*us))).collect();
        svg.polyline(&format!("line c{n}"), &line);
    }
    Some(svg.finish())
}

/// Throughput of a typical pair, second by second.
pub(super) fn timeline(row: &Row<'_>) -> Option<String> {
    over_time(row, 0, "throughput, MB/s")
}

/// The maximum latency in each second, which reveals stalls.
pub(super) fn slowest(row: &Row<'_>) -> Option<String> {
    over_time(row, 1, "slowest answer, µs")
}

fn over_time(row: &Row<'_>, column: usize, title: &str) -> Option<String> {
    let pair = row.typical()?;
    let series: Vec<Vec<f64>> =
        row.contenders.iter().map(|c| column_of(pair.of(c.id()).map(|f| &f["timeline"]), column)).collect();
    let count = series.iter().map(Vec::len).max().filter(|n| *n > 1)?;
    let high = series.iter().flatten().copied().fold(0.0, f64::max);
    let mut svg = Svg::new(WIDTH, HEIGHT, &format!("{title} over time: {}", row.scenario.title));
    let (left, right, top, bottom) = MARGINS;
    let low = series.iter().flatten().copied().filter(|v| *v > 0.0).fold(f64::INFINITY, f64::min);
    let y = if column == 0 {
        Scale::linear(0.0, high * 1.05, HEIGHT - bottom, top)
    } else {
        Scale::log(low / 1.2, high * 1.2, HEIGHT - bottom, top)
    };
    let x = Scale::linear(0.0, count as f64, left, WIDTH - right);
    vertical(&mut svg, &y, title);
    for tick in x.ticks() {
        svg.text("tick", (x.at(tick), HEIGHT - bottom + 14.0), Anchor::Middle, &format!("{tick:.0} s"));
    }
    for (n, values) in series.iter().enumerate() {
        let line: Vec<(f64, f64)> = values.iter().enumerate().map(|(s, v)| (x.at(s as f64 + 0.5), y.at(*v))).collect();
        svg.polyline(&format!("line c{n}"), &line);
    }
    Some(svg.finish())
}

/// Latency against offered load, as medians over the pairs. A line ends at the last rate that its system sustained.
pub(super) fn sweep(row: &Row<'_>, statistic: &str, key: fn(&SweepStep) -> &'static str) -> Option<String> {
    let Work::Sweep(_) = row.scenario.work else { return None };
    let line =
        |c| SWEEP_STEPS.iter().filter_map(|step| Some((step.mb_per_s, row.estimate(c, key(step))?.median))).collect();
    let lines: Vec<Line<'_>> = row.contenders.iter().map(|c| (c.name(), line(*c))).collect();
    against_load(&format!("end-to-end {statistic}, µs"), &lines).map(Svg::finish)
}

/// Latencies at the rates of a sweep.
pub(super) fn against_load(title: &str, lines: &[Line<'_>]) -> Option<Svg> {
    let highest = lines.iter().flat_map(|(_, points)| points).map(|(rate, _)| *rate).reduce(f64::max)?;
    let x = Scale::log(SWEEP_STEPS[0].mb_per_s / 1.2, highest * 1.2, MARGINS.0, WIDTH - MARGINS.1);
    let ticks: Vec<f64> = SWEEP_STEPS.iter().map(|step| step.mb_per_s).filter(|rate| *rate <= highest).collect();
    latency_lines(title, "offered load, MB/s", &x, &ticks, lines)
}

/// The p99 of each window of a typical steady load, beside fio's.
pub(super) fn windows(row: &Row<'_>) -> Option<String> {
    let Work::Steady(_) = row.scenario.work else { return None };
    let pair = row.typical()?;
    let line = |id| {
        let p99s = pair.of(id).and_then(|it| it["window_p99_us"].as_array()).into_iter().flatten();
        p99s.zip(1..).filter_map(|(us, n)| Some(((n * WINDOW_S) as f64, us.as_f64().filter(|us| *us > 0.0)?))).collect()
    };
    let mut lines: Vec<Line<'_>> = row.contenders.iter().map(|c| (c.name(), line(c.id()))).collect();

    let end = lines.first()?.1.last()?.0;
    lines.extend(pair.figure(row.scenario.ours.id(), "fio_p99_us").map(|us| ("fio", vec![(0.0, us), (end, us)])));
    let x = Scale::linear(0.0, end, MARGINS.0, WIDTH - MARGINS.1);
    latency_lines(&format!("p99 of each {WINDOW_S} s, µs"), "end of the window, s", &x, &x.ticks(), &lines)
        .map(Svg::finish)
}

/// A name and its points.
pub(super) type Line<'a> = (&'a str, Vec<(f64, f64)>);

fn latency_lines(title: &str, x_title: &str, x: &Scale, ticks: &[f64], lines: &[Line<'_>]) -> Option<Svg> {
    let (_, right, top, bottom) = MARGINS;
    let values = || lines.iter().flat_map(|(_, points)| points).map(|(_, us)| *us);
    let y = Scale::log(values().reduce(f64::min)? / 1.6, values().reduce(f64::max)? * 1.6, HEIGHT - bottom, top);

    let mut svg = Svg::new(WIDTH, HEIGHT, &format!("{title} by {x_title}"));
    vertical(&mut svg, &y, title);
    svg.text("tick", (WIDTH - right, HEIGHT - 4.0), Anchor::End, x_title);
    for tick in ticks {
        svg.text("tick", (x.at(*tick), HEIGHT - bottom + 14.0), Anchor::Middle, &super::figure(*tick));
    }

    for (n, (name, points)) in lines.iter().enumerate() {
        let points: Vec<(f64, f64)> = points.iter().map(|(at, us)| (x.at(*at), y.at(*us))).collect();
        svg.polyline(&format!("line c{n}"), &points);
        let legend = (WIDTH - 85.0 * (lines.len() - n) as f64, 10.0);
        points.iter().chain([&legend]).for_each(|point| svg.circle(&format!("bar c{n}"), *point, 3.0));
        svg.text("label", (legend.0 + 7.0, 14.0), Anchor::Start, name);
    }
    Some(svg)
}

fn vertical(svg: &mut Svg, y: &Scale, title: &str) {
    let (left, right, ..) = MARGINS;
    svg.text("title", (left, 14.0), Anchor::Start, title);
    for tick in y.ticks() {
        svg.line("grid", (left, y.at(tick)), (WIDTH - right, y.at(tick)));
        svg.text("tick", (left - 6.0, y.at(tick) + 4.0), Anchor::End, &number(tick));
    }
}

/// `[[percent, µs], …]`.
fn points(curve: Option<&Value>) -> Vec<(f64, f64)> {
    let list = curve.and_then(Value::as_array).into_iter().flatten();
    list.filter_map(|p| Some((p[0].as_f64()?, p[1].as_f64()?))).collect()
}

fn column_of(timeline: Option<&Value>, column: usize) -> Vec<f64> {
    timeline.and_then(Value::as_array).into_iter().flatten().filter_map(|s| s[column].as_f64()).collect()
}

/// A figure of each contender as bars with intervals: for work without a curve.
pub(super) fn bars(row: &Row<'_>, key: &str, title: &str) -> Option<String> {
    let found: Vec<_> =
        row.contenders.iter().enumerate().filter_map(|(n, c)| Some((n, c, row.estimate(*c, key)?))).collect();
    let high = found.iter().map(|(_, _, e)| e.high).fold(0.0, f64::max);
    if high <= 0.0 {
        return None;
    }
    let height = 34.0 + found.len() as f64 * 30.0;
    let mut svg = Svg::new(WIDTH, height, &format!("{title}: {}", row.scenario.title));
    let x = Scale::linear(0.0, high * 1.05, 110.0, WIDTH - 110.0);
    svg.text("title", (0.0, 14.0), Anchor::Start, title);
    for (line, (n, c, e)) in found.iter().enumerate() {
        let y = 26.0 + line as f64 * 30.0;
        svg.rect(&format!("bar c{n}"), (x.at(0.0), y), (x.at(e.median) - x.at(0.0), 16.0), &interval(*e));
        svg.line("whisker", (x.at(e.low), y + 8.0), (x.at(e.high), y + 8.0));
        svg.text("label", (104.0, y + 12.0), Anchor::End, c.name());
        svg.text("value", (WIDTH - 104.0, y + 12.0), Anchor::Start, &number(e.median));
    }
    Some(svg.finish())
}
