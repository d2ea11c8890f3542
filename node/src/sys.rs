//! The few system calls that boot needs and std has no name for: affinity, descriptors, backlogs, record locks, signals, what a
//! file system is. Shards never come here; their calls are the drivers'.

use std::io;
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

pub use engine::io::is_fuse;
pub use node_storage::sys::{HeldBy, free_bytes, held_by, lock_holder, lock_whole};

/// The cores that this thread may run on, in rising order.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    let mut set = MaybeUninit::<libc::cpu_set_t>::zeroed();
    // SAFETY: the kernel writes at most the given size into `set`, which lives across the call.
    let result = unsafe { libc::sched_getaffinity(0, size_of::<libc::cpu_set_t>(), set.as_mut_ptr()) };
    check(result)?;
    // SAFETY: zeroed is a valid cpu_set_t, a plain array of words; the kernel only set bits in it.
    let set = unsafe { set.assume_init() };
    // SAFETY: CPU_ISSET only reads `set`, and every index is below its size in bits.
    let is_allowed = |core: &usize| unsafe { libc::CPU_ISSET(*core, &set) };
    Ok((0..libc::CPU_SETSIZE as usize).filter(is_allowed).collect())
}

/// Keeps this thread on one core.
pub fn pin_to(core: usize) -> io::Result<()> {
    assert!(core < libc::CPU_SETSIZE as usize, "core {core} came from allowed_cores");
    let mut set = MaybeUninit::<libc::cpu_set_t>::zeroed();
    // SAFETY: zeroed is a valid, empty cpu_set_t, and `core` is below its size in bits.
    let set = unsafe {
        libc::CPU_SET(core, set.assume_init_mut());
        set.assume_init()
    };
    // SAFETY: the kernel only reads `set`, which lives across the call.
    check(unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &raw const set) })
}

/// Lets this process have as many descriptors as it may, as a JVM does by itself; how many that are.
pub fn raise_descriptors() -> io::Result<usize> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the kernel writes the limit we own.
    check(unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) })?;
    let raised = libc::rlimit { rlim_cur: limit.rlim_max, rlim_max: limit.rlim_max };
    // SAFETY: the kernel reads the limit we own.
    if check(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) }).is_ok() {
        limit = raised;
    }
    Ok(usize::try_from(limit.rlim_cur).unwrap_or(usize::MAX))
}

/// Makes the kernel's table of descriptors large enough for a crowd of clients, for half a megabyte. Before any thread starts: with several,
/// each doubling stops the one that needs it for tens of milliseconds.
pub fn reserve_descriptors() {
    let highest = raise_descriptors().unwrap_or(0).clamp(1, 1 << 16) - 1;
    // SAFETY: calls without pointers; the descriptor that is closed is the one that was just made, or none.
    unsafe { libc::close(libc::fcntl(libc::STDERR_FILENO, libc::F_DUPFD_CLOEXEC, highest as libc::c_int)) };
}

/// Lowers the priority of the calling thread, and of those that it starts, by so much niceness.
pub fn give_way(niceness: i32) {
    // SAFETY: a call without pointers. On Linux it concerns the one thread, and a refusal changes nothing.
    unsafe { libc::nice(niceness) };
}

/// How many bytes this user may lock in memory; `None` without a limit.
pub fn locked_memory() -> Option<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the kernel fills the struct we own.
    check(unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &raw mut limit) }).ok()?;
    Some(limit.rlim_cur).filter(|bytes| *bytes != libc::RLIM_INFINITY)
}

/// Lets up to `connections` wait on a listening socket to be accepted; the system may allow fewer.
pub fn set_backlog(socket: &TcpListener, connections: i32) -> io::Result<()> {
    // SAFETY: a call without pointers on a descriptor that is open; on a listening socket it changes the backlog only.
    check(unsafe { libc::listen(socket.as_raw_fd(), connections) })
}

