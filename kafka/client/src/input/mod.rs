//! Reads text files that users provide: the decoder of the `text-file` crate, and [`Rows`], which splits CSV lines into
//! cells.

mod table;

pub use table::Rows;
pub(crate) use table::SEPARATORS;
pub(crate) use text_file::try_decode;
pub use text_file::{Decoded, decode, encoding, read, text, with_unix_line_endings, without_mark};
