//! One node is replaced: wait until the cluster can spare it, stop it, start the other program on its folders, wait until it is in sync.
//! A command that is given again begins with the first of these that is not done.

use super::local::{self, Holder, Local};
use super::server::Load;
use super::{StepArgs, judge, say, show};
use cli::cluster::survey::{Node, Survey, Surveyor};
use cli::failure::{self, Failure, Outcome};
use cli::io::Io;
use cli::process::is_running;
use cli::progress::counted;
use client::{Client, Program};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, Instant};

/// So long a node must have answered. Before that, what the quorum's leader says of it may be of its predecessor.
const SETTLES: Duration = Duration::from_secs(2);
/// So long what `--start` has started may take to lock the data folders.
const LOCKS_WITHIN: Duration = Duration::from_secs(120);
/// So long a Ringlog that does not serve is taken for one that is ending. A second signal would cut that short.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
/// Lines of its log that are shown when Ringlog ends at its start.
const LAST_LINES: usize = 10;

fn local_of(args: &StepArgs, load: Load) -> Result<Local, Failure> {
    args.whose.local(load)?.ok_or_else(|| {
        Failure::usage("the node's server.properties is missing")
            .hint("name it, on that node's machine; only --quorum needs none")
    })
}

/// `ringlog migrate check`.
pub fn check(args: &StepArgs, load: Load, io: &mut Io<'_>) -> Outcome {
    let local = local_of(args, load)?;
    let id = local.id;
    let holder = local.holder()?.ok_or_else(|| {
        Failure::failed(format!("nothing runs on the log directories of node {id}"))
            .hint("`ringlog migrate step` starts Ringlog there, and `undo` Kafka")
    })?;
    let mut surveyor = args.whose.surveyor(Some(&local), io)?;
    let survey = surveyor.survey()?;
    if holder.program == Program::Kafka {
        refuse(args, &local, &holder, &mut surveyor, &survey, Program::Ringlog)?;
    }
    if let Some(why) = judge::unwell(&survey, None) {
        return Err(Failure::failed(format!("a step would wait: {why}")));
    }
    match holder.program {
        Program::Kafka => say(io, format_args!("Node {id} can be replaced now.")),
        Program::Ringlog => say(io, format_args!("Node {id} runs Ringlog. {}", show::next(&survey, Program::Ringlog))),
    }
    Ok(())
}

/// Fails with all that keeps this node from becoming `to`, and that no wait mends.
fn refuse(
    args: &StepArgs,
    local: &Local,
    holder: &Holder,
    surveyor: &mut Surveyor,
    survey: &Survey,
    to: Program,
) -> Outcome {
    local.misfit(survey)?;
    let id = local.id;
    let mut found = judge::blockers(survey, &surveyor.inventory(survey)?, to);
    if !args.accept_pause {
        let pauses = judge::pauses(survey, id).join("; ");
        found.extend((!pauses.is_empty()).then(|| {
            Failure::failed(pauses).hint("add replicas or voters first, or accept the downtime with --accept-pause")
        }));
    }
    let first = judge::order(survey, to).into_iter().find(|other| survey.nodes[other].hello.is_some());
    if let Some(other) = first.filter(|other| *other != id && !args.any_order) {
        found.push(
            Failure::failed(format!("it is node {other}'s turn, not {id}'s")).hint("--any-order overrides the order"),
        );
    }
    let unit = holder.pid.and_then(local::unit_of);
    if args.stop.is_none() && (holder.pid.is_none() || unit.is_some()) {
        let what = unit.as_ref().map_or("in another container".to_owned(), |unit| format!("as {unit}"));
        found.push(
            Failure::failed(format!("{} runs {what}, which may start it again", holder.program))
                .hint("specify how to stop it, as in --stop 'systemctl disable --now kafka'"),
        );
    }
    if to == Program::Ringlog {
        let overrides = holder.pid.map(|pid| local.overrides_of(pid)).unwrap_or_default();
        let lost =
            Vec::from_iter(overrides.into_iter().filter(|(_, is_given)| !is_given).map(|(key, _)| key)).join(", ");
        found.extend((!lost.is_empty()).then(|| local::lost_overrides(&lost)));
        found.extend(holder.pid.and_then(|pid| local.compare_file(pid).err()));
        if args.start.is_some() && local.server.needs_join() {
            found.push(
                Failure::failed("the file names no other node, so Ringlog would run as a single-node cluster")
                    .hint("add --join to the --start command, and repeat that at the end of this line: -- --join"),
            );
        }
    }
    if to == Program::Kafka || args.start.is_none() {
        found.extend(local.try_owner().err());
    }
    failure::all(found)
}

