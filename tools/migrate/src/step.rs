//! Replaces one node: waits until the cluster can spare it, stops it, starts the other program on its log directories,
//! and waits until it is in sync. A repeated command resumes at the first of these stages that is not done.
//!
//! If a step is interrupted between stop and start, the node stays down until it is run again.

use super::local::{self, Holder, Local};
use super::server::Load;
use super::{StepArgs, judge, print_line, show};
use cli::cluster::survey::{Node, Survey, Surveyor};
use cli::failure::{self, Failure, Outcome};
use cli::io::Io;
use cli::process::is_running;
use cli::progress::counted;
use client::{Client, Program};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, Instant};

/// How long a voter must have been responding. Before that, the quorum leader's view of it may describe the previous
/// process.
const VOTER_SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long the process of `--start` may take to lock the log directories.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a Ringlog that does not serve is assumed to be shutting down. A second signal would abort its shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);
/// The number of log lines that are shown when Ringlog exits during startup.
const LOG_TAIL_LINES: usize = 10;

fn local_of(args: &StepArgs, load: Load) -> Result<Local, Failure> {
    args.node_args.local(load)?.ok_or_else(|| {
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
    let mut surveyor = args.node_args.surveyor(Some(&local), io)?;
    let survey = surveyor.survey()?;
    if holder.program == Program::Kafka {
        note_jvm_options(io);
        check_preconditions(args, &local, &holder, &mut surveyor, &survey, Program::Ringlog)?;
    }
    if let Some(why) = judge::health_problem(&survey, None) {
        return Err(Failure::failed(format!("a step would wait: {why}")));
    }
    match holder.program {
        Program::Kafka => print_line(io, format_args!("Node {id} can be replaced now.")),
        Program::Ringlog => {
            print_line(io, format_args!("Node {id} runs Ringlog. {}", show::next(&survey, Program::Ringlog)))
        }
    }
    Ok(())
}

/// The checks see this command's `KAFKA_OPTS`, which a service does not inherit.
fn note_jvm_options(io: &mut Io<'_>) {
    if std::env::var("KAFKA_OPTS").is_ok_and(|options| options.contains("-Djava.security.")) {
        io.notice("a service needs this KAFKA_OPTS too; the package's service reads it from /etc/default/ringlog");
    }
}

/// Fails with every problem that prevents this node from switching to `to` and that waiting does not fix.
fn check_preconditions(
    args: &StepArgs,
    local: &Local,
    holder: &Holder,
    surveyor: &mut Surveyor,
    survey: &Survey,
    to: Program,
) -> Outcome {
    local.check_cluster_id(survey)?;
    let id = local.id;
    let mut found = query_blockers(surveyor, survey, to)?;
    if !args.accept_pause {
        let unavailability = judge::unavailability(survey, id).join("; ");
        found.extend((!unavailability.is_empty()).then(|| {
            Failure::failed(unavailability)
                .hint("add replicas or voters first, or accept the downtime with --accept-pause")
        }));
    }
    let first = judge::migration_order(survey, to).into_iter().find(|other| survey.nodes[other].hello.is_some());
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
        found.extend(local.check_owner_can_run().err());
    }
    failure::all(found)
}

/// `ringlog migrate step` and `undo`.
pub fn replace(args: &StepArgs, load: Load, to: Program, io: &mut Io<'_>) -> Outcome {
    let local = local_of(args, load)?;
    let (id, started_at) = (local.id, Instant::now());
    let running_program = local.holder()?.map(|holder| holder.program);
    if to == Program::Kafka && args.start.is_none() && running_program != Some(to) {
        return Err(Failure::usage("--start is missing")
            .hint("specify how to start Kafka, as in --start 'bin/kafka-server-start.sh -daemon server.properties'"));
    }
    let log = (running_program != Some(to) && args.start.is_none()).then(|| local.open_log()).transpose()?;
    if to == Program::Ringlog && running_program != Some(to) && args.start.is_some() {
        note_jvm_options(io);
    }
    let mut surveyor = None;
    if running_program.is_some_and(|program| program != to) {
        stop(args, &local, to, &mut surveyor, io)?;
    } else if running_program.is_none() && local.is_owned_by_ringlog() != (to == Program::Ringlog) {
        // The node is down, and its log directories change owner. If no broker responds, the cluster may be waiting for
        // this very node, so the step continues.
        let blockers = ensure_connected(&mut surveyor, args, &local, io).and_then(|surveyor| {
            let survey = surveyor.survey()?;
            let blockers = query_blockers(surveyor, &survey, to)?;
            Ok(Vec::from_iter(local.check_cluster_id(&survey).err().into_iter().chain(blockers)))
        });
        match blockers {
            Ok(blockers) => failure::all(blockers)?,
            Err(failure) => io.notice(format!("cannot check for blockers: {failure}")),
        }
    }
    let mut child = None;
    if local.holder()?.is_none() {
        let with_recovery_hint = |failure: Failure| {
            failure.hint(format!(
                "node {id} is down: `ringlog migrate step` starts Ringlog on its directories, `undo` Kafka"
            ))
        };
        if to == Program::Ringlog {
            local.check_overrides().map_err(with_recovery_hint)?;
        } else if local.is_owned_by_ringlog() {
            print_line(io, format_args!("node {id}: handing its folders back"));
            let _progress = cli::progress::Progress::begin(cli::options::progress_mode(io), "writing Kafka's indexes");
            local.hand_back().map_err(with_recovery_hint)?;
        }
        match (&args.start, log) {
            (Some(line), _) => {
                print_line(io, format_args!("node {id}: starting {to}"));
                args.shell(&*local.server, "--start", line, io).map_err(with_recovery_hint)?;
            }
            (None, log) => {
                let (path, log) = log.map_or_else(|| local.open_log(), Ok)?;
                let started = local.start(&log).map_err(with_recovery_hint)?;
                let (pid, file) = (started.id(), path.display());
                print_line(io, format_args!("node {id}: starting Ringlog as process {pid}, with its log in {file}"));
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
        Ok(count) => print_line(io, format_args!("node {id}: leads {} again", counted(count as u64, "partition"))),
        Err(error) => io.notice(format!("node {id} regains its leaderships later: {error}")),
    }
    let (seconds, next) = (started_at.elapsed().as_secs_f64(), show::next(&survey, to));
    print_line(io, format_args!("Node {id} runs {to} and is in sync, after {seconds:.0} s. {next}"));
    Ok(())
}

/// Stops the process that has locked the log directories, once the cluster can spare it. An earlier command may already
/// have begun its shutdown.
fn stop(args: &StepArgs, local: &Local, to: Program, surveyor: &mut Option<Surveyor>, io: &mut Io<'_>) -> Outcome {
    let (id, started_at, mut refusal) = (local.id, Instant::now(), None);
    let Some(holder) = local.holder()? else { return Ok(()) };
    args.wait(io, |io| {
        if local.holder()?.is_none_or(|now| now.pid != holder.pid) {
            return Ok(None);
        }
        let surveyor = ensure_connected(surveyor, args, local, io)?;
        let survey = surveyor.survey()?;
        let health_problem = judge::health_problem(&survey, None);
        // A node that stays unhealthy itself can be rolled back: the cluster already runs without it.
        let can_spare = health_problem.is_none()
            || to == Program::Kafka && started_at.elapsed() > SHUTDOWN_GRACE && judge::can_spare(&survey, id);
        // The migration order is known only while all nodes respond.
        if can_spare {
            refusal = check_preconditions(args, local, &holder, surveyor, &survey, to).err();
        }
        Ok(health_problem.filter(|_| !can_spare))
    })?;
    refusal.map_or(Ok(()), Err)?;
    if local.holder()?.is_some_and(|now| now.pid == holder.pid) {
        if let Some(pid) = holder.pid.filter(|_| to == Program::Ringlog) {
            local.store_overrides(&Vec::from_iter(local.overrides_of(pid).into_iter().map(|(key, _)| key)))?;
        }
        print_line(io, format_args!("node {id}: stopping {}", holder.program));
        match (&args.stop, holder.pid) {
            (Some(line), _) => args.shell(&*local.server, "--stop", line, io)?,
            (None, pid) => pid
                .map_or(Ok(()), |pid| local.server.terminate(pid))
                .map_err(|error| Failure::failed(format!("{} cannot be stopped: {error}", holder.program)))?,
        }
    }
    args.wait(io, |_| {
        let is_alive = holder.pid.is_some_and(is_running) || local.holder()?.is_some_and(|now| now.program != to);
        Ok(is_alive.then(|| format!("{} has not exited", holder.program)))
    })
}

fn ensure_connected<'s>(
    surveyor: &'s mut Option<Surveyor>,
    args: &StepArgs,
    local: &Local,
    io: &mut Io<'_>,
) -> Result<&'s mut Surveyor, Failure> {
    let connected = surveyor.take().map_or_else(|| args.node_args.surveyor_by(Client::connect, Some(local), io), Ok)?;
    Ok(surveyor.insert(connected))
}

/// Waits until the node runs `to` and has caught up. `child` is the Ringlog that this process has started, with its
/// log.
fn await_sync(
    args: &StepArgs,
    local: &Local,
    to: Program,
    mut surveyor: Option<Surveyor>,
    mut child: Option<(Child, PathBuf)>,
    io: &mut Io<'_>,
) -> Result<(Surveyor, Survey), Failure> {
    let (id, started_at) = (local.id, Instant::now());
    let (mut survey, mut responsive_since, mut has_locked, mut fatal) = (Survey::default(), None, false, None);
    args.wait(io, |io| {
        match local.holder()? {
            // The first survey of a starting node can take seconds, and this message is shown meanwhile.
            Some(holder) if holder.program == to && !std::mem::replace(&mut has_locked, true) => {
                return Ok(Some(format!("{to} is starting")));
            }
            Some(holder) if holder.program == to => {}
            Some(holder) => {
                fatal = Some(Failure::failed(format!(
                    "{} runs on the directories of node {id} again; is there a service that starts it?",
                    holder.program
                )))
            }
            None => match child.as_mut().map(|(child, log)| (child.try_wait(), log)) {
                Some((Ok(Some(_)) | Err(_), log)) => fatal = Some(exit_failure(log)),
                None if has_locked || started_at.elapsed() > LOCK_TIMEOUT => {
                    fatal = Some(Failure::failed(format!(
                        "{to} does not run on the directories of node {id}; its log says why"
                    )))
                }
                _ => return Ok(Some(format!("node {id} is down, and {to} has not started on its directories"))),
            },
        }
        if fatal.is_some() {
            return Ok(None);
        }
        survey = ensure_connected(&mut surveyor, args, local, io)?.survey()?;
        local.check_cluster_id(&survey)?;
        if survey.nodes.get(&id).and_then(Node::program) != Some(to) {
            return Ok(Some(format!("{to} does not respond yet")));
        }
        let is_new =
            survey.nodes[&id].votes && responsive_since.get_or_insert_with(Instant::now).elapsed() < VOTER_SETTLE_TIME;
        Ok(judge::health_problem(&survey, Some(id))
            .or_else(|| is_new.then(|| format!("controller {id} is catching up"))))
    })?;
    match (fatal, surveyor) {
        (None, Some(surveyor)) => Ok((surveyor, survey)),
        (fatal, _) => Err(fatal
            .unwrap_or_else(|| Failure::failed(""))
            .hint("`ringlog migrate step` starts Ringlog on its directories, `undo` Kafka")),
    }
}

fn exit_failure(log: &Path) -> Failure {
    let text = String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned();
    let last: Vec<&str> = text.lines().skip(text.lines().count().saturating_sub(LOG_TAIL_LINES)).collect();
    Failure::failed(format!("Ringlog has exited; {} ends with\n{}", log.display(), last.join("\n")))
}

/// Asks the cluster for what prevents any node from switching to `to`.
pub(super) fn query_blockers(surveyor: &mut Surveyor, survey: &Survey, to: Program) -> Result<Vec<Failure>, Failure> {
    let inventory = surveyor.inventory(survey)?;
    let mut found = judge::blockers(survey, &inventory, to);
    if to == Program::Kafka && judge::reads_groups(&inventory) {
        found.extend(judge::group_denial_blocker(surveyor.denied_groups()?));
    }
    Ok(found)
}
