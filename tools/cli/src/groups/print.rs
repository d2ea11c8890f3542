//! What `kafka-consumer-groups` prints, character for character.

use super::table::Width::{AtLeast, Fixed, Unpadded};
use super::table::{self, length};
use crate::client::Error;
use crate::failure::Failure;
use crate::io::Io;
use crate::java;
use crate::table::or_dash;
use client::admin::groups::lag::Row;
use client::admin::groups::plan::{self, PartitionKey};
use client::admin::groups::read::{Group, Kind, Listed};
use client::text::{escaped, joined};
use protocol::ErrorCode;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};

/// An error as Java prints its exception.
pub(crate) fn exception(code: ErrorCode, message: Option<&str>) -> String {
    format!("{}: {}", java::exception_class(code), self::message(code, message))
}

/// The broker's error message, or else the default message of Kafka's Java client.
pub(crate) fn message(code: ErrorCode, message: Option<&str>) -> String {
    message.map(escaped).unwrap_or_else(|| match code {
        ErrorCode::GroupIdNotFound => "The group id does not exist.".to_owned(),
        ErrorCode::NonEmptyGroup => "The group is not empty.".to_owned(),
        ErrorCode::InvalidGroupId => "The configured groupId is invalid.".to_owned(),
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.".to_owned(),
        ErrorCode::GroupSubscribedToTopic => {
            "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.".to_owned()
        }
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.".to_owned(),
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.".to_owned(),
        code => format!("{}.", code.message()),
    })
}

/// The exception for `error`.
pub(crate) fn exception_of(error: &Error) -> String {
    error.code().map_or_else(|| error.to_string(), |code| exception(code, Some(&message_of(error))))
}

/// The message of the exception for `error`.
pub(crate) fn message_of(error: &Error) -> String {
    match error {
        Error::Refused { code, message, .. } => self::message(*code, message.as_deref()),
        error => error.to_string(),
    }
}

/// `--list`.
pub(crate) fn list(groups: &[Listed], with_type: bool, with_state: bool, out: &mut dyn Write) -> io::Result<()> {
    if !with_type && !with_state {
        return groups.iter().try_for_each(|group| writeln!(out, "{}", escaped(&group.id)));
    }
    let width = groups.iter().map(|group| length(&escaped(&group.id))).fold(15, usize::max) + 10;
    let columns =
        [("GROUP", Fixed(width)), ("TYPE", Fixed(20).shown_if(with_type)), ("STATE", Fixed(20).shown_if(with_state))];
    let rows = groups.iter().map(|group| vec![group.id.clone(), group.kind.clone(), group.state.clone()]);
    table::print(&columns, rows.collect(), out)
}

/// Warns on standard error if the group is empty or rebalancing.
fn warn_about_state(group: &Group, io: &mut Io<'_>) -> io::Result<()> {
    io.out.flush()?;
    match group.state.as_str() {
        "Empty" => writeln!(io.err, "\nConsumer group '{}' has no active members.", escaped(&group.id)),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            writeln!(io.err, "\nWarning: Consumer group '{}' is rebalancing.", escaped(&group.id))
        }
        _ => Ok(()),
    }
}

/// `--describe --offsets`.
pub(crate) fn offsets(group: &Group, rows: &[Row], verbose: bool, io: &mut Io<'_>) -> io::Result<()> {
    warn_about_state(group, io)?;
    if rows.is_empty() {
        return Ok(());
    }
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("LEADER-EPOCH", Fixed(15).shown_if(verbose)),
        ("CURRENT-OFFSET", Fixed(15)),
        ("LOG-END-OFFSET", Fixed(15)),
        ("LAG", Fixed(15)),
        ("CONSUMER-ID", AtLeast(15)),
        ("HOST", AtLeast(15)),
        ("CLIENT-ID", Unpadded),
    ];
    let rows = rows.iter().map(|row| {
        let committed = row.committed.as_ref();
        let member = row.member.map(|at| &group.members[at]);
        vec![
            group.id.clone(),
            row.place.0.clone(),
            row.place.1.to_string(),
            or_dash(committed.and_then(|it| it.leader_epoch)),
            or_dash(committed.map(|it| it.offset)),
            or_dash(row.end),
            or_dash(row.lag()),
            or_dash(member.map(|it| &it.id)),
            or_dash(member.map(|it| &it.host)),
            or_dash(member.map(|it| &it.client)),
        ]
    });
    writeln!(io.out)?;
    table::print(&columns, rows.collect(), io.out)
}

