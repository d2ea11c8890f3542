//! From an input to a topic: takes lines or files as they come, sends what has waited, says what was not written.

use super::csv::{self, Table};
use super::encode::Serializers;
use super::interrupt::Interrupt;
use super::json;
use super::lines::{self, Lines};
use super::reader::LineReader;
use crate::client::Client;
use crate::failure::Failure;
use crate::io::Io;
use crate::progress::{Progress, Signs, counted};
use client::input::{Decoded, without_mark};
use client::producer::{Producer, ProducerSettings};
use client::record::Typed;
use client::text::escaped_message;
use encoding_rs::Encoding;
use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Where records come from.
#[derive(Clone, Debug)]
pub(super) enum Input {
    /// Lines of standard input.
    Lines { form: Form, encoding: Option<&'static Encoding>, prompts: bool },
    /// Lines of files.
    LinesOf { form: Form, encoding: Option<&'static Encoding>, files: Vec<PathBuf> },
    /// Whole files, a record each, with this key and these headers.
    Whole { files: Vec<PathBuf>, like: Typed<'static> },
}

/// What lines are.
#[derive(Clone, Debug)]
pub(super) enum Form {
    /// Text, taken apart by this reader.
    Typed(LineReader),
    /// The same, byte for byte, as Kafka's tool has it: what an editor put in front of a text belongs to the first record.
    Exact(LineReader),
    /// JSON, a record each.
    Json,
    /// JSON that is the record's value, with the key in this field of it.
    Events(String),
    /// Rows of a table.
    Table(csv::Layout),
}

/// What takes the lines of one input apart.
enum Parser<'f> {
    Text(&'f LineReader),
    Json,
    Events(&'f str),
    Table(Box<Table<'f>>),
}

/// How long a user who wants an end waits for it.
const STEP: Duration = Duration::from_millis(100);
/// How long records that cannot be written are still retried after an interrupt.
const INTERRUPT_GRACE: Duration = Duration::from_secs(1);

/// Writes everything the input has; how many records were written.
///
/// # Errors
/// What keeps the input from being read, or the last reason for which records were not written.
pub(super) fn run(
    mut client: Client,
    settings: ProducerSettings,
    input: &Input,
    serializers: Option<Serializers>,
    interrupt: &Interrupt,
    io: &mut Io<'_>,
) -> Result<u64, Failure> {
    let (topic, signs) = (settings.topic.clone(), client.settings().signs);
    interrupt.attach(&mut client);
    let no_topic = |failure: Failure| if interrupt.is_asked() { failure.hint("nothing was written") } else { failure };
    let producer = Producer::start(client, settings).map_err(no_topic)?;
    // A prompt is on the same line, and a person who types knows how far he is.
    let is_watched = signs == Signs::Terminal && !matches!(input, Input::Lines { prompts: true, .. });
    let counter = is_watched.then(|| Progress::begin(signs, String::new()));
    let mut typing = Typing {
        producer,
        serializers,
        topic,
        signs,
        counter,
        interrupt,
        interrupted_at: None,
        stuck: None,
        lost: Lost::default(),
    };
    typing.report(io);
    let read = typing.read(input, io);
    // An input that ends without a record leaves an empty topic, as one that was asked for.
    let read = read.and_then(|()| if interrupt.is_asked() { Ok(()) } else { typing.prepare() });
    // What was read before a line that cannot be read is written all the same.
    typing.finish(io);
    let written = typing.producer.written();
    match read {
        Ok(()) => {}
        Err(Halt::Topic(failure)) => return Err(no_topic(failure)),
        // Without words it is no failure of the input.
        Err(Halt::Input(failure)) if failure.message.is_empty() => return Err(failure),
        Err(Halt::Input(failure)) if written == 0 => return Err(failure.hint("nothing was written")),
        // Who begins anew from the first line would write these twice.
        Err(Halt::Input(failure)) => {
            return Err(failure.hint(format!("{} written before that, nothing after it", records_were(written))));
        }
    }
    let Typing { lost: Lost { records: lost, last, .. }, .. } = typing;
    match last {
        None => Ok(written),
        Some(failure) => {
            let all = lost + written;
            let verb = if all == 1 { "was" } else { "were" };
            Err(Failure { message: format!("{lost} of {} {verb} not written", counted(all, "record")), ..failure })
        }
    }
}

/// What was not written, in the words of the last failure.
#[derive(Debug, Default)]
struct Lost {
    records: u64,
    last: Option<Failure>,
    /// Records that were lost for the reason that was said last, and are not told yet.
    untold: u64,
}

struct Typing<'i> {
    producer: Producer,
    serializers: Option<Serializers>,
    topic: String,
    signs: Signs,
    /// Tells a person how far it is, whatever is waited for.
    counter: Option<Progress>,
    interrupt: &'i Interrupt,
    /// When a wait for the producer first saw the interrupt.
    interrupted_at: Option<Instant>,
    /// Why records still failed [`INTERRUPT_GRACE`] after that. Once it is set, nothing waits for the producer.
    stuck: Option<Failure>,
    lost: Lost,
}

fn records_were(count: u64) -> String {
    if count == 1 { "1 record was".to_owned() } else { format!("{count} records were") }
}

/// What a line says.
#[derive(Debug)]
pub(super) struct Line<'a> {
    pub(super) typed: Typed<'a>,
    /// The timestamp that the record shall have; now if there is none.
    pub(super) timestamp_ms: Option<i64>,
}

/// A line, or why it is none.
pub(super) type Parsed<'a> = Result<Line<'a>, Failure>;

/// Why the input was not read to its end.
enum Halt {
    /// The input itself, or the user's outputs.
    Input(Failure),
    /// There is no topic to write to.
    Topic(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Halt::Input(failure)
    }
}

impl Form {
    fn parser(&self, record_bytes_max: usize) -> Parser<'_> {
        match self {
            Form::Typed(reader) | Form::Exact(reader) => Parser::Text(reader),
            Form::Json => Parser::Json,
            Form::Events(key) => Parser::Events(key),
            Form::Table(layout) => Parser::Table(Box::new(Table::new(layout, record_bytes_max))),
        }
    }

    fn open(&self, file: File, encoding: Option<&'static Encoding>) -> Decoded {
        if matches!(self, Form::Exact(_)) { Decoded::exact(file) } else { Decoded::new(file, encoding) }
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
            // Between records of JSON a line of blanks says nothing.
            Parser::Json | Parser::Events(_) if line.trim_ascii().is_empty() => Ok(None),
            Parser::Json => json::parse(line, number).map(Some),
            Parser::Events(key) => json::event(line, number, key).map(Some),
            Parser::Table(table) => table.take(line, number),
            Parser::Text(reader) => Ok(Some(Line { typed: reader.parse(line, number)?, timestamp_ms: None })),
        }
    }

    /// Behind the last line: what the user should know.
    fn end(&self) -> Result<Vec<String>, Failure> {
        if let Parser::Table(table) = self { table.end() } else { Ok(Vec::new()) }
    }
}

impl Typing<'_> {
    fn read(&mut self, input: &Input, io: &mut Io<'_>) -> Result<(), Halt> {
        match input {
            Input::Lines { form, encoding, prompts } => self.stdin(form, *encoding, *prompts, io),
            Input::LinesOf { form, encoding, files } => {
                if matches!(form, Form::Table(_)) {
                    // Opening a pipe and closing it again would end who writes to it.
                    let is_pipe = |path: &&PathBuf| std::fs::metadata(path).is_ok_and(|kind| !kind.is_file());
                    for path in files.iter().filter(|path| !is_pipe(path)) {
                        let file = File::open(path).map_err(|error| wrong(&path.display(), error))?;
                        self.check(file, form, *encoding).map_err(|failure| failure.within(path))?;
                    }
                }
                files.iter().try_for_each(|file| self.file(file, form, *encoding, io))
            }
            Input::Whole { files, like } => files.iter().try_for_each(|file| self.whole(file, like, io)),
        }
    }

