//! The paths and methods of releases 0.1 to 0.3 that later releases renamed. The engine uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items.

use crate::io::uring::{Kernel, Ring, UringDriver, UringRefused};
use crate::log::Epochs;
use crate::mem::{Lease, Tail};

mod append_error;
mod log_event;
mod log_set;

impl UringDriver {
    #[doc(hidden)]
    #[deprecated(note = "use `for_kernel`")]
    pub fn as_on(kernel: Kernel) -> Result<UringDriver, UringRefused> {
        UringDriver::for_kernel(kernel)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `from_ring`")]
    pub fn over(ring: Ring) -> Result<UringDriver, UringRefused> {
        UringDriver::from_ring(ring)
    }
}

impl Epochs {
    #[doc(hidden)]
    #[deprecated(note = "use `assign`")]
    pub fn note(&mut self, epoch: i32, offset: i64) {
        self.assign(epoch, offset);
    }
}

impl Tail {
    #[doc(hidden)]
    #[deprecated(note = "use `spare_len`")]
    pub fn room(&self) -> usize {
        self.spare_len()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `can_accept`")]
    pub fn has_lent(&self, lease: &Lease) -> bool {
        self.can_accept(lease)
    }
}

pub(crate) mod in_shard {
    pub use crate::shard::{Semaphore as Class, join_bounded as side_by_side};
}

pub(crate) mod in_io {
    pub use crate::io::{DetachedConn as Loose, OpCompletion as Done};
}

pub(crate) mod in_log {
    pub use super::append_error::*;
    pub use super::log_event::*;
    pub use crate::log::{CheckpointEntry as FloorEntry, CheckpointFile as FloorFile};

    use crate::log;
    use crate::shard::Io;
    use std::io;
    use std::path::{Path, PathBuf};

    /// An alias of [`log::CheckpointedLog`].
    #[deprecated(note = "use `CheckpointedLog`")]
    pub type Promised = log::CheckpointedLog;

    /// Calls [`log::create_partition_dir`].
    #[deprecated(note = "use `create_partition_dir`")]
    pub async fn make_folder(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<()> {
        log::create_partition_dir(io, dir, uid, partition).await
    }

    /// Calls [`log::remove_private_dir`].
    #[deprecated(note = "use `remove_private_dir`")]
    pub async fn remove_private_folder(io: &Io, data: &Path) -> io::Result<()> {
        log::remove_private_dir(io, data).await
    }

    /// Calls [`log::is_partition_dir`].
    #[deprecated(note = "use `is_partition_dir`")]
    pub fn is_log_folder(name: &str) -> bool {
        log::is_partition_dir(name)
    }

    /// Calls [`log::parse_partition_dir`].
    #[deprecated(note = "use `parse_partition_dir`")]
    pub fn log_of_folder(name: &str) -> Option<(&str, i32)> {
        log::parse_partition_dir(name)
    }

    /// Calls [`log::stray_dir`].
    #[deprecated(note = "use `stray_dir`")]
    pub fn stray_folder(dir: &Path, unique: &[u8; 16]) -> PathBuf {
        log::stray_dir(dir, unique)
    }
}

#[cfg(feature = "testing")]
pub(crate) mod in_testing {
    pub use crate::log::testing::checkpoint_file as floor_file;
}
