//! The rows of a CSV file as spreadsheets save it. What the cells mean, and whether there is a header, is up to the
//! caller.

use crate::failure::Failure;
use csv_core::{ReadRecordResult, Reader, ReaderBuilder};
use std::str::from_utf8;

/// The column separators that are detected, and how a user types each.
pub(crate) const SEPARATORS: [(u8, &str); 4] = [(b',', ","), (b';', ";"), (b'\t', "\\t"), (b'|', "|")];

/// Splits lines into rows. Call [`take`](Self::take) for each line, [`cells`](Self::cells) after each complete row, and
/// last [`end`](Self::end). A `sep=` line, blank lines and rows without any content are not rows.
#[derive(Debug)]
pub struct Rows {
    separator: Option<u8>,
    /// A longer row is taken for a quote that is not closed.
    row_bytes_max: usize,
    /// The parser and its separator, from the first line on.
    reader: Option<(Box<Reader>, u8)>,
    /// Whether a space follows each separator of the first row, and so is not part of the cells.
    is_spaced: bool,
    has_rows: bool,
    row: Row,
}

/// The current row.
#[derive(Debug, Default)]
struct Row {
    /// The row's first line number, or `None` between rows.
    line: Option<u64>,
    /// The concatenated cells. Only the first `size` bytes are in use.
    bytes: Vec<u8>,
    size: usize,
    /// The end position of each cell. Only the first `count` entries are in use.
    ends: Vec<usize>,
    count: usize,
    /// Where [`Row::trim_cells`] stopped in the row's previous line.
    position: Position,
}

/// A position in a cell. `csv_core` tracks this too, but does not expose it, and accepts any text after a closing
/// quote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Start,
    Unquoted,
    /// Inside quotes.
    Quoted,
    /// After a quote that closes the cell, unless another quote follows.
    Quote,
    /// In the blanks after a closing quote.
    Closed,
}

impl Position {
    fn after(self, byte: u8, separator: u8) -> Position {
        match (self, byte) {
            (Position::Quoted, b'"') => Position::Quote,
            (Position::Quoted, _) | (Position::Start | Position::Quote, b'"') => Position::Quoted,
            _ if byte == separator => Position::Start,
            (Position::Quote | Position::Closed, b' ') => Position::Closed,
            _ => Position::Unquoted,
        }
    }
}

impl Rows {
    /// Without a `separator`, it is detected from the first line.
    pub fn new(separator: Option<u8>, row_bytes_max: usize) -> Self {
        Rows { separator, row_bytes_max, reader: None, is_spaced: false, has_rows: false, row: Row::default() }
    }

    /// Takes a line without its ending. If that completes a row, returns the number of the row's first line.
    pub fn take(&mut self, line: &[u8], number: u64) -> Result<Option<u64>, Failure> {
        let is_first_line = self.row.line.is_none();
        let line = if is_first_line { super::without_mark(line) } else { line };
        if is_first_line && line.trim_ascii().is_empty() {
            return Ok(None);
        }
        if self.reader.is_none() {
            let declared = declared_separator(line);
            let separator = self.separator.or(declared).map_or_else(|| find_separator(line, number), Ok)?;
            self.reader = Some((Box::new(ReaderBuilder::new().delimiter(separator).build()), separator));
            if declared.is_some() {
                return Ok(None);
            }
        }

        let Some((reader, separator)) = &mut self.reader else { return Ok(None) };
        if is_first_line {
            if declared_separator(line) == Some(*separator) {
                return Ok(None);
            }
            self.row.clear();
            if !self.has_rows {
                self.is_spaced = is_spaced(line, *separator);
            }
        }
        let first_line = *self.row.line.get_or_insert(number);
        if !is_first_line && has_text_after_closing_quote(line, *separator) {
            return Err(open_quote(first_line));
        }
        let line = if self.is_spaced { &self.row.trim_cells(line, *separator) } else { line };
        if !self.row.feed(reader, line) && !self.row.feed(reader, b"\n") {
            return if self.row.size > self.row_bytes_max { Err(open_quote(first_line)) } else { Ok(None) };
        }
        (self.row.line, self.row.position) = (None, Position::Start);

        // Spreadsheets leave rows of separators behind.
        let has_content = self.row.size > 0;
        self.has_rows |= has_content;
        Ok(has_content.then_some(first_line))
    }

