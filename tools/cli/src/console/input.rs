//! Turns the input of a console producer into records. The [check](super::check) of a file and the
//! [sending](super::typing) both read through this module, so they cannot disagree about what a line means.

use super::csv::{self, Table};
use super::encode::Serializers;
use super::json;
use super::lines::{self, Lines};
use super::reader::LineReader;
use crate::failure::Failure;
use client::input::{Decoded, without_mark};
use client::record::ProducerRecord;
use encoding_rs::Encoding;
use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

/// The name of standard input in messages.
pub(super) const STDIN: &str = "standard input";

/// Where records come from.
#[derive(Clone, Debug)]
pub(super) enum Input {
    /// Lines of standard input.
    Lines { form: Form, encoding: Option<&'static Encoding>, prompts: bool },
    /// Lines of files.
    LinesOf { form: Form, encoding: Option<&'static Encoding>, files: Vec<PathBuf> },
    /// Whole files, a record each, with this key and these headers.
    Whole { files: Vec<PathBuf>, template: ProducerRecord<'static> },
}

/// The format of the input lines.
#[derive(Clone, Debug)]
pub(super) enum Form {
    /// Text, which this reader splits.
    Typed(LineReader),
    /// Like `ProducerRecord`, but byte for byte, as in Kafka's tool: a byte order mark is part of the first record.
    Exact(LineReader),
    /// One JSON record per line.
    Json,
    /// One JSON object per line, which is the record's value. This field of it is the key.
    Events(String),
    /// CSV.
    Table(csv::Layout),
}

/// The record parsed from a line.
#[derive(Debug)]
pub(super) struct Line<'a> {
    pub(super) typed: ProducerRecord<'a>,
    /// The record's timestamp. `None` means the current time.
    pub(super) timestamp_ms: Option<i64>,
}

/// A parsed line, or the parse error.
pub(super) type Parsed<'a> = Result<Line<'a>, Failure>;

/// What a line of the input completes.
#[derive(Debug)]
pub(super) enum Item<'a> {
    /// A record that is ready to send.
    Record(Line<'a>),
    /// A record of this many bytes, which no request can hold.
    TooLarge(u64),
}

/// Parses and encodes the lines of one file or stream.
pub(super) struct Records<'f> {
    parser: Parser<'f>,
    encoder: Encoder<'f>,
    /// At a prompt, a blank line is an error at once.
    pub(super) is_interactive: bool,
    /// The error of a blank line. Editors leave such lines at the end of a file, so it counts only if another line
    /// follows.
    blank: Option<Failure>,
}

/// The last step from parsed input to a record: the schemas, and the size that a request can hold.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoder<'s> {
    pub(super) serializers: Option<&'s Serializers>,
    /// `max.request.size`.
    pub(super) record_bytes_max: usize,
}

/// The line parser for one input.
enum Parser<'f> {
    Text(&'f LineReader),
    Json,
    Events(&'f str),
    Table(Box<Table<'f>>),
}

impl Form {
    /// The lines of a file, and what turns them into records.
    pub(super) fn open<'f>(
        &'f self,
        file: File,
        encoding: Option<&'static Encoding>,
        encoder: Encoder<'f>,
    ) -> (Lines<Decoded>, Records<'f>) {
        let text = if matches!(self, Form::Exact(_)) { Decoded::exact(file) } else { Decoded::new(file, encoding) };
        let parser = match self {
            Form::Typed(reader) | Form::Exact(reader) => Parser::Text(reader),
            Form::Json => Parser::Json,
            Form::Events(key) => Parser::Events(key),
            Form::Table(layout) => Parser::Table(Box::new(Table::new(layout, encoder.record_bytes_max))),
        };
        (Lines::new(text, encoder.record_bytes_max), Records { parser, encoder, is_interactive: false, blank: None })
    }
}

impl Records<'_> {
    /// Takes the next line, whose number counts from 1.
    pub(super) fn take<'a>(&'a mut self, line: lines::Line<'a>, number: u64) -> Result<Option<Item<'a>>, Failure> {
        let is_blank =
            !self.is_interactive && matches!(line, lines::Line::Whole(bytes) if bytes.trim_ascii().is_empty());
        let record = match self.parser.parse(line, number) {
            Err(failure) if is_blank => {
                self.blank.get_or_insert(failure);
                None
            }
            outcome => self.blank.take().map_or(outcome, Err)?,
        };
        if let lines::Line::TooLong(bytes) = line {
            return Ok(Some(Item::TooLarge(bytes)));
        }
        let Some(mut record) = record else { return Ok(None) };

        if let Some(serializers) = self.encoder.serializers {
            // A blank line is not a document to encode.
            if is_blank {
                return Ok(None);
            }
            let hint = record.typed.value.as_deref().and_then(json::multi_line_hint);
            serializers.encode(&mut record.typed).map_err(|mut failure| {
                failure.hints.extend(hint.map(str::to_owned));
                on_line(number, failure)
            })?;
        }
        Ok(Some(self.encoder.item(record)))
    }

    /// Ends the input, and returns notices for the user.
    pub(super) fn end(&self) -> Result<Vec<String>, Failure> {
        if let Parser::Table(table) = &self.parser { table.end() } else { Ok(Vec::new()) }
    }
}