    /// Makes the topic if it is missing.
    fn prepare(&mut self) -> Result<(), Halt> {
        self.producer.prepare().map_err(Halt::Topic)
    }

    fn stdin(
        &mut self,
        form: &Form,
        encoding: Option<&'static Encoding>,
        prompts: bool,
        io: &mut Io<'_>,
    ) -> Result<(), Halt> {
        let name = "standard input";
        let open =
            || std::io::stdin().as_fd().try_clone_to_owned().map(File::from).map_err(|error| wrong(&name, error));
        if matches!(form, Form::Table(_)) {
            self.check(open()?, form, encoding)?;
        }
        let mut lines = Lines::new(form.open(open()?, encoding), self.producer.record_bytes_max());
        self.lines(&mut lines, form, prompts, io, &|error| {
            let failure = unreadable(error);
            Failure { message: format!("{name}: {failure}"), ..failure }
        })
    }

    fn file(
        &mut self,
        path: &Path,
        form: &Form,
        encoding: Option<&'static Encoding>,
        io: &mut Io<'_>,
    ) -> Result<(), Halt> {
        let file = File::open(path).map_err(|error| wrong(&path.display(), error))?;
        let mut lines = Lines::new(form.open(file, encoding), self.producer.record_bytes_max());
        let read = self.lines(&mut lines, form, false, io, &unreadable);
        read.map_err(|halt| match halt {
            Halt::Input(failure) => Halt::Input(failure.within(path)),
            topic @ Halt::Topic(_) => topic,
        })
    }