    /// The cells of the row that was just completed, or the index of the first cell that is not UTF-8.
    pub fn cells(&self) -> Result<Vec<&str>, usize> {
        self.row.cells()
    }

    /// Fails if the input ended inside quotes.
    pub fn end(&self) -> Result<(), Failure> {
        self.row.line.map_or(Ok(()), |line| Err(open_quote(line)))
    }
}

impl Row {
    /// The next line of the row, without the blanks after its separators.
    fn trim_cells(&mut self, line: &[u8], separator: u8) -> Vec<u8> {
        let mut is_after_separator = false;
        let is_kept = |byte: &u8| {
            if is_after_separator && *byte == b' ' {
                return false;
            }
            self.position = self.position.after(*byte, separator);
            is_after_separator = self.position == Position::Start;
            true
        };
        line.iter().copied().filter(is_kept).collect()
    }

    /// Feeds bytes to the parser. Returns whether they complete the row.
    fn feed(&mut self, reader: &mut Reader, mut input: &[u8]) -> bool {
        while !input.is_empty() {
            if self.bytes.len() < self.size + input.len() {
                self.bytes.resize(2 * (self.size + input.len()), 0);
            }
            if self.ends.len() == self.count {
                self.ends.resize(2 * self.count + 16, 0);
            }
            let (result, read, written, ended) =
                reader.read_record(input, &mut self.bytes[self.size..], &mut self.ends[self.count..]);
            (self.size, self.count) = (self.size + written, self.count + ended);
            input = &input[read..];
            if result == ReadRecordResult::Record {
                return true;
            }
        }
        false
    }

    /// The cells, or the index of the first one that is not UTF-8.
    fn cells(&self) -> Result<Vec<&str>, usize> {
        let begins = std::iter::once(0).chain(self.ends.iter().copied());
        let cells = begins.zip(&self.ends[..self.count]).enumerate();
        cells.map(|(at, (begin, end))| from_utf8(&self.bytes[begin..*end]).map_err(|_| at)).collect()
    }

    fn clear(&mut self) {
        (self.size, self.count) = (0, 0);
    }
}

/// `sep=;`, which Excel reads and writes above a table.
fn declared_separator(line: &[u8]) -> Option<u8> {
    match line.trim_ascii() {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator] => Some(*separator),
        _ if line.eq_ignore_ascii_case(b"sep=\t") => Some(b'\t'),
        _ => None,
    }
}

/// Detects the separator from the first line. Fails if it is ambiguous.
fn find_separator(line: &[u8], number: u64) -> Result<u8, Failure> {
    let line = without_quoted(line);
    let found: Vec<_> = SEPARATORS.iter().filter(|(separator, _)| line.contains(separator)).collect();
    match found.as_slice() {
        [] => Ok(b','),
        [(separator, _)] => Ok(*separator),
        [(_, one), .., (_, other)] => {
            let text = format!("line {number}: both `{one}` and `{other}` could be the column separator");
            Err(Failure::failed(text).hint(format!("--separator '{other}' selects one")))
        }
    }
}

/// Whether the first row has a space after each separator, as in a hand-written list.
fn is_spaced(line: &[u8], separator: u8) -> bool {
    let line = without_quoted(line);
    let mut later_cells = line.split(|byte| *byte == separator).skip(1).peekable();
    separator != b' ' && later_cells.peek().is_some() && later_cells.all(|cell| cell.starts_with(b" "))
}

fn without_quoted(line: &[u8]) -> Vec<u8> {
    let mut is_quoted = false;
    let outside = |byte: &u8| {
        is_quoted ^= *byte == b'"';
        !is_quoted
    };
    line.iter().copied().filter(outside).collect()
}

/// Whether a line that starts inside quotes closes them in the middle of a cell. The opening quote was then a mistake,
/// which would merge several rows into one.
fn has_text_after_closing_quote(line: &[u8], separator: u8) -> bool {
    let mut position = Position::Quoted;
    for byte in line {
        position = position.after(*byte, separator);
        if matches!(position, Position::Start | Position::Unquoted) {
            break;
        }
    }
    position == Position::Unquoted
}

fn open_quote(line: u64) -> Failure {
    Failure::failed(format!("line {line}: a quoted cell is not closed"))
        .hint("a quote within a cell in quotes is written twice: \"\"")
}
