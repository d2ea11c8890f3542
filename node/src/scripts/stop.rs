//! `kafka-server-stop`: finds the brokers that run this program, sends them SIGTERM, and waits for them to exit. As
//! with Kafka's script, a user stops only their own brokers, and root stops all.

use crate::args::{Cli, StartArgs};
use crate::config::Config;
use crate::{identity, sys};
use clap::{Args, ValueEnum};
use cli::exit::Exit;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::process;
use cli::progress::Progress;
use std::ffi::OsString;
use std::fmt;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long the command waits for a broker's last flush. After that the broker continues to shut down.
const EXIT_TIMEOUT: Duration = Duration::from_secs(90);
/// How often the processes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The options of `kafka-server-stop`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Exits with 0 once all brokers have stopped, 1 if none is running, 6 if one takes longer than 90 s."
)]
pub struct ServerStopArgs {
    /// Only nodes with this role; a combined node has both.
    #[arg(long, value_name = "ROLE")]
    process_role: Option<Role>,
    /// Only the one with this id.
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    Broker,
    Controller,
}

/// A running broker.
#[derive(Debug)]
struct Broker {
    pid: i32,
    /// The user that it runs as.
    uid: u32,
    /// Its command line, for messages.
    line: String,
    /// Its start arguments, with absolute paths.
    args: StartArgs,
    /// Its working directory.
    cwd: PathBuf,
}

pub(super) fn run(args: &ServerStopArgs, io: &mut Io<'_>) -> Outcome {
    let mut brokers = Vec::from_iter(processes()?.into_iter().filter_map(|(pid, uid)| broker(pid, uid)));
    brokers.retain(|broker| is_selected(args, broker));
    if brokers.is_empty() {
        // Kafka's message and exit code.
        writeln!(io.out, "No kafka server to stop")?;
        let which = args.node_id.map_or_else(String::new, |id| format!(" with node.id {id}"));
        let whose = if me()? == 0 { "no user runs a" } else { "this user runs no" };
        let role = if matches!(args.process_role, Some(Role::Controller)) { "controller" } else { "broker" };
        return Err(Failure::new(Exit::Failed, format!("{whose} {role}{which} with this program")));
    }
    brokers.iter().try_for_each(|broker| terminate(broker.pid))?;
    for broker in &brokers {
        wait_for_exit("broker", broker.pid, io)?;
        io.notice(format!("the broker, {broker}, has stopped"));
    }
    Ok(())
}

pub(super) fn terminate(pid: i32) -> Outcome {
    sys::terminate(pid).map_err(|error| Failure::failed(format!("process {pid}: {error}")))
}

