//! Completion candidates for the shell scripts: subcommands, options, option values, and names from a running cluster.
//! A cluster that does not respond quickly is skipped silently.
//!
//! ```text
//! ringlog __complete -- ringlog topics describe or      orders
//! ringlog __complete -- kafka-topics --topic or         orders
//! ringlog __complete -- ringlog produce orders ""       :files
//! ```
//! Each output line is a candidate and, after a tab, its description. `:files` makes the shell complete file names.

use crate::client::{Client, Topics};
use crate::configs::Named;
use crate::failure::Outcome;
use crate::io::Io;
use crate::options::ClusterArgs;
use crate::progress::Signs;
use crate::{applet, configs};
use clap::{Arg, Args, Command, ValueHint};
use client::admin::groups;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// `ringlog __complete`.
#[derive(Clone, Debug, Args)]
pub struct CompleteArgs {
    /// The line so far; its last word is to be completed.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

/// The connect timeout in milliseconds, and the request timeout.
const PATIENCE: (u64, Duration) = (300, Duration::from_millis(700));

/// The candidate that makes the shell complete file names.
const FILES: &str = ":files";

/// Prints the candidates for the last word.
pub fn run(args: &CompleteArgs, mut program: Command, io: &mut Io<'_>) -> Outcome {
    program.build();
    for (word, meaning) in candidates(&program, &args.words, &mut |kind| live(kind, &args.words)) {
        if meaning.is_empty() { writeln!(io.out, "{word}") } else { writeln!(io.out, "{word}\t{meaning}") }?;
    }
    Ok(())
}

/// Names that only the cluster knows.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Live {
    Topics,
    Groups,
    /// The config names of an entity: all of them, or only its overrides.
    Settings {
        of: Named,
        all: bool,
    },
}

/// A completion and its description.
type Candidate = (String, String);

/// The parser state after all words but the last.
struct Line<'p> {
    command: &'p Command,
    /// The positional arguments since the last subcommand.
    given: Vec<&'p str>,
    /// The option whose value comes next.
    open: Option<&'p Arg>,
    /// `--` was seen, so no later word is an option.
    is_plain: bool,
}

fn candidates(program: &Command, words: &[String], live: &mut dyn FnMut(Live) -> Vec<String>) -> Vec<Candidate> {
    let Some((last, before)) = words.split_last() else { return Vec::new() };
    let Some((name, before)) = before.split_first() else { return Vec::new() };
    let called = Path::new(name).file_name().and_then(|name| applet::tool(program, name));
    let mut line = Line { command: called.unwrap_or(program), given: Vec::new(), open: None, is_plain: false };
    before.iter().for_each(|word| line.take(word));
    let mut found = Vec::new();
    if let Some(option) = line.open {
        found = line.values(option, words, live);
    } else if let Some((option, _)) = last.split_once('=').filter(|_| last.starts_with("--") && !line.is_plain) {
        let values = line.option(option).map(|option| line.values(option, words, live)).unwrap_or_default();
        found.extend(values.into_iter().filter(|(value, _)| value != FILES));
        found.iter_mut().for_each(|(value, _)| *value = format!("{option}={value}"));
    } else if last.starts_with('-') && !line.is_plain {
        found.extend(line.options());
    } else {
        if line.given.is_empty() {
            let commands = line.command.get_subcommands().filter(|command| !command.is_hide_set());
            found.extend(commands.map(|command| (command.get_name().to_owned(), brief(command.get_about()))));
        }
        let next = line.command.get_positionals().nth(line.given.len());
        let last = line.command.get_positionals().last().filter(|arg| takes_many(arg));
        if let Some(arg) = next.or(last) {
            found.extend(line.values(arg, words, live));
        }
    }
    // The value after `retention.ms=` cannot be completed. Offering the same word again would make the shell end it.
    let adds = |word: &str| word.starts_with(last.as_str()) && !(word == last && word.ends_with('='));
    found.retain(|(word, _)| word == FILES || adds(word));
    found
}

impl<'p> Line<'p> {
    fn take(&mut self, word: &'p str) {
        if self.open.take().is_some() {
            return;
        }
        if self.is_plain || !word.starts_with('-') || word == "-" {
            let command = applet::bare(OsStr::new(word)).and_then(|name| self.command.find_subcommand(name));
            match command.filter(|_| !self.is_plain && self.given.is_empty()) {
                Some(command) => self.command = command,
                None => self.given.push(word),
            }
        } else if word == "--" {
            self.is_plain = true;
        } else if !word.contains('=') {
            self.open = self.option(word).filter(|arg| arg.get_action().takes_values());
        }
    }

