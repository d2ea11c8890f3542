//! System calls that the standard library lacks: CPU affinity, descriptor limits, backlogs, signals and child
//! processes. A shard's I/O goes through its driver instead.

#[doc(hidden)]
pub use crate::compat::in_sys::*;

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::prctl;
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use nix::sys::signal::{self, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM, SIGUSR1, SigSet, SigmaskHow};
use nix::unistd::{Pid, setsid};
use std::io;
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

pub use engine::io::is_fuse;
pub use node_storage::sys::{HeldBy, free_bytes, held_by, lock_holder, lock_whole};

const THIS_THREAD: Pid = Pid::from_raw(0);
/// Linux's limit on a process's supplementary groups.
const GROUPS_MAX: usize = 1 << 16;

/// The cores that this thread may run on, in ascending order.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    let set = sched_getaffinity(THIS_THREAD)?;
    Ok((0..CpuSet::count()).filter(|core| set.is_set(*core) == Ok(true)).collect())
}

/// Pins this thread to one core.
pub fn pin_to(core: usize) -> io::Result<()> {
    assert!(core < CpuSet::count(), "core {core} came from allowed_cores");
    let mut set = CpuSet::new();
    set.set(core)?;
    Ok(sched_setaffinity(THIS_THREAD, &set)?)
}

/// Raises the soft limit on file descriptors to the hard limit, as a JVM does. Returns the new limit.
pub fn raise_descriptors() -> io::Result<usize> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let limit = if setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok() { hard } else { soft };
    Ok(usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Grows the kernel's descriptor table for many connections, which costs half a megabyte. Call it before any thread
/// starts: in a multi-threaded process, each doubling of the table stalls its thread for tens of milliseconds.
pub fn reserve_descriptors() {
    let highest = raise_descriptors().unwrap_or(0).clamp(1, 1 << 16) - 1;
    // SAFETY: neither call takes a pointer, and `close` gets the descriptor that was just duplicated, or -1.
    unsafe { libc::close(libc::fcntl(libc::STDERR_FILENO, libc::F_DUPFD_CLOEXEC, highest as libc::c_int)) };
}

/// The number that follows `key` in a file of `/proc/self`.
pub(crate) fn read_proc_number(file: &str, key: &str) -> Option<u64> {
    std::fs::read_to_string(format!("/proc/self/{file}"))
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse().ok())
}

/// Collects this thread's free pages and returns free memory to the system. The allocator does that by itself only
/// while it is busy.
pub(crate) fn release_free_memory() {
    // A smaller process has only a few MB to return. That would split huge pages, which the next requests fault in
    // again 4 KiB at a time.
    const RESIDENT_KIB_MIN: u64 = 48 << 10;
    use mimalloc as _;
    // SAFETY: this is the signature in mimalloc.h, and any thread may call it at any time.
    unsafe extern "C" {
        safe fn mi_collect(force: bool);
    }
    if read_proc_number("status", "VmRSS:").is_none_or(|kib| kib >= RESIDENT_KIB_MIN) {
        mi_collect(true);
    }
}

/// Increases the niceness of the calling thread, and of the threads that it starts.
pub fn lower_priority(niceness: i32) {
    // SAFETY: the call takes no pointer. On Linux it affects only the calling thread, and a failure changes nothing.
    unsafe { libc::nice(niceness) };
}

/// How many bytes this user may lock in memory; `None` without a limit.
pub fn locked_memory() -> Option<u64> {
    let (soft, _) = getrlimit(Resource::RLIMIT_MEMLOCK).ok()?;
    (soft != RLIM_INFINITY).then_some(soft)
}

/// Sets the accept backlog of a listening socket. The system may cap it.
pub fn set_backlog(socket: &TcpListener, connections: i32) -> io::Result<()> {
    // SAFETY: the call takes no pointer, and the descriptor is open. On a listening socket it changes only the backlog.
    check(unsafe { libc::listen(socket.as_raw_fd(), connections) })
}

/// The action that a signal requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A shutdown, with the signal's name.
    Stop(&'static str),
    /// Logging the shards' counters: SIGUSR1, or SIGQUIT, which makes a JVM dump its threads.
    Counts,
}

/// The name of the signal that a closed terminal sends.
pub const HANGUP: &str = "SIGHUP";

