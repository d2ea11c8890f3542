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
use crate::progress::ProgressMode;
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
const TIMEOUTS: (u64, Duration) = (300, Duration::from_millis(700));

/// The candidate that makes the shell complete file names.
const FILES: &str = ":files";

/// Prints the candidates for the last word.
pub fn run(args: &CompleteArgs, mut program: Command, io: &mut Io<'_>) -> Outcome {
    program.build();
    for (word, description) in candidates(&program, &args.words, &mut |kind| query(kind, &args.words)) {
        if description.is_empty() { writeln!(io.out, "{word}") } else { writeln!(io.out, "{word}\t{description}") }?;
    }
    Ok(())
}

/// Names that only the cluster knows.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ClusterQuery {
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
    positionals: Vec<&'p str>,
    /// The option whose value comes next.
    pending_option: Option<&'p Arg>,
    /// `--` was seen, so no later word is an option.
    is_after_options: bool,
}

fn candidates(
    program: &Command,
    words: &[String],
    query: &mut dyn FnMut(ClusterQuery) -> Vec<String>,
) -> Vec<Candidate> {
    let Some((last, before)) = words.split_last() else { return Vec::new() };
    let Some((name, before)) = before.split_first() else { return Vec::new() };
    let called = Path::new(name).file_name().and_then(|name| applet::tool(program, name));
    let mut line = Line {
        command: called.unwrap_or(program),
        positionals: Vec::new(),
        pending_option: None,
        is_after_options: false,
    };
    before.iter().for_each(|word| line.take(word));
    let mut found = Vec::new();
    if let Some(option) = line.pending_option {
        found = line.values(option, words, query);
    } else if let Some((option, _)) = last.split_once('=').filter(|_| last.starts_with("--") && !line.is_after_options)
    {
        let values = line.option(option).map(|option| line.values(option, words, query)).unwrap_or_default();
        found.extend(values.into_iter().filter(|(value, _)| value != FILES));
        found.iter_mut().for_each(|(value, _)| *value = format!("{option}={value}"));
    } else if last.starts_with('-') && !line.is_after_options {
        found.extend(line.options());
    } else {
        if line.positionals.is_empty() {
            let commands = line.command.get_subcommands().filter(|command| !command.is_hide_set());
            found.extend(commands.map(|command| (command.get_name().to_owned(), first_line(command.get_about()))));
        }
        let next = line.command.get_positionals().nth(line.positionals.len());
        let last = line.command.get_positionals().last().filter(|arg| takes_many(arg));
        if let Some(arg) = next.or(last) {
            found.extend(line.values(arg, words, query));
        }
    }
    // The value after `retention.ms=` cannot be completed. Offering the same word again would make the shell end it.
    let adds = |word: &str| word.starts_with(last.as_str()) && !(word == last && word.ends_with('='));
    found.retain(|(word, _)| word == FILES || adds(word));
    found
}

impl<'p> Line<'p> {
    fn take(&mut self, word: &'p str) {
        if self.pending_option.take().is_some() {
            return;
        }
        if self.is_after_options || !word.starts_with('-') || word == "-" {
            let command = applet::strip_sh_suffix(OsStr::new(word)).and_then(|name| self.command.find_subcommand(name));
            match command.filter(|_| !self.is_after_options && self.positionals.is_empty()) {
                Some(command) => self.command = command,
                None => self.positionals.push(word),
            }
        } else if word == "--" {
            self.is_after_options = true;
        } else if !word.contains('=') {
            self.pending_option = self.option(word).filter(|arg| arg.get_action().takes_values());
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
        let is_tool = applet::is_kafka_tool(self.command.get_name());
        all.find(|arg| (is_tool && arg.get_long() == Some(one_dash)) || arg.get_short() == one_dash.chars().last())
    }

    fn options(&self) -> impl Iterator<Item = Candidate> + use<'p> {
        let shown = self.command.get_arguments().filter(|arg| !arg.is_hide_set());
        shown.filter_map(|arg| Some((format!("--{}", arg.get_long()?), first_line(arg.get_help()))))
    }

    fn values(
        &self,
        arg: &Arg,
        words: &[String],
        query: &mut dyn FnMut(ClusterQuery) -> Vec<String>,
    ) -> Vec<Candidate> {
        let fixed = arg.get_possible_values();
        if !fixed.is_empty() {
            return fixed.iter().map(|value| (value.get_name().to_owned(), first_line(value.get_help()))).collect();
        }
        if matches!(arg.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath) {
            return vec![(FILES.to_owned(), String::new())];
        }
        let names = self.query(arg, words).map_or_else(|| static_values(arg), query);
        names.into_iter().map(|name| (name, String::new())).collect()
    }