pub(super) fn wait_for_exit(role: &str, pid: i32, io: &Io<'_>) -> Outcome {
    let begun = Instant::now();
    let _progress = Progress::begin(progress_mode(io), format!("waiting for the {role}, process {pid}, to stop"));
    while process::is_running(pid) {
        if begun.elapsed() > EXIT_TIMEOUT {
            let text =
                format!("process {pid} was signalled to stop and is still writing after {} s", EXIT_TIMEOUT.as_secs());
            return Err(Failure::new(Exit::TimedOut, text));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

impl fmt::Display for Broker {
    /// `process 7 of kafka (ringlog server.properties)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} of {} ({})", self.pid, name_of(self.uid), self.line)
    }
}

/// A user's name, or the id if it has none.
fn name_of(uid: u32) -> String {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let has_it = |line: &&str| line.split(':').nth(2) == Some(uid.to_string().as_str());
    let name = users.lines().find(has_it).and_then(|line| line.split(':').next());
    name.map_or_else(|| format!("user {uid}"), str::to_owned)
}

/// The user id of this process.
fn me() -> std::io::Result<u32> {
    Ok(fs::metadata("/proc/self")?.uid())
}

/// The process and user ids of the processes that run this program, even if its file has been replaced: this user's, or
/// every user's for root.
pub(super) fn processes() -> Result<Vec<(i32, u32)>, Failure> {
    let me = me()?;
    let (program, namespace) = (program_of("self"), namespace_of("self"));
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").map_err(|error| Failure::failed(format!("/proc: {error}")))?.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<i32>().ok()) else { continue };
        let Ok(uid) = entry.metadata().map(|process| process.uid()) else { continue };
        let name = pid.to_string();
        if (me == 0 || uid == me) && program_of(&name) == program && namespace_of(&name) == namespace {
            found.push((pid, uid));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// The executable of a process, or `None` once it has exited.
fn program_of(process: &str) -> Option<PathBuf> {
    let path = fs::read_link(Path::new("/proc").join(process).join("exe")).ok()?;
    // The kernel appends this to the name of a deleted file.
    let kept = path.to_str().and_then(|path| path.strip_suffix(" (deleted)")).map(PathBuf::from);
    Some(kept.unwrap_or(path))
}

/// A process's PID namespace and root directory. In a container both differ, and the same path is another program. A
/// systemd service shares the machine's, even if it has private directories.
fn namespace_of(process: &str) -> Option<(PathBuf, u64, u64)> {
    let process = Path::new("/proc").join(process);
    let root = fs::metadata(process.join("root")).ok()?;
    Some((fs::read_link(process.join("ns/pid")).ok()?, root.dev(), root.ino()))
}

/// A process's command line, or `None` if it is exiting.
pub(crate) fn command_line(pid: i32) -> Option<Vec<OsString>> {
    Some(words(&fs::read(format!("/proc/{pid}/cmdline")).ok().filter(|line| !line.is_empty())?))
}

/// The process, if it is a broker.
fn broker(pid: i32, uid: u32) -> Option<Broker> {
    let words = command_line(pid)?;
    let cwd = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
    let line = words.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    let mut args = Cli::served_by(words)?;
    args.properties = args.properties.map(|path| cwd.join(path));
    args.data_dir = args.data_dir.map(|path| cwd.join(path));
    Some(Broker { pid, uid, line, args, cwd })
}

/// Splits a command line, in which the kernel ends each argument with a zero byte.
fn words(line: &[u8]) -> Vec<OsString> {
    let line = line.strip_suffix(b"\0").unwrap_or(line);
    line.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec())).collect()
}

/// Whether the node passes both `--node-id` and `--process-role`.
fn is_selected(args: &ServerStopArgs, broker: &Broker) -> bool {
    args.node_id.is_none_or(|id| node_id(broker) == Some(id))
        && args.process_role.is_none_or(|role| has_role(broker, role))
}

/// A standalone broker has both roles. A node whose settings cannot be read has neither, so that it is not stopped by
/// mistake.
fn has_role(broker: &Broker, role: Role) -> bool {
    let Ok(config) = Config::load(&broker.args) else { return false };
    config.cluster.is_none_or(|cluster| match role {
        Role::Broker => cluster.is_broker,
        Role::Controller => cluster.controller.is_some(),
    })
}

/// The id in the node's settings, or else in its first log directory.
fn node_id(broker: &Broker) -> Option<i32> {
    let config = Config::load(&broker.args).ok()?;
    let stored = |dir: &PathBuf| identity::stored(&broker.cwd.join(dir)).ok().flatten();
    config.node_id.or_else(|| Some(config.data_dirs.iter().find_map(stored)?.node_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_described_by_its_process_user_and_command_line() {
        let line = "ringlog a.properties".to_owned();
        let broker = Broker { pid: 7, uid: 0, line, args: StartArgs::default(), cwd: PathBuf::new() };
        assert_eq!(broker.to_string(), "process 7 of root (ringlog a.properties)");
        assert_eq!(name_of(4_000_000_000), "user 4000000000");
    }

    #[test]
    fn process_role_selects_only_nodes_with_that_role() {
        const BOTH: &str = "listeners=PLAINTEXT://127.0.0.1:1,C://127.0.0.1:2\ncontroller.listener.names=C";
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        let args = StartArgs { properties: Some(path.clone()), ..StartArgs::default() };
        let node = Broker { pid: 7, uid: 0, line: String::new(), args, cwd: dir.path().to_owned() };
        let selects = |process_role, node_id| is_selected(&ServerStopArgs { process_role, node_id }, &node);
        let roles = |node_id| [Role::Broker, Role::Controller].map(|role| selects(Some(role), node_id));

        assert_eq!(roles(None), [false, false], "the settings cannot be read");
        assert!(selects(None, None));

        for (settings, expected) in [
            (String::new(), [true, true]),
            (format!("{BOTH}\ncontroller.quorum.voters=1@a:2,2@b:2"), [true, true]),
            (format!("{BOTH}\ncontroller.quorum.voters=2@a:2\nprocess.roles=broker"), [true, false]),
            (format!("{BOTH}\ncontroller.quorum.voters=1@a:2\nprocess.roles=controller"), [false, true]),
        ] {
            let text = format!("node.id=1\nlog.dirs={}\n{settings}\n", dir.path().join("data").display());
            fs::write(&path, text).expect("the directory is writable");
            assert_eq!(roles(None), expected, "{settings}");
            assert_eq!(roles(Some(1)), expected, "{settings}");
            assert_eq!(roles(Some(2)), [false, false], "{settings}");
        }
    }

    #[test]
    fn only_processes_that_serve_are_brokers() {
        for (line, expect) in [
            ("ringlog", true),
            ("ringlog\0a.properties\0--override\0node.id=3", true),
            ("ringlog\0start\0a.properties", true),
            ("ringlog\0kafka-server-start\0a.properties", true),
            ("/bin/kafka-server-start.sh\0a.properties", true),
            ("ringlog\0kafka-server-start\0-daemon\0a.properties", false),
            ("ringlog\0kafka-server-stop", false),
            ("ringlog\0produce\0t", false),
            ("ringlog\0--help", false),
            ("kafka-topics\0--list", false),
        ] {
            assert_eq!(Cli::served_by(words(format!("{line}\0").as_bytes())).is_some(), expect, "{line:?}");
        }
    }
}
