//! `ringlog region set-aside`: prints the records that a failover has aborted. They are still in their partitions, and
//! are located through the revocation markers that follow the old primary's last records.

use crate::client::{Client, FetchFrom, FetchLimits, Fetched, Topics};
use crate::console::json_lines;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::table::Table;
use client::admin::region::inherited_ends;
use protocol::batch::{Marker, iter_batches};
use protocol::region::{SET_ASIDE_MS, revoked_from};
use std::collections::BTreeMap;

/// This many partitions fit into one fetch response with the default limits.
const FETCH_PARTITIONS_MAX: usize = 40;

/// A partition with revoked records.
struct Revoked {
    topic: String,
    partition: i32,
    leader: i32,
    log_start: i64,
    /// Where the old primary's records end.
    end: i64,
    /// The first revoked offset of each producer.
    firsts: BTreeMap<i64, i64>,
}

/// Prints the records as JSON lines, transaction by transaction.
pub(super) fn print_records(client: &mut Client, io: &mut Io<'_>) -> Outcome {
    let all = find(client, io)?;
    if all.is_empty() {
        io.notice("nothing is set aside");
    }
    for revoked in all {
        let Revoked { topic, partition, leader, end, firsts, .. } = &revoked;
        let (mut offset, mut open) = (revoked.first().max(revoked.log_start), BTreeMap::<i64, Vec<String>>::new());
        while offset < *end {
            let from = FetchFrom { topic, partition: *partition, offset };
            let fetched = fetch(client, *leader, &[from])?.pop();
            let records = fetched.map_or(Ok(Vec::new()), |it| it.error.map_or(Ok(it.records), Err))?;
            for batch in iter_batches(&records).map_while(Result::ok) {
                offset = batch.next_offset();
                let id = batch.producer_id();
                if !firsts.get(&id).is_some_and(|first| (*first..*end).contains(&batch.base_offset())) {
                    continue;
                }
                match Marker::of(&batch) {
                    Some(marker) if marker.is_commit => {
                        print(&open.remove(&id).unwrap_or_default(), id, "committed", io)?
                    }
                    Some(_) => _ = open.remove(&id),
                    None => open.entry(id).or_default().extend(json_lines(&batch, topic, *partition)?),
                }
            }
            if offset <= from.offset {
                return Err(Failure::failed(format!("{topic}-{partition} returns no records at offset {offset}")));
            }
        }
        open.iter().try_for_each(|(id, lines)| print(lines, *id, "unknown", io))?;
    }
    Ok(())
}

/// Prints the partitions that have such records.
pub(super) fn print_summary(client: &mut Client, io: &mut Io<'_>) -> Outcome {
    let all = find(client, io)?;
    if all.is_empty() {
        return Ok(());
    }
    writeln!(
        io.out,
        "\nset aside: transactions that were open, incomplete, or dependent on lost records are aborted\n"
    )?;
    let mut table = Table::new(&["SET ASIDE IN", "PRODUCERS", "FROM OFFSET"]);
    for it in all {
        table.row(vec![format!("{}-{}", it.topic, it.partition), it.firsts.len().to_string(), it.first().to_string()]);
    }
    table.print(io.out)?;
    let minutes = SET_ASIDE_MS / 60_000;
    Ok(writeln!(
        io.out,
        "\n`ringlog region set-aside` prints their records; compacted topics keep them for {minutes} minutes"
    )?)
}

fn find(client: &mut Client, io: &mut Io<'_>) -> Result<Vec<Revoked>, Failure> {
    let (cluster, mut all) = (client.metadata(Topics::All)?, Vec::new());
    for topic in cluster.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.leader.is_none())) {
        io.notice(format!("{} has offline partitions, which may have more records set aside", topic.name));
    }
    for leader in cluster.brokers.iter().map(|broker| broker.id) {
        let ends = inherited_ends(client, &cluster, leader)?;
        let froms =
            ends.iter().map(|(topic, partition, offset)| FetchFrom { topic, partition: *partition, offset: *offset });
        for froms in Vec::from_iter(froms.filter(|from| from.offset > 0)).chunks(FETCH_PARTITIONS_MAX) {
            for Fetched { topic, partition, error, records, log_start_offset, .. } in fetch(client, leader, froms)? {
                error.map_or(Ok(()), Err)?;
                let end =
                    froms.iter().find(|it| it.topic == topic && it.partition == partition).map_or(0, |it| it.offset);
                let mut firsts = BTreeMap::new();
                for batch in iter_batches(&records).map_while(Result::ok) {
                    if let Some(first) = Marker::of(&batch).and_then(|marker| revoked_from(marker, batch.base_offset()))
                    {
                        firsts
                            .entry(batch.producer_id())
                            .and_modify(|known| *known = first.min(*known))
                            .or_insert(first);
                    }
                }
                if !firsts.is_empty() {
                    all.push(Revoked { topic, partition, leader, log_start: log_start_offset, end, firsts });
                }
            }
        }
    }
    client::sort::by(&mut all, |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(all)
}

fn fetch(client: &mut Client, leader: i32, from: &[FetchFrom<'_>]) -> Result<Vec<Fetched>, Failure> {
    let (timeout, mut all) = (client.settings().request_timeout, Vec::new());
    client.fetch_existing(leader, from, &FetchLimits::default(), timeout, |fetched| all.push(fetched))?;
    Ok(all)
}

/// `outcome` is that of the transaction in the old primary.
fn print(lines: &[String], producer_id: i64, outcome: &str, io: &mut Io<'_>) -> Outcome {
    for fields in lines.iter().filter_map(|line| line.trim_end().strip_suffix('}')) {
        writeln!(io.out, r#"{fields},"producer_id":{producer_id},"outcome":"{outcome}"}}"#)?;
    }
    Ok(())
}

impl Revoked {
    fn first(&self) -> i64 {
        self.firsts.values().copied().fold(self.end, i64::min)
    }
}
