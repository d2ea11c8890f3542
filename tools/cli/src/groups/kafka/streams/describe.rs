//! `kafka-streams-groups --describe`.

use crate::client::{Client, Isolation, OffsetSpec, Topics};
use crate::groups::kafka::common::Stop;
use crate::groups::kafka::options::CommonArgs;
use crate::groups::table::Width::{AtLeast, Fixed, Unpadded};
use crate::groups::{print, table};
use crate::io::Io;
use crate::java;
use crate::table::or_dash;
use client::admin::groups::lag;
use client::admin::groups::read::{Group, Kind};
use client::admin::groups::streams::{self, StreamsGroup, Tasks};
use client::text::escaped;
use std::collections::HashMap;
use std::io;

pub(super) fn run(args: &CommonArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    for name in args.groups(client, Kind::Streams)? {
        let described = streams::describe(client, &name).map_err(|error| Stop::describing(client, &name, error))?;
        if args.state.is_some() {
            print_state(&described.group, args, io)?;
        } else if described.members.is_empty() {
            // Kafka's tool prints nothing.
            let name = escaped(&name);
            io.notice(format!("streams group `{name}` has no members; `ringlog groups describe` shows its offsets"));
        } else if args.members {
            print_members(&described, args, io)?;
        } else {
            print_offsets(&described.group, args, client, io)?;
        }
    }
    Ok(())
}

fn print_state(group: &Group, args: &CommonArgs, io: &mut Io<'_>) -> io::Result<()> {
    if group.state == "Empty" {
        writeln!(io.out, "\nError: Streams group '{}' has no active members.", escaped(&group.id))?;
    }
    let columns = [
        ("GROUP", AtLeast(15)),
        ("COORDINATOR (ID)", AtLeast(25)),
        ("STATE", Fixed(25)),
        ("GROUP-EPOCH", Fixed(15).shown_if(args.verbose)),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).shown_if(args.verbose)),
        ("#MEMBERS", Unpadded),
    ];
    table::print(&columns, vec![print::state_row(group)], io.out)
}

fn print_members(described: &StreamsGroup, args: &CommonArgs, io: &mut Io<'_>) -> io::Result<()> {
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).shown_if(args.verbose)),
        ("TOPOLOGY-EPOCH", Fixed(14).shown_if(args.verbose)),
        ("MEMBER", AtLeast(15)),
        ("MEMBER-PROTOCOL", Fixed(15).shown_if(args.verbose)),
        ("MEMBER-EPOCH", Fixed(15).shown_if(args.verbose)),
        ("PROCESS", AtLeast(15)),
        ("CLIENT-ID", AtLeast(15)),
        ("ASSIGNMENTS", Unpadded),
    ];
    let group = &described.group;
    let rows = group.members.iter().zip(&described.members).map(|(member, streams)| {
        let target = if args.verbose { tasks("TARGET-", &streams.target) } else { String::new() };
        vec![
            group.id.clone(),
            or_dash(group.epochs.map(|(_, target)| target)),
            or_dash(described.topology_epoch),
            member.id.clone(),
            if streams.is_classic { "classic" } else { "streams" }.to_owned(),
            or_dash(member.epoch),
            streams.process.clone(),
            member.client.clone(),
            tasks("", &streams.assigned) + &target,
        ]
    });
    table::print(&columns, rows.collect(), io.out)
}

/// Such as `ACTIVE: 0:[0,1]; 1:[2]; STANDBY: 1:[0]; `.
fn tasks(prefix: &str, tasks: &Tasks) -> String {
    let roles = [("ACTIVE", &tasks.active), ("STANDBY", &tasks.standby), ("WARMUP", &tasks.warmup)];
    let mut text = String::new();
    for (role, tasks) in roles.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
        text += &format!("{prefix}{role}: ");
        for (subtopology, partitions) in tasks {
            text += &format!("{subtopology}:[{}]; ", client::text::joined(partitions, ","));
        }
    }
    text
}

/// The partitions of active tasks. Without a committed offset, the whole log counts as lag.
fn print_offsets(group: &Group, args: &CommonArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let rows = lag::of_group(client, group)?.into_iter().map(|row| (row.place.clone(), row));
    let rows = HashMap::<_, _>::from_iter(rows);
    let mut topic_partitions = Vec::from_iter(group.members.iter().flat_map(|member| &member.assigned));
    java::hash_order(&mut topic_partitions, 16, |(topic, partition)| java::topic_partition_hash(topic, *partition));

    let cluster = client.metadata(Topics::All)?;
    let wanted = Vec::from_iter(topic_partitions.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
    let starts = client.offsets(&cluster, &wanted, OffsetSpec::Earliest, Isolation::ReadUncommitted)?;

    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("CURRENT-OFFSET", Fixed(15).shown_if(args.verbose)),
        ("LEADER-EPOCH", Fixed(15).shown_if(args.verbose)),
        ("LOG-END-OFFSET", Fixed(15).shown_if(args.verbose)),
        ("OFFSET-LAG", if args.verbose { Fixed(15) } else { Unpadded }),
    ];
    let cells = topic_partitions.into_iter().map(|place| {
        let row = &rows[place];
        vec![
            group.id.clone(),
            place.0.clone(),
            place.1.to_string(),
            or_dash(row.committed.as_ref().map(|it| it.offset)),
            or_dash(row.committed.as_ref().and_then(|it| it.leader_epoch)),
            or_dash(row.end),
            or_dash(row.lag().or_else(|| row.end?.checked_sub(*starts.get(place)?))),
        ]
    });
    Ok(table::print(&columns, cells.collect(), io.out)?)
}
