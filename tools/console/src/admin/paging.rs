//! Selects the records of one page from the matches of all partitions, and finds where the next page starts.
//!
//! Timestamps can go back and forth within a partition. A paged search therefore ranks a record no earlier than the one
//! before it in its partition. A page is then a prefix of each partition's matches, and one offset per partition
//! continues it without a gap.

use std::collections::{BTreeMap, BinaryHeap};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

/// The rank, the partition, and the offset times the direction's sign.
type Position = (i64, i32, i64);

/// The selection of one page. The matches must be offered partition by partition.
pub(super) struct Page {
    direction: Direction,
    limit: usize,
    /// The last offset that earlier pages have shown of each partition. `None` if the search is not paged.
    cursor: Option<BTreeMap<i32, i64>>,
    selected: BinaryHeap<Position>,
    previous: Option<Position>,
    has_more: bool,
}

impl Page {
    pub(super) fn new(direction: Direction, limit: usize, cursor: Option<BTreeMap<i32, i64>>) -> Page {
        Page { direction, limit, cursor, selected: BinaryHeap::new(), previous: None, has_more: false }
    }

    /// A paged search must offer each partition's matches in its direction.
    pub(super) fn is_paged(&self) -> bool {
        self.cursor.is_some()
    }

    /// The part of `first..end` that earlier pages have not covered.
    pub(super) fn remaining(&self, partition: i32, first: i64, end: i64) -> (i64, i64) {
        assert!(first <= end, "{first}..{end} is no range");
        match (self.cursor.as_ref().and_then(|it| it.get(&partition).copied()), self.direction) {
            (None, _) => (first, end),
            (Some(last), Direction::Forward) => (last.saturating_add(1).clamp(first, end), end),
            (Some(last), Direction::Backward) => (first, last.clamp(first, end)),
        }
    }

    /// The record's rank, if it is on the page so far. A later record can displace it.
    pub(super) fn offer(&mut self, timestamp_ms: i64, partition: i32, offset: i64) -> Option<i64> {
        let previous = self.previous.filter(|it| self.is_paged() && it.1 == partition);
        let rank = timestamp_ms.saturating_mul(self.sign()).max(previous.map_or(i64::MIN, |it| it.0));
        let position = (rank, partition, offset * self.sign());
        self.previous = Some(position);

        self.selected.push(position);
        let displaced = if self.selected.len() > self.limit { self.selected.pop() } else { None };
        self.has_more |= displaced.is_some();
        (displaced != Some(position)).then_some(rank)
    }

    /// Notes that a partition has filled a page by itself, so that its scan has stopped before the end of `first..end`.
    pub(super) fn note_stop(&mut self, first: i64, end: i64) {
        let last = if self.direction == Direction::Forward { end - 1 } else { -first };
        self.has_more |= self.previous.is_some_and(|it| it.2 != last);
    }

    /// The cursor of the next page as `PARTITION:OFFSET,…`, if there may be one.
    pub(super) fn next(self) -> Option<String> {
        let sign = self.sign();
        let mut cursor = self.cursor.filter(|_| self.has_more)?;
        for (_, partition, offset) in self.selected.into_sorted_vec() {
            cursor.insert(partition, offset * sign);
        }
        Some(client::text::joined(cursor.iter().map(|(partition, offset)| format!("{partition}:{offset}")), ","))
    }

    fn sign(&self) -> i64 {
        if self.direction == Direction::Forward { 1 } else { -1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::records::parse_locations;

    #[test]
    fn pages_show_every_record_once_whatever_the_timestamps() {
        let timestamps: [&[i64]; 3] = [&[5, 90, 1, 7, 7, 3, 80], &[], &[6, 2, -1, 99, 4]];
        for (direction, limit) in
            [Direction::Forward, Direction::Backward].into_iter().flat_map(|it| [(it, 1), (it, 3)])
        {
            let (mut cursor, mut shown) = (Some(String::new()), Vec::new());
            while let Some(text) = cursor {
                let mut page = Page::new(direction, limit, Some(parse_locations(&text).unwrap().into_iter().collect()));
                for (partition, log) in (0..).zip(timestamps) {
                    let (first, end) = page.remaining(partition, 0, log.len() as i64);
                    let mut offsets = Vec::from_iter(first..end);
                    if direction == Direction::Backward {
                        offsets.reverse();
                    }
                    for offset in offsets.iter().take(limit) {
                        page.offer(log[*offset as usize], partition, *offset);
                    }
                    if offsets.len() >= limit {
                        page.note_stop(first, end);
                    }
                }
                assert!(!page.selected.is_empty());
                shown.extend(page.selected.iter().map(|it| (it.1, it.2.abs())));
                cursor = page.next();
            }

            client::sort::ascending(&mut shown);
            assert_eq!(shown, Vec::from_iter((0..7).map(|it| (0, it)).chain((0..5).map(|it| (2, it)))));
        }
    }
}
