//! `-daemon`: runs a node in a session of its own, with its output in a file. The command returns when the node serves,
//! has failed, or depends on other nodes, which the calling script may be about to start. A broker in the foreground
//! writes the same file.

use crate::config::Config;
use crate::ensemble::LOG_PREFIX;
use crate::start_args::StartArgs;
use crate::{output, sys};
use cli::client::Address;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::links::SCRIPT_VARIABLE;
use cli::options::progress_mode;
use cli::progress::Progress;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The variable that names the directory of `server.log`, as for Kafka's scripts.
const DIR_VARIABLE: &str = "LOG_DIR";
/// The log's file name, as in Kafka.
const FILE: &str = "server.log";
/// The fallback directory, if the script has none or it is not writable.
const FALLBACK_DIR: &str = "logs";
/// The prefix of the line that a node prints once it serves.
pub(crate) const READY: &str = "ready: ";
/// Text from the last line of the banner, which a node prints once its ports and logs are open.
const BANNER_END: &str = "\n  durability ";
/// Text from the warning of a node that must reach a controller before it opens its ports and logs.
const WAITS: &str = "this node waits";
/// How long a node may take to join controllers that are running.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the log is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node to run in the background.
pub(super) struct Daemon<'a> {
    /// The word for the node in messages: `broker` or `controller`.
    pub(super) role: &'static str,
    /// This program's arguments.
    pub(super) line: Vec<OsString>,
    /// Overrides `LOG_DIR`.
    pub(super) log_dir: Option<PathBuf>,
    pub(super) log_name: String,
    /// What the node boots with.
    pub(super) args: &'a StartArgs,
}

/// Starts the broker of this process's own command line.
pub(super) fn start(args: &StartArgs, io: &mut Io<'_>) -> Outcome {
    let line = foreground(std::env::args_os());
    let report = Daemon { role: "broker", line, log_dir: None, log_name: FILE.to_owned(), args }.start(io)?;
    Ok(writeln!(io.out, "{report}")?)
}

/// Copies this process's output to `server.log`, as Kafka does in the foreground. Nothing is copied for a script in a
/// system directory, unless `LOG_DIR` is set.
pub(super) fn copy_output() {
    let Some(dir) = variable(DIR_VARIABLE).or_else(|| beside(&script()?)) else { return };
    if is_redirected_to(&dir) {
        return;
    }
    match open(&dir, FILE) {
        (_, Ok(log)) => output::copy_to(log),
        (path, Err(error)) => {
            tracing::warn!(
                "{} is not written: {error}. Name a writable directory with {DIR_VARIABLE}=DIR",
                path.display()
            )
        }
    }
}

/// Whether standard error is already a broker's log in `dir`, as with `-daemon`.
fn is_redirected_to(dir: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let Some(own) = identity(Path::new("/proc/self/fd/2")) else { return false };
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| {
        entry.file_name().as_encoded_bytes().starts_with(b"server") && identity(&entry.path()) == Some(own)
    })
}