    /// Reads a table once before the first of its rows is written, so that a mistake in it leaves nothing half done. What cannot be read
    /// twice is not.
    fn check(&self, mut file: File, form: &Form, encoding: Option<&'static Encoding>) -> Result<(), Failure> {
        let failed = |error: std::io::Error| Failure::failed(error.to_string());
        if !file.metadata().map_err(failed)?.is_file() {
            return Ok(());
        }
        let begin = file.stream_position().map_err(failed)?;
        let record_bytes_max = self.producer.record_bytes_max();
        let again = file.try_clone().map_err(failed)?;
        let mut lines = Lines::new(form.open(again, encoding), record_bytes_max);
        let (mut parser, mut number) = (form.parser(record_bytes_max), 0);
        while !self.interrupt.is_asked() && !lines.is_done() {
            lines.read().map_err(unreadable)?;
            while let Some(line) = lines.next() {
                number += 1;
                parser.parse(line, number)?;
            }
        }
        if !self.interrupt.is_asked() {
            parser.end()?;
        }
        file.seek(SeekFrom::Start(begin)).map_err(failed)?;
        Ok(())
    }

    /// Takes lines until the end of the input or until the user wants one.
    fn lines(
        &mut self,
        lines: &mut Lines<Decoded>,
        form: &Form,
        prompts: bool,
        io: &mut Io<'_>,
        wrong: &dyn Fn(std::io::Error) -> Failure,
    ) -> Result<(), Halt> {
        let mut number = 0;
        let mut parser = form.parser(self.producer.record_bytes_max());
        // What is wrong with a blank line. At the end of a file editors leave them; before another line it is a mistake.
        let mut blank = None;
        prompt(prompts, io)?;
        while !self.interrupt.is_asked() && !lines.is_done() {
            while let Some(line) = lines.next() {
                number += 1;
                let record = parser.parse(line, number);
                let is_blank = !prompts && matches!(line, lines::Line::Whole(bytes) if bytes.trim_ascii().is_empty());
                let record = match record {
                    Err(failure) if is_blank => {
                        blank.get_or_insert(failure);
                        None
                    }
                    outcome => blank.take().map_or(outcome, Err)?,
                };
                if let lines::Line::TooLong(bytes) = line {
                    self.producer.too_large(bytes, Some(number));
                }
                // A blank line is not a document to encode.
                if let Some(record) = record
                    && !(is_blank && self.serializers.is_some())
                {
                    self.take(record, number)?;
                    self.make_room(io);
                }
                if prompts {
                    self.report(io);
                    prompt(prompts, io)?;
                }
            }
            self.producer.pump();
            self.report(io);
            if lines.input().is_malformed() || self.producer.wait(Some(lines.fd()), STEP) {
                lines.read().map_err(wrong)?;
            }
        }
        if !self.interrupt.is_asked() {
            parser.end()?.into_iter().for_each(|notice| io.notice(notice));
        }
        Ok(())
    }

    fn take(&mut self, mut line: Line<'_>, number: u64) -> Result<(), Halt> {
        if let Some(serializers) = &self.serializers {
            let hint = line.typed.value.as_deref().and_then(json::multi_line_hint);
            serializers.encode(&mut line.typed).map_err(|mut failure| {
                failure.hints.extend(hint.map(str::to_owned));
                Failure { message: format!("line {number}: {failure}"), ..failure }
            })?;
        }
        let bytes = line.typed.size_bytes();
        if bytes > self.producer.record_bytes_max() {
            self.producer.too_large(bytes as u64, Some(number));
            return Ok(());
        }
        self.prepare()?;
        self.producer.send(&line.typed, line.timestamp_ms);
        Ok(())
    }

