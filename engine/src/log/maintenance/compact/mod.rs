//! Log compaction: of all records with the same key, only the newest is kept, at its original offset.
//!
//! `cleaner` runs the passes, and `choose` decides which segments they cover. A `pass` builds an `offset_map` of the
//! dirty records, and then copies each group of segments through the `filter` into a new file. `swap` replaces the
//! group by that file, in steps that recovery can complete or undo.
//!
//! ```text
//!   log start         first dirty offset        first uncleanable offset      active segment
//!   | cleaned before  | read into the map       | unstable, too young, or     | never cleaned
//!   |                 |                         | the map is full             |
//!   └──────── these segments are rewritten ─────┘
//! ```
//!
//! A batch keeps its base offset, last offset and producer. Unlike in Kafka, the last batch of a new segment is kept
//! even without records. Segments therefore have no gaps between them, and a `.swap` file itself shows which segments
//! it replaces.

mod choose;
pub(crate) mod cleaner;
mod filter;
mod offset_map;
pub(crate) mod output;
pub(crate) mod pass;
mod source_reader;
pub(crate) mod steps;
pub(crate) mod swap;
pub(crate) mod throttle;