/// `--describe --members`.
pub(crate) fn members(group: &Group, verbose: bool, io: &mut Io<'_>) -> io::Result<()> {
    warn_about_state(group, io)?;
    let with_instance = group.members.iter().any(|member| member.instance.is_some());
    let with_upgraded =
        verbose && group.kind == Kind::Consumer && group.members.iter().any(|member| member.is_upgraded == Some(false));
    let columns = [
        ("GROUP", AtLeast(15)),
        ("CONSUMER-ID", AtLeast(15)),
        ("GROUP-INSTANCE-ID", AtLeast(17).shown_if(with_instance)),
        ("HOST", AtLeast(15)),
        ("CLIENT-ID", AtLeast(15)),
        // As the last column, it includes a trailing space.
        ("#PARTITIONS", Fixed(if verbose { 15 } else { 16 })),
        ("CURRENT-EPOCH", Fixed(15).shown_if(verbose)),
        ("CURRENT-ASSIGNMENT", AtLeast(20).shown_if(verbose)),
        ("TARGET-EPOCH", Fixed(15).shown_if(verbose)),
        ("TARGET-ASSIGNMENT", AtLeast(20).shown_if(verbose)),
        ("UPGRADED", AtLeast(15).shown_if(with_upgraded)),
    ];
    let rows = group.members.iter().map(|member| {
        vec![
            group.id.clone(),
            member.id.clone(),
            member.instance.clone().unwrap_or_default(),
            member.host.clone(),
            member.client.clone(),
            member.assigned.len().to_string(),
            or_dash(member.epoch),
            assignment(&member.assigned),
            or_dash(group.epochs.map(|(_, target)| target)),
            assignment(&member.target),
            or_dash(member.is_upgraded),
        ]
    });
    writeln!(io.out)?;
    table::print(&columns, rows.collect(), io.out)
}

/// `topic:0,1;other:2`.
pub(crate) fn assignment(topic_partitions: &[PartitionKey]) -> String {
    let topics = client::grouped(topic_partitions.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
    let mut parts = Vec::from_iter(topics.into_iter().map(|(topic, mut partitions)| {
        client::sort::ascending(&mut partitions);
        format!("{topic}:{}", joined(partitions, ","))
    }));
    client::sort::ascending(&mut parts);
    or_dash((!parts.is_empty()).then(|| parts.join(";")))
}

/// `--describe --state`.
pub(crate) fn state(group: &Group, verbose: bool, io: &mut Io<'_>) -> io::Result<()> {
    warn_about_state(group, io)?;
    let columns = [
        ("GROUP", AtLeast(15)),
        ("COORDINATOR (ID)", AtLeast(25)),
        ("ASSIGNMENT-STRATEGY", Fixed(20)),
        ("STATE", Fixed(20)),
        ("GROUP-EPOCH", Fixed(15).shown_if(verbose)),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).shown_if(verbose)),
        ("#MEMBERS", Unpadded),
    ];
    let mut cells = state_row(group);
    cells.insert(2, or_dash(Some(&group.assignor).filter(|name| !name.is_empty())));
    writeln!(io.out)?;
    table::print(&columns, vec![cells], io.out)
}

/// The cells of `--describe --state --verbose` that all types of group have.
pub(crate) fn state_row(group: &Group) -> Vec<String> {
    let (address, (epoch, assignment_epoch)) = (group.coordinator.address.shown(), group.epochs.unzip());
    let gap = if group.kind == Kind::Streams { " " } else { "  " };
    vec![
        group.id.clone(),
        format!("{}:{}{gap}({})", address.host, address.port, group.coordinator.id),
        group.state.clone(),
        or_dash(epoch),
        or_dash(assignment_epoch),
        group.members.len().to_string(),
    ]
}

/// `--delete`.
pub(crate) fn deleted(deleted: &[String], failed: &[(String, Error)], out: &mut dyn Write) -> io::Result<()> {
    if failed.is_empty() {
        return writeln!(
            out,
            "Deletion of requested consumer groups ('{}') was successful.",
            escaped(deleted.join(", "))
        );
    }
    writeln!(out, "\nError: Deletion of some consumer groups failed:")?;
    for (group, error) in failed {
        let (group, text) = (escaped(group), exception_of(error));
        writeln!(out, "* Group '{group}' could not be deleted due to: {text}")?;
    }
    if deleted.is_empty() {
        return Ok(());
    }
    writeln!(out, "\nThese consumer groups were deleted successfully: '{}'", escaped(deleted.join("', '")))
}

