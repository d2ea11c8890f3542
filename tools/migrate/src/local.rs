//! The node on this machine: its file, its data folders, and the process that has them.

use crate::server::{Facts, Load, Server};
use cli::cluster::survey::Survey;
use cli::failure::{Failure, Outcome};
use client::Program;
use node_storage::{identity, sys};
use protocol::btree::CollectBTree;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// In the command line of Kafka's process.
const KAFKAS_MAIN: &str = "kafka.Kafka";

/// In the first data folder: the keys that Kafka had on its command line.
const OVERRIDES: &str = "ringlog.overrides";
/// Parts of the keys that say where a node is, and what it keeps.
const VITAL: [&str; 5] = ["listeners", "log.dir", "process.roles", "log.retention.", "log.cleanup.policy"];

pub(super) struct Local {
    pub(super) id: i32,
    file: PathBuf,
    /// For `ringlog start`.
    options: Vec<OsString>,
    facts: Facts,
    pub(super) server: Box<dyn Server>,
}

/// The process that has locked the data folders.
pub(super) struct Holder {
    pub(super) program: Program,
    /// None for one in another container.
    pub(super) pid: Option<i32>,
}

impl Local {
    pub(super) fn of(file: &Path, options: &[OsString], load: Load) -> Result<Local, Failure> {
        let server = load(file, options)?;
        let facts = server.facts();
        Ok(Local { id: facts.node_id, file: file.to_owned(), options: options.to_vec(), facts, server })
    }

