//! The node on this machine: its `server.properties`, its log directories, and the process that has locked them.

use crate::server::{Load, Server, ServerInfo};
use cli::cluster::survey::Survey;
use cli::failure::{Failure, Outcome};
use client::Program;
use node_storage::{identity, sys};
use protocol::btree::CollectBTree;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Kafka's main class, by which its command line is recognized.
const KAFKA_MAIN_CLASS: &str = "kafka.Kafka";

/// A file in the first log directory that lists the keys of Kafka's `--override` options.
const OVERRIDES_FILE: &str = "ringlog.overrides";
/// Substrings of the keys that set a node's addresses, roles, log directories and retention.
const CRITICAL_KEYS: [&str; 5] = ["listeners", "log.dir", "process.roles", "log.retention.", "log.cleanup.policy"];

pub(super) struct Local {
    pub(super) id: i32,
    file: PathBuf,
    /// The options for `ringlog start`.
    options: Vec<OsString>,
    facts: ServerInfo,
    pub(super) server: Box<dyn Server>,
}

/// The process that has locked the log directories.
pub(super) struct Holder {
    pub(super) program: Program,
    /// `None` for a process in another container.
    pub(super) pid: Option<i32>,
}

impl Local {
    pub(super) fn of(file: &Path, options: &[OsString], load: Load) -> Result<Local, Failure> {
        let server = load(file, options)?;
        let facts = server.facts();
        Ok(Local { id: facts.node_id, file: file.to_owned(), options: options.to_vec(), facts, server })
    }