/// The signals that the broker handles. They are blocked, so that one thread can wait for them.
#[derive(Clone, Copy)]
pub struct Signals(SigSet);

impl Signals {
    /// Blocks them in this thread and in those that it starts. SIGHUP is left out if it is ignored, as under `nohup`.
    pub fn block() -> io::Result<Signals> {
        let mut set = SigSet::from_iter([SIGINT, SIGTERM, SIGUSR1, SIGQUIT]);
        if !is_ignored(libc::SIGHUP)? {
            set.add(SIGHUP);
        }
        set.thread_block()?;
        Ok(Signals(set))
    }

    /// Waits for the next signal.
    pub fn wait(&self) -> Signal {
        loop {
            match self.0.wait() {
                Ok(SIGUSR1 | SIGQUIT) => return Signal::Counts,
                Ok(signal) => return Signal::Stop(signal.as_str()),
                Err(_) => {}
            }
        }
    }
}

/// Installs handlers so that SIGTERM, SIGINT and SIGHUP end PID 1 of a container like any other process, until the
/// signal thread takes them over.
///
/// The kernel drops a signal for PID 1 that is neither handled nor blocked.
pub(crate) fn exit_on_stop_signals_as_init() {
    extern "C" fn exit(signal: libc::c_int) {
        // SAFETY: _exit may be called in a signal handler. The code is what a shell reports for a process that the
        // signal ended.
        unsafe { libc::_exit(128 + signal) }
    }

    if std::process::id() != 1 {
        return;
    }
    for stop in [SIGTERM, SIGINT, SIGHUP] {
        if is_ignored(stop as libc::c_int).is_ok_and(|is_ignored| !is_ignored) {
            // SAFETY: the handler only calls _exit. Setting it fails only for an invalid signal.
            let _ = unsafe { signal::signal(stop, signal::SigHandler::Handler(exit)) };
        }
    }
}

/// Whether the disposition of a signal is `SIG_IGN`, as inherited from the parent process.
fn is_ignored(signal: libc::c_int) -> io::Result<bool> {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only writes the present one, into a struct that lives across it.
    check(unsafe { libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) })?;
    // SAFETY: zeroed is a valid sigaction, and the call has filled it.
    Ok(unsafe { action.assume_init() }.sa_sigaction == libc::SIG_IGN)
}

/// Starts a thread with all signals blocked, so that they reach the thread that waits for them.
pub fn spawn_without_signals(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    before.thread_set_mask()?;
    spawned.map(drop)
}

/// Gives the GSSAPI library the `krb5.conf` that `KAFKA_OPTS` names for Java. Call it before a thread starts;
/// afterwards it does nothing.
pub(crate) fn adopt_krb5_config() {
    if let Some(path) = security::internal::kerberos::jvm_properties().get("java.security.krb5.conf")
        && std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1)
    {
        // SAFETY: the process has no other thread that could read the environment.
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
}

/// The machine's hostname, if `/proc` has it.
pub(crate) fn hostname() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().to_owned())
}

/// Makes a command of root run as another user, with that user's supplementary groups, as a service manager would.
pub(crate) fn set_user(command: &mut Command, uid: u32, gid: u32) {
    let groups = groups_of(uid, gid);
    let switch = move || {
        set_groups(&groups)?;
        // SAFETY: the call takes no pointer.
        check(unsafe { libc::setgid(gid) })?;
        // SAFETY: the call takes no pointer.
        check(unsafe { libc::setuid(uid) })
    };
    // SAFETY: the closure makes only system calls, which are safe between fork and exec.
    unsafe { command.pre_exec(switch) };
}

/// Calls `work`. If this process is root's, the calling thread has another user's file permissions meanwhile.
pub(crate) fn with_file_access_of(uid: u32, gid: u32, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // SAFETY: neither call takes a pointer.
    let (own_uid, own_gid) = unsafe { (libc::geteuid(), libc::getegid()) };
    if own_uid != 0 || uid == 0 {
        return work();
    }
    let switch = |uid: u32, gid: u32, groups: &[u32]| {
        // SAFETY: neither call takes a pointer. Both affect only this thread, and root can undo them.
        unsafe {
            libc::setfsgid(gid);
            libc::setfsuid(uid);
        }
        set_groups(groups)
    };

    let mut own_groups = vec![0_u32; GROUPS_MAX];
    // SAFETY: the list has room for that many groups.
    let count = unsafe { libc::getgroups(GROUPS_MAX as libc::c_int, own_groups.as_mut_ptr()) };
    own_groups.truncate(usize::try_from(count).unwrap_or(0));

    let result = switch(uid, gid, &groups_of(uid, gid)).and_then(|()| work());
    switch(own_uid, own_gid, &own_groups)?;
    result
}