/// Prints the result of `--delete-offsets`. Returns the failure to exit with, if any.
pub(crate) fn deleted_offsets(
    group: &str,
    topic_partitions: &[PartitionKey],
    missing: &[String],
    outcome: Result<BTreeMap<PartitionKey, Result<(), Error>>, Error>,
    out: &mut dyn Write,
) -> io::Result<Option<Failure>> {
    let mut rows: BTreeMap<PartitionKey, Result<(), Error>> = BTreeMap::new();
    let unknown_topic = |topic: &String| Error::refused(ErrorCode::UnknownTopicOrPartition, format!("topic `{topic}`"));
    rows.extend(missing.iter().map(|topic| ((topic.clone(), -1), Err(unknown_topic(topic)))));
    let mut top = None;
    match outcome {
        Ok(outcome) => {
            let worst = outcome.values().find_map(|row| row.as_ref().err().and_then(Error::code));
            top = worst.map(|_| "Encountered some partition-level error, see the follow-up details.".to_owned());
            rows.extend(outcome);
        }
        Err(error) => {
            let code = error.code().unwrap_or(ErrorCode::UnknownServerError);
            top = Some(message(code, None)).or(top);
            let of = |place: &PartitionKey| (place.clone(), Err(Error::refused(code, group)));
            rows.extend(topic_partitions.iter().map(of));
        }
    }
    match top {
        None => writeln!(out, "Request succeeded for deleting offsets from group {}.", escaped(group))?,
        Some(text) => writeln!(out, "\nError: {text}")?,
    }
    let columns = [("TOPIC", AtLeast(15)), ("PARTITION", Fixed(10)), ("STATUS", Fixed(15))];
    writeln!(out)?;
    table::print(&columns, rows.iter().map(|(place, row)| deleted_row(place, row)).collect(), out)?;
    Ok(rows.into_values().find_map(Result::err).map(|error| Failure::from(error).without_message()))
}

fn deleted_row((topic, partition): &PartitionKey, row: &Result<(), Error>) -> Vec<String> {
    let partition = or_dash((*partition >= 0).then_some(partition));
    let status = match row {
        Ok(()) => "Successful".to_owned(),
        Err(error) => format!("Error: {}", exception(error.code().unwrap_or(ErrorCode::UnknownServerError), None)),
    };
    vec![topic.clone(), partition, status]
}

/// Prints the new offsets of `--reset-offsets`.
pub(crate) fn reset(groups: &[(String, Vec<(PartitionKey, i64)>)], out: &mut dyn Write) -> io::Result<()> {
    writeln!(out)?;
    if groups.is_empty() {
        return Ok(());
    }
    // Groups without rows also count toward the width.
    let width = groups.iter().map(|(group, _)| length(&escaped(group))).fold(15, usize::max);
    let columns = [("GROUP", Fixed(width)), ("TOPIC", AtLeast(15)), ("PARTITION", Fixed(10)), ("NEW-OFFSET", Unpadded)];
    table::print(&columns, reset_rows(groups), out)
}

pub(crate) fn reset_rows(groups: &[(String, Vec<(PartitionKey, i64)>)]) -> Vec<Vec<String>> {
    let row = |group: &String, ((topic, partition), offset): &(PartitionKey, i64)| {
        vec![group.clone(), topic.clone(), partition.to_string(), offset.to_string()]
    };

    groups.iter().flat_map(|(group, offsets)| offsets.iter().map(move |offset| row(group, offset))).collect()
}

/// A reset as lines that `--from-file` reads. Control characters are escaped only for a terminal, since a file must
/// keep them.
pub(crate) fn export(
    groups: &[(String, Vec<(PartitionKey, i64)>)],
    is_single: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let is_terminal = io::stdout().is_terminal();
    for (group, offsets) in groups {
        let group = &if is_terminal { escaped(group) } else { group.clone() };
        for ((topic, partition), offset) in offsets {
            let group = if is_single { String::new() } else { format!("{},", plan::quote(group)) };
            writeln!(out, "{group}{},{partition},{offset}", plan::quote(topic))?;
        }
    }
    writeln!(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_as_java_names_them() {
        for (code, text) in [
            (ErrorCode::NonEmptyGroup, "GroupNotEmptyException: The group is not empty."),
            (ErrorCode::GroupIdNotFound, "GroupIdNotFoundException: The group id does not exist."),
            (
                ErrorCode::UnknownTopicOrPartition,
                "UnknownTopicOrPartitionException: This server does not host this topic-partition.",
            ),
        ] {
            assert_eq!(exception(code, None), format!("org.apache.kafka.common.errors.{text}"));
        }
        assert!(exception(ErrorCode::GroupIdNotFound, Some("Group g not found.")).ends_with(": Group g not found."));
    }

    #[test]
    fn assignments() {
        let topic_partitions = [("b", 1), ("a", 10), ("a", 2)].map(|(topic, partition)| (topic.to_owned(), partition));
        assert_eq!(assignment(&topic_partitions), "a:2,10;b:1");
        assert_eq!(assignment(&[]), "-");
    }
}