impl Daemon<'_> {
    /// Returns two lines: the node's state, and its process and log.
    pub(super) fn start(self, io: &mut Io<'_>) -> Result<String, Failure> {
        let Daemon { role, line, log_dir, log_name, args } = self;
        let (path, opened) = match log_dir.or_else(|| variable(DIR_VARIABLE)) {
            Some(named) => open(&named, &log_name),
            None => match script().and_then(|script| beside(&script)).map(|dir| open(&dir, &log_name)) {
                Some((path, Ok(log))) => (path, Ok(log)),
                _ => open(Path::new(FALLBACK_DIR), &log_name),
            },
        };
        let no_log = |error: io::Error| {
            Failure::failed(format!("the {role}'s log {}: {error}", path.display()))
                .hint(format!("name a writable directory with {DIR_VARIABLE}=DIR"))
        };
        let mut log = opened.map_err(no_log)?;
        let before = log.seek(SeekFrom::End(0)).map_err(no_log)?;

        let mut command = program()?;
        command.args(line).env_remove(SCRIPT_VARIABLE);
        command.stdout(log.try_clone().map_err(no_log)?).stderr(log);
        let mut node = sys::spawn_in_session(&mut command)
            .map_err(|error| Failure::failed(format!("the {role} cannot be started: {error}")))?;

        let progress =
            Progress::begin(progress_mode(io), format!("waiting for the {role}; its log is {}", path.display()));
        let mut deadline = None;
        let (state, log_text) = loop {
            // The exit is checked first, so that the last lines of an exited node are read.
            let ended = node.try_wait().map_err(|error| Failure::failed(format!("the {role}: {error}")))?;
            let log_text = read_log_since(&path, before).map_err(no_log)?;
            if ended.is_some() {
                io.err.write_all(log_text.as_bytes())?;
                return Err(Failure::failed(format!("the {role} did not start; its log is {}", path.display())));
            }
            if let Some(line) = log_text.lines().find(|line| line.starts_with(READY)) {
                break (line.to_owned(), log_text);
            }

            let is_overdue = log_text.contains(BANNER_END)
                && deadline.get_or_insert_with(|| join_deadline(args)).is_some_and(|at| at <= Instant::now());
            if is_overdue || log_text.contains(WAITS) {
                break (format!("started: the {role} serves once it has reached a controller quorum"), log_text);
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        drop(progress);

        for line in log_text.lines() {
            if let Some(start) = line.find(LOG_PREFIX).or(line.find(WAITS)) {
                io.notice(&line[start..]);
            }
        }
        Ok(format!("{state}\nprocess {}, log {}", node.id(), path.display()))
    }
}

/// A command that runs this program again.
pub(crate) fn program() -> Result<Command, Failure> {
    let path = std::env::current_exe().map_err(|error| Failure::failed(format!("this program: {error}")))?;
    let mut command = Command::new(path);
    command.stdin(Stdio::null());
    Ok(command)
}

pub(super) fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// When to stop waiting for a node whose ports are open; never if it needs no other node.
fn join_deadline(args: &StartArgs) -> Option<Instant> {
    let Ok(config) = Config::load(args) else { return Some(Instant::now()) };
    let cluster = config.cluster?;
    let controllers =
        if cluster.voters.is_empty() { cluster.bootstrap_servers } else { cluster.voters.into_values().collect() };
    if controllers.iter().all(|at| cluster.controller.as_ref().is_some_and(|own| own.advertised == *at)) {
        return None;
    }

    let running = controllers.iter().filter(|at| cli::zookeeper::connect(&Address::new(&at.host, at.port)).is_ok());
    Some(Instant::now() + if running.count() * 2 > controllers.len() { JOIN_TIMEOUT } else { Duration::ZERO })
}

/// Opens a log, and creates its directory if that is missing.
///
/// Nodes on one host may share the directory, but must not take each other's lines for their own. A node inherits the
/// lock on its log, so a second one gets `server-2.log`.
fn open(dir: &Path, name: &str) -> (PathBuf, io::Result<File>) {
    let (mut opened, mut count) = (open_file(dir, name), 1);
    while opened.1.as_ref().is_ok_and(|log| matches!(log.try_lock(), Err(fs::TryLockError::WouldBlock))) {
        count += 1;
        opened = open_file(dir, &name.replace(".log", &format!("-{count}.log")));
    }
    opened
}

fn open_file(dir: &Path, name: &str) -> (PathBuf, io::Result<File>) {
    let path = std::path::absolute(dir.join(name)).unwrap_or_else(|_| dir.join(name));
    let log = fs::create_dir_all(dir).and_then(|()| OpenOptions::new().create(true).append(true).open(&path));
    (path, log)
}

/// The path of the script or link that started this process.
pub(super) fn script() -> Option<PathBuf> {
    called_as(std::env::var_os(SCRIPT_VARIABLE), std::env::args_os().next())
}

/// The path that this program was invoked by. A script of `install-links` passes it in a variable. A link is the
/// program's first argument, which the shell has found in `PATH` if it has no directory.
fn called_as(script: Option<OsString>, first: Option<OsString>) -> Option<PathBuf> {
    let is_script = |word: &OsString| {
        Path::new(word).file_name().and_then(cli::applet::strip_sh_suffix).is_some_and(cli::applet::is_kafka_tool)
    };
    let called = script.or_else(|| first.filter(is_script)).map(PathBuf::from)?;
    if called.components().count() > 1 {
        return std::path::absolute(called).ok();
    }
    let dirs = std::env::var_os("PATH")?;
    std::env::split_paths(&dirs).map(|dir| dir.join(&called)).find(|path| path.is_file())
}

/// Kafka's directory for logs, next to the script's directory; `None` for a script in a system directory.
fn beside(script: &Path) -> Option<PathBuf> {
    let prefix = script.parent()?.parent()?;
    let is_systems = ["/", "/usr", "/usr/local"].iter().any(|dir| prefix == Path::new(dir));
    (!is_systems).then(|| prefix.join(FALLBACK_DIR))
}

fn is_name(word: &OsStr) -> bool {
    Path::new(word).file_name().and_then(cli::applet::strip_sh_suffix) == Some("kafka-server-start")
}

/// The same command line without `-daemon`. If the program was invoked by the script's name, that becomes its first
/// argument.
fn foreground(line: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let is_daemon = |word: &OsString| ["-daemon", "--daemon"].iter().any(|known| word == known);
    let mut rest = line.into_iter().skip(1).peekable();
    let _ = rest.next_if(|word| is_name(word));
    std::iter::once("kafka-server-start".into()).chain(rest.filter(|word| !is_daemon(word))).collect()
}

pub(crate) fn read_log_since(path: &Path, position: u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(position))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_next_to_the_scripts_directory() {
        let at = |script: Option<&str>, first: &str| {
            called_as(script.map(OsString::from), Some(first.into())).and_then(|script| beside(&script))
        };
        let logs = |path: &str| Some(PathBuf::from(path));
        assert_eq!(at(Some("/opt/kafka/bin/kafka-server-start.sh"), "/usr/bin/ringlog"), logs("/opt/kafka/logs"));
        assert_eq!(at(None, "/opt/kafka/bin/kafka-server-start"), logs("/opt/kafka/logs"));
        let here = std::env::current_dir().expect("there is one").join("logs");
        assert_eq!(at(None, "bin/kafka-server-start.sh"), Some(here));
        for (script, first) in [
            (None, "/opt/ringlog/bin/ringlog"),
            (None, "ringlog"),
            (None, "/usr/bin/kafka-server-start"),
            (Some("/usr/local/bin/kafka-server-start.sh"), "/usr/bin/ringlog"),
        ] {
            assert_eq!(at(script, first), None, "{script:?} {first}");
        }
    }

    #[test]
    fn the_broker_gets_the_same_line_without_daemon() {
        for line in [
            "ringlog kafka-server-start.sh -daemon a.properties --override a=b",
            "/bin/kafka-server-start --daemon a.properties --override a=b",
        ] {
            let got = foreground(line.split(' ').map(OsString::from));
            assert_eq!(got, ["kafka-server-start", "a.properties", "--override", "a=b"], "{line}");
        }
    }
}