/// `gid`, and the user's groups if the user database has any.
fn groups_of(uid: u32, gid: u32) -> Vec<u32> {
    let (mut entry, mut text) = (MaybeUninit::<libc::passwd>::zeroed(), vec![0_u8; 1 << 16]);
    let mut found: *mut libc::passwd = std::ptr::null_mut();
    let (mut groups, mut count) = (vec![0_u32; GROUPS_MAX], GROUPS_MAX as libc::c_int);
    // SAFETY: each buffer has the stated size. `found` is null or points to `entry`, whose strings are in `text`.
    let is_listed = unsafe {
        libc::getpwuid_r(uid, entry.as_mut_ptr(), text.as_mut_ptr().cast(), text.len(), &mut found) == 0
            && !found.is_null()
            && libc::getgrouplist((*found).pw_name, (*found).pw_gid, groups.as_mut_ptr(), &mut count) >= 0
    };
    groups.truncate(if is_listed { usize::try_from(count).unwrap_or(0) } else { 0 });
    groups.push(gid);
    groups
}

/// Sets the supplementary groups of this thread only, unlike libc's function. A user namespace may forbid that, which is
/// no error.
fn set_groups(groups: &[u32]) -> io::Result<()> {
    // SAFETY: the kernel only reads the list, which has that length.
    if unsafe { libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    if error.raw_os_error() == Some(libc::EPERM) { Ok(()) } else { Err(error) }
}

/// Starts a program in a new session, so that it survives its terminal.
pub fn spawn_in_session(command: &mut Command) -> io::Result<Child> {
    let leave = || setsid().map(drop).map_err(io::Error::from);
    // SAFETY: only async-signal-safe functions may be called between fork and exec. The closure calls only `setsid`,
    // which is one.
    unsafe { command.pre_exec(leave) }.spawn()
}

/// Starts a program that is killed when the calling thread ends.
pub fn spawn_dependent(command: &mut Command) -> io::Result<Child> {
    let bind = || prctl::set_pdeathsig(SIGKILL).map_err(io::Error::from);
    // SAFETY: prctl is a plain system call, which is safe between fork and exec.
    unsafe { command.pre_exec(bind) }.spawn()
}

/// Sends SIGTERM.
pub fn terminate(pid: i32) -> io::Result<()> {
    send(pid, SIGTERM)
}

/// Sends SIGKILL.
pub fn kill(pid: i32) -> io::Result<()> {
    send(pid, SIGKILL)
}

fn send(pid: i32, signal: signal::Signal) -> io::Result<()> {
    assert!(pid > 0, "{pid} would be a group of processes");
    Ok(signal::kill(Pid::from_raw(pid), signal)?)
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn root_takes_on_another_users_permissions() {
        use std::os::unix::fs::{MetadataExt, PermissionsExt};
        const USER: u32 = 54_321;
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(0o600)).expect("it is ours");
        let is_root = file.path().metadata().expect("it exists").uid() == 0;
        let read = || std::fs::read(file.path()).map(drop);
        assert_eq!(with_file_access_of(USER, USER, read).is_err(), is_root);
        assert!(read().is_ok());

        let mut command = Command::new("id");
        set_user(command.arg("-G"), USER, USER);
        assert_eq!(command.output().ok().map(|it| it.stdout), is_root.then(|| b"54321\n".to_vec()));
    }

    #[test]
    fn a_dependent_process_does_not_outlive_its_parent() {
        let parent = std::thread::spawn(|| spawn_dependent(Command::new("sleep").arg("30")));
        let status = parent.join().expect("no panic").and_then(|mut child| child.wait()).expect("sleep runs");
        assert_eq!(status.signal(), Some(libc::SIGKILL));
    }
}
