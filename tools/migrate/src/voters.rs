//! `--quorum`: the votes go to controllers on other machines, which run already and follow the metadata log. One voter is added, then
//! one removed, and so on; the cluster is whole before each change.

use super::server::Load;
use super::{PAUSE, StepArgs, judge, say};
use broker::metadata::features::KRAFT_VERSION;
use cli::cluster::survey::{Node, Survey};
use cli::failure::{self, Failure, Outcome};
use cli::io::Io;
use client::{Error, Program};
use protocol::ErrorCode;
use std::time::{Duration, Instant};

/// So long one change is tried.
const PATIENCE: Duration = Duration::from_secs(60);

/// One change of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Add(i32),
    Remove(i32),
}

/// The next change towards voters that all run `to`; none when they do.
fn next(survey: &Survey, to: Program, accepts_few: bool) -> Result<Option<Change>, Failure> {
    let of = |is_wanted: &dyn Fn(&Node) -> bool| {
        Vec::from_iter(survey.nodes.iter().filter(|(_, node)| is_wanted(node)).map(|(id, _)| *id))
    };
    if let Some(id) = of(&|node| node.votes && node.hello.is_none()).first() {
        return Err(Failure::failed(format!("controller {id} does not report what it runs"))
            .hint("name a node's server.properties, which has the credentials for controllers"));
    }
    let waiting = of(&|node| !node.votes && node.controller.is_some() && node.program() == Some(to));
    let (voting, mut leaving) =
        (of(&|node| node.votes && node.program() == Some(to)), of(&|node| node.votes && node.program() != Some(to)));
    let coming = voting.len() + waiting.len();
    if !leaving.is_empty() && judge::level(survey, KRAFT_VERSION) == 0 {
        return Err(Failure::failed("the voters are fixed by controller.quorum.voters (kraft.version=0)")
            .hint("replace each controller on its own directories, with a step without --quorum"));
    } else if !leaving.is_empty() && coming < if accepts_few { 1 } else { 3 } {
        return Err(Failure::failed(format!("{coming} controllers run {to}, and 3 are needed to tolerate a failure"))
            .hint("start more of them; docs/migration.md says how. --accept-pause allows fewer"));
    }
    // The leader goes last, which makes one election of all this.
    client::sort::by_key(&mut leaving, |id| *id == survey.leader);
    Ok(match (waiting.first(), leaving.first()) {
        (Some(&id), _) if voting.len() + leaving.len() <= coming => Some(Change::Add(id)),
        (_, Some(&id)) => Some(Change::Remove(id)),
        (id, None) => id.copied().map(Change::Add),
    })
}

/// `ringlog migrate check --quorum`.
pub fn check(args: &StepArgs, load: Load, io: &mut Io<'_>) -> Outcome {
    let mut surveyor = args.whose.surveyor(args.whose.local(load)?.as_ref(), io)?;
    let survey = surveyor.survey()?;
    failure::all(judge::blockers(&survey, &surveyor.inventory(&survey)?, Program::Ringlog))?;
    let change = next(&survey, Program::Ringlog, args.accept_pause)?;
    judge::unwell(&survey, None).map_or(Ok(()), |why| Err(Failure::failed(format!("a step would wait: {why}"))))?;
    say(io, if change.is_some() { "The quorum can be handed over now." } else { "All voters run Ringlog." });
    Ok(())
}

/// `ringlog migrate step --quorum` and `undo --quorum`.
pub fn hand_over(args: &StepArgs, load: Load, to: Program, io: &mut Io<'_>) -> Outcome {
    let mut surveyor = args.whose.surveyor(args.whose.local(load)?.as_ref(), io)?;
    let mut survey = args.await_whole(&mut surveyor, io)?;
    failure::all(judge::blockers(&survey, &surveyor.inventory(&survey)?, to))?;
    let (mut changed_at, mut has_said_why) = (Instant::now(), false);
    while let Some(change) = next(&survey, to, args.accept_pause)? {
        let (Change::Add(id) | Change::Remove(id), is_added) = (change, matches!(change, Change::Add(_)));
        let node = &survey.nodes[&id];
        let changed = if is_added { surveyor.add_voter(id, node) } else { surveyor.remove_voter(id, node) };
        // A change whose answer was lost may have been made; the next look says it.
        let may_pass = |error: &Error| {
            error.is_retriable() || matches!(error.code(), Some(ErrorCode::DuplicateVoter | ErrorCode::VoterNotFound))
        };
        match changed {
            Err(error) if may_pass(&error) && changed_at.elapsed() < PATIENCE => {
                if !std::mem::replace(&mut has_said_why, true) {
                    io.notice(format!("waiting for the quorum to accept the change of controller {id}: {error}"));
                }
                std::thread::sleep(5 * PAUSE);
            }
            Err(error) => {
                return Err(Failure::from(error)
                    .hint("the active controller must reach each new one at its advertised address"));
            }
            Ok(()) => {
                (changed_at, has_said_why) = (Instant::now(), false);
                say(io, format_args!("controller {id}: {}", if is_added { "votes" } else { "votes no more" }));
            }
        }
        survey = args.await_whole(&mut surveyor, io)?;
    }
    say(io, format_args!("All voters run {to}. The other controllers can be stopped."));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{Address, Hello};

    #[test]
    fn voters_are_added_and_removed_in_turn_and_the_leader_goes_last() {
        let node = |id: i32| {
            let (program, finalized) =
                (if id < 4 { Program::Kafka } else { Program::Ringlog }, [(KRAFT_VERSION.to_owned(), 1)].into());
            let hello = Some(Hello { program, is_joining: false, supported: Default::default(), finalized });
            let controller = Some((String::new(), Address::new("h", 1)));
            (id, Node { controller, votes: id < 4, hello, ..Node::default() })
        };
        let too_few = Survey { nodes: (1..=5).map(node).collect(), ..Survey::default() };
        assert!(next(&too_few, Program::Ringlog, false).is_err());
        let (mut survey, mut changes) =
            (Survey { nodes: (1..=6).map(node).collect(), leader: 1, ..Survey::default() }, Vec::new());
        while let Some(change @ (Change::Add(id) | Change::Remove(id))) =
            next(&survey, Program::Ringlog, false).expect("there are three")
        {
            survey.nodes.entry(id).or_default().votes ^= true;
            changes.push(change);
        }
        use Change::{Add, Remove};
        assert_eq!(changes, [Add(4), Remove(2), Add(5), Remove(3), Add(6), Remove(1)]);
    }
}
