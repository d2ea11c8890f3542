//! `zookeeper-server-start`, `zookeeper-server-stop` and `zkServer`: they manage a
//! [controller](crate::ensemble::controller).

use super::background::{self, Daemon, variable};
use super::{Ignored, Script, Todo, stop};
use crate::args::{Cli, Command, StartArgs};
use crate::ensemble::controller::{self, Controller};
use crate::ensemble::zoo_cfg::ZooCfg;
use crate::sys;
use clap::{Args, ValueEnum};
use cli::failure::{Failure, Outcome};
use cli::io::{Io, on_process};
use nix::unistd::{getpgrp, getpid, getppid};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

/// The options of `zkServer`.
#[derive(Clone, Debug, Args)]
pub struct ZkServerArgs {
    /// The directory with zoo.cfg [default: $ZOOCFGDIR, else `conf` next to this script's directory].
    #[arg(long, value_name = "DIR")]
    config: Option<PathBuf>,
    /// The action.
    action: Action,
    /// The server's configuration.
    #[arg(value_name = "zoo.cfg")]
    file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    Start,
    StartForeground,
    Stop,
    Restart,
    Status,
}

/// `zookeeper-server-start [-daemon] FILE`.
///
/// In earlier releases it did nothing and succeeded, and scripts for a single broker rely on that. So it fails only for
/// an ensemble, and does not block a script.
pub(super) fn server_start(args: &Ignored) -> Todo {
    const GO_ON: &str = "a single broker needs no ZooKeeper, so continue with kafka-server-start";
    let is_daemon = |word: &OsString| word == "-daemon" || word == "--daemon";
    let file = args.rest.iter().find(|word| !is_daemon(word)).map_or(Path::new(""), Path::new);
    if file.exists() && !args.rest.iter().any(is_daemon) && is_main_process() {
        return in_foreground(file);
    }

    Todo::Ended(on_process(|io| match in_background(file, io) {
        Err(failure) if !file.exists() || ZooCfg::is_standalone(file) => {
            let why = if file.as_os_str().is_empty() { "no file was given" } else { &failure.message };
            io.notice(format!("no controller was started: {why}"));
            io.notice(GO_ON);
            io.notice("a script that needs the controller uses `zkServer start FILE`, which exits with 1 in this case");
            Ok(())
        }
        Ok(()) if !args.rest.iter().any(is_daemon) => {
            io.notice(
                "it runs in the background; a service that needs the foreground uses `zkServer start-foreground FILE`",
            );
            Ok(())
        }
        outcome => outcome,
    }))
}

/// Whether this is a job of an interactive shell, or the process that a container or service manager watches.
fn is_main_process() -> bool {
    let is_job =
        getpgrp() == getpid() && (std::io::stdin().is_terminal() || std::env::var_os("SUPERVISOR_ENABLED").is_some());
    let is_unit = getppid().as_raw() == 1 && getpgrp() == getpid() && std::env::var_os("INVOCATION_ID").is_some();
    is_job
        || is_unit
        || std::process::id() == 1
        || std::env::var("SYSTEMD_EXEC_PID").is_ok_and(|pid| pid == getpid().to_string())
}

/// `zookeeper-server-stop`.
pub(super) fn server_stop(io: &mut Io<'_>) -> Outcome {
    let is_controller = |pid: &i32| match stop::command_line(*pid).map(Cli::command_of) {
        Some(Ok(Command::Script(Script::ZkServer(args)))) => args.action == Action::StartForeground,
        Some(Ok(Command::Script(script))) => matches!(script, Script::ZookeeperStart(_)),
        _ => false,
    };
    let pids: Vec<i32> = stop::processes()?.into_iter().map(|(pid, _)| pid).filter(is_controller).collect();
    if pids.is_empty() {
        io.notice("no controller is running, and a single broker needs no ZooKeeper");
    }

    pids.iter().try_for_each(|pid| stop::terminate(*pid))?;
    for pid in pids {
        stop::wait_for_exit("controller", pid, io)?;
        io.notice(format!("the controller, process {pid}, has stopped"));
    }
    Ok(())
}

/// `zkServer`, with the standard output and exit codes of ZooKeeper's script.
pub(super) fn zk_server(args: &ZkServerArgs) -> Todo {
    let file = args.path();
    if args.action == Action::StartForeground {
        return in_foreground(&file);
    }

    Todo::Ended(on_process(|io| {
        writeln!(io.err, "Using config: {}", file.display())?;
        let cfg = ZooCfg::read(&file).map_err(Failure::failed)?;
        if args.action == Action::Status {
            return status(&cfg, io);
        }

        if args.action != Action::Start {
            let pid = running(&cfg);
            if let Some(pid) = pid {
                stop::terminate(pid)?;
                stop::wait_for_exit("controller", pid, io)?;
                let _ = fs::remove_file(pid_file(&cfg));
            }
            writeln!(io.out, "Stopping zookeeper ... {}", pid.map_or("no zookeeper to stop", |_| "STOPPED"))?;
        }
        if args.action == Action::Stop {
            return Ok(());
        }

        let outcome = in_background(&file, io);
        writeln!(io.out, "Starting zookeeper ... {}", if outcome.is_ok() { "STARTED" } else { "FAILED TO START" })?;
        outcome
    }))
}

