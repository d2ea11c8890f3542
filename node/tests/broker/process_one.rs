//! SIGTERM ends Ringlog as a container's process 1, for which the kernel drops signals that nothing handles. Without
//! this, stopping a container that waits for its cluster would take the whole grace period.

use crate::common::{Broker, program, reserve, retry, ringlog, temp_dir, until, wait};
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, mkfifo};
use rigs::process::Process;
use std::fs::{self, File};
use std::process::Command;

/// The user namespace makes root unnecessary.
const UNSHARE: [&str; 5] = ["--user", "--map-root-user", "--pid", "--fork", "--kill-child"];
/// The exit code of a process that exits on SIGTERM without a clean shutdown to perform.
const BY_SIGTERM: i32 = 143;

fn has_pid_namespaces() -> bool {
    let works = Command::new("unshare").args(UNSHARE).arg("true").output().is_ok_and(|it| it.status.success());
    if !works {
        skips::skip("needs unshare (Debian package util-linux), and permission to create user and PID namespaces");
    }
    works
}

/// A command that runs as process 1 of a new namespace; killed when dropped.
struct Init {
    unshare: Process,
    output: tempfile::NamedTempFile,
}

impl Init {
    fn spawn(command: &Command) -> Init {
        let output = tempfile::NamedTempFile::new().unwrap();
        let mut unshare = Command::new("unshare");
        unshare.args(UNSHARE).arg(command.get_program()).args(command.get_args()).env_remove("RUST_LOG");
        let [stdout, stderr] = [(); 2].map(|()| output.as_file().try_clone().unwrap());
        Init { unshare: Process::spawn(&mut unshare, stdout, stderr).unwrap(), output }
    }

    fn after(self, text: &str) -> Init {
        retry(text, || Some(self.printed()).filter(|message| message.contains(text)).ok_or_else(|| self.printed()));
        self
    }

    fn printed(&self) -> String {
        fs::read_to_string(self.output.path()).unwrap()
    }

    /// Returns the exit code.
    fn terminate(mut self) -> i32 {
        let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", self.unshare.0.id())).unwrap();
        let pid = children.trim().parse().unwrap_or_else(|_| panic!("it ended early: {}", self.printed()));
        kill(Pid::from_raw(pid), Signal::SIGTERM).unwrap();
        wait(&mut self.unshare).code().expect("an exit code")
    }
}

#[test]
fn sigterm_ends_a_node_in_every_phase() {
    if !has_pid_namespaces() {
        return;
    }
    let (data, work, (_reserved, closed)) = (temp_dir(), temp_dir(), reserve());

    // A FIFO blocks startup while it reads the properties file.
    let pipe = work.path().join("server.properties");
    mkfifo(&pipe, Mode::S_IRWXU).unwrap();
    let reading = Init::spawn(program(&["start"]).arg(&pipe));
    let opened = std::thread::spawn(move || File::options().write(true).open(pipe));
    until(|| opened.is_finished(), "the file is opened");
    assert_eq!(reading.terminate(), BY_SIGTERM);

    let joining = ringlog(data.path(), &["--shards", "1", "--node-id", "2", "--join", &closed]);
    assert_eq!(Init::spawn(&joining).after("this node waits").terminate(), BY_SIGTERM);

    let ensemble = format!("zookeeper.connect={closed},{closed}");
    let timeout = "zookeeper.connection.timeout.ms=600000";
    let discovering = ringlog(data.path(), &["--shards", "1", "--override", &ensemble, "--override", timeout]);
    assert_eq!(Init::spawn(&discovering).after("this node waits").terminate(), BY_SIGTERM);

    assert_eq!(Init::spawn(&ringlog(data.path(), &["--shards", "1"])).after("ready: ").terminate(), 0);
}

#[test]
fn sigterm_ends_a_zookeeper_server_that_waits_for_its_peers() {
    if !has_pid_namespaces() {
        return;
    }
    let (data, reserved) = (temp_dir(), [(); 5].map(|()| reserve()));
    let [client, a, b, c, d] = reserved.each_ref().map(|(_, address)| address.rsplit_once(':').unwrap().1);
    let settings = format!(
        "dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={client}\nserver.1=127.0.0.1:{a}:{b}\nserver.2=127.0.0.1:{c}:{d}\n",
        data.path().display()
    );
    let file = data.path().join("zoo.cfg");
    fs::write(&file, settings).unwrap();
    fs::write(data.path().join("myid"), "1").unwrap();

    let server = Init::spawn(program(&["zkServer", "start-foreground"]).arg(&file));
    assert_eq!(server.after("this node waits").terminate(), BY_SIGTERM);
}

#[test]
fn sigterm_ends_long_running_commands() {
    if !has_pid_namespaces() {
        return;
    }
    let (source, target) = (Broker::fresh(&["--shards", "1"]), Broker::fresh(&["--shards", "1"]));
    source.client_with_batch("orders", &["first"]);
    let (from, to) = (source.address.to_string(), target.address.to_string());

    assert_eq!(Init::spawn(&program(&["consume", "orders", "-b", &from])).after("first").terminate(), 0);

    let mirror = Init::spawn(&program(&["mirror", "start", "--from", &from, "-b", &to]));
    assert_eq!(mirror.after("mirroring").terminate(), 0);

    let upstream = format!("quic://{from}");
    let gateway = Init::spawn(&program(&["gateway", "--upstream", &upstream, "--listen", "127.0.0.1:0"]));
    assert_eq!(gateway.after("ready: ").terminate(), 0);
}
