//! A JVM that runs test classes (`Worker.java`), with its own process group, temporary directory and network namespace.

use super::at;
use super::harness::{FRUGAL_JVM, Harness};
use super::outcome::{Outcome, Status};
use super::selection::{Against, JOBS_MAX, Selection};
use std::io::{self, BufRead, BufReader, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

/// A class hangs when no test ends for this long. Kafka's own timeouts, of up to ten minutes, come first.
const TEST_TIMEOUT: Duration = Duration::from_secs(11 * 60);

/// Arguments of `unshare` that run a command with loopback only, without root.
const ISOLATE: [&str; 6] =
    ["--map-root-user", "--net", "sh", "-c", r#"PATH="$PATH:/usr/sbin:/sbin" ip link set lo up && exec "$@""#, "sh"];

const FIRST_PORT: usize = 12_000;
const PORTS_PER_WORKER: usize = 600;
// Below Linux's ephemeral range, so that no client takes the port of a node that is restarting.
const _: () = assert!(FIRST_PORT + JOBS_MAX * PORTS_PER_WORKER <= 32_768);

const TMPFS: &str = "/dev/shm";
const TMPFS_FREE_KIB_MIN: u64 = 4 << 20;

/// How workers are started on this machine.
pub(super) struct Launcher {
    /// `None` runs Kafka.
    binary: Option<PathBuf>,
    can_isolate: bool,
    scratch: PathBuf,
}

impl Launcher {
    pub(super) fn new(binary: Option<PathBuf>) -> Self {
        let probe = Command::new("unshare").args(ISOLATE).arg("true").output();
        let can_isolate = probe.is_ok_and(|output| output.status.success());
        if !can_isolate {
            println!(
                "kafka-tests: using the host's network; isolation needs user namespaces, unshare and ip (iproute2)"
            );
        }
        Self { binary, can_isolate, scratch: usable_tmpfs().unwrap_or_else(env::temp_dir) }
    }

    /// At most one worker may exist for each `slot`.
    pub(super) fn spawn(&self, harness: &Harness, slot: usize) -> Result<Worker, String> {
        let directory = self.scratch.join(format!("ringlog-kafka-tests-{}-{slot}", process::id()));
        let against = if self.binary.is_some() { Against::Ringlog } else { Against::Kafka };

        let mut command = Command::new(if self.can_isolate { "unshare" } else { "java" });
        if self.can_isolate {
            command.args(ISOLATE).arg("java");
        }
        command
            .args(FRUGAL_JVM)
            .args(["-ea", "-Xms128m", "-Xmx2g", "-XX:ReservedCodeCacheSize=128m", "-XX:+ExitOnOutOfMemoryError"])
            // The default on two cores is a thread per async task, which Kafka's leak check reports if a cluster stops within 10 ms.
            .arg("-Djava.util.concurrent.ForkJoinPool.common.parallelism=4")
            // Kafka's codecs and RocksDB use both, and the JVM's warnings would land in the output that tests capture.
            .args(["--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow"])
            .args(["-Duser.language=en", "-Duser.country=US"])
            .arg("-Dlog4j2.configurationFile=kafka-tests-log4j2.properties")
            .arg(format!("-javaagent:{}", harness.mockito_agent()?.display()))
            .arg(format!("-Djava.io.tmpdir={}", directory.display()))
            .arg(format!("-Dringlog.ports.first={}", FIRST_PORT + slot * PORTS_PER_WORKER))
            .arg(format!("-Dringlog.ports.count={PORTS_PER_WORKER}"))
            .args(self.binary.iter().map(|binary| format!("-Dringlog.binary={}", binary.display())))
            .args(["-cp", &harness.class_path(&against), "ringlog.kafkatests.Worker"]);
        Worker::spawn(command, &directory, TEST_TIMEOUT).map_err(at(&directory))
    }
}

/// Dropping it kills the JVM and its nodes, and removes their files. If xtask is killed instead, the JVM sees the end
/// of its input and does the same.
pub(super) struct Worker {
    child: Child,
    input: PipeWriter,
    /// Lines of standard output and standard error.
    output: Receiver<Vec<u8>>,
    directory: PathBuf,
    timeout: Duration,
}

impl Worker {
    fn spawn(mut command: Command, directory: &Path, timeout: Duration) -> io::Result<Self> {
        let ((stdin, input), (reader, stdout)) = (io::pipe()?, io::pipe()?);
        command.stdin(stdin).stderr(stdout.try_clone()?).stdout(stdout).current_dir(directory).process_group(0);
        fs::create_dir(directory)?;
        let child = command.spawn().inspect_err(|_| drop(fs::remove_dir(directory)))?;

        let (lines, output) = mpsc::sync_channel(1024);
        thread::spawn(move || {
            BufReader::new(reader).split(b'\n').map_while(Result::ok).try_for_each(|line| lines.send(line))
        });
        Ok(Self { child, input, output, directory: directory.to_owned(), timeout })
    }

    /// Runs one class and copies its output to `log`. Returns the worker too if it can run another.
    pub(super) fn run(
        mut self,
        selection: &Selection,
        mut log: impl Write,
    ) -> io::Result<(Vec<Outcome>, Option<Self>)> {
        // A JVM that has exited shows below, as the end of its output.
        let _ = writeln!(self.input, "{selection}");

        let mut outcomes = Vec::new();
        let mut progress = Instant::now();
        let message = loop {
            // Logging is no progress: a hung test often logs for ever.
            let Some(remaining) = self.timeout.checked_sub(progress.elapsed()) else {
                break format!("hung: no test ended for {} s", self.timeout.as_secs());
            };
            let line = match self.output.recv_timeout(remaining) {
                Ok(line) => String::from_utf8_lossy(&line).into_owned(),
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => break "the JVM exited before the class ended".to_owned(),
            };
            writeln!(log, "{line}")?;

            match line.strip_prefix("@@ ") {
                Some("ready") => return Ok((outcomes, Some(self))),
                Some("retire") => return Ok((outcomes, None)),
                Some(event) => {
                    let Some(outcome) = Outcome::parse(event) else { break format!("malformed result: {event}") };
                    outcomes.push(outcome);
                    progress = Instant::now();
                }
                None => {}
            }
        };
        outcomes.push(Outcome { status: Status::Broken, test: selection.name().to_owned(), message });
        Ok((outcomes, None))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The child is not reaped yet, so its id still names our group and no other.
        let _ = Command::new("sh").args(["-c", &format!("kill -s KILL -- -{}", self.child.id())]).output();
        let _ = self.child.wait();
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            eprintln!("{}: {error}", self.directory.display());
        }
    }
}

/// In containers it is often small, or mounted `noexec`, which stops the JVM from loading the libraries that it unpacks.
fn usable_tmpfs() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/mounts").ok()?;
    let mount = mounts.lines().rfind(|mount| mount.split(' ').nth(1) == Some(TMPFS))?;
    let usage = String::from_utf8(Command::new("df").args(["-Pk", TMPFS]).output().ok()?.stdout).ok()?;
    let free_kib: u64 = usage.lines().nth(1)?.split_whitespace().nth(3)?.parse().ok()?;
    (!mount.contains("noexec") && free_kib >= TMPFS_FREE_KIB_MIN).then(|| TMPFS.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a shell script in place of the JVM.
    #[track_caller]
    fn check(name: &str, script: &str, timeout: Duration, expected: &[&str]) {
        let directory = env::temp_dir().join(format!("ringlog-worker-{name}-{}", process::id()));
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        let worker = Worker::spawn(command, &directory, timeout).unwrap();

        let outcomes = worker.run(&Selection { class: "p.A".into(), methods: vec![] }, io::sink()).unwrap().0;
        assert_eq!(outcomes.iter().map(Outcome::to_string).collect::<Vec<_>>(), expected);
        assert!(!directory.exists());
    }

    #[test]
    fn results_are_picked_out_of_the_log() {
        let script = r"read class; touch data; printf 'noise\n@@ passed\tA#a\t%s\n@@ ready\n' $class; read next";
        check("ready", script, TEST_TIMEOUT, &["passed\tA#a\tp.A"]);
    }

    #[test]
    fn an_exit_breaks_the_class_even_with_status_zero() {
        let expected = ["passed\tA#a\t", "broken\tA\tthe JVM exited before the class ended"];
        check("exit", r"printf '@@ passed\tA#a\t\n'", TEST_TIMEOUT, &expected);
    }

    #[test]
    fn a_class_that_only_logs_is_hung() {
        check("hung", "yes", Duration::from_millis(50), &["broken\tA\thung: no test ended for 0 s"]);
    }
}
