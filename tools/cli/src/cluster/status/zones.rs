//! The status of replication through the bucket. None of it makes the cluster unhealthy.

use crate::failure::Outcome;
use crate::io::Io;
use crate::progress::bytes;
use crate::table::Table;
use client::admin::zones::{self, Summary};
use std::cmp::Reverse;

/// Prints the warnings, and the `shown` topics with the most traffic.
pub(super) fn print(summary: &Summary, shown: usize, io: &mut Io<'_>) -> Outcome {
    summary.warnings.iter().try_for_each(|warning| writeln!(io.out, "warning: {warning}"))?;
    if summary.topics.is_empty() {
        return Ok(());
    }

    let mut topics = Vec::from_iter(&summary.topics);
    client::sort::by_key(&mut topics, |(_, it)| Reverse(it.cross_zone_bytes.saturating_add(it.uploaded_bytes)));
    let mut table = Table::new(&["TOPIC", "PATH", "ACROSS ZONES", "OTHER CLIENTS", "UPLOADED", "PUTS", "GETS"]);
    for (name, traffic) in topics.iter().take(shown) {
        table.row(vec![
            (*name).clone(),
            summary.path(name).to_owned(),
            bytes(traffic.cross_zone_bytes),
            bytes(traffic.other_client_bytes),
            bytes(traffic.uploaded_bytes),
            format!("{:.0}", zones::puts(traffic)),
            format!("{:.0}", zones::gets(traffic)),
        ]);
    }

    writeln!(io.out, "traffic between zones since each node started:\n")?;
    table.print(io.out)?;
    if topics.len() > shown {
        writeln!(io.out, "and {} more, which --all lists", topics.len() - shown)?;
    }
    Ok(writeln!(io.out)?)
}
