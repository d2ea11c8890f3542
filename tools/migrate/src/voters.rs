//! `--quorum`: transfers the KRaft quorum to controllers on other machines, which already run as observers. Voters are
//! added and removed in turn, and the cluster must be healthy before each change.

use super::server::Load;
use super::step::query_blockers;
use super::{POLL_INTERVAL, StepArgs, judge, print_line};
use broker::metadata::features::KRAFT_VERSION;
use cli::cluster::survey::{Node, Survey};
use cli::failure::{self, Failure, Outcome};
use cli::io::Io;
use client::{Error, Program};
use protocol::ErrorCode;
use std::time::{Duration, Instant};

/// How long one voter change is retried.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// One change of the voter set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Add(i32),
    Remove(i32),
}

/// The next change towards a voter set in which all run `to`, or `None` when they do.
fn next_change(survey: &Survey, to: Program, accepts_few: bool) -> Result<Option<Change>, Failure> {
    let node_ids = |is_wanted: &dyn Fn(&Node) -> bool| {
        Vec::from_iter(survey.nodes.iter().filter(|(_, node)| is_wanted(node)).map(|(id, _)| *id))
    };
    if let Some(id) = node_ids(&|node| node.votes && node.hello.is_none()).first() {
        return Err(Failure::failed(format!("controller {id} does not report what it runs"))
            .hint("name a node's server.properties, which has the credentials for controllers"));
    }
    let observers = node_ids(&|node| !node.votes && node.controller.is_some() && node.program() == Some(to));
    let (voting, mut leaving) = (
        node_ids(&|node| node.votes && node.program() == Some(to)),
        node_ids(&|node| node.votes && node.program() != Some(to)),
    );
    let final_voter_count = voting.len() + observers.len();
    if !leaving.is_empty() && judge::finalized_level(survey, KRAFT_VERSION) == 0 {
        return Err(Failure::failed("the voters are fixed by controller.quorum.voters (kraft.version=0)")
            .hint("replace each controller on its own directories, with a step without --quorum"));
    } else if !leaving.is_empty() && final_voter_count < if accepts_few { 1 } else { 3 } {
        return Err(Failure::failed(format!(
            "{final_voter_count} controllers run {to}, and 3 are needed to tolerate a failure"
        ))
        .hint("start more of them; docs/migration.md says how. --accept-pause allows fewer"));
    }
    // The leader is removed last, so that the whole transfer causes only one election.
    client::sort::by_key(&mut leaving, |id| *id == survey.leader);
    Ok(match (observers.first(), leaving.first()) {
        (Some(&id), _) if voting.len() + leaving.len() <= final_voter_count => Some(Change::Add(id)),
        (_, Some(&id)) => Some(Change::Remove(id)),
        (id, None) => id.copied().map(Change::Add),
    })
}

/// `ringlog migrate check --quorum`.
pub fn check(args: &StepArgs, load: Load, io: &mut Io<'_>) -> Outcome {
    let mut surveyor = args.node_args.surveyor(args.node_args.local(load)?.as_ref(), io)?;
    let survey = surveyor.survey()?;
    failure::all(judge::blockers(&survey, &surveyor.inventory(&survey)?, Program::Ringlog))?;
    let change = next_change(&survey, Program::Ringlog, args.accept_pause)?;
    judge::health_problem(&survey, None)
        .map_or(Ok(()), |why| Err(Failure::failed(format!("a step would wait: {why}"))))?;
    print_line(io, if change.is_some() { "The quorum can be handed over now." } else { "All voters run Ringlog." });
    Ok(())
}

/// `ringlog migrate step --quorum` and `undo --quorum`.
pub fn hand_over(args: &StepArgs, load: Load, to: Program, io: &mut Io<'_>) -> Outcome {
    let mut surveyor = args.node_args.surveyor(args.node_args.local(load)?.as_ref(), io)?;
    let mut survey = args.await_healthy(&mut surveyor, io)?;
    failure::all(query_blockers(&mut surveyor, &survey, to)?)?;
    let (mut changed_at, mut has_reported) = (Instant::now(), false);
    while let Some(change) = next_change(&survey, to, args.accept_pause)? {
        let (Change::Add(id) | Change::Remove(id), is_added) = (change, matches!(change, Change::Add(_)));
        let node = &survey.nodes[&id];
        let changed = if is_added { surveyor.add_voter(id, node) } else { surveyor.remove_voter(id, node) };
        // A change whose response was lost may have been applied. The next survey shows it.
        let is_transient = |error: &Error| {
            error.is_retriable() || matches!(error.code(), Some(ErrorCode::DuplicateVoter | ErrorCode::VoterNotFound))
        };
        match changed {
            Err(error) if is_transient(&error) && changed_at.elapsed() < CHANGE_TIMEOUT => {
                if !std::mem::replace(&mut has_reported, true) {
                    io.notice(format!("waiting for the quorum to accept the change of controller {id}: {error}"));
                }
                std::thread::sleep(5 * POLL_INTERVAL);
            }
            Err(error) => {
                return Err(Failure::from(error)
                    .hint("the active controller must reach each new one at its advertised address"));
            }
            Ok(()) => {
                (changed_at, has_reported) = (Instant::now(), false);
                print_line(io, format_args!("controller {id}: {}", if is_added { "votes" } else { "votes no more" }));
            }
        }
        survey = args.await_healthy(&mut surveyor, io)?;
    }
    print_line(io, format_args!("All voters run {to}. The other controllers can be stopped."));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{Address, NodeInfo};

    #[test]
    fn voters_are_added_and_removed_in_turn_and_the_leader_goes_last() {
        let node = |id: i32| {
            let (program, finalized) =
                (if id < 4 { Program::Kafka } else { Program::Ringlog }, [(KRAFT_VERSION.to_owned(), 1)].into());
            let hello = Some(NodeInfo { program, is_joining: false, supported: Default::default(), finalized });
            let controller = Some((String::new(), Address::new("h", 1)));
            (id, Node { controller, votes: id < 4, hello, ..Node::default() })
        };
        let too_few = Survey { nodes: (1..=5).map(node).collect(), ..Survey::default() };
        assert!(next_change(&too_few, Program::Ringlog, false).is_err());
        let (mut survey, mut changes) =
            (Survey { nodes: (1..=6).map(node).collect(), leader: 1, ..Survey::default() }, Vec::new());
        while let Some(change @ (Change::Add(id) | Change::Remove(id))) =
            next_change(&survey, Program::Ringlog, false).expect("there are three")
        {
            survey.nodes.entry(id).or_default().votes ^= true;
            changes.push(change);
        }
        use Change::{Add, Remove};
        assert_eq!(changes, [Add(4), Remove(2), Add(5), Remove(3), Add(6), Remove(1)]);
    }
}
