//! Tips for options and commands that users of other tools expect, where clap would only report them as unknown.

use clap::error::{ContextKind, ContextValue};
use clap::{Error, Subcommand};
use std::ffi::OsString;

/// The command or subcommand, the unknown word, and the tip.
type Advice = (&'static str, &'static str, &'static str);

/// The command "" starts a broker.
const ADVICE: &[Advice] = &[
    ("", "--config", "name the file without an option: ringlog server.properties"),
    ("", "--port", "--listen HOST:PORT"),
    ("", "--daemon", "kafka-server-start -daemon server.properties runs a broker in the background"),
    ("", "-d", "kafka-server-start -daemon server.properties runs a broker in the background"),
    ("produce", "--topic", "name the topic without an option: ringlog produce TOPIC"),
    ("produce", "-t", "name the topic without an option: ringlog produce TOPIC"),
    ("produce", "--property", "-K TEXT splits lines into keys and values, -H adds headers"),
    ("consume", "--topic", "name the topic without an option: ringlog consume TOPIC"),
    ("consume", "-t", "name the topic without an option: ringlog consume TOPIC"),
    ("consume", "-f", "it waits for more anyway, unless --exit says otherwise"),
    ("consume", "--follow", "it waits for more anyway, unless --exit says otherwise"),
    ("consume", "--format", "--with key,timestamp,… prints more than values, --output json everything"),
    ("consume", "-c", "--max N"),
    ("consume", "beginning", "--offset start, or -s start"),
    ("consume", "earliest", "--offset start, or -s start"),
    ("consume", "latest", "--offset end, or -s end"),
    ("consume", "--from-beginning", "it reads from the start anyway; with a group, --offset start says so"),
    ("consume", "--max-messages", "--max N"),
    ("consume", "--timeout-ms", "--timeout DURATION, as in 10s"),
    ("consume", "--property", "--with key,timestamp,… prints more than values"),
    ("topics", "--list", "ringlog topics list; kafka-topics takes --list"),
    ("topics", "--describe", "ringlog topics describe; kafka-topics takes --describe"),
    ("topics", "--create", "ringlog topics create TOPIC; kafka-topics takes --create"),
    ("topics", "--delete", "ringlog topics delete TOPIC; kafka-topics takes --delete"),
    (
        "topics",
        "--alter",
        "ringlog topics add-partitions or set-replication-factor, ringlog configs set; kafka-topics takes --alter",
    ),
    (
        "topics",
        "rename",
        "a topic keeps its name; `ringlog consume OLD -e -o json | ringlog produce NEW --input json` copies its records",
    ),
    (
        "topics",
        "alter",
        "ringlog topics add-partitions or set-replication-factor, or ringlog configs set topic TOPIC NAME=VALUE",
    ),
    ("create", "--topic", "the name is a positional argument: ringlog topics create NAME"),
    ("add-partitions", "-p", "--total N sets the total number of partitions"),
    ("add-partitions", "--partitions", "--total N sets the total number of partitions"),
    ("groups", "--reset-offsets", "ringlog groups reset GROUP --to …; kafka-consumer-groups takes --reset-offsets"),
    ("reset", "--to-earliest", "--to earliest"),
    ("reset", "--to-latest", "--to latest"),
    ("reset", "--to-offset", "--to OFFSET"),
    ("reset", "--to-datetime", "--to @TIMESTAMP"),
    ("reset", "--shift-by", "--to +N, or --to -N"),
    ("groups", "--list", "ringlog groups list; kafka-consumer-groups takes --list"),
    ("groups", "--describe", "ringlog groups describe GROUP; kafka-consumer-groups takes --describe"),
];

/// Ringlog's equivalent of a command that other programs call `word`.
pub fn command_for(word: &str) -> Option<&'static str> {
    match word {
        "status" | "health" => Some("cluster status"),
        "serve" | "server" | "run" => Some("start"),
        "stop" => Some("kafka-server-stop"),
        "lag" => Some("groups status"),
        _ => None,
    }
}

/// The kinds of clap error context that hold the offending word.
const INVALID_CONTEXTS: [ContextKind; 3] =
    [ContextKind::InvalidArg, ContextKind::InvalidSubcommand, ContextKind::InvalidValue];

/// Adds a tip to the error, if one applies. `line` begins with the program's name.
pub fn explain(mut error: Error, line: &[OsString]) -> Error {
    let invalid: Vec<String> = INVALID_CONTEXTS.iter().filter_map(|kind| context_word(&error, *kind)).collect();
    let has_near = error.get(ContextKind::SuggestedArg).is_some();
    let Some(advice) = invalid.iter().find_map(|invalid| advice(invalid, line, has_near)) else {
        // clap's tip on passing the word as a value only misleads a user who mistyped an option.
        let is_misleading = matches!(error.get(ContextKind::Suggested), Some(ContextValue::StyledStrs(tips))
            if tips.iter().any(|tip| tip.to_string().contains("as a value")));
        if is_misleading {
            error.remove(ContextKind::Suggested);
        }
        return error;
    };
    if error.get(ContextKind::InvalidSubcommand).is_some() {
        error.remove(ContextKind::SuggestedSubcommand);
    }
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![advice.into()]));
    error
}

