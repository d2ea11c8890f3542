//! Where partitions begin and where to stop: what is committed, what was asked for, what is left.

use super::assign::Place;
use super::{Bound, Consumer, Position, Reset};
use crate::admin::groups::read::committed_once;
use crate::failure::Failure;
use crate::text::escaped;
use crate::{At, Error, Topics};
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

impl Consumer<'_> {
    pub(super) fn begin(&mut self, places: &[Place]) -> Result<(), Failure> {
        if places.is_empty() {
            return Ok(());
        }
        if self.member.is_some() && places.iter().any(|(topic, _)| self.cluster.topic(topic).is_none()) {
            self.cluster = self.look()?;
        }
        let committed = self.committed_of(places)?;
        let without: Vec<Place> = places.iter().filter(|place| !committed.contains_key(*place)).cloned().collect();
        if self.plan.reset == Reset::None && self.plan.from.is_none() && !without.is_empty() {
            let (topic, partition) = &without[0];
            let text = format!("nothing is committed for {topic}-{partition}, and auto.offset.reset is none");
            return Err(
                Failure::failed(text).hint("use --from-beginning, or commit an offset with kafka-consumer-groups")
            );
        }
        let from = self.plan.from.unwrap_or(Bound::At(self.reset_point()));
        let mut starts = self.offsets(&without, from)?;
        if let (Some(settings), Some(all), At::Latest) = (&self.plan.group, self.plan.all, self.reset_point())
            && self.plan.from.is_none()
        {
            let group = escaped(&settings.group);
            let begins = self.points(&without, At::Earliest)?;
            if starts.iter().any(|(place, start)| begins.get(place).is_some_and(|begin| begin < start)) {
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
            // After a rebalance it is the offsets of this run that are committed.
            self.plan.all = None;
        }
        starts.extend(committed);
        let untils = match self.plan.until {
            Some(bound) => self.offsets(places, bound)?,
            None => BTreeMap::new(),
        };
        let stops_at_end = self.plan.until == Some(Bound::At(At::Latest));
        for (place, offset) in starts {
            let until = untils.get(&place).copied();
            if let Some(end) = until.filter(|end| stops_at_end && offset > *end && without.contains(&place)) {
                self.sink
                    .notice(format!("{}-{} ends at offset {end}, so there is no offset {offset}", place.0, place.1));
            }
            if self.plan.group.is_some() && !without.contains(&place) {
                self.committed.insert(place.clone(), offset);
            }
            self.positions.insert(place, Position { fetch: offset, next: offset, until });
        }
        Ok(())
    }

    pub(super) fn reset_point(&self) -> At {
        if self.plan.reset == Reset::Earliest { At::Earliest } else { At::Latest }
    }

    pub(super) fn committed_of(&mut self, places: &[Place]) -> Result<BTreeMap<Place, i64>, Failure> {
        let Some(settings) = &self.plan.group else { return Ok(BTreeMap::new()) };
        let all = committed_once(&mut self.client, &settings.group, Some(places))?;
        Ok(all.into_iter().map(|(place, committed)| (place, committed.offset)).collect_map())
    }

    /// The offset of each partition that a bound stands for; a time that no record has reached is the end.
    pub(super) fn offsets(&mut self, places: &[Place], bound: Bound) -> Result<BTreeMap<Place, i64>, Failure> {
        let points = |consumer: &mut Self, at| consumer.points(places, at);
        match bound {
            Bound::Offset(offset) => Ok(places.iter().map(|place| (place.clone(), offset)).collect_map()),
            Bound::AfterBegin(n) => {
                let begins = points(self, At::Earliest)?;
                Ok(begins.into_iter().map(|(place, begin)| (place, begin.saturating_add(n))).collect_map())
            }
            Bound::BeforeEnd(n) => {
                let begins = points(self, At::Earliest)?;
                let ends = points(self, At::Latest)?;
                let back = |(place, end): (Place, i64)| {
                    let begin = begins.get(&place).copied().unwrap_or(0);
                    (place, end.saturating_sub(n).max(begin))
                };
                Ok(ends.into_iter().map(back).collect_map())
            }
            Bound::At(at) => {
                let mut found = points(self, at)?;
                if found.values().any(|offset| *offset < 0) {
                    let ends = points(self, At::Latest)?;
                    found.iter_mut().filter(|(_, offset)| **offset < 0).for_each(|(place, offset)| {
                        *offset = ends.get(place).copied().unwrap_or(0);
                    });
                }
                Ok(found)
            }
        }
    }

    pub(super) fn points(&mut self, places: &[Place], at: At) -> Result<BTreeMap<Place, i64>, Failure> {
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
