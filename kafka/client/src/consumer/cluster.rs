//! Refreshes the consumer's metadata, to follow leader changes, new topics and added partitions.

use super::assign::PartitionKey;
use super::{Consumer, MISSING_TOPIC_AGE, PAUSE, Source};
use crate::failure::Failure;
use crate::{Cluster, Error, Topics};
use protocol::ErrorCode;
use std::time::Instant;

impl Consumer<'_> {
    /// Refreshes the metadata if it has expired or is known to be stale.
    pub(super) fn refresh_metadata_if_stale(&mut self) -> Result<(), Failure> {
        let age = if self.cluster.failed.is_empty() { self.plan.metadata_max_age } else { MISSING_TOPIC_AGE };
        if self.refreshed_at.is_some_and(|at| at.elapsed() < age) {
            return Ok(());
        }
        match self.fetch_metadata() {
            Ok(cluster) => {
                if std::mem::take(&mut self.is_unreachable) {
                    self.sink.notice("the cluster is reachable again".to_owned());
                }
                self.refreshed_at = Some(Instant::now());
                self.handle_metadata(cluster)
            }
            Err(error @ (Error::Unreachable(_) | Error::Lost { .. } | Error::Late { .. })) => {
                if !std::mem::replace(&mut self.is_unreachable, true) {
                    self.sink.notice(format!("{error}; trying again"));
                }
                std::thread::sleep(PAUSE);
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn fetch_metadata(&mut self) -> Result<Cluster, Error> {
        let names = match &self.plan.source {
            Source::Matching(_) => return self.client.metadata(Topics::All),
            Source::Topics(names) => names.clone(),
            Source::Partition((topic, _)) => vec![topic.clone()],
        };
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        if !self.plan.auto_create {
            return self.client.metadata(Topics::Named(&names));
        }
        if self.subscribed.is_empty() {
            self.warn_of_mistyped_topics(&names)?;
        }
        self.client.metadata(Topics::Create(&names))
    }

    /// Warns about likely typos, before automatic creation turns them into new topics.
    fn warn_of_mistyped_topics(&mut self, names: &[&str]) -> Result<(), Error> {
        let cluster = self.client.metadata(Topics::Named(names))?;
        for name in names.iter().filter(|name| cluster.is_missing(name)) {
            if let Some(suggestion) = self.client.nearest_topic(name) {
                self.sink.notice(format!("there was no topic `{name}`; did you mean `{suggestion}`?"));
            }
        }
        Ok(())
    }

    pub(super) fn handle_metadata(&mut self, cluster: Cluster) -> Result<(), Failure> {
        for failed in &cluster.failed {
            let code = ErrorCode::try_from(failed.code).unwrap_or(ErrorCode::UnknownServerError);
            let may_appear = [ErrorCode::UnknownTopicOrPartition, ErrorCode::LeaderNotAvailable].contains(&code);
            if !may_appear {
                Error::check(failed.code, None, || format!("topic `{}`", failed.name))?;
            }
            if self.cluster.failed.is_empty() && code == ErrorCode::UnknownTopicOrPartition {
                let suggestion =
                    self.client.nearest_topic(&failed.name).map(|suggestion| format!("did you mean `{suggestion}`?"));
                if self.plan.until.is_some() && !self.plan.auto_create {
                    let failure = Failure::not_found(format!("topic `{}` does not exist ({code})", failed.name));
                    return Err(suggestion.into_iter().fold(failure, Failure::hint));
                }
                let hint = suggestion.map_or_else(String::new, |suggestion| format!("; {suggestion}"));
                self.sink.notice(format!("topic `{}` does not exist; waiting for it{hint}", failed.name));
            }
        }
        // The assignment changes only if the subscribed topics or their partition counts did.
        let count = |cluster: &Cluster, name: &String| cluster.topic(name).map_or(0, |topic| topic.partitions.len());
        let before: Vec<usize> = self.subscribed.iter().map(|name| count(&self.cluster, name)).collect();
        let subscription = self.subscription(&cluster);
        if subscription.is_empty() && self.plan.until.is_some() {
            return Err(Failure::not_found("no topic matches"));
        }
        let after: Vec<usize> = subscription.iter().map(|name| count(&cluster, name)).collect();
        let is_first = self.subscribed.is_empty();
        let is_same = self.subscribed == subscription && before == after;
        self.cluster = cluster;
        if is_same && !is_first {
            return Ok(());
        }
        self.subscribed = subscription;
        if self.member.is_none() {
            return self.assign_standalone();
        }
        if !is_first {
            self.commit_and_wait()?;
        }
        self.rejoin();
        Ok(())
    }

    pub(super) fn subscription(&self, cluster: &Cluster) -> Vec<String> {
        match &self.plan.source {
            Source::Topics(names) => names.clone(),
            Source::Partition((topic, _)) => vec![topic.clone()],
            Source::Matching(filter) => {
                let matching = cluster.topics.iter().filter(|topic| !topic.is_internal && filter.matches(&topic.name));
                matching.map(|topic| topic.name.clone()).collect()
            }
        }
    }

    /// Without a group, assigns all partitions of the subscribed topics, or the one requested partition.
    pub(super) fn assign_standalone(&mut self) -> Result<(), Failure> {
        let places: Vec<PartitionKey> = match &self.plan.source {
            Source::Partition(place) => {
                let Some(topic) = self.cluster.topic(&place.0) else { return Ok(()) };
                if !topic.partitions.iter().any(|partition| partition.index == place.1) {
                    let text = format!("topic `{}` has no partition {}", place.0, place.1);
                    return Err(Failure::not_found(text).hint(format!("it has {}", topic.partitions.len())));
                }
                vec![place.clone()]
            }
            _ => {
                let topics = self.subscribed.iter().filter_map(|name| self.cluster.topic(name));
                topics.flat_map(|t| t.partitions.iter().map(|p| (t.name.clone(), p.index))).collect()
            }
        };
        let new: Vec<PartitionKey> = places.into_iter().filter(|place| !self.positions.contains_key(place)).collect();
        self.init_positions(&new)?;
        self.is_assigned = !self.positions.is_empty();
        Ok(())
    }
}
