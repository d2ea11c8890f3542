//! The topics of `KAFKA_CREATE_TOPICS`. As in the image `wurstmeister/kafka`, every start creates those that are
//! missing.

use crate::sys;
use broker::config::Values;
use client::admin::topics::change::{self, NewTopic};
use client::{Client, Settings};
use protocol::ErrorCode;
use std::time::Duration;
use std::{io, thread};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::first_topics";

pub(crate) const VARIABLE: &str = "KAFKA_CREATE_TOPICS";
const BACKOFF: Duration = Duration::from_secs(1);

/// Takes the list and its separator out of `variables`, and returns the entries.
pub(crate) fn extract(variables: &mut Values) -> Vec<String> {
    let separator = variables.remove("KAFKA_CREATE_TOPICS_SEPARATOR").unwrap_or_else(|| ",".to_owned());
    // Compose files spell a line break as the shell does.
    let separator = separator.replace("$'\\n'", "\n");
    let list = variables.remove(VARIABLE).unwrap_or_default();
    list.split(|it| separator.contains(it)).flat_map(str::split_whitespace).map(str::to_owned).collect()
}

/// Creates the topics in the background, since they may need brokers that start later.
pub(crate) fn create(entries: &[String], settings: Option<Settings>) -> io::Result<()> {
    let mut pending = Vec::new();
    for entry in entries {
        match parse(entry) {
            Some(topic) => pending.push((topic, None)),
            None => {
                tracing::error!(target: LOGGER, "{VARIABLE}: expected NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY], got `{entry}`")
            }
        }
    }
    let Some(settings) = settings.filter(|_| !pending.is_empty()) else { return Ok(()) };

    sys::spawn_without_signals("create-topics", move || {
        while !pending.is_empty() {
            pending.retain_mut(|(topic, logged)| {
                let Err(why) = attempt(&settings, topic) else { return false };
                if logged.as_ref() != Some(&why) {
                    tracing::warn!(target: LOGGER, "{VARIABLE}: {why}; retrying");
                }
                *logged = Some(why);
                true
            });
            thread::sleep(BACKOFF);
        }
    })
    .map(drop)
}

/// Tries once to create `topic`. Returns an error only if it is retriable; other errors are logged.
fn attempt(settings: &Settings, topic: &NewTopic) -> Result<(), String> {
    let mut client = Client::connect(settings.clone()).map_err(|error| error.to_string())?;
    match change::create(&mut client, topic, false) {
        Ok(()) => tracing::info!(target: LOGGER, "{VARIABLE}: created topic {}", topic.name),
        Err(error) => match error.code() {
            Some(ErrorCode::TopicAlreadyExists) => {}
            None | Some(ErrorCode::InvalidReplicationFactor) => return Err(error.to_string()),
            Some(_) if error.is_retriable() => return Err(error.to_string()),
            Some(_) => tracing::error!(target: LOGGER, "{VARIABLE}: {error}"),
        },
    }
    Ok(())
}

fn parse(entry: &str) -> Option<NewTopic> {
    let mut fields = entry.splitn(4, ':');
    Some(NewTopic {
        name: fields.next()?.to_owned(),
        partitions: Some(fields.next()?.parse().ok().filter(|count| *count > 0)?),
        replication_factor: Some(fields.next()?.parse().ok().filter(|count| *count > 0)?),
        assignment: Vec::new(),
        configs: Vec::from_iter(fields.next().map(|policy| ("cleanup.policy".to_owned(), policy.to_owned()))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_split_and_validated() {
        let variables = [(VARIABLE, "a:1:3\nb:2:1:compact,delete"), ("KAFKA_CREATE_TOPICS_SEPARATOR", "$'\\n'")];
        let entries = extract(&mut Values::from(variables.map(|(name, value)| (name.to_owned(), value.to_owned()))));
        let topics = Vec::from_iter(entries.iter().filter_map(|entry| parse(entry)));
        assert_eq!((topics[0].partitions, topics[0].replication_factor), (Some(1), Some(3)));
        assert_eq!(topics[1].configs[0].1, "compact,delete");
        assert!(["a", "a:1", "a:0:1", "a:1:x", "a:1:99999"].into_iter().all(|entry| parse(entry).is_none()));
    }
}
