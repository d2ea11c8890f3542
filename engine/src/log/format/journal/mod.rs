//! The file format of a journal, and how recovery parses it. `write::journal` writes it.
//!
//! `block` is the layout of one block, `block_index` locates the blocks in a file, and `live_records` selects the
//! records that still have to be replayed.

pub(crate) mod block;
pub(crate) mod block_index;
pub(crate) mod live_records;