impl ZkServerArgs {
    /// A bare file name is looked up in the configuration directory, and then in the current one.
    fn path(&self) -> PathBuf {
        let name = self.file.clone().or_else(|| variable("ZOOCFG")).unwrap_or_else(|| "zoo.cfg".into());
        let home = || background::script().and_then(|script| Some(script.parent()?.parent()?.to_owned()));
        let dir = self.config.clone().or_else(|| variable("ZOOCFGDIR"));
        let inside = dir.unwrap_or_else(|| home().unwrap_or_default().join("conf")).join(&name);
        if name.components().count() > 1 || (!inside.exists() && name.exists()) { name } else { inside }
    }
}

fn status(cfg: &ZooCfg, io: &mut Io<'_>) -> Outcome {
    let client = cfg.local_client();
    writeln!(io.out, "Client port found: {}. Client address: {}. Client SSL: false.", client.port, client.host)?;

    let response = cli::zookeeper::four_letter_word(&client, b"srvr");
    if let Some(mode) = response.iter().flat_map(|text| text.lines()).find(|line| line.starts_with("Mode: ")) {
        return Ok(writeln!(io.out, "{mode}")?);
    }
    writeln!(io.out, "Error contacting service. It is probably not running.")?;
    Err(Failure::failed(match response {
        Ok(_) => {
            "it runs, but has no quorum. A majority of the servers must run, and all for the first start".to_owned()
        }
        Err(error) => format!("{client}: {error}"),
    }))
}

/// Writes only to standard error.
fn in_background(file: &Path, io: &mut Io<'_>) -> Outcome {
    let cfg = ZooCfg::read(file).map_err(Failure::failed)?;
    if let Some(pid) = running(&cfg) {
        return Err(Failure::failed(format!("already running as process {pid}")));
    }
    warnings(&cfg).iter().for_each(|warning| io.notice(warning));

    let daemon = Daemon {
        role: "controller",
        line: vec!["zkServer".into(), "start-foreground".into(), std::path::absolute(file)?.into()],
        log_dir: variable("ZOO_LOG_DIR"),
        log_name: format!("zookeeper-{}.log", cfg.client.port),
        args: &controller::start_args(&cfg),
    };
    let report = daemon.start(io)?;
    Ok(writeln!(io.err, "{report}")?)
}

fn in_foreground(file: &Path) -> Todo {
    match prepare(file) {
        Ok(args) => Todo::Start(Box::new(args)),
        Err(why) => Todo::Ended(on_process(|_| Err(Failure::failed(why)))),
    }
}

fn prepare(file: &Path) -> Result<StartArgs, String> {
    let cfg = ZooCfg::read(file)?;
    warnings(&cfg).iter().for_each(|warning| tracing::warn!("{warning}"));
    if !cfg.unused.is_empty() {
        tracing::info!("{}: these settings have no effect here: {}", file.display(), cfg.unused.join(", "));
    }

    let path = pid_file(&cfg);
    hold_pid_file(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    Controller::open(&cfg)?.prepare()
}

fn warnings(cfg: &ZooCfg) -> Vec<String> {
    let (dir, mut warnings) = (cfg.data_dir.display(), Vec::new());
    let host = cfg.servers.iter().find(|it| it.id == cfg.myid).map_or(&cfg.client.host, |own| &own.quorum.host);
    let is_local = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if (!is_local || cfg.listens_on_all_ips) && !cfg.has_authentication() {
        let text = "any machine that reaches the controller's quorum port can change the cluster, without authentication. \
                    Secure it (docs/migration.md), or use a firewall or, on a single host, clientPortAddress=127.0.0.1";
        warnings.push(text.to_owned());
    }
    if cfg.data_dir.starts_with("/tmp") {
        warnings.push(format!("dataDir={dir} holds the cluster's metadata, and /tmp may be erased at a reboot"));
    }
    if cfg.data_dir.join("version-2").exists() {
        warnings.push(format!("ZooKeeper's data in {dir}/version-2 is neither imported nor changed"));
    }
    warnings
}

fn pid_file(cfg: &ZooCfg) -> PathBuf {
    variable("ZOOPIDFILE").unwrap_or_else(|| cfg.data_dir.join("zookeeper_server.pid"))
}

/// The holder of the file's lock. The number in the file is for service managers: after a crash it may be another
/// process's.
fn running(cfg: &ZooCfg) -> Option<i32> {
    sys::lock_holder(&File::open(pid_file(cfg)).ok()?).filter(|pid| *pid > 0)
}

fn hold_pid_file(path: &Path) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = File::options().create(true).truncate(false).write(true).open(path)?;
    if sys::lock_whole(&file)?.is_err() {
        return Err(std::io::Error::other("a running server holds it; each server needs its own dataDir"));
    }

    let pid = std::process::id().to_string();
    file.write_all(pid.as_bytes())?;
    file.set_len(pid.len() as u64)?;
    // The lock lasts until the process exits.
    std::mem::forget(file);
    Ok(())
}
