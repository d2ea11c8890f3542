//! Describing, creating and deleting topics.

pub mod change;
pub mod read;

use crate::failure::Failure;
use crate::{Client, Cluster, Error, Topics};
use change::{NewTopic, PerTopic};
use protocol::ErrorCode;

/// What a deletion does if a topic does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfMissing {
    /// Deletes no topic at all.
    Fail,
    /// Deletes the others.
    Skip,
}

/// Checks that the topics exist, deletes them, and returns the result for each.
pub fn delete_existing(client: &mut Client, names: &[String], if_missing: IfMissing) -> Result<Vec<PerTopic>, Failure> {
    let cluster = client.metadata(Topics::All)?;
    let (existing, missing): (Vec<&str>, Vec<&str>) =
        names.iter().map(String::as_str).partition(|name| cluster.topic(name).is_some());
    if let (Some(name), IfMissing::Fail) = (missing.first(), if_missing) {
        return Err(no_such_topic(name, &cluster).hint("nothing was deleted"));
    }

    Ok(change::delete(client, &existing)?)
}

/// The failure for an unknown topic, with the most similar name as a hint.
pub fn no_such_topic(name: &str, cluster: &Cluster) -> Failure {
    let known = cluster.topics.iter().map(|topic| topic.name.as_str());
    let words = format!("topic `{name}` does not exist ({})", ErrorCode::UnknownTopicOrPartition);
    Failure::not_found(words).did_you_mean(name, known)
}

/// Adds hints to an error of [`change::create`].
pub fn creation_failure(error: Error, topic: &NewTopic) -> Failure {
    let known = super::configs::names::TOPIC;
    let wants_brokers = error.code() == Some(ErrorCode::InvalidReplicationFactor);
    let failure = Failure::from(error);
    // The error code is the same for too few brokers and for cordoned ones; only the message tells them apart.
    if wants_brokers && failure.message.contains("that is not cordoned") {
        return failure.hint("the replication factor needs as many brokers with a log directory that is not in cordoned.log.dirs, at least one of them running");
    }
    if wants_brokers {
        return failure
            .hint("add brokers, or lower the replication factor or the broker's default.replication.factor; a single broker needs -r 1");
    }
    match topic.configs.iter().find(|(name, _)| !known.contains(&name.as_str())) {
        Some((name, _)) => failure.did_you_mean(name, known.iter().copied()),
        None => crate::units::explain(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_distinguishes_cordoned_brokers_from_too_few() {
        for (message, expect) in [
            ("0 broker(s) have a log directory that is not cordoned, and 0 of them run.", "cordoned.log.dirs"),
            ("only 1 broker(s) are registered.", "-r 1"),
        ] {
            let code = ErrorCode::InvalidReplicationFactor;
            let error = Error::Refused { what: "topic `t`".to_owned(), code, message: Some(message.to_owned()) };
            let hints = creation_failure(error, &NewTopic::default()).hints;
            assert!(matches!(&hints[..], [hint] if hint.contains(expect)), "{hints:?}");
        }
    }
}