    /// Refuses a cluster that is not this node's.
    pub(super) fn misfit(&self, survey: &Survey) -> Outcome {
        if survey.cluster_id == self.facts.cluster_id {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "node {} is of cluster {}, and the brokers that were asked are of {}",
            self.id, self.facts.cluster_id, survey.cluster_id
        )))
    }

    /// Whether Kafka would refuse the folders.
    pub(super) fn is_ours(&self) -> bool {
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
                let words = pid.map(words_of).unwrap_or_default();
                let is_ours = self.server.is_started_by(&words) || self.is_ours();
                let is_kafka = words.iter().any(|word| word == KAFKAS_MAIN) || !is_ours;
                return Ok(Some(Holder { program: if is_kafka { Program::Kafka } else { Program::Ringlog }, pid }));
            }
        }
        Ok(None)
    }

    /// The keys that Kafka's process has overridden, each with whether this command has the same.
    pub(super) fn overrides_of(&self, pid: i32) -> Vec<(String, bool)> {
        let words = words_of(pid);
        let after = words
            .iter()
            .skip_while(|word| *word != KAFKAS_MAIN)
            .skip(2)
            .map(|word| word.trim_start_matches("--override="));
        after
            .filter_map(|word| {
                Some((word.split_once('=')?.0.to_owned(), self.facts.overrides.iter().any(|own| own == word)))
            })
            .collect()
    }

    /// Keeps these keys for as long as Ringlog has the folders: once Kafka has ended, nothing else says that the file is not all.
    pub(super) fn note_overrides(&self, keys: &[String]) -> Outcome {
        let path = self.facts.log_dirs[0].join(OVERRIDES);
        let noted =
            if keys.is_empty() { fs::remove_file(&path) } else { identity::replace(&path, keys.join("\n").as_bytes()) };
        match noted {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Failure::failed(format!("{}: {error}", path.display())))
            }
            _ => Ok(()),
        }
    }

    /// Refuses to start Ringlog without one of them.
    pub(super) fn check_overrides(&self) -> Outcome {
        let path = self.facts.log_dirs[0].join(OVERRIDES);
        let noted = fs::read_to_string(&path).unwrap_or_default();
        let is_given = |key: &&str| self.facts.overrides.iter().any(|own| own.split('=').next() == Some(key));
        let lost = Vec::from_iter(noted.lines().filter(|key| !is_given(key))).join(", ");
        if lost.is_empty() {
            Ok(())
        } else {
            Err(lost_overrides(&lost).hint(format!("or put them into the file, and remove {}", path.display())))
        }
    }

    /// Refuses a file that puts the node or its records elsewhere than the one of Kafka's process does, where that can be read.
    pub(super) fn compare_file(&self, pid: i32) -> Outcome {
        let Some(named) = words_of(pid).into_iter().skip_while(|word| word != KAFKAS_MAIN).nth(1) else {
            return Ok(());
        };
        let theirs = Path::new(&format!("/proc/{pid}/{}", if named.starts_with('/') { "root" } else { "cwd" }))
            .join(named.trim_start_matches('/'));
        let vital = |path: &Path| {
            let entries =
                client::read_file(path).ok()?.into_iter().filter(|it| VITAL.iter().any(|part| it.key.contains(part)));
            Some(entries.map(|it| (it.key, it.value.trim().to_owned())).collect_map())
        };
        let Some((theirs, ours)) = vital(&theirs).zip(vital(&self.file)) else { return Ok(()) };
        match theirs.keys().chain(ours.keys()).find(|key| theirs.get(*key) != ours.get(*key)) {
            Some(key) => Err(Failure::failed(format!(
                "Kafka runs with {named}, whose {key} differs from that in {}",
                self.file.display()
            ))
            .hint("name that file")),
            None => Ok(()),
        }
    }

    /// The user whose folders they are, and the group.
    pub(super) fn owner(&self) -> Option<(u32, u32)> {
        fs::metadata(&self.facts.log_dirs[0]).ok().map(|folder| (folder.uid(), folder.gid()))
    }

    /// This program, for the user whose folders they are.
    fn ringlog(&self) -> Result<Command, Failure> {
        let failed = |error| Failure::failed(format!("this program cannot be started: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        let dir = &self.facts.log_dirs[0];
        let (folder, me) = (fs::metadata(dir).map_err(failed)?, fs::metadata("/proc/self").map_err(failed)?.uid());
        if me == 0 && folder.uid() != 0 {
            command.uid(folder.uid()).gid(folder.gid());
        } else if me != folder.uid() {
            return Err(Failure::failed(format!("{} belongs to user {}", dir.display(), folder.uid()))
                .hint("run this as that user, or as root"));
        }
        command.stdin(Stdio::null());
        Ok(command)
    }

    /// Whether that user can run it.
    pub(super) fn try_owner(&self) -> Outcome {
        let ran = self.ringlog()?.arg("version").stdout(Stdio::null()).status();
        ran.map(drop).map_err(|error| {
            Failure::failed(format!("the owner of the log directories cannot run this program: {error}"))
        })
    }

    /// Where a Ringlog that is started here writes.
    pub(super) fn open_log(&self) -> Result<(PathBuf, File), Failure> {
        let folder = std::env::var_os("LOG_DIR")
            .filter(|dir| !dir.is_empty())
            .map_or_else(|| PathBuf::from("logs"), PathBuf::from);
        let path = folder.join(format!("ringlog-{}.log", self.id));
        let made: Vec<&Path> = [folder.as_path(), &path].into_iter().filter(|it| !it.exists()).collect();
        let log = fs::create_dir_all(&folder).and_then(|()| OpenOptions::new().create(true).append(true).open(&path));
        for (made, (uid, gid)) in made.into_iter().flat_map(|made| Some(made).zip(self.owner())) {
            // Only root can, and only root has to.
            let _ = std::os::unix::fs::lchown(made, Some(uid), Some(gid));
        }
        let no_log = |error| {
            Failure::failed(format!("{}: {error}", path.display())).hint("name a writable directory with LOG_DIR=DIR")
        };
        Ok((path.clone(), log.map_err(no_log)?))
    }

    /// Starts Ringlog, in a session of its own.
    pub(super) fn start(&self, log: &File) -> Result<Child, Failure> {
        let failed = |error| Failure::failed(format!("Ringlog cannot be started: {error}"));
        let mut command = self.ringlog()?;
        command.arg("start").arg(&self.file).args(&self.options).args(self.server.needs_join().then_some("--join"));
        command.stdout(log.try_clone().map_err(failed)?).stderr(log.try_clone().map_err(failed)?);
        self.server.spawn_in_session(&mut command).map_err(failed)
    }

    /// Runs `ringlog hand-back`.
    pub(super) fn hand_back(&self) -> Outcome {
        let mut command = self.ringlog()?;
        // The file alone does not say what the overrides change.
        let paths = if self.facts.overrides.is_empty() && !self.facts.has_data_dir_option {
            std::slice::from_ref(&self.file)
        } else {
            &self.facts.log_dirs
        };
        command.arg("hand-back").args(paths).stdout(Stdio::null()).stderr(Stdio::piped());
        // An orphan would hold the lock, and the next `undo` would take it for a broker.
        let ran = self
            .server
            .spawn_dependent(&mut command)
            .and_then(Child::wait_with_output)
            .map_err(|error| Failure::failed(format!("ringlog hand-back: {error}")))?;
        let said = String::from_utf8_lossy(&ran.stderr);
        if ran.status.success() { Ok(()) } else { Err(Failure::failed(said.trim().trim_start_matches("ringlog: "))) }
    }
}

pub(super) fn lost_overrides(keys: &str) -> Failure {
    Failure::failed(format!("Kafka was started with --override for {keys}"))
        .hint("repeat them, with the same values, at the end of this line: -- --override KEY=VALUE")
}

/// Whose a process is.
pub(super) fn user_of(pid: i32) -> Option<u32> {
    fs::metadata(format!("/proc/{pid}")).ok().map(|process| process.uid())
}

fn words_of(pid: i32) -> Vec<String> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).split_terminator('\0').map(str::to_owned).collect()
}

/// The systemd unit that a process belongs to, unless this one does too. It may start it again, or end whatever else is started in its name.
pub(super) fn unit_of(pid: i32) -> Option<String> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let unit = groups.lines().filter_map(|line| line.rsplit('/').next()).find(|name| name.ends_with(".service"))?;
    (fs::read_to_string("/proc/self/cgroup").ok()? != groups).then(|| unit.to_owned())
}
