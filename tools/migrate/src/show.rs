//! `ringlog migrate plan` and `status`.

use super::server::Load;
use super::{NodeArgs, judge};
use cli::cluster::survey::{Node, Survey};
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::{Output, print_json};
use cli::table::Table;
use client::Program;
use serde_json::{Value, json};

/// Where an acknowledged record is, for each ISR composition of [`judge::isr_composition`].
const DURABILITY: [(&str, &str); 3] = [
    ("Kafka only", "in the page cache of each"),
    ("both", "on the disk of each Ringlog, in the page cache of each Kafka"),
    ("Ringlog only", "on the disk of each"),
];

/// `ringlog migrate plan`.
pub fn plan(node_args: &NodeArgs, load: Load, io: &mut Io<'_>) -> Outcome {
    let local = node_args.local(load)?;
    let mut surveyor = node_args.surveyor(local.as_ref(), io)?;
    let survey = surveyor.survey()?;
    let inventory = surveyor.inventory(&survey)?;
    for &id in inventory.settings.keys() {
        if survey.nodes.get(&id).and_then(Node::program) == Some(Program::Kafka) {
            judge::dynamic_warnings(id, &surveyor.dynamic_settings(id)?).iter().for_each(|warning| io.notice(warning));
        }
    }

    let mut blockers = judge::blockers(&survey, &inventory, Program::Ringlog);
    blockers.extend(local.and_then(|local| local.check_cluster_id(&survey).err()));
    print_tables(&survey, io)?;
    writeln!(io.out, "While a Kafka is in sync, flush.messages=1 makes it flush a topic's records too.")?;
    let order = judge::migration_order(&survey, Program::Ringlog);
    if !order.is_empty() {
        writeln!(io.out, "\nOn each node's machine, with its file, in this order:")?;
    }
    for id in &order {
        let unavailability = judge::unavailability(&survey, *id);
        let options = if unavailability.is_empty() { "" } else { " --accept-pause" };
        writeln!(io.out, "  node {id}: ringlog migrate step server.properties{options}")?;
        unavailability.iter().try_for_each(|pause| writeln!(io.out, "    {pause}"))?;
    }
    if let Some(why) = judge::health_problem(&survey, None) {
        writeln!(io.out, "\nA step would wait: {why}")?;
    }
    writeln!(io.out, "\n{}", if blockers.is_empty() { "Nothing blocks." } else { "This blocks:" })?;
    for Failure { message, hints, .. } in &blockers {
        writeln!(io.out, "  * {message}")?;
        hints.iter().try_for_each(|hint| writeln!(io.out, "    {hint}"))?;
    }
    if blockers.is_empty() { Ok(()) } else { Err(Failure::failed("")) }
}

/// `ringlog migrate status`.
pub fn status(node_args: &NodeArgs, load: Load, output: Output, io: &mut Io<'_>) -> Outcome {
    let survey = node_args.surveyor(node_args.local(load)?.as_ref(), io)?.survey()?;
    let (health_problem, [kafka, both, ringlog]) =
        (judge::health_problem(&survey, None), judge::isr_composition(&survey));
    if output == Output::Table {
        print_tables(&survey, io)?;
        health_problem.iter().try_for_each(|why| writeln!(io.out, "The cluster is not whole: {why}"))?;
        return Ok(writeln!(io.out, "{}", next(&survey, Program::Ringlog))?);
    }
    let node = |(id, node): (&i32, &Node)| json!({"id": id, "runs": node.program().map(|it| it.to_string().to_lowercase()), "broker": node.broker.is_some(), "voter": node.votes});
    print_json(
        io,
        &json!({
            "schema": "ringlog.migrate.status/v1",
            "nodes": Value::from_iter(survey.nodes.iter().map(node)),
            "order": judge::migration_order(&survey, Program::Ringlog),
            "waits_for": health_problem,
            "partitions": {"kafka": kafka, "both": both, "ringlog": ringlog},
        }),
    )
}

/// Names the next node to switch to `to`.
pub(super) fn next(survey: &Survey, to: Program) -> String {
    match judge::migration_order(survey, to).first() {
        None => format!("All brokers and voters run {to}."),
        Some(id) if survey.nodes[id].hello.is_none() => format!("Node {id} does not say what it runs."),
        Some(id) => format!("Next: node {id}."),
    }
}

fn print_tables(survey: &Survey, io: &mut Io<'_>) -> Outcome {
    let mut nodes = Table::new(&["NODE", "RUNS", "ROLES", "ADDRESS", "REPLICAS", "IN-SYNC", "LEADS"]);
    for (id, node) in &survey.nodes {
        let all = || survey.topics.iter().flat_map(|topic| &topic.partitions);
        let controller_role = if survey.leader == *id {
            "active controller"
        } else if node.votes {
            "controller"
        } else {
            "controller without a vote"
        };
        let roles = Vec::from_iter(
            [
                node.broker.as_ref().map(|_| "broker"),
                (node.votes || node.controller.is_some()).then_some(controller_role),
            ]
            .into_iter()
            .flatten(),
        );
        let counts = [
            all().filter(|it| it.replicas.contains(id)).count(),
            all().filter(|it| it.isr.contains(id)).count(),
            all().filter(|it| it.leader == Some(*id)).count(),
        ];
        let address = node.broker.as_ref().or(node.controller.as_ref().map(|(_, at)| at));
        let cells = [
            id.to_string(),
            node.program().map_or("?".to_owned(), |it| it.to_string()),
            roles.join(", "),
            address.map_or("-".to_owned(), ToString::to_string),
        ];
        nodes.row(cells.into_iter().chain(counts.map(|count| count.to_string())).collect());
    }
    nodes.print(io.out)?;
    let mut durability = Table::new(&["PARTITIONS", "IN SYNC", "WITH acks=all A RECORD IS"]);
    for (count, (kinds, place)) in judge::isr_composition(survey).into_iter().zip(DURABILITY) {
        durability.row(vec![count.to_string(), kinds.to_owned(), place.to_owned()]);
    }
    writeln!(io.out)?;
    durability.print(io.out)?;
    if let Some(topics) = judge::unflushed_topics(survey) {
        writeln!(io.out, "By their durability, a Ringlog too acknowledges these from its page cache: {topics}")?;
    }
    Ok(())
}
