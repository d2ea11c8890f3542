//! Every option that takes a duration accepts units, and a bare number keeps its unit.

use clap::{Arg, Command, CommandFactory};
use node::args::Cli;
use std::time::Duration;

/// The value names of durations. Kafka's tools name the unit of a bare number.
const DURATIONS: [&str; 3] = ["DURATION", "MS", "MINUTES"];
/// The value names of numbers that are not durations.
const NUMBERS: [&str; 14] = [
    "BYTES", "EPOCH", "FRACTION", "ID", "ID,…", "LEVEL", "N", "N,…", "NODE_ID", "OFFSET", "PRICE", "RATE", "RECORDS",
    "VERSION",
];
/// Words in an option's name or value name that mark a duration, whatever its type is.
const TIME_WORDS: [&str; 19] = [
    "age", "backoff", "days", "deadline", "delay", "duration", "grace", "hours", "interval", "linger", "millis",
    "minutes", "ms", "older", "period", "seconds", "secs", "timeout", "ttl",
];

/// Each option or argument with a value, under a name such as `ringlog consume --timeout`.
fn options() -> Vec<(String, Arg)> {
    let mut program = Cli::command();
    program.build();
    let (mut all, mut pending) = (Vec::new(), vec![("ringlog".to_owned(), &program)]);
    while let Some((path, command)) = pending.pop() {
        for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            all.push((format!("{path} --{}", arg.get_long().unwrap_or(arg.get_id().as_str())), arg.clone()));
        }
        pending.extend(command.get_subcommands().map(|it| (format!("{path} {}", it.get_name()), it)));
    }
    all
}

/// Runs only the option's value parser.
fn parse(arg: &Arg, value: &str) -> Option<clap::ArgMatches> {
    let alone = Arg::new("value").long("value").value_parser(arg.get_value_parser().clone());
    Command::new("probe").arg(alone).try_get_matches_from(["probe", &format!("--value={value}")]).ok()
}

/// Parses a duration as the option does, whichever type it stores.
fn parse_ms(arg: &Arg, value: &str) -> Option<i128> {
    let matches = parse(arg, value)?;
    let unsigned = matches.try_get_one::<u64>("value").ok().flatten().map(|ms| i128::from(*ms));
    let signed = matches.try_get_one::<i64>("value").ok().flatten().map(|ms| i128::from(*ms));
    let duration = matches.try_get_one::<Duration>("value").ok().flatten().map(|it| it.as_millis().cast_signed());
    unsigned.or(signed).or(duration)
}

fn value_name(arg: &Arg) -> &str {
    arg.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str())
}

#[test]
fn every_duration_option_takes_units() {
    let (mut durations, mut faults) = (0, Vec::new());
    for (name, arg) in options() {
        let words = format!("{}-{}", arg.get_long().unwrap_or_default(), value_name(&arg)).to_lowercase();
        let is_time = words.split(['-', '_', '.']).any(|word| TIME_WORDS.contains(&word));
        let is_number = parse(&arg, "1").is_some() && parse(&arg, "soon").is_none();

        if DURATIONS.contains(&value_name(&arg)) {
            durations += 1;
            // It also takes ISO 8601, and is parsed with the other scenarios of a reset.
            if name.ends_with("--by-duration") {
                continue;
            }
            let parsed = ["1500ms", "1.5s", "1m30s", "2h", "soon"].map(|value| parse_ms(&arg, value));
            if parsed != [Some(1_500), Some(1_500), Some(90_000), Some(7_200_000), None] {
                faults.push(format!("{name} needs a value parser of cli::duration"));
            }
        } else if is_time || (is_number && !NUMBERS.contains(&value_name(&arg))) {
            let value_name = value_name(&arg);
            faults.push(format!("{name} <{value_name}>: call a duration DURATION, and add another number to NUMBERS"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(durations > 50, "the walk found only {durations} durations");
}

#[test]
fn a_bare_number_keeps_its_unit() {
    let options = options();
    for (name, value, expected_ms) in [
        ("consume --timeout", "7", Some(7)),
        ("consume --timeout", "0.5", None),
        ("consume --connect-timeout", "7", Some(7)),
        ("consume --connect-timeout", "0s", None),
        ("produce --linger", "0", Some(0)),
        ("gateway --connect-timeout", "7", Some(7)),
        ("groups status --interval", "0.5", Some(500)),
        ("groups status --min-distance", "7", Some(7_000)),
        ("groups status --watch", "7", Some(7_000)),
        ("backup --timeout", "7", Some(7_000)),
        ("cluster safe-to-stop --wait", "7", Some(7_000)),
        ("mirror cutover --quiet", "7", Some(7_000)),
        ("mirror cutover --timeout", "7", Some(7_000)),
        ("migrate step --timeout", "7", Some(7_000)),
        ("transactions list --older-than", "7", None),
        ("kafka-console-consumer --timeout-ms", "-1", Some(-1)),
        ("kafka-console-producer --timeout", "7", Some(7)),
        ("kafka-transactions list --duration-filter", "-1", Some(-1)),
        ("kafka-transactions find-hanging --max-transaction-timeout", "7", Some(420_000)),
    ] {
        let (_, arg) = options.iter().find(|(it, _)| *it == format!("ringlog {name}")).expect(name);
        assert_eq!(parse_ms(arg, value), expected_ms, "{name} {value}");
    }
}

#[test]
fn a_duration_is_exact_or_rejected() {
    for (text, ms) in
        [("0.1s", 100), (".5h", 1_800_000), ("1h 30min", 5_400_000), ("10 s", 10_000), ("1w1d", 691_200_000)]
    {
        assert_eq!(cli::duration::millis(text), Ok(ms), "{text}");
    }
    for text in
        ["", "s", ".s", "-1s", "1M", "1h30", "30m1h", "1s1s", "0.5ms", "1.2.3s", "1,5s", "99999999999999999w", "1µs"]
    {
        assert!(cli::duration::millis(text).is_err(), "{text}");
    }
}
