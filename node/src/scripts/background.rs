//! `-daemon`: the same command line once more, in a session of its own, with its output in a file. Who asked for it waits until
//! clients can connect or the broker has given up.

use crate::sys;
use cli::exit::Exit;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::links::SCRIPT_VARIABLE;
use cli::options::signs;
use cli::progress::Progress;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The variable that names the log's folder, as for Kafka's scripts.
const FOLDER: &str = "LOG_DIR";
/// The log's name, which is Kafka's.
const FILE: &str = "server.log";
/// Where a command without a place of its own has it, and one whose place cannot be written.
const HERE: &str = "logs";
/// How the last line of a start begins.
const READY: &str = "ready: ";
/// Pause between two looks at the log.
const PAUSE: Duration = Duration::from_millis(20);

/// Starts the broker of this process's own command line.
pub(super) fn start(io: &mut Io<'_>) -> Outcome {
    let called = called_as(std::env::var_os(SCRIPT_VARIABLE), std::env::args_os().next());
    let (path, opened) = match std::env::var_os(FOLDER).filter(|dir| !dir.is_empty()) {
        Some(named) => open(Path::new(&named)),
        None => match called.and_then(|script| beside(&script)).map(|folder| open(&folder)) {
            Some((path, Ok(log))) => (path, Ok(log)),
            _ => open(Path::new(HERE)),
        },
    };
    let no_log = |error: io::Error| {
        Failure::failed(format!("the broker's log {}: {error}", path.display()))
            .hint(format!("name a directory that can be written with {FOLDER}=DIR"))
    };
    let mut log = opened.map_err(no_log)?;
    let before = log.seek(SeekFrom::End(0)).map_err(no_log)?;
    let program = std::env::current_exe().map_err(|error| Failure::failed(format!("this program: {error}")))?;
    let mut command = Command::new(program);
    command.args(foreground(std::env::args_os())).env_remove(SCRIPT_VARIABLE).stdin(Stdio::null());
    command.stdout(log.try_clone().map_err(no_log)?).stderr(log);
    let mut broker = sys::spawn_in_session(&mut command)
        .map_err(|error| Failure::failed(format!("the broker cannot be started: {error}")))?;
    let _progress = Progress::begin(signs(io), format!("waiting for the broker; its log is {}", path.display()));
    loop {
        // In this order, so that the last words of one that has ended are seen.
        let ended = broker.try_wait().map_err(|error| Failure::failed(format!("the broker: {error}")))?;
        let said = said_since(&path, before).map_err(no_log)?;
        if let Some(line) = said.lines().find(|line| line.starts_with(READY)) {
            return Ok(writeln!(io.out, "{line}\nprocess {}, log {}", broker.id(), path.display())?);
        }
        if ended.is_some() {
            io.err.write_all(said.as_bytes())?;
            return Err(Failure::new(Exit::Failed, format!("the broker did not start; its log is {}", path.display())));
        }
        std::thread::sleep(PAUSE);
    }
}

/// The log in this folder, which is made if it is missing.
fn open(folder: &Path) -> (PathBuf, io::Result<File>) {
    let path = std::path::absolute(folder.join(FILE)).unwrap_or_else(|_| folder.join(FILE));
    let log = fs::create_dir_all(folder).and_then(|()| OpenOptions::new().create(true).append(true).open(&path));
    (path, log)
}

/// The script that this program was called by: one of `install-links` says so, and a link is the program's first word, which the shell
/// has found in `PATH` if it has no folder.
fn called_as(script: Option<OsString>, first: Option<OsString>) -> Option<PathBuf> {
    let called = script.or_else(|| first.filter(|word| is_name(word))).map(PathBuf::from)?;
    if called.components().count() > 1 {
        return std::path::absolute(called).ok();
    }
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders).map(|folder| folder.join(&called)).find(|path| path.is_file())
}

/// Kafka's place for logs: beside the folder of the script. The system's own folders have none there.
fn beside(script: &Path) -> Option<PathBuf> {
    let place = script.parent()?.parent()?;
    let is_systems = ["/", "/usr", "/usr/local"].iter().any(|folder| place == Path::new(folder));
    (!is_systems).then(|| place.join(HERE))
}

fn is_name(word: &OsStr) -> bool {
    Path::new(word).file_name().and_then(cli::applet::bare) == Some("kafka-server-start")
}

/// The same line without `-daemon`. A program that was called by the script's name is called by its own, with that as first word.
fn foreground(line: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let is_daemon = |word: &OsString| ["-daemon", "--daemon"].iter().any(|known| word == known);
    let mut rest = line.into_iter().skip(1).peekable();
    let _ = rest.next_if(|word| is_name(word));
    std::iter::once("kafka-server-start".into()).chain(rest.filter(|word| !is_daemon(word))).collect()
}

fn said_since(path: &Path, position: u64) -> io::Result<String> {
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
    fn the_log_lies_beside_the_folder_of_the_script() {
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
    fn the_broker_gets_the_same_line_without_the_wish_to_leave() {
        for line in [
            "ringlog kafka-server-start.sh -daemon a.properties --override a=b",
            "/bin/kafka-server-start --daemon a.properties --override a=b",
        ] {
            let got = foreground(line.split(' ').map(OsString::from));
            assert_eq!(got, ["kafka-server-start", "a.properties", "--override", "a=b"], "{line}");
        }
    }
}
