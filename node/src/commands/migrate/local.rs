//! The node on this machine: its file, its data folders, and the process that has them.

use crate::args::{Cli, StartArgs};
use crate::config::{Config, ConfigError};
use crate::{identity, sys};
use cli::client::{Address, Program, Way};
use cli::cluster::survey::Survey;
use cli::failure::{Failure, Outcome};
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// In the command line of Kafka's process.
const KAFKAS_MAIN: &str = "kafka.Kafka";

pub(super) struct Local {
    pub(super) id: i32,
    file: PathBuf,
    /// For `ringlog start`.
    options: Vec<OsString>,
    args: StartArgs,
    config: Config,
    cluster_id: String,
}

/// The process that has locked the data folders.
pub(super) struct Holder {
    pub(super) program: Program,
    /// None for one in another container.
    pub(super) pid: Option<i32>,
}

impl Local {
    pub(super) fn of(file: &Path, options: &[OsString]) -> Result<Local, Failure> {
        let line = ["ringlog".into(), "start".into(), file.into()].into_iter().chain(options.iter().cloned());
        let args = Cli::served_by(line.collect())
            .ok_or_else(|| Failure::usage("what follows `--` are not options of `ringlog start`"))?;
        let refused = |error: ConfigError| match error {
            ConfigError::Read { .. } => Failure::usage(error.to_string()),
            _ => Failure::failed(format!("Ringlog would not start with this file: {error}")),
        };
        let is_of_zookeeper = cli::client::read_file(file).is_ok_and(|entries| {
            let has = |key: &str| entries.iter().any(|entry| entry.key == key && !entry.value.trim().is_empty());
            has("zookeeper.connect") && !has("controller.listener.names")
        });
        if is_of_zookeeper {
            return Err(Failure::failed("this broker works with ZooKeeper, so no Ringlog can join its cluster")
                .hint("`ringlog mirror` copies it with the same offsets; see docs/mirror.md"));
        }
        let config = Config::load(&StartArgs { is_member: true, ..args.clone() }).map_err(refused)?;
        let first = &config.data_dirs[0];
        let stored = identity::stored(first).map_err(|error| Failure::failed(error.to_string()))?;
        let identity = stored.ok_or_else(|| {
            Failure::failed(format!("{} has no meta.properties, so no node has it", first.display()))
                .hint("run this on the node's machine, and in its working folder if log.dirs is relative")
        })?;
        if config.node_id.is_some_and(|id| id != identity.node_id) {
            return Err(Failure::failed(format!(
                "{} is node {}'s, and the file has another node.id",
                first.display(),
                identity.node_id
            )));
        }
        Ok(Local {
            id: identity.node_id,
            file: file.to_owned(),
            options: options.to_vec(),
            args,
            config,
            cluster_id: identity.cluster_id,
        })
    }

    /// Its own listener for other brokers, if it is a broker.
    pub(super) fn way_to_brokers(&self) -> Option<(Address, Way)> {
        let name = self.config.cluster.as_ref().map(|cluster| &cluster.inter_broker_listener_name);
        let own = self.config.listeners.iter().find(|it| name.is_none_or(|name| *name == it.name))?;
        let (host, port) = crate::config::cluster::reachable(own);
        Some((Address::new(host, port), Way { protection: self.config.security.to_brokers.clone(), door: None }))
    }

    pub(super) fn way_to_controllers(&self) -> Way {
        Way { protection: self.config.security.to_controllers.clone(), door: None }
    }