    fn whole(&mut self, path: &Path, like: &Typed<'static>, io: &mut Io<'_>) -> Result<(), Halt> {
        // Without backpressure, all remaining files would be read into memory.
        if self.stuck.is_some() {
            return Ok(());
        }

        // A document to encode is text, in whatever encoding its editor chose.
        let bytes =
            if self.serializers.is_some() { client::input::read(path).map(String::into_bytes) } else { fs::read(path) };
        let bytes = bytes.map_err(|error| wrong(&path.display(), error))?;
        let mut record = Typed { value: Some(Cow::Owned(bytes)), ..like.clone() };
        if let Some(serializers) = &self.serializers {
            serializers.encode(&mut record).map_err(|failure| failure.within(path))?;
        }
        self.prepare()?;
        self.producer.send(&record, None);
        self.make_room(io);
        self.report(io);
        Ok(())
    }

    /// Waits until another record may be given: what waits is bounded, and with `--sync` nothing may.
    fn make_room(&mut self, io: &mut Io<'_>) {
        if self.producer.has_room() || self.stuck.is_some() {
            return;
        }
        let text = || format!("waiting until `{}` accepts more", self.topic);
        let _progress = self.counter.is_none().then(|| Progress::begin(self.signs, text()));
        while !self.producer.has_room() && self.stuck.is_none() {
            self.step(io);
        }
    }

    /// Waits until everything was written or given up.
    fn finish(&mut self, io: &mut Io<'_>) {
        self.producer.complete();
        if !self.producer.is_idle() {
            // One that has ended the input is no wish to lose what was typed.
            let was_asked = self.interrupt.is_asked();
            let again = if was_asked { " again" } else { "" };
            let text = |typing: &Self| {
                let waiting = counted(typing.producer.waiting(), "record");
                let why = typing.producer.trouble().map_or_else(String::new, |why| format!(": {}", why.message));
                format!("{waiting} for `{}` not written yet{why}; Ctrl-C{again} gives up", typing.topic)
            };
            let progress = self.counter.take().unwrap_or_else(|| Progress::begin(self.signs, text(self)));
            while !self.producer.is_idle() && self.stuck.is_none() {
                progress.say(text(self));
                if !was_asked && self.interrupt.is_asked() {
                    self.producer.give_up();
                    break;
                }
                self.step(io);
            }
        }
        self.counter = None;
        self.report(io);
        let waiting = self.producer.waiting();
        if let Some(why) = self.stuck.take().filter(|_| waiting > 0) {
            self.producer.give_up();
            self.report(io);
            // The exit code is the one that the delivery timeout would have given.
            let hint = format!("{} not acknowledged before the interrupt", records_were(waiting));
            self.lost.last = Some(why.hint(hint));
        }
        self.tell_rest(io);
    }

    fn step(&mut self, io: &mut Io<'_>) {
        self.producer.pump();
        if self.interrupt.is_asked() && self.interrupted_at.get_or_insert_with(Instant::now).elapsed() > INTERRUPT_GRACE
        {
            self.stuck = self.producer.trouble().cloned();
        }
        self.report(io);
        self.producer.wait(None, STEP);
    }

    /// Says what was lost since the last time, and what else there is to know. What was lost for the same reason again is told at the end.
    fn report(&mut self, io: &mut Io<'_>) {
        if let Some(counter) = &self.counter {
            counter.say(format!("{} written to `{}`", counted(self.producer.written(), "record"), self.topic));
        }
        for notice in self.producer.take_notices() {
            io.notice(notice);
        }
        for (records, failure) in self.producer.take_lost() {
            self.lost.records += records;
            if self.lost.last.as_ref().is_some_and(|last| last.message == failure.message) {
                self.lost.untold += records;
                continue;
            }
            self.tell_rest(io);
            let verb = if records == 1 { "was" } else { "were" };
            let what = counted(records, "record");
            let _ = writeln!(
                io.err,
                "error: {what} for `{}` {verb} not written: {}",
                self.topic,
                escaped_message(&failure)
            );
            self.lost.last = Some(failure);
        }
    }

    fn tell_rest(&mut self, io: &mut Io<'_>) {
        let more = std::mem::take(&mut self.lost.untold);
        if more > 0 {
            let (what, verb) = (counted(more, "record"), if more == 1 { "was" } else { "were" });
            let _ = writeln!(io.err, "error: {what} more {verb} not written for the same reason");
        }
    }
}

fn wrong(what: &dyn std::fmt::Display, error: std::io::Error) -> Failure {
    Failure::failed(format!("{what}: {error}"))
}

/// An input that cannot be read, or is not text.
fn unreadable(error: std::io::Error) -> Failure {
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

fn prompt(prompts: bool, io: &mut Io<'_>) -> Result<(), Failure> {
    if prompts {
        write!(io.out, ">")?;
        io.out.flush()?;
    }
    Ok(())
}
