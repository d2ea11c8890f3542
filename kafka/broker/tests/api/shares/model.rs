//! Seeded histories of concurrent fetches, acknowledgements, crashes and expiries, against a model with one entry per
//! record.

use super::queue::*;
use broker::controller::random::Random;
use broker::testing::Memory;
use std::cell::Cell;
use std::ops::Range;

const DELIVERY_LIMIT: i16 = 5;

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// The member's index.
    holder: Option<usize>,
    /// Deliveries that have ended.
    failures: i16,
    is_complete: bool,
}

impl Record {
    fn release(&mut self) {
        self.failures += i16::from(self.holder.take().is_some());
        self.is_complete |= self.failures == DELIVERY_LIMIT;
    }
}

struct Model {
    seed: u64,
    random: Random,
    members: [Member; 3],
    partitions: [Vec<Record>; 2],
}

#[test]
fn every_record_is_delivered_to_one_member_at_a_time_until_it_is_complete() {
    check(0..1);
}

#[test]
#[ignore = "more seeds"]
fn many_more_histories() {
    check(1..12);
}

fn check(seeds: Range<u64>) {
    let seed = Cell::new(seeds.start << 8);
    // Locks are long enough to expire only when a history says so.
    let statics = [("group.share.partition.max.record.locks", "100"), ("group.share.record.lock.duration.ms", "60000")];
    for _ in seeds {
        each_queue_with(&statics, |q| {
            let seed = seed.replace(seed.get() + 1);
            let mut model =
                Model { seed, random: Random::new(seed), members: q.members(), partitions: Default::default() };
            (0..120).for_each(|_| model.step(q));
            model.drain(q);
        });
    }
}

impl Model {
    fn draw(&mut self, below: usize) -> usize {
        (self.random.draw() % below as u128) as usize
    }

    fn records(&mut self) -> impl Iterator<Item = &mut Record> {
        self.partitions.iter_mut().flatten()
    }

    fn step(&mut self, q: &mut Queue<'_>) {
        let (member, partition) = (self.draw(3), self.draw(2));
        match self.draw(24) {
            0..6 => {
                let size = 1 + self.draw(30);
                q.produce(partition as i32, &[size]);
                self.partitions[partition].extend(vec![Record::default(); size]);
            }
            6..13 => _ = self.fetch(q),
            13..20 => self.acknowledge(q, &[ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW]),
            20 => q.rig.stores(Memory::cool),
            21 => {
                q.rig.world.disconnect(self.members[member].conn);
                q.rig.world.run();
                [self.members[member]] = q.members();
                self.records().filter(|it| it.holder == Some(member)).for_each(Record::release);
            }
            22 => {
                q.rig.world.advance(60_000);
                self.records().for_each(Record::release);
            }
            _ => {
                q.rig.restart();
                self.members = q.members();
                self.records().for_each(|it| it.holder = None);
            }
        }

        let records = &self.partitions[partition];
        let start = records.iter().take_while(|it| it.is_complete).count();
        let complete = records[start..].iter().filter(|it| it.is_complete).count();
        assert_eq!(q.stored(partition as i32), (start as i64, complete as i32), "seed {}", self.seed);
    }

    /// All members fetch at once. Returns whether any got a record.
    fn fetch(&mut self, q: &mut Queue<'_>) -> bool {
        let sent = [0, 1, 2].map(|member| {
            let (records, mode) = (1 + self.draw(40), self.draw(2));
            let bytes = [(1, 1), (1, 1 << 20), (600, 900)][self.draw(3)];
            let sent = q.send_fetch(&mut self.members[member], |it| {
                (it.max_records, it.share_acquire_mode, (it.min_bytes, it.max_bytes)) =
                    (records as i32, mode as i8, bytes);
            });
            (sent, if mode == 1 { records } else { records + 29 })
        });
        q.rig.world.run();
        q.rig.world.advance(WAIT_MS);

        let mut has_records = false;
        for (member, (sent, records_max)) in sent.into_iter().enumerate() {
            let (response, mut count) = (q.response::<Fetch>(sent).unwrap(), 0);
            for (partition, records) in (0..).zip(&mut self.partitions) {
                for (first, last, delivery) in acquired(&response, partition) {
                    for record in &mut records[first as usize..=last as usize] {
                        let found = (record.holder.replace(member), record.is_complete, record.failures + 1);
                        assert_eq!(found, (None, false, delivery), "seed {}: {first} to {last}", self.seed);
                        count += 1;
                    }
                }
            }
            assert!(count <= records_max, "seed {}", self.seed);
            has_records |= count > 0;
        }
        has_records
    }

    /// All members acknowledge at once, each record with one of `kinds`.
    fn acknowledge(&mut self, q: &mut Queue<'_>, kinds: &[i8]) {
        let mut sent = Vec::new();
        for (member, partition) in (0..6).map(|pair| (pair / 2, pair % 2)) {
            let mut acks = Vec::new();
            for (offset, record) in
                (0..).zip(&mut self.partitions[partition]).filter(|(_, it)| it.holder == Some(member))
            {
                let kind = &kinds[self.random.draw() as usize % kinds.len()];
                acks.push((offset, offset, std::slice::from_ref(kind)));
                match *kind {
                    RENEW => {}
                    RELEASE => record.release(),
                    _ => (record.holder, record.is_complete) = (None, true),
                }
            }
            if !acks.is_empty() {
                sent.push(q.send_acks(&mut self.members[member], partition as i32, &acks));
            }
        }
        sent.into_iter().for_each(|sent| assert_eq!(q.acknowledged(sent), Some(Ok(())), "seed {}", self.seed));
    }

    fn drain(&mut self, q: &mut Queue<'_>) {
        self.acknowledge(q, &[ACCEPT]);
        while self.fetch(q) {
            self.acknowledge(q, &[ACCEPT]);
        }
        assert!(self.records().all(|it| it.is_complete), "seed {}", self.seed);

        self.members.iter().for_each(|member| q.rig.world.disconnect(member.conn));
        (0..2).for_each(|_| q.rig.world.advance(60_000));
        assert_eq!(q.count(|it| it.sessions + it.partitions), 0, "seed {}", self.seed);
    }
}