    /// Refuses a cluster that is not this node's.
    pub(super) fn misfit(&self, survey: &Survey) -> Outcome {
        if survey.cluster_id == self.cluster_id {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "node {} is of cluster {}, and the brokers that were asked are of {}",
            self.id, self.cluster_id, survey.cluster_id
        )))
    }

    /// Whether Ringlog would take the file for that of a node that is alone.
    pub(super) fn needs_join(&self) -> bool {
        Config::load(&self.args).is_ok_and(|config| config.cluster.is_none())
    }

    /// Whether Kafka would refuse the folders.
    pub(super) fn is_ours(&self) -> bool {
        self.config.data_dirs.iter().any(|dir| dir.join(".ringlog").exists())
    }

    pub(super) fn holder(&self) -> Result<Option<Holder>, Failure> {
        for path in self.config.data_dirs.iter().map(|dir| dir.join(".lock")) {
            let held = match File::open(&path) {
                Ok(lock) => sys::held_by(&lock),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
                Err(error) => {
                    return Err(Failure::new(cli::exit::Exit::Denied, format!("{}: {error}", path.display())));
                }
            };
            if let Some(sys::HeldBy { pid }) = held {
                let words = pid.map(words_of).unwrap_or_default();
                let is_ours = Cli::served_by(words.iter().map(OsString::from).collect()).is_some() || self.is_ours();
                let is_kafka = words.iter().any(|word| word == KAFKAS_MAIN) || !is_ours;
                return Ok(Some(Holder { program: if is_kafka { Program::Kafka } else { Program::Ringlog }, pid }));
            }
        }
        Ok(None)
    }

    /// What Kafka's process was told on its command line, and Ringlog would not be.
    pub(super) fn lost_overrides(&self, pid: i32) -> Vec<String> {
        let words = words_of(pid);
        let after = words
            .iter()
            .skip_while(|word| *word != KAFKAS_MAIN)
            .skip(2)
            .map(|word| word.trim_start_matches("--override="));
        let key = |assignment: &str| assignment.split_once('=').map(|(key, _)| key.to_owned());
        let given: Vec<_> = self.args.overrides.iter().filter_map(|it| key(it)).collect();
        after.filter_map(key).filter(|key| !given.contains(key)).collect()
    }

    /// This program, for the user whose folders they are.
    fn ringlog(&self) -> Result<Command, Failure> {
        let failed = |error| Failure::failed(format!("this program cannot be started: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        let (folder, me) = (
            fs::metadata(&self.config.data_dirs[0]).map_err(failed)?,
            fs::metadata("/proc/self").map_err(failed)?.uid(),
        );
        if me == 0 && folder.uid() != 0 {
            command.uid(folder.uid()).gid(folder.gid());
        } else if me != folder.uid() {
            return Err(Failure::failed(format!(
                "{} belongs to user {}",
                self.config.data_dirs[0].display(),
                folder.uid()
            ))
            .hint("run this as that user, or as root"));
        }
        command.stdin(Stdio::null());
        Ok(command)
    }

    /// Whether that user can run it.
    pub(super) fn try_owner(&self) -> Outcome {
        let ran = self.ringlog()?.arg("version").stdout(Stdio::null()).status();
        ran.map(drop)
            .map_err(|error| Failure::failed(format!("the owner of the data folders cannot run this program: {error}")))
    }

    /// Where a Ringlog that is started here writes.
    pub(super) fn open_log(&self) -> Result<(PathBuf, File), Failure> {
        let folder = std::env::var_os("LOG_DIR")
            .filter(|dir| !dir.is_empty())
            .map_or_else(|| PathBuf::from("logs"), PathBuf::from);
        let path = folder.join(format!("ringlog-{}.log", self.id));
        let log = fs::create_dir_all(&folder).and_then(|()| OpenOptions::new().create(true).append(true).open(&path));
        let no_log = |error| {
            Failure::failed(format!("{}: {error}", path.display()))
                .hint("name a folder that can be written with LOG_DIR=DIR")
        };
        Ok((path.clone(), log.map_err(no_log)?))
    }

    /// Starts Ringlog, in a session of its own.
    pub(super) fn start(&self, log: &File) -> Result<Child, Failure> {
        let failed = |error| Failure::failed(format!("Ringlog cannot be started: {error}"));
        let mut command = self.ringlog()?;
        command.arg("start").arg(&self.file).args(&self.options).args(self.needs_join().then_some("--join"));
        command.stdout(log.try_clone().map_err(failed)?).stderr(log.try_clone().map_err(failed)?);
        sys::spawn_in_session(&mut command).map_err(failed)
    }

    /// Runs `ringlog hand-back`.
    pub(super) fn hand_back(&self) -> Outcome {
        let mut command = self.ringlog()?;
        // The file alone does not say what the overrides change.
        let paths = if self.args.overrides.is_empty() && self.args.data_dir.is_none() {
            std::slice::from_ref(&self.file)
        } else {
            &self.config.data_dirs
        };
        let ran = command
            .arg("hand-back")
            .args(paths)
            .output()
            .map_err(|error| Failure::failed(format!("ringlog hand-back: {error}")))?;
        let said = String::from_utf8_lossy(&ran.stderr);
        if ran.status.success() { Ok(()) } else { Err(Failure::failed(said.trim().trim_start_matches("ringlog: "))) }
    }
}

fn words_of(pid: i32) -> Vec<String> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).split_terminator('\0').map(str::to_owned).collect()
}

/// Whether a process still has its ports and files. One that nobody has waited for has none.
pub(super) fn runs(pid: i32) -> bool {
    let has_files = |task: fs::DirEntry| fs::read(task.path().join("cmdline")).is_ok_and(|line| !line.is_empty());
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().any(has_files)
}

/// The systemd unit that a process belongs to, unless this one does too. It may start it again, or end whatever else is started in its name.
pub(super) fn unit_of(pid: i32) -> Option<String> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let unit = groups.lines().filter_map(|line| line.rsplit('/').next()).find(|name| name.ends_with(".service"))?;
    (fs::read_to_string("/proc/self/cgroup").ok()? != groups).then(|| unit.to_owned())
}

/// Runs a command of the operator's. What it starts outlives this process and its terminal.
pub(super) fn shell(option: &str, line: &str) -> Outcome {
    let ended = sys::spawn_in_session(Command::new("sh").args(["-c", line]).stdin(Stdio::null()))
        .and_then(|mut child| child.wait());
    match ended {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Failure::failed(format!("{option} has failed ({status})"))),
        Err(error) => Err(Failure::failed(format!("{option}: {error}"))),
    }
}