    /// Looks up an option. In `-abc value`, only the last letter can take the value.
    fn option(&self, word: &str) -> Option<&'p Arg> {
        let mut all = self.command.get_arguments();
        if let Some(long) = word.strip_prefix("--") {
            return all.find(|arg| arg.get_long() == Some(long));
        }
        // Kafka's tools also accept long options with a single dash.
        let one_dash = word.strip_prefix('-')?;
        let is_tool = applet::is_kafkas(self.command.get_name());
        all.find(|arg| (is_tool && arg.get_long() == Some(one_dash)) || arg.get_short() == one_dash.chars().last())
    }

    fn options(&self) -> impl Iterator<Item = Candidate> + use<'p> {
        let shown = self.command.get_arguments().filter(|arg| !arg.is_hide_set());
        shown.filter_map(|arg| Some((format!("--{}", arg.get_long()?), brief(arg.get_help()))))
    }

    fn values(&self, arg: &Arg, words: &[String], live: &mut dyn FnMut(Live) -> Vec<String>) -> Vec<Candidate> {
        let fixed = arg.get_possible_values();
        if !fixed.is_empty() {
            return fixed.iter().map(|value| (value.get_name().to_owned(), brief(value.get_help()))).collect();
        }
        if matches!(arg.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath) {
            return vec![(FILES.to_owned(), String::new())];
        }
        let names = self.live(arg, words).map_or_else(|| known(arg), live);
        names.into_iter().map(|name| (name, String::new())).collect()
    }

    /// Decides from the argument's id and value name which names to request from the cluster.
    fn live(&self, arg: &Arg, words: &[String]) -> Option<Live> {
        let value = arg.get_value_names().and_then(|names| names.first()).map_or("", |name| name.as_str());
        let follows = |option: &str| words.windows(2).find(|pair| pair[0].trim_start_matches('-') == option);
        let entity = match (self.given.first(), self.given.get(1)) {
            (Some(kind), name) if self.command.get_arguments().any(|arg| arg.get_id() == "kind") => {
                Some((*kind, name.copied()))
            }
            _ => follows("entity-type")
                .map(|pair| (pair[1].as_str(), follows("entity-name").map(|pair| pair[1].as_str()))),
        };
        match (arg.get_id().as_str(), value) {
            ("name" | "entity-name", _) => match entity?.0.trim_end_matches('s') {
                "topic" => Some(Live::Topics),
                "group" => Some(Live::Groups),
                _ => None,
            },
            ("settings" | "add_config" | "delete_config", _) if entity.is_some() => {
                let (kind, name) = entity?;
                let of = Named { kind: kind.trim_end_matches('s').to_owned(), name: name?.to_owned() };
                Some(Live::Settings { of, all: value.contains('=') })
            }
            ("topic" | "topics", _) | (_, "TOPIC") => Some(Live::Topics),
            ("group" | "groups", _) | (_, "GROUP") => Some(Live::Groups),
            _ => None,
        }
    }
}

/// Candidates that need no cluster, but are not in clap's definition.
fn known(arg: &Arg) -> Vec<String> {
    let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
    match arg.get_id().as_str() {
        "compression" | "compression_codec" => words(&["none", "gzip", "snappy", "lz4", "zstd"]),
        "acks" | "request_required_acks" => words(&["all", "1", "0"]),
        "entity_type" => {
            words(&["topics", "brokers", "broker-loggers", "client-metrics", "groups", "users", "clients", "ips"])
        }
        "with" => words(&["key", "partition", "offset", "timestamp", "headers"]),
        "config" => configs::names::TOPIC.iter().map(|name| format!("{name}=")).collect(),
        "delete_config" => words(configs::names::TOPIC),
        _ => Vec::new(),
    }
}

fn takes_many(arg: &Arg) -> bool {
    arg.get_num_args().is_some_and(|range| range.max_values() > 1)
}

/// The first line of a help text.
fn brief(text: Option<&clap::builder::StyledStr>) -> String {
    text.map(|text| text.to_string().lines().next().unwrap_or_default().to_owned()).unwrap_or_default()
}

/// Queries the cluster that the command line names, or else the default cluster.
fn live(kind: Live, words: &[String]) -> Vec<String> {
    // A shell would insert a name with control characters into the command line unescaped.
    let mut names = ask(kind, words).unwrap_or_default();
    names.retain(|name| !name.contains(client::text::is_control));
    names
}

