//! Initializes the start and stop offsets of partitions, from committed offsets, the plan's bounds and the reset
//! policy.

use super::assign::PartitionKey;
use super::{Bound, Consumer, Position, Reset};
use crate::admin::groups::read::fetch_committed_offsets;
use crate::failure::Failure;
use crate::text::escaped;
use crate::{Error, OffsetSpec, Topics};
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

impl Consumer<'_> {
    pub(super) fn init_positions(&mut self, places: &[PartitionKey]) -> Result<(), Failure> {
        if places.is_empty() {
            return Ok(());
        }
        // The group may assign a topic that is newer than our metadata.
        if self.member.is_some() && places.iter().any(|(topic, _)| self.cluster.topic(topic).is_none()) {
            self.cluster = self.fetch_metadata()?;
        }
        let committed = self.fetch_committed(places)?;
        let uncommitted: Vec<PartitionKey> =
            places.iter().filter(|place| !committed.contains_key(*place)).cloned().collect();
        if self.plan.reset == Reset::None && self.plan.from.is_none() && !uncommitted.is_empty() {
            let (topic, partition) = &uncommitted[0];
            let text = format!("nothing is committed for {topic}-{partition}, and auto.offset.reset is none");
            return Err(
                Failure::failed(text).hint("use --from-beginning, or commit an offset with kafka-consumer-groups")
            );
        }
        let from = self.plan.from.unwrap_or(Bound::At(self.reset_target()));
        let mut starts = self.resolve_bound(&uncommitted, from)?;
        // A new group starts at the end by default. Tell the user if that skips existing records.
        if let (Some(settings), Some(all), OffsetSpec::Latest) = (&self.plan.group, self.plan.all, self.reset_target())
            && self.plan.from.is_none()
        {
            let group = escaped(&settings.group);
            let log_starts = self.list_offsets(&uncommitted, OffsetSpec::Earliest)?;
            if starts.iter().any(|(place, start)| log_starts.get(place).is_some_and(|log_start| log_start < start)) {
                self.sink.notice(format!(
                    "group `{group}` has no committed offsets and starts at the end; {all} reads existing records"
                ));
            }
        }
        if let (Some(settings), Some(_), Some(_)) = (&self.plan.group, self.plan.from, self.plan.all) {
            if !committed.is_empty() {
                let group = escaped(&settings.group);
                self.sink.notice(format!(
                    "group `{group}` resumes from its committed offsets; `ringlog groups reset {group} --to …` resets them while the group is inactive"
                ));
            }
            // After a rebalance the committed offsets are this run's own, so the notice must not repeat.
            self.plan.all = None;
        }
        starts.extend(committed);
        let stop_offsets = match self.plan.until {
            Some(bound) => self.resolve_bound(places, bound)?,
            None => BTreeMap::new(),
        };
        let stops_at_end = self.plan.until == Some(Bound::At(OffsetSpec::Latest));
        for (place, offset) in starts {
            let until = stop_offsets.get(&place).copied();
            if let Some(end) = until.filter(|end| stops_at_end && offset > *end && uncommitted.contains(&place)) {
                self.sink
                    .notice(format!("{}-{} ends at offset {end}, so there is no offset {offset}", place.0, place.1));
            }
            if self.plan.group.is_some() && !uncommitted.contains(&place) {
                self.committed.insert(place.clone(), offset);
            }
            self.positions.insert(place, Position { fetch: offset, next: offset, until });
        }
        Ok(())
    }

    pub(super) fn reset_target(&self) -> OffsetSpec {
        if self.plan.reset == Reset::Earliest { OffsetSpec::Earliest } else { OffsetSpec::Latest }
    }

    pub(super) fn fetch_committed(&mut self, places: &[PartitionKey]) -> Result<BTreeMap<PartitionKey, i64>, Failure> {
        let Some(settings) = &self.plan.group else { return Ok(BTreeMap::new()) };
        let all = fetch_committed_offsets(&mut self.client, &settings.group, Some(places))?;
        Ok(all.into_iter().map(|(place, committed)| (place, committed.offset)).collect_map())
    }

    /// Resolves a bound to an offset in each partition. A timestamp after the last record resolves to the log end.
    pub(super) fn resolve_bound(
        &mut self,
        places: &[PartitionKey],
        bound: Bound,
    ) -> Result<BTreeMap<PartitionKey, i64>, Failure> {
        let list_offsets = |consumer: &mut Self, at| consumer.list_offsets(places, at);
        match bound {
            Bound::Offset(offset) => Ok(places.iter().map(|place| (place.clone(), offset)).collect_map()),
            Bound::AfterBegin(n) => {
                let log_starts = list_offsets(self, OffsetSpec::Earliest)?;
                Ok(log_starts.into_iter().map(|(place, log_start)| (place, log_start.saturating_add(n))).collect_map())
            }
            Bound::BeforeEnd(n) => {
                let log_starts = list_offsets(self, OffsetSpec::Earliest)?;
                let ends = list_offsets(self, OffsetSpec::Latest)?;
                let back = |(place, end): (PartitionKey, i64)| {
                    let log_start = log_starts.get(&place).copied().unwrap_or(0);
                    (place, end.saturating_sub(n).max(log_start))
                };
                Ok(ends.into_iter().map(back).collect_map())
            }
            Bound::At(at) => {
                let mut found = list_offsets(self, at)?;
                if found.values().any(|offset| *offset < 0) {
                    let ends = list_offsets(self, OffsetSpec::Latest)?;
                    found.iter_mut().filter(|(_, offset)| **offset < 0).for_each(|(place, offset)| {
                        *offset = ends.get(place).copied().unwrap_or(0);
                    });
                }
                Ok(found)
            }
        }
    }

    pub(super) fn list_offsets(
        &mut self,
        places: &[PartitionKey],
        at: OffsetSpec,
    ) -> Result<BTreeMap<PartitionKey, i64>, Failure> {
        if places.is_empty() {
            return Ok(BTreeMap::new());
        }
        let isolation = self.plan.limits.isolation;
        let wanted: Vec<_> = places.iter().map(|(topic, partition)| (topic.as_str(), *partition, at)).collect();
        let names: Vec<&str> = self.subscribed.iter().map(String::as_str).collect();
        let mut known = Some(self.cluster.clone());
        let rows = self.client.retrying(|client| {
            let cluster = known.take().map_or_else(|| client.metadata(Topics::Named(&names)), Ok)?;
            let rows = client.list_offsets(&cluster, &wanted, isolation)?;
            rows.into_iter().map(|row| Ok(((row.topic, row.partition), row.result?.0))).collect::<Result<_, Error>>()
        });
        Ok(rows?)
    }
}
