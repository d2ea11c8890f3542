//! Groups the commands in top-level `--help` under headings, which clap supports only for options.
//! The commands and their descriptions are defined in [`args`](crate::args).

use clap::Command;
use std::fmt::Write as _;

/// Each heading with its commands, in display order.
const GROUPS: &[(&str, &[&str])] = &[
    ("Brokers and clusters", &["start", "format", "cluster", "gateway", "configs"]),
    (
        "Topics, records and consumer groups",
        &["topics", "produce", "consume", "schemas", "groups", "offsets", "delete-records", "transactions"],
    ),
    ("Security", &["acls", "principal"]),
    (
        "Storage and recovery",
        &[
            "log-dirs",
            "backup",
            "restore",
            "strays",
            "skip-corrupt",
            "verify",
            "dump-log",
            "accept-loss",
            "rebuild-metadata",
        ],
    ),
    ("Replication and migration", &["region", "zones", "mirror", "migrate", "hand-back"]),
    (
        "Kafka-compatible tools",
        &[
            "kafka-topics",
            "kafka-groups",
            "kafka-consumer-groups",
            "kafka-share-groups",
            "kafka-streams-groups",
            "kafka-console-producer",
            "kafka-console-consumer",
            "kafka-console-share-consumer",
            "kafka-configs",
            "kafka-acls",
            "kafka-get-offsets",
            "kafka-delete-records",
            "kafka-log-dirs",
            "kafka-transactions",
            "kafka-broker-api-versions",
            "kafka-cluster",
            "kafka-metadata-quorum",
            "kafka-features",
            "kafka-leader-election",
            "kafka-reassign-partitions",
            "kafka-producer-perf-test",
            "kafka-consumer-perf-test",
            "kafka-e2e-latency",
            "zookeeper-shell",
            "zkCli",
        ],
    ),
    (
        "Confluent-compatible tools",
        &[
            "kafka-avro-console-producer",
            "kafka-avro-console-consumer",
            "kafka-protobuf-console-producer",
            "kafka-protobuf-console-consumer",
            "kafka-json-schema-console-producer",
            "kafka-json-schema-console-consumer",
        ],
    ),
    (
        "Kafka-compatible server scripts",
        &[
            "kafka-server-start",
            "kafka-server-stop",
            "kafka-storage",
            "kafka-dump-log",
            "zookeeper-server-start",
            "zookeeper-server-stop",
            "zkServer",
        ],
    ),
    ("Installation and help", &["install-links", "completions", "manuals", "version", "help"]),
];

/// Returns `program` with a help template that lists its commands by group. Subcommands keep clap's layout.
pub(crate) fn grouped(program: Command) -> Command {
    let (header, literal) = (*program.get_styles().get_header(), *program.get_styles().get_literal());
    let width = program.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");

    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in *names {
            if let Some(summary) = summary(&program, name) {
                let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {summary}");
            }
        }
    }

    let _ = writeln!(template, "\n{header}Arguments:{header:#}\n{{positionals}}");
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}

/// A command's one-line description, unless this build hides the command.
fn summary(program: &Command, name: &str) -> Option<String> {
    // clap adds `help` only when parsing starts.
    if name == "help" {
        return Some("Print this message, or the help of a command".to_owned());
    }
    let command = program.find_subcommand(name).filter(|command| !command.is_hide_set())?;
    command.get_about().map(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::GROUPS;
    use crate::args::Cli;
    use clap::CommandFactory;

    #[test]
    fn every_visible_command_is_listed_in_one_group() {
        let mut program = Cli::command();
        program.build();

        for flag in ["--help", "-h", "help"] {
            let help = Cli::command_of(vec!["ringlog".into(), flag.into()]).unwrap_err().to_string();
            for command in program.get_subcommands() {
                let rows = help.matches(&format!("\n  {} ", command.get_name())).count();
                assert_eq!(rows, usize::from(!command.is_hide_set()), "{} in {help}", command.get_name());
            }
            for (heading, names) in GROUPS {
                assert!(help.contains(&format!("\n{heading}:\n")), "{help}");
                assert!(names.iter().all(|name| program.find_subcommand(name).is_some()), "{heading}");
            }
            assert!(help.contains("--shards <N>") && help.contains("Examples:"), "{help}");
        }
    }
}