/// `ringlog migrate step` and `undo`.
pub fn replace(args: &StepArgs, load: Load, to: Program, io: &mut Io<'_>) -> Outcome {
    let local = local_of(args, load)?;
    let (id, begun) = (local.id, Instant::now());
    let runs = local.holder()?.map(|holder| holder.program);
    if to == Program::Kafka && args.start.is_none() && runs != Some(to) {
        return Err(Failure::usage("--start is missing")
            .hint("specify how to start Kafka, as in --start 'bin/kafka-server-start.sh -daemon server.properties'"));
    }
    let log = (runs != Some(to) && args.start.is_none()).then(|| local.open_log()).transpose()?;
    let mut surveyor = None;
    if runs.is_some_and(|program| program != to) {
        stop(args, &local, to, &mut surveyor, io)?;
    } else if runs.is_none() && local.is_ours() != (to == Program::Ringlog) {
        // It is down, and its folders change hands. If no broker answers, the cluster may be waiting for this very node.
        let blockers = connected(&mut surveyor, args, &local, io).and_then(|surveyor| {
            let survey = surveyor.survey()?;
            let blockers = judge::blockers(&survey, &surveyor.inventory(&survey)?, to);
            Ok(Vec::from_iter(local.misfit(&survey).err().into_iter().chain(blockers)))
        });
        match blockers {
            Ok(blockers) => failure::all(blockers)?,
            Err(failure) => io.notice(format!("cannot check for blockers: {failure}")),
        }
    }
    let mut child = None;
    if local.holder()?.is_none() {
        let way_out = |failure: Failure| {
            failure.hint(format!(
                "node {id} is down: `ringlog migrate step` starts Ringlog on its directories, `undo` Kafka"
            ))
        };
        if to == Program::Ringlog {
            local.check_overrides().map_err(way_out)?;
        } else if local.is_ours() {
            say(io, format_args!("node {id}: handing its folders back"));
            let _progress = cli::progress::Progress::begin(cli::options::signs(io), "writing Kafka's indexes");
            local.hand_back().map_err(way_out)?;
        }
        match (&args.start, log) {
            (Some(line), _) => {
                say(io, format_args!("node {id}: starting {to}"));
                args.shell(&*local.server, "--start", line, io).map_err(way_out)?;
            }
            (None, log) => {
                let (path, log) = log.map_or_else(|| local.open_log(), Ok)?;
                let started = local.start(&log).map_err(way_out)?;
                let (pid, file) = (started.id(), path.display());
                say(io, format_args!("node {id}: starting Ringlog as process {pid}, with its log in {file}"));
                child = Some((started, path));
            }
        }
    }
    let (mut surveyor, survey) = await_sync(args, &local, to, surveyor, child, io)?;
    let user = local.holder()?.and_then(|holder| local::user_of(holder.pid?));
    if let Some((user, (owner, _))) = user.zip(local.owner()).filter(|(user, (owner, _))| user != owner) {
        io.notice(format!("{to} runs as user {user} on directories of user {owner}, who may not be able to write to its new files. Stop it, chown them, and start it as that user"));
    }
    match surveyor.elect(&survey, id) {
        Ok(0) => {}
        Ok(count) => say(io, format_args!("node {id}: leads {} again", counted(count as u64, "partition"))),
        Err(error) => io.notice(format!("node {id} regains its leaderships later: {error}")),
    }
    let (seconds, next) = (begun.elapsed().as_secs_f64(), show::next(&survey, to));
    say(io, format_args!("Node {id} runs {to} and is in sync, after {seconds:.0} s. {next}"));
    Ok(())
}

