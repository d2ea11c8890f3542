//! Chooses and opens the I/O driver that the shards run on.

use crate::start_args::IoChoice;
use crate::sys;
use engine::io::Driver;
#[cfg(feature = "glommio")]
use engine::io::glommio::GlommioDriver;
use engine::io::posix::PosixDriver;
#[cfg(feature = "tokio-uring")]
use engine::io::tokio_uring::TokioUringDriver;
use engine::io::uring::{Ring, UringDriver, UringRefused};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The available I/O drivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// io_uring.
    Uring,
    /// epoll and disk threads.
    Posix,
    /// io_uring as tokio-uring drives it.
    TokioUring,
    /// io_uring as glommio drives it.
    Glommio,
}

impl Kind {
    /// The driver's name in `--io`.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Uring => "uring",
            Kind::Posix => "posix",
            Kind::TokioUring => "tokio-uring",
            Kind::Glommio => "glommio",
        }
    }
}

/// The chosen driver.
#[derive(Clone, Debug)]
pub struct Choice {
    /// The driver.
    pub kind: Kind,
    /// The reason, for the banner; for example `io_uring works here`.
    pub why: String,
    /// A warning for the operator, if the choice is a fallback or has a risk.
    pub warning: Option<String>,
    /// The io_uring instances that were reserved for the shards.
    pub rings: Rings,
}

/// io_uring instances that were created for all shards at once. Each shard takes one.
#[derive(Clone, Debug, Default)]
pub struct Rings(Arc<Mutex<Vec<Ring>>>);

impl Rings {
    fn new(rings: Vec<Ring>) -> Rings {
        Rings(Arc::new(Mutex::new(rings)))
    }

    fn take(&self) -> Option<Ring> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner).pop()
    }
}

/// Why a driver cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// io_uring is not available.
    #[error("io_uring is refused here: {0}. {advice}", advice = advice(.0))]
    Uring(#[from] UringRefused),
    /// The posix driver failed, usually for lack of file descriptors or threads.
    #[error("the posix driver cannot start: {0}")]
    Posix(#[from] io::Error),
    /// This build does not include the driver.
    #[error("this binary was built without the {0} driver, which is a feature of the package node")]
    Absent(&'static str),
}

/// The remedy for an io_uring refusal.
fn advice(refused: &UringRefused) -> String {
    const ALLOW: &str = "In a container, allow the io_uring system calls in its seccomp profile; on a host, see the sysctl \
                         kernel.io_uring_disabled; or start with --io posix, which uses epoll";
    match refused {
        UringRefused::NoMemory(_) => memory_limit(),
        UringRefused::Other(error) if error.raw_os_error() == Some(libc::EMFILE) => {
            "Raise the limit on open files (ulimit -n)".to_owned()
        }
        _ => ALLOW.to_owned(),
    }
}

/// Chooses the driver for `shards` shards. An explicitly requested driver that is unavailable is an error; `auto` falls
/// back to posix.
pub fn choose(requested: IoChoice, data_dirs: &[PathBuf], shards: usize) -> Result<Choice, OpenError> {
    let choice = |kind, why: String, warning| Choice { kind, why, warning, rings: Rings::default() };
    let fuse_warning = data_dirs.iter().find(|path| sys::is_fuse(path).unwrap_or(false)).map(|path| on_fuse(path));
    match (requested, fuse_warning) {
        (IoChoice::Posix, _) => Ok(choice(Kind::Posix, "asked for with --io".to_owned(), None)),
        (IoChoice::Uring, fuse_warning) => {
            let rings = Ring::reserve(shards)?;
            let warning = fuse_warning.or_else(|| shrunk(&rings));
            Ok(Choice { rings: Rings::new(rings), ..choice(Kind::Uring, "asked for with --io".to_owned(), warning) })
        }
        (IoChoice::TokioUring, fuse_warning) => choose_requested(Kind::TokioUring, fuse_warning),
        (IoChoice::Glommio, fuse_warning) => choose_requested(Kind::Glommio, fuse_warning),
        (IoChoice::Auto, Some(fuse_warning)) => {
            let warning = Some(format!("{fuse_warning}. The slower posix driver is used instead"));
            Ok(choice(Kind::Posix, "the data is on a file system in user space".to_owned(), warning))
        }
        (IoChoice::Auto, None) => Ok(match Ring::reserve(shards) {
            Ok(rings) => {
                let warning = shrunk(&rings);
                Choice { rings: Rings::new(rings), ..choice(Kind::Uring, "io_uring works here".to_owned(), warning) }
            }
            Err(refused) => {
                let why = format!("io_uring is refused here: {refused}");
                let warning = format!("{why}. The slower posix driver is used instead. {}", advice(&refused));
                choice(Kind::Posix, why, Some(warning))
            }
        }),
    }
}

/// Checks that an explicitly requested io_uring runtime can be opened.
fn choose_requested(kind: Kind, fuse_warning: Option<String>) -> Result<Choice, OpenError> {
    let rings = Rings::default();
    open(kind, &rings).map(|_| Choice { kind, why: "asked for with --io".to_owned(), warning: fuse_warning, rings })
}

/// The warning for rings that are smaller than usual.
fn shrunk(rings: &[Ring]) -> Option<String> {
    let ring = rings.first().filter(|ring| ring.is_shrunk())?;
    let (count, entries) = (rings.len(), ring.entries());
    Some(format!("io_uring works with small rings of {entries} entries, {count} of them. {}", memory_limit()))
}

/// Describes `RLIMIT_MEMLOCK`, which rings count against, and how to raise it.
fn memory_limit() -> String {
    let limit = match sys::locked_memory() {
        Some(bytes) => format!("is {} KiB", bytes >> 10),
        None => "is used up".to_owned(),
    };
    format!("The locked-memory limit {limit} for this user: raise it (ulimit -l, LimitMEMLOCK in a unit)")
}

/// The warning against io_uring on FUSE. The kernel completes a short write itself, and for direct writes FUSE does not
/// report that the position has moved. The remainder then overwrites what was written, and the whole write is reported
/// as successful.
fn on_fuse(path: &std::path::Path) -> String {
    format!(
        "{} is on a file system in user space (FUSE): with io_uring the kernel puts the rest of a short direct write in the \
         wrong place",
        path.display()
    )
}

/// Opens a driver for the calling thread. The `uring` driver takes one of `rings`.
pub fn open(kind: Kind, rings: &Rings) -> Result<Box<dyn Driver>, OpenError> {
    Ok(match kind {
        Kind::Uring => Box::new(match rings.take() {
            Some(ring) => UringDriver::from_ring(ring)?,
            None => UringDriver::new()?,
        }),
        Kind::Posix => Box::new(PosixDriver::new()?),
        #[cfg(feature = "tokio-uring")]
        Kind::TokioUring => Box::new(TokioUringDriver::new()?),
        #[cfg(feature = "glommio")]
        Kind::Glommio => Box::new(GlommioDriver::new()?),
        #[allow(unreachable_patterns, reason = "a build with every driver leaves none out")]
        other => return Err(OpenError::Absent(other.name())),
    })
}