fn ask(kind: Live, words: &[String]) -> Option<Vec<String>> {
    let (mut out, mut err) = (std::io::sink(), std::io::sink());
    let mut silent = Io::unwatched(&mut out, &mut err);
    let args = ClusterArgs {
        bootstrap_server: value_of(words, &["-b", "--bootstrap-server", "-bootstrap-server", "--broker-list"]),
        command_config: value_of(words, &["--command-config", "-command-config"]).map(PathBuf::from),
        connect_timeout: Some(PATIENCE.0),
    };
    let (mut settings, _) = args.settings(&mut silent, &[]).ok()?;
    (settings.signs, settings.request_timeout) = (Signs::None, PATIENCE.1);
    let mut client = Client::connect(settings).ok()?;
    match kind {
        Live::Topics => {
            let topics = client.metadata(Topics::All).ok()?.topics;
            Some(topics.into_iter().filter(|topic| !topic.is_internal).map(|topic| topic.name).collect())
        }
        Live::Groups => groups::names(&mut client).ok(),
        Live::Settings { of, all } => {
            let names = configs::settings_of(&mut client, &of, all)?;
            Some(if all { names.iter().map(|name| format!("{name}=")).collect() } else { names })
        }
    }
}

/// The value of one of these options, given as `--option value` or `--option=value`.
fn value_of(words: &[String], options: &[&str]) -> Option<String> {
    let in_it = |word: &String| {
        let (option, value) = word.split_once('=')?;
        options.contains(&option).then(|| value.to_owned())
    };
    let behind = words.windows(2).find(|pair| options.contains(&pair[0].as_str())).map(|pair| pair[1].clone());
    behind.or_else(|| words.iter().find_map(in_it)).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[derive(clap::Parser)]
    #[command(name = "ringlog")]
    struct Program {
        #[command(subcommand)]
        _command: crate::Command,
    }

    /// Completes `line` against a cluster with two topics and one group. The last word may be empty.
    fn complete(line: &str) -> Vec<String> {
        let mut program = Program::command();
        program.build();
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let mut live = |kind| match kind {
            Live::Topics => vec!["orders".to_owned(), "payments".to_owned()],
            Live::Groups => vec!["billing".to_owned()],
            Live::Settings { of, all } => vec![format!("{}.{}{}", of.kind, of.name, if all { "=" } else { "" })],
        };
        candidates(&program, &words, &mut live).into_iter().map(|(word, _)| word).collect()
    }

    #[test]
    fn names_of_the_cluster_stand_where_they_are_wanted() {
        for (line, expect) in [
            ("ringlog topi", &["topics"][..]),
            ("ringlog topics describe or", &["orders"]),
            ("ringlog topics delete orders ", &["orders", "payments"]),
            ("ringlog consume -b 127.0.0.1:1 pay", &["payments"]),
            ("ringlog consume orders -g ", &["billing"]),
            ("ringlog produce ", &["orders", "payments"]),
            ("ringlog produce orders ", &[":files"]),
            ("ringlog produce orders -z l", &["lz4"]),
            ("ringlog topics create x -c retention.m", &["retention.ms="]),
            ("ringlog groups reset bill", &["billing"]),
            ("ringlog configs set topic or", &["orders"]),
            ("ringlog configs set topic orders ", &["topic.orders="]),
            ("ringlog configs unset topic orders ", &["topic.orders"]),
            ("ringlog configs set topic orders topic.orders=", &[]),
            ("ringlog configs set topic orders topic.orders=7", &[]),
            ("ringlog completions z", &["zsh"]),
            ("kafka-topics.sh --topic ord", &["orders"]),
            ("/opt/kafka/bin/kafka-topics.sh --topic=ord", &["--topic=orders"]),
            ("kafka-topics -topic ord", &["orders"]),
            ("kafka-topics --under-r", &["--under-replicated-partitions"]),
            ("ringlog kafka-console-consumer.sh --group ", &["billing"]),
            ("kafka-configs --entity-type topics --entity-name pay", &["payments"]),
            ("kafka-configs --topic pay", &["payments"]),
            ("kafka-consumer-groups --reset-offsets --from-file ", &[":files"]),
            ("ringlog topics describe nothing-", &[]),
        ] {
            assert_eq!(complete(line), expect, "{line:?}");
        }
    }

    #[test]
    fn the_cluster_is_the_one_of_the_line() {
        for (line, expect) in
            [("x -b h:1 t", Some("h:1")), ("x --bootstrap-server=h:2 t", Some("h:2")), ("x t", None), ("x -b ", None)]
        {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(value_of(&words, &["-b", "--bootstrap-server"]).as_deref(), expect, "{line}");
        }
    }
}