/// Ends the process that has the folders, once the cluster can spare it. It may be ending already, at the wish of an earlier command.
fn stop(args: &StepArgs, local: &Local, to: Program, surveyor: &mut Option<Surveyor>, io: &mut Io<'_>) -> Outcome {
    let (id, begun, mut refusal) = (local.id, Instant::now(), None);
    let Some(holder) = local.holder()? else { return Ok(()) };
    args.wait(io, |io| {
        if local.holder()?.is_none_or(|now| now.pid != holder.pid) {
            return Ok(None);
        }
        let surveyor = connected(surveyor, args, local, io)?;
        let survey = surveyor.survey()?;
        let unwell = judge::unwell(&survey, None);
        // One that stays unwell itself can go back: the cluster does without it already.
        let is_spare =
            unwell.is_none() || to == Program::Kafka && begun.elapsed() > ENDS_WITHIN && judge::is_spare(&survey, id);
        // Whose turn it is shows only while all answer.
        if is_spare {
            refusal = refuse(args, local, &holder, surveyor, &survey, to).err();
        }
        Ok(unwell.filter(|_| !is_spare))
    })?;
    refusal.map_or(Ok(()), Err)?;
    if local.holder()?.is_some_and(|now| now.pid == holder.pid) {
        if let Some(pid) = holder.pid.filter(|_| to == Program::Ringlog) {
            local.note_overrides(&Vec::from_iter(local.overrides_of(pid).into_iter().map(|(key, _)| key)))?;
        }
        say(io, format_args!("node {id}: stopping {}", holder.program));
        match (&args.stop, holder.pid) {
            (Some(line), _) => args.shell(&*local.server, "--stop", line, io)?,
            (None, pid) => pid
                .map_or(Ok(()), |pid| local.server.terminate(pid))
                .map_err(|error| Failure::failed(format!("{} cannot be stopped: {error}", holder.program)))?,
        }
    }
    args.wait(io, |_| {
        let is_there = holder.pid.is_some_and(is_running) || local.holder()?.is_some_and(|now| now.program != to);
        Ok(is_there.then(|| format!("{} has not exited", holder.program)))
    })
}

fn connected<'s>(
    surveyor: &'s mut Option<Surveyor>,
    args: &StepArgs,
    local: &Local,
    io: &mut Io<'_>,
) -> Result<&'s mut Surveyor, Failure> {
    let made = surveyor.take().map_or_else(|| args.whose.surveyor_by(Client::connect, Some(local), io), Ok)?;
    Ok(surveyor.insert(made))
}

/// Waits until the node runs `to` and has caught up. `child` is the Ringlog that this process has started, with its log.
fn await_sync(
    args: &StepArgs,
    local: &Local,
    to: Program,
    mut surveyor: Option<Surveyor>,
    mut child: Option<(Child, PathBuf)>,
    io: &mut Io<'_>,
) -> Result<(Surveyor, Survey), Failure> {
    let (id, begun) = (local.id, Instant::now());
    let (mut survey, mut answers_since, mut has_locked, mut ended) = (Survey::default(), None, false, None);
    args.wait(io, |io| {
        match local.holder()? {
            // The first look at a node that is starting can take seconds, and this is shown meanwhile.
            Some(holder) if holder.program == to && !std::mem::replace(&mut has_locked, true) => {
                return Ok(Some(format!("{to} is starting")));
            }
            Some(holder) if holder.program == to => {}
            Some(holder) => {
                ended = Some(Failure::failed(format!(
                    "{} runs on the directories of node {id} again; is there a service that starts it?",
                    holder.program
                )))
            }
            None => match child.as_mut().map(|(child, log)| (child.try_wait(), log)) {
                Some((Ok(Some(_)) | Err(_), log)) => ended = Some(last_words(log)),
                None if has_locked || begun.elapsed() > LOCKS_WITHIN => {
                    ended = Some(Failure::failed(format!(
                        "{to} does not run on the directories of node {id}; its log says why"
                    )))
                }
                _ => return Ok(Some(format!("node {id} is down, and {to} has not started on its directories"))),
            },
        }
        if ended.is_some() {
            return Ok(None);
        }
        survey = connected(&mut surveyor, args, local, io)?.survey()?;
        local.misfit(&survey)?;
        if survey.nodes.get(&id).and_then(Node::program) != Some(to) {
            return Ok(Some(format!("{to} does not respond yet")));
        }
        let is_new = survey.nodes[&id].votes && answers_since.get_or_insert_with(Instant::now).elapsed() < SETTLES;
        Ok(judge::unwell(&survey, Some(id)).or_else(|| is_new.then(|| format!("controller {id} is catching up"))))
    })?;
    match (ended, surveyor) {
        (None, Some(surveyor)) => Ok((surveyor, survey)),
        (ended, _) => Err(ended
            .unwrap_or_else(|| Failure::failed(""))
            .hint("`ringlog migrate step` starts Ringlog on its directories, `undo` Kafka")),
    }
}

fn last_words(log: &Path) -> Failure {
    let text = String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned();
    let last: Vec<&str> = text.lines().skip(text.lines().count().saturating_sub(LAST_LINES)).collect();
    Failure::failed(format!("Ringlog has exited; {} ends with\n{}", log.display(), last.join("\n")))
}