/// The tip for an unknown word. `has_near` means that clap already suggests a similar option.
fn advice(invalid: &str, line: &[OsString], has_near: bool) -> Option<String> {
    if let Some(advice) = misplaced_option(invalid, line) {
        return Some(advice);
    }
    if invalid == "--json" {
        return Some("--output json".to_owned());
    }
    let mut words = line.iter().skip(1).filter_map(|word| word.to_str()).filter(|word| !word.starts_with('-'));
    let (command, action) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    if (command, action) == ("topics", "add-partitions") && invalid.parse::<u32>().is_ok() {
        return Some(format!("--total {invalid} sets the total number of partitions"));
    }
    let first_word = line.get(1).and_then(|word| word.to_str()).unwrap_or_default();
    let is_start = first_word.starts_with('-') || first_word == "start" || first_word.contains('.');
    // A tip for the subcommand takes precedence over one for its command.
    let of = [action, command, ""].map(|scope| {
        let applies = !scope.is_empty() || is_start;
        ADVICE.iter().filter(|(known, ..)| applies && *known == scope).collect::<Vec<_>>()
    });
    let rows = of.concat();
    let find = |word: &str| rows.iter().find(|(_, known, _)| *known == word).map(|(.., advice)| (*advice).to_owned());
    let near = || find(crate::suggest::nearest(invalid, rows.iter().map(|(_, known, _)| *known))?);
    let is_long = invalid.starts_with("--") && !has_near;
    find(invalid).or_else(|| is_long.then(near).flatten())
}

/// If an option precedes its command, returns a tip with the corrected command line.
fn misplaced_option(invalid: &str, line: &[OsString]) -> Option<String> {
    let words: Vec<&str> = line.iter().skip(1).map(|word| word.to_str()).collect::<Option<_>>()?;
    let at = words.iter().position(|word| crate::Command::has_subcommand(word))?;
    let (options, command) = words.split_at(at);
    if !options.iter().any(|word| word.starts_with(invalid)) || !invalid.starts_with('-') {
        return None;
    }
    let is_plain = |word: &&str| word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:,=/@+".contains(c));
    let all = [command, options].concat();
    let line = if all.iter().all(is_plain) { all.join(" ") } else { format!("{} {invalid} …", command[0]) };
    Some(format!("options go after the command: ringlog {line}"))
}

fn context_word(error: &Error, kind: ContextKind) -> Option<String> {
    match error.get(kind)? {
        ContextValue::String(word) => Some(word.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    #[command(name = "ringlog")]
    struct Program {
        #[command(subcommand)]
        _command: crate::Command,
    }

    #[test]
    fn options_of_other_tools_get_a_tip() {
        for (line, expect) in [
            ("produce --topic t", "  tip: name the topic without an option: ringlog produce TOPIC\n"),
            ("consume t --from-beginning", "  tip: it reads from the start anyway"),
            ("topics rename a b", "  tip: a topic keeps its name"),
            ("topics add-partitions t 12", "  tip: --total 12 sets the total number of partitions\n"),
            ("topics create t --if-not-exist", "'--if-not-exists'"),
            ("consume t --from-begining", "  tip: it reads from the start anyway"),
            ("consume t -o beginning", "  tip: --offset start, or -s start\n"),
            ("consume t --ofset start", "'--offset'"),
            ("topics add-partitions t -p 3", "  tip: --total N sets the total number of partitions\n"),
            ("-b h:1 topics list", "  tip: options go after the command: ringlog topics list -b h:1\n"),
            ("--bootstrap-server=h:1 consume t", "ringlog consume t --bootstrap-server=h:1\n"),
            ("topics alter t --replication-factor 3", "set-replication-factor"),
            ("groups reset g --to-earliest", "  tip: --to earliest\n"),
            ("topics list --json", "  tip: --output json\n"),
            ("topics list --colour", "unexpected argument '--colour' found\n\nUsage"),
        ] {
            let line: Vec<OsString> = std::iter::once("ringlog").chain(line.split(' ')).map(OsString::from).collect();
            let error = Program::try_parse_from(&line).expect_err("it is wrong");
            let text = explain(error, &line).render().to_string();
            assert!(text.contains(expect) && !text.contains("as a value"), "{text}");
        }
    }
}