impl Encoder<'_> {
    /// Reads a file as one record, with the key and headers of `template`. A failure does not name the file.
    pub(super) fn whole(self, path: &Path, template: &ProducerRecord<'static>) -> Result<Item<'static>, Failure> {
        let file = File::open(path).map_err(failed)?;
        let (size, max) = (file.metadata().map_err(failed)?.len(), self.record_bytes_max as u64);
        if size > max {
            return Ok(Item::TooLarge(size));
        }

        // A pipe has no size, so what it delivers beyond the limit is only counted.
        let mut bytes = Vec::new();
        (&file).take(max).read_to_end(&mut bytes).map_err(failed)?;
        if bytes.len() == self.record_bytes_max {
            let rest = std::io::copy(&mut &file, &mut std::io::sink()).map_err(failed)?;
            if rest > 0 {
                return Ok(Item::TooLarge(max + rest));
            }
        }

        // A document to encode is text, in whatever encoding its editor chose.
        if self.serializers.is_some() {
            bytes = client::input::text(&bytes).map_err(failed)?.into_bytes();
        }
        let mut typed = ProducerRecord { value: Some(Cow::Owned(bytes)), ..template.clone() };
        if let Some(serializers) = self.serializers {
            serializers.encode(&mut typed)?;
        }
        Ok(self.item(Line { typed, timestamp_ms: None }))
    }

    fn item(self, record: Line<'_>) -> Item<'_> {
        let bytes = record.typed.size_bytes();
        if bytes > self.record_bytes_max { Item::TooLarge(bytes as u64) } else { Item::Record(record) }
    }
}

impl Parser<'_> {
    /// The record that ends with this line, if one does. The caller reports a line that is too long.
    fn parse<'a>(&'a mut self, line: lines::Line<'a>, number: u64) -> Result<Option<Line<'a>>, Failure> {
        let lines::Line::Whole(line) = line else {
            return if let Parser::Table(table) = self { table.skip().map(|()| None) } else { Ok(None) };
        };
        let line = if matches!(self, Parser::Json | Parser::Events(_)) { without_mark(line) } else { line };

        match self {
            // Blank lines between JSON records are ignored.
            Parser::Json | Parser::Events(_) if line.trim_ascii().is_empty() => Ok(None),
            Parser::Json => json::parse(line, number).map(Some),
            Parser::Events(key) => json::event(line, number, key).map(Some),
            Parser::Table(table) => table.take(line, number),
            Parser::Text(reader) => Ok(Some(Line { typed: reader.parse(line, number)?, timestamp_ms: None })),
        }
    }
}

/// Standard input without the standard library's buffer. The two share their position.
pub(super) fn stdin() -> Result<File, Failure> {
    std::io::stdin().as_fd().try_clone_to_owned().map(File::from).map_err(|error| failed(error).within(STDIN.as_ref()))
}

/// Prefixes a failure with its line number.
pub(super) fn on_line(number: u64, failure: Failure) -> Failure {
    Failure { message: format!("line {number}: {}", failure.message), ..failure }
}

pub(super) fn failed(error: std::io::Error) -> Failure {
    Failure::failed(error.to_string())
}

/// An input that cannot be read, or is not text.
pub(super) fn unreadable(error: std::io::Error) -> Failure {
    let failure = Failure::failed(error.to_string());
    if error.kind() != std::io::ErrorKind::InvalidData {
        return failure;
    }
    failure.hint("--encoding NAME overrides the detected encoding, and --whole writes a file as one record")
}

/// The failure for text that was saved in another encoding.
pub(super) fn not_utf_8(place: &str) -> Failure {
    Failure::failed(format!("{place}: this is not UTF-8"))
        .hint("--encoding windows-1252 reads what Excel and older programs save in Western Europe and America")
}
