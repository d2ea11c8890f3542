//! A corrupt range of a segment, as recovery, reads and the scrubber report it.

pub use log_types::Damage;
