//! Text files as people save them: the reader of the `text-file` crate, and [`Rows`], which splits the lines of a table into cells.

mod table;

pub use table::Rows;
pub(crate) use table::SEPARATORS;
pub(crate) use text_file::try_decode;
pub use text_file::{Decoded, decode, encoding, read, text, with_unix_line_endings, without_mark};