    /// Fails if the survey is of another cluster than this node's.
    pub(super) fn check_cluster_id(&self, survey: &Survey) -> Outcome {
        if survey.cluster_id == self.facts.cluster_id {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "node {} is of cluster {}, and the brokers that were asked are of {}",
            self.id, self.facts.cluster_id, survey.cluster_id
        )))
    }

    /// Whether Ringlog owns the log directories, so that Kafka would refuse them.
    pub(super) fn is_owned_by_ringlog(&self) -> bool {
        self.facts.log_dirs.iter().any(|dir| dir.join(".ringlog").exists())
    }

    pub(super) fn holder(&self) -> Result<Option<Holder>, Failure> {
        for path in self.facts.log_dirs.iter().map(|dir| dir.join(".lock")) {
            let held = match File::open(&path) {
                Ok(lock) => sys::held_by(&lock).map(|holder| holder.pid),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
                Err(error) => {
                    return Err(Failure::new(cli::exit::Exit::Denied, format!("{}: {error}", path.display())));
                }
            };
            if let Some(pid) = held {
                let args = pid.map(command_line).unwrap_or_default();
                let is_owned_by_ringlog = self.server.is_started_by(&args) || self.is_owned_by_ringlog();
                let is_kafka = args.iter().any(|arg| arg == KAFKA_MAIN_CLASS) || !is_owned_by_ringlog;
                return Ok(Some(Holder { program: if is_kafka { Program::Kafka } else { Program::Ringlog }, pid }));
            }
        }
        Ok(None)
    }

    /// The keys that Kafka's command line overrides, each with whether this command has the same override.
    pub(super) fn overrides_of(&self, pid: i32) -> Vec<(String, bool)> {
        let args = command_line(pid);
        let after = args
            .iter()
            .skip_while(|arg| *arg != KAFKA_MAIN_CLASS)
            .skip(2)
            .map(|arg| arg.trim_start_matches("--override="));
        after
            .filter_map(|arg| {
                Some((arg.split_once('=')?.0.to_owned(), self.facts.overrides.iter().any(|own| own == arg)))
            })
            .collect()
    }

    /// Stores the overridden keys for as long as Ringlog has the log directories. Once Kafka has exited, nothing else
    /// shows that `server.properties` is incomplete.
    pub(super) fn store_overrides(&self, keys: &[String]) -> Outcome {
        let path = self.facts.log_dirs[0].join(OVERRIDES_FILE);
        let stored =
            if keys.is_empty() { fs::remove_file(&path) } else { identity::replace(&path, keys.join("\n").as_bytes()) };
        match stored {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Failure::failed(format!("{}: {error}", path.display())))
            }
            _ => Ok(()),
        }
    }

    /// Refuses to start Ringlog if a stored override is missing from this command.
    pub(super) fn check_overrides(&self) -> Outcome {
        let path = self.facts.log_dirs[0].join(OVERRIDES_FILE);
        let stored = fs::read_to_string(&path).unwrap_or_default();
        let is_given = |key: &&str| self.facts.overrides.iter().any(|own| own.split('=').next() == Some(key));
        let lost = Vec::from_iter(stored.lines().filter(|key| !is_given(key))).join(", ");
        if lost.is_empty() {
            Ok(())
        } else {
            Err(lost_overrides(&lost).hint(format!("or put them into the file, and remove {}", path.display())))
        }
    }

    /// Fails if this node's file and the running Kafka's differ in one of the [`CRITICAL_KEYS`]. It passes if either
    /// file is unreadable.
    pub(super) fn compare_file(&self, pid: i32) -> Outcome {
        let Some(named) = command_line(pid).into_iter().skip_while(|arg| arg != KAFKA_MAIN_CLASS).nth(1) else {
            return Ok(());
        };
        let theirs = Path::new(&format!("/proc/{pid}/{}", if named.starts_with('/') { "root" } else { "cwd" }))
            .join(named.trim_start_matches('/'));
        let critical_settings = |path: &Path| {
            let entries = client::read_file(path)
                .ok()?
                .into_iter()
                .filter(|it| CRITICAL_KEYS.iter().any(|part| it.key.contains(part)));
            Some(entries.map(|it| (it.key, it.value.trim().to_owned())).collect_map())
        };
        let Some((theirs, ours)) = critical_settings(&theirs).zip(critical_settings(&self.file)) else { return Ok(()) };
        match theirs.keys().chain(ours.keys()).find(|key| theirs.get(*key) != ours.get(*key)) {
            Some(key) => Err(Failure::failed(format!(
                "Kafka runs with {named}, whose {key} differs from that in {}",
                self.file.display()
            ))
            .hint("name that file")),
            None => Ok(()),
        }
    }

    /// The user and group that own the log directories.
    pub(super) fn owner(&self) -> Option<(u32, u32)> {
        fs::metadata(&self.facts.log_dirs[0]).ok().map(|metadata| (metadata.uid(), metadata.gid()))
    }

    /// A command that runs this executable as the owner of the log directories.
    fn ringlog_command(&self) -> Result<Command, Failure> {
        let failed = |error| Failure::failed(format!("this program cannot be started: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        let dir = &self.facts.log_dirs[0];
        let (metadata, own_uid) =
            (fs::metadata(dir).map_err(failed)?, fs::metadata("/proc/self").map_err(failed)?.uid());
        if own_uid == 0 && metadata.uid() != 0 {
            self.server.set_user(&mut command, metadata.uid(), metadata.gid());
        } else if own_uid != metadata.uid() {
            return Err(Failure::failed(format!("{} belongs to user {}", dir.display(), metadata.uid()))
                .hint("run this as that user, or as root"));
        }
        command.stdin(Stdio::null());
        Ok(command)
    }

    /// Checks that the owner of the log directories can run this executable.
    pub(super) fn check_owner_can_run(&self) -> Outcome {
        let ran = self.ringlog_command()?.arg("version").stdout(Stdio::null()).status();
        ran.map(drop).map_err(|error| {
            Failure::failed(format!("the owner of the log directories cannot run this program: {error}"))
        })
    }

    /// Opens the file for the output of a Ringlog that this command starts.
    pub(super) fn open_log(&self) -> Result<(PathBuf, File), Failure> {
        let output_dir = std::env::var_os("LOG_DIR")
            .filter(|dir| !dir.is_empty())
            .map_or_else(|| PathBuf::from("logs"), PathBuf::from);
        let path = output_dir.join(format!("ringlog-{}.log", self.id));
        let created: Vec<&Path> = [output_dir.as_path(), &path].into_iter().filter(|it| !it.exists()).collect();
        let log =
            fs::create_dir_all(&output_dir).and_then(|()| OpenOptions::new().create(true).append(true).open(&path));
        for (created, (uid, gid)) in created.into_iter().flat_map(|created| Some(created).zip(self.owner())) {
            // This fails unless root runs the command, and only then is it needed.
            let _ = std::os::unix::fs::lchown(created, Some(uid), Some(gid));
        }
        let no_log = |error| {
            Failure::failed(format!("{}: {error}", path.display())).hint("name a writable directory with LOG_DIR=DIR")
        };
        Ok((path.clone(), log.map_err(no_log)?))
    }

    /// Starts Ringlog, in a session of its own.
    pub(super) fn start(&self, log: &File) -> Result<Child, Failure> {
        let failed = |error| Failure::failed(format!("Ringlog cannot be started: {error}"));
        let mut command = self.ringlog_command()?;
        command.arg("start").arg(&self.file).args(&self.options).args(self.server.needs_join().then_some("--join"));
        command.stdout(log.try_clone().map_err(failed)?).stderr(log.try_clone().map_err(failed)?);
        self.server.spawn_in_session(&mut command).map_err(failed)
    }

    /// Runs `ringlog hand-back`.
    pub(super) fn hand_back(&self) -> Outcome {
        let mut command = self.ringlog_command()?;
        // The file may name the wrong directories if options override it.
        let paths = if self.facts.overrides.is_empty() && !self.facts.has_data_dir_option {
            std::slice::from_ref(&self.file)
        } else {
            &self.facts.log_dirs
        };
        command.arg("hand-back").args(paths).stdout(Stdio::null()).stderr(Stdio::piped());
        // An orphaned process would hold the lock, and the next `undo` would mistake it for a broker.
        let ran = self
            .server
            .spawn_dependent(&mut command)
            .and_then(Child::wait_with_output)
            .map_err(|error| Failure::failed(format!("ringlog hand-back: {error}")))?;
        let stderr_text = String::from_utf8_lossy(&ran.stderr);
        if ran.status.success() {
            Ok(())
        } else {
            Err(Failure::failed(stderr_text.trim().trim_start_matches("ringlog: ")))
        }
    }
}

pub(super) fn lost_overrides(keys: &str) -> Failure {
    Failure::failed(format!("Kafka was started with --override for {keys}"))
        .hint("repeat them, with the same values, at the end of this line: -- --override KEY=VALUE")
}

/// The user id of a process.
pub(super) fn user_of(pid: i32) -> Option<u32> {
    fs::metadata(format!("/proc/{pid}")).ok().map(|process| process.uid())
}

fn command_line(pid: i32) -> Vec<String> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).split_terminator('\0').map(str::to_owned).collect()
}

/// The systemd unit of a process, unless this process is in the same cgroup. systemd may restart that process, or kill
/// others that are started in the unit.
pub(super) fn unit_of(pid: i32) -> Option<String> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let unit = groups.lines().filter_map(|line| line.rsplit('/').next()).find(|name| name.ends_with(".service"))?;
    (fs::read_to_string("/proc/self/cgroup").ok()? != groups).then(|| unit.to_owned())
}