/// What the operator wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// An end, by the signal of this name.
    Stop(&'static str),
    /// SIGUSR1, or SIGQUIT, for which a JVM lists its threads: all counts in the log.
    Counts,
}

/// The name of the signal that a closed terminal sends.
pub const HANGUP: &str = "SIGHUP";

/// The signals that the broker answers to, blocked in every thread that starts after this; to be waited for.
#[derive(Clone, Copy)]
pub struct Signals(libc::sigset_t);

impl Signals {
    /// Blocks them in this thread and those it starts. SIGHUP stays ignored where it is: `nohup` asked for that.
    pub fn block() -> io::Result<Signals> {
        let mut wanted = vec![libc::SIGINT, libc::SIGTERM, libc::SIGUSR1, libc::SIGQUIT];
        if !is_ignored(libc::SIGHUP)? {
            wanted.push(libc::SIGHUP);
        }
        let mut set = MaybeUninit::<libc::sigset_t>::zeroed();
        // SAFETY: sigemptyset initialises the set, sigaddset and pthread_sigmask use it afterwards; it lives across all.
        let result = unsafe {
            libc::sigemptyset(set.as_mut_ptr());
            for signal in wanted {
                libc::sigaddset(set.as_mut_ptr(), signal);
            }
            libc::pthread_sigmask(libc::SIG_BLOCK, set.as_ptr(), std::ptr::null_mut())
        };
        if result != 0 {
            return Err(io::Error::from_raw_os_error(result));
        }
        // SAFETY: sigemptyset has initialised it.
        Ok(Signals(unsafe { set.assume_init() }))
    }

    /// Waits for the next one.
    pub fn wait(&self) -> Signal {
        let mut signal = 0;
        // SAFETY: both pointers are to live values of the right type.
        while unsafe { libc::sigwait(&raw const self.0, &raw mut signal) } != 0 {}
        match signal {
            libc::SIGUSR1 | libc::SIGQUIT => Signal::Counts,
            libc::SIGINT => Signal::Stop("SIGINT"),
            libc::SIGHUP => Signal::Stop(HANGUP),
            _ => Signal::Stop("SIGTERM"),
        }
    }
}

/// Whether this process was started to ignore a signal.
fn is_ignored(signal: libc::c_int) -> io::Result<bool> {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only writes the present one, into a struct that lives across it.
    check(unsafe { libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) })?;
    // SAFETY: zeroed is a valid sigaction, and the call has filled it.
    Ok(unsafe { action.assume_init() }.sa_sigaction == libc::SIG_IGN)
}

/// Starts a thread that gets no signals: others wait for them, or are ended by them.
pub fn spawn_undisturbed(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (mut all, mut before) = (MaybeUninit::<libc::sigset_t>::zeroed(), MaybeUninit::<libc::sigset_t>::zeroed());
    // SAFETY: sigfillset initialises `all`, and pthread_sigmask `before`; both live across the calls.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
    }
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    // SAFETY: the first call has initialised `before`.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), std::ptr::null_mut()) };
    spawned.map(drop)
}

/// Starts a program in a session of its own: no terminal that closes takes it along.
pub fn spawn_in_session(command: &mut Command) -> io::Result<Child> {
    let leave = || {
        // SAFETY: a call without pointers.
        check(unsafe { libc::setsid() })
    };
    // SAFETY: between fork and exec only what is safe in a signal handler may be called: setsid is, and nothing else is.
    unsafe { command.pre_exec(leave) }.spawn()
}

/// Asks a process to end.
pub fn terminate(pid: i32) -> io::Result<()> {
    signal(pid, libc::SIGTERM)
}

/// Ends a process without asking.
pub fn kill(pid: i32) -> io::Result<()> {
    signal(pid, libc::SIGKILL)
}

fn signal(pid: i32, signal: libc::c_int) -> io::Result<()> {
    assert!(pid > 0, "{pid} would be a group of processes");
    // SAFETY: a call without pointers.
    check(unsafe { libc::kill(pid, signal) })
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