    /// Decides from the argument's id and value name which names to request from the cluster.
    fn query(&self, arg: &Arg, words: &[String]) -> Option<ClusterQuery> {
        let value = arg.get_value_names().and_then(|names| names.first()).map_or("", |name| name.as_str());
        let follows = |option: &str| words.windows(2).find(|pair| pair[0].trim_start_matches('-') == option);
        let entity = match (self.positionals.first(), self.positionals.get(1)) {
            (Some(kind), name) if self.command.get_arguments().any(|arg| arg.get_id() == "kind") => {
                Some((*kind, name.copied()))
            }
            _ => follows("entity-type")
                .map(|pair| (pair[1].as_str(), follows("entity-name").map(|pair| pair[1].as_str()))),
        };
        match (arg.get_id().as_str(), value) {
            ("name" | "entity-name", _) => match entity?.0.trim_end_matches('s') {
                "topic" => Some(ClusterQuery::Topics),
                "group" => Some(ClusterQuery::Groups),
                _ => None,
            },
            ("settings" | "add_config" | "delete_config", _) if entity.is_some() => {
                let (kind, name) = entity?;
                let of = Named { kind: kind.trim_end_matches('s').to_owned(), name: name?.to_owned() };
                Some(ClusterQuery::Settings { of, all: value.contains('=') })
            }
            ("topic" | "topics", _) | (_, "TOPIC") => Some(ClusterQuery::Topics),
            ("group" | "groups", _) | (_, "GROUP") => Some(ClusterQuery::Groups),
            _ => None,
        }
    }
}

/// Candidates that need no cluster, but are not in clap's definition.
fn static_values(arg: &Arg) -> Vec<String> {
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
fn first_line(text: Option<&clap::builder::StyledStr>) -> String {
    text.map(|text| text.to_string().lines().next().unwrap_or_default().to_owned()).unwrap_or_default()
}

/// Queries the cluster that the command line names, or else the default cluster.
fn query(kind: ClusterQuery, words: &[String]) -> Vec<String> {
    // A shell would insert a name with control characters into the command line unescaped.
    let mut names = query_cluster(kind, words).unwrap_or_default();
    names.retain(|name| !name.contains(client::text::is_control));
    names
}

fn query_cluster(kind: ClusterQuery, words: &[String]) -> Option<Vec<String>> {
    let (mut out, mut err) = (std::io::sink(), std::io::sink());
    let mut silent = Io::unwatched(&mut out, &mut err);
    let args = ClusterArgs {
        bootstrap_server: value_of(words, &["-b", "--bootstrap-server", "-bootstrap-server", "--broker-list"]),
        command_config: value_of(words, &["--command-config", "-command-config"]).map(PathBuf::from),
        connect_timeout: Some(TIMEOUTS.0),
    };
    let (mut settings, _) = args.settings(&mut silent, &[]).ok()?;
    (settings.signs, settings.request_timeout) = (ProgressMode::None, TIMEOUTS.1);
    let mut client = Client::connect(settings).ok()?;
    match kind {
        ClusterQuery::Topics => {
            let topics = client.metadata(Topics::All).ok()?.topics;
            Some(topics.into_iter().filter(|topic| !topic.is_internal).map(|topic| topic.name).collect())
        }
        ClusterQuery::Groups => groups::names(&mut client).ok(),
        ClusterQuery::Settings { of, all } => {
            let names = configs::settings_of(&mut client, &of, all)?;
            Some(if all { names.iter().map(|name| format!("{name}=")).collect() } else { names })
        }
    }
}

/// The value of one of these options, given as `--option value` or `--option=value`.
fn value_of(words: &[String], options: &[&str]) -> Option<String> {
    let inline = |word: &String| {
        let (option, value) = word.split_once('=')?;
        options.contains(&option).then(|| value.to_owned())
    };
    let separate = words.windows(2).find(|pair| options.contains(&pair[0].as_str())).map(|pair| pair[1].clone());
    separate.or_else(|| words.iter().find_map(inline)).filter(|value| !value.is_empty())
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
        let mut query = |kind| match kind {
            ClusterQuery::Topics => vec!["orders".to_owned(), "payments".to_owned()],
            ClusterQuery::Groups => vec!["billing".to_owned()],
            ClusterQuery::Settings { of, all } => {
                vec![format!("{}.{}{}", of.kind, of.name, if all { "=" } else { "" })]
            }
        };
        candidates(&program, &words, &mut query).into_iter().map(|(word, _)| word).collect()
    }

    #[test]
    fn completes_commands_options_and_cluster_names() {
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
    fn the_bootstrap_server_comes_from_the_command_line() {
        for (line, expect) in
            [("x -b h:1 t", Some("h:1")), ("x --bootstrap-server=h:2 t", Some("h:2")), ("x t", None), ("x -b ", None)]
        {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(value_of(&words, &["-b", "--bootstrap-server"]).as_deref(), expect, "{line}");
        }
    }
}
