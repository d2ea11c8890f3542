//! `--reset-offsets --from-file`: which rows of the file apply to which group. Every row that does not apply is
//! reported.

use super::options::CommonArgs;
use crate::failure::Failure;
use crate::io::Io;
use client::admin::groups::plan::PartitionKey;
use client::admin::groups::plan_file::PlanFile;
use client::text::{escaped, joined};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The offsets of each group.
pub(super) type Plans = BTreeMap<String, BTreeMap<PartitionKey, i64>>;

/// Reads the plans of the selected `groups`. Rows without a group belong to the only one that `args` names.
pub(super) fn read(path: &Path, args: &CommonArgs, groups: &[String], io: &mut Io<'_>) -> Result<Plans, Failure> {
    let invalid = |why: &str| Failure::usage(why).within(path);
    let text = client::input::read(path).map_err(|error| invalid(&error.to_string()))?;
    let file = PlanFile::parse(&text).map_err(|failure| failure.within(path))?;

    let selected = BTreeSet::from_iter(groups.iter().map(String::as_str));
    let mut unused: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    let mut plans = Plans::new();
    // As in Kafka's tool, the last row for a partition wins.
    for (line, row) in file.rows.into_iter().rev() {
        let only = (args.group.len() == 1).then(|| args.group[0].clone());
        let written = row.group.or(only).ok_or_else(|| {
            invalid("the plan's lines name no group, but several were specified: expected group,topic,partition,offset")
        })?;
        let Some(group) = selected.get(written.as_str()).or_else(|| selected.get(written.trim())) else {
            let why = format!("group `{}` is not selected; --group selects it", escaped(&written));
            unused.entry(why).or_default().push(line);
            continue;
        };

        let (plan, place) = (plans.entry((*group).to_owned()).or_default(), (row.topic, row.partition));
        if plan.contains_key(&place) {
            unused.entry("a later line sets the same partition".to_owned()).or_default().push(line);
        }
        plan.entry(place).or_insert(row.offset);
    }

    unused.extend(
        file.unknown_header.map(|line| ("it has no numbers, and is taken for a header".to_owned(), vec![line])),
    );
    for (why, mut lines) in unused {
        lines.reverse();
        let (noun, verb) = if lines.len() == 1 { ("line", "is") } else { ("lines", "are") };
        io.notice(format!("{}: {noun} {} {verb} not used: {why}", path.display(), ranges(&lines)));
    }
    for title in file.ignored_columns {
        io.notice(format!("{}: column `{title}` is not used", path.display()));
    }
    Ok(plans)
}

/// Ascending numbers as `1-3, 7`.
fn ranges(numbers: &[u64]) -> String {
    let range = |run: &[u64]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => joined(run, ""),
    };
    joined(numbers.chunk_by(|one, next| one + 1 == *next).map(range), ", ")
}
