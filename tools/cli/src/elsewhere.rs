//! The tools in Kafka 4.3.1's `bin` that Ringlog does not include, each with a message on whether the original works.

use crate::applet;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::io;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// Whether Kafka's original tool works with Ringlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Support {
    /// It works. The text describes its purpose, or names Ringlog's equivalent.
    Works(&'static str),
    /// It needs this unsupported feature.
    Needs(&'static str),
}

use Support::{Needs, Works};

/// Sorted by name.
const TOOLS: &[(&str, Support)] = &[
    ("connect-distributed", Works("runs Kafka Connect")),
    ("connect-mirror-maker", Works("copies topics from and to other clusters")),
    ("connect-plugin-path", Works("needs no broker")),
    ("connect-standalone", Works("runs Kafka Connect")),
    ("kafka-client-metrics", Works("`ringlog configs set client-metrics NAME …` does the same")),
    ("kafka-delegation-tokens", Works("creates, renews and expires delegation tokens")),
    ("kafka-jmx", Needs("JMX")),
    ("kafka-metadata-shell", Works("reads the snapshots in __cluster_metadata-0 of a stopped broker")),
    ("kafka-replica-verification", Works("compares replicas")),
    ("kafka-run-class", Works("runs any class of Kafka's; for EndToEndLatency there is `ringlog kafka-e2e-latency`")),
    ("kafka-share-consumer-perf-test", Works("measures a share consumer's throughput")),
    ("kafka-streams-application-reset", Works("resets a Kafka Streams application")),
    ("kafka-verifiable-consumer", Works("a consumer for system tests")),
    ("kafka-verifiable-producer", Works("a producer for system tests")),
    ("kafka-verifiable-share-consumer", Works("a share consumer for system tests")),
    ("trogdor", Works("Kafka's workload and fault injection framework")),
];

/// The names of these tools.
pub fn names() -> impl Iterator<Item = &'static str> {
    TOOLS.iter().map(|(name, _)| *name)
}

fn message(name: &str, support: Support) -> String {
    match support {
        Works(what) => format!("{name} is not part of Ringlog; Kafka's own works with it ({what})"),
        Needs(what) => format!("{name} needs {what}, which is not supported; use /metrics"),
    }
}

/// Prints the message if the binary's name or its first argument is one of these tools. That is a usage error unless
/// help was requested, because the tool did not run.
pub fn answer(args: &[OsString]) -> Option<ExitCode> {
    let find = |word: &str| TOOLS.iter().find(|(name, _)| *name == word);
    let called = Path::new(args.first()?).file_name().and_then(applet::strip_sh_suffix).and_then(find);
    let (name, support) =
        called.or_else(|| args.get(1).and_then(|word| applet::strip_sh_suffix(word)).and_then(find))?;
    let message = message(name, *support);
    let is_help = args.iter().any(|word| word == "--help" || word == "-h");
    Some(io::on_process(|io| match is_help {
        true => Ok(writeln!(io.out, "{message}")?),
        false => Err(Failure::new(Exit::Usage, message)),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_listed_tool_is_built_in() {
        assert!(names().all(|name| applet::tool_name(name.as_ref()).is_none()));
        assert!(TOOLS.is_sorted_by_key(|(name, _)| *name));
    }

    #[test]
    fn only_listed_tools_get_a_message() {
        assert_eq!(message("kafka-jmx", Needs("JMX")), "kafka-jmx needs JMX, which is not supported; use /metrics");
        assert!(answer(&["ringlog".into(), "topics".into()]).is_none());
        assert!(answer(&["kafka-topics".into(), "--list".into()]).is_none());
    }
}
