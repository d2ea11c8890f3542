//! Finds damage on disk before a consumer or follower needs the records.
//!
//! The [`Scrubber`] re-reads all segments at a limited rate, and [`ReadBacks`] does so for one log on request. Both
//! verify a segment with `segment`. The [`FileChecker`] checks only that active segments still have their files.

mod file_check;
mod read_back;
mod scrubber;
mod segment;

pub(crate) use file_check::FileChecker;
pub(crate) use read_back::ReadBacks;
pub(crate) use scrubber::Scrubber;
pub(crate) use segment::ScrubReport;
