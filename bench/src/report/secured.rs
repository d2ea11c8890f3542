//! The results of `bench security`, compared with its goals.

use crate::estimate::Estimate;
use serde_json::Value;

/// Where the table begins in a page.
pub const MARK: &str = "<!-- figures: bench security -->\n";

/// The table of one run, from the machine's `facts` and the figures of both brokers.
pub fn markdown(facts: &Value, ours: &Value, kafka: &Value) -> String {
    let number = |value: &Value| value.as_f64().unwrap_or(f64::NAN);
    let pair = |of: &Value, name: &str| [0, 1].map(|at| number(&of[name][at]));
    let word = |name: &str| facts[name].as_str().map_or_else(|| facts[name].to_string(), str::to_owned);
    let mut text =
        format!("{} cores of {}; commit {}; {} turns.\n\n", word("cores"), word("cpu"), word("commit"), word("turns"));
    text += "| | Ringlog | Kafka 4.3.1 | goal | |\n|---|---|---|---|---|\n";
    let mut row = |what: &str, cell: &dyn Fn(&Value) -> String, goal: &str, is_met: bool| {
        let verdict = if is_met { "met" } else { "**missed**" };
        text += &format!("| {what} | {} | {} | {goal} | {verdict} |\n", cell(ours), cell(kafka));
    };
    for (what, name) in [("produce", "produce_cpu"), ("fetch", "fetch_cpu")] {
        let ([plain, tls], theirs) = (pair(ours, name), pair(kafka, name)[1]);
        let cell = |of: &Value| format!("{:.2}", pair(of, name)[1]);
        row(&format!("{what} over TLS, CPU-s/GB"), &cell, "a third of Kafka's", tls <= theirs / 3.0);
        row("the same in plaintext", &|of| format!("{:.2}", pair(of, name)[0]), "TLS adds 0.20", tls - plain <= 0.2);
    }
    let both = |name: &'static str| move |of: &Value| format!("{:.0} → {:.0}", pair(of, name)[0], pair(of, name)[1]);
    let [plain, tls] = pair(ours, "p99_us");
    row("produce at half load, p99 in plaintext → TLS, µs", &both("p99_us"), "100 more", tls - plain <= 100.0);
    for (what, name, percent) in [("10,000 rules", "rules", 2.0), ("quotas", "quotas", 1.0)] {
        let lost = |of: &Value| {
            Estimate::of(&Vec::from_iter(of[name].as_array()?.iter().map(|it| 100.0 * (1.0 - number(it)))))
        };
        let cell = |of: &Value| {
            lost(of).map_or_else(String::new, |it| format!("{:.1} [{:.1}, {:.1}]", it.median, it.low, it.high))
        };
        let is_met = lost(ours).is_some_and(|it| it.median <= percent);
        row(&format!("throughput lost to {what}, %"), &cell, &percent.to_string(), is_met);
    }
    let idle_kib = |of: &Value| number(&of["idle_kib"]);
    row("an idle TLS connection, KiB", &|of| format!("{:.0}", idle_kib(of)), "40", idle_kib(ours) <= 40.0);
    let [calm, during] = pair(ours, "storm_p99_us");
    let cell = |of: &Value| format!("{}, for {:.1} s", both("storm_p99_us")(of), number(&of["storm_s"]));
    row("p99 of a producer before → while 10,000 connect, µs", &cell, "2 ×", during <= 2.0 * calm);
    text
}
