//! The send loop of the console producers: reads lines or files as they arrive, produces them, and reports failed
//! records.

use super::check::Check;
use super::encode::Serializers;
use super::input::{self, Encoder, Input, Item, Records, STDIN, failed, unreadable};
use super::interrupt::Interrupt;
use super::lines::Lines;
use super::topic_rules::TopicRules;
use crate::client::Client;
use crate::failure::Failure;
use crate::io::Io;
use crate::progress::{Progress, ProgressMode, counted};
use client::input::Decoded;
use client::producer::{Producer, ProducerSettings};
use client::record::ProducerRecord;
use client::text::escaped_message;
use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

/// The longest wait before an interrupt is noticed.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// How long records that cannot be written are still retried after an interrupt.
const INTERRUPT_GRACE: Duration = Duration::from_secs(1);

/// Produces the whole input, and returns the number of records written. With `rules`, its files are checked first.
///
/// # Errors
/// The input cannot be read, or records failed. In that case the error is based on the last failure.
pub(super) fn run(
    mut client: Client,
    settings: ProducerSettings,
    input: &Input,
    serializers: Option<&Serializers>,
    rules: Option<&TopicRules>,
    interrupt: &Interrupt,
    io: &mut Io<'_>,
) -> Result<u64, Failure> {
    let (topic, progress_mode) = (settings.topic.clone(), client.settings().signs);
    interrupt.attach(&mut client);
    let no_topic =
        |failure: Failure| if interrupt.is_requested() { failure.hint("nothing was written") } else { failure };
    let producer = Producer::start(client, settings).map_err(no_topic)?;
    let encoder = Encoder { serializers, record_bytes_max: producer.record_bytes_max() };
    if let Some(rules) = rules {
        let _progress = Progress::begin(progress_mode, "checking the input");
        Check { encoder, rules, interrupt }.run(input).map_err(|failure| failure.hint("nothing was written"))?;
    }

    // A counter would overwrite the prompt, and a user who types the records does not need one.
    let is_watched = progress_mode == ProgressMode::Terminal && !matches!(input, Input::Lines { prompts: true, .. });
    let counter = is_watched.then(|| Progress::begin(progress_mode, String::new()));
    let mut sender = Sender {
        producer,
        encoder,
        topic,
        progress_mode,
        counter,
        interrupt,
        interrupted_at: None,
        stuck: None,
        lost: Lost::default(),
    };
    sender.report(io);
    let read = sender.read(input, io);
    // Even an input without records creates the topic.
    let read = read.and_then(|()| if interrupt.is_requested() { Ok(()) } else { sender.prepare() });
    // Records that precede an unreadable line are still written.
    sender.finish(io);
    let written = sender.producer.written();
    match read {
        Ok(()) => {}
        Err(Halt::Topic(failure)) => return Err(no_topic(failure)),
        // A failure without a message is not an error in the input.
        Err(Halt::Input(failure)) if failure.message.is_empty() => return Err(failure),
        Err(Halt::Input(failure)) if written == 0 => return Err(failure.hint("nothing was written")),
        // Report the count, because a rerun from the first line would duplicate these records.
        Err(Halt::Input(failure)) => {
            return Err(failure.hint(format!("{} written before that, nothing after it", records_were(written))));
        }
    }
    let Sender { lost: Lost { records: lost, last, .. }, .. } = sender;
    match last {
        None => Ok(written),
        Some(failure) => {
            let all = lost + written;
            let verb = if all == 1 { "was" } else { "were" };
            Err(Failure { message: format!("{lost} of {} {verb} not written", counted(all, "record")), ..failure })
        }
    }
}

/// The records that failed, and the last failure.
#[derive(Debug, Default)]
struct Lost {
    records: u64,
    last: Option<Failure>,
    /// Records that failed for the last reported reason, and are not reported yet.
    unreported: u64,
}

struct Sender<'i> {
    producer: Producer,
    encoder: Encoder<'i>,
    topic: String,
    progress_mode: ProgressMode,
    /// Shows the record count on a terminal, during any wait.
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

/// Why the input was not read to its end.
enum Halt {
    /// Reading the input or writing the output failed.
    Input(Failure),
    /// There is no topic to write to.
    Topic(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Self {
        Halt::Input(failure)
    }
}

impl Sender<'_> {
    fn read(&mut self, input: &Input, io: &mut Io<'_>) -> Result<(), Halt> {
        match input {
            Input::Lines { form, encoding, prompts } => {
                let (lines, mut records) = form.open(input::stdin()?, *encoding, self.encoder);
                records.is_interactive = *prompts;
                self.lines(lines, records, io, &|error| unreadable(error).within(STDIN.as_ref()))
            }
            Input::LinesOf { form, encoding, files } => files.iter().try_for_each(|path| {
                let file = File::open(path).map_err(|error| failed(error).within(path))?;
                let (lines, records) = form.open(file, *encoding, self.encoder);
                self.lines(lines, records, io, &unreadable).map_err(|halt| match halt {
                    Halt::Input(failure) => Halt::Input(failure.within(path)),
                    topic @ Halt::Topic(_) => topic,
                })
            }),
            Input::Whole { files, template } => files.iter().try_for_each(|file| self.whole(file, template, io)),
        }
    }

    /// Creates the topic if it is missing.
    fn prepare(&mut self) -> Result<(), Halt> {
        self.producer.prepare().map_err(Halt::Topic)
    }

    /// Sends lines until the end of the input or an interrupt.
    fn lines(
        &mut self,
        mut lines: Lines<Decoded>,
        mut records: Records<'_>,
        io: &mut Io<'_>,
        read_failure: &dyn Fn(std::io::Error) -> Failure,
    ) -> Result<(), Halt> {
        let (mut number, prompts) = (0, records.is_interactive);
        prompt(prompts, io)?;
        while !self.interrupt.is_requested() && !lines.is_done() {
            while let Some(line) = lines.next() {
                number += 1;
                if let Some(item) = records.take(line, number)? {
                    self.send(item, Some(number), io)?;
                }
                if prompts {
                    self.report(io);
                    prompt(prompts, io)?;
                }
            }
            self.producer.pump();
            self.report(io);
            if lines.input().is_malformed() || self.producer.wait(Some(lines.fd()), WAIT_MAX) {
                lines.read().map_err(read_failure)?;
            }
        }
        if !self.interrupt.is_requested() {
            records.end()?.into_iter().for_each(|notice| io.notice(notice));
        }
        Ok(())
    }

    fn whole(&mut self, path: &Path, template: &ProducerRecord<'static>, io: &mut Io<'_>) -> Result<(), Halt> {
        // Without backpressure, all remaining files would be read into memory.
        if self.stuck.is_some() {
            return Ok(());
        }

        let item = self.encoder.whole(path, template).map_err(|failure| failure.within(path))?;
        self.send(item, None, io)?;
        self.report(io);
        Ok(())
    }

    /// An oversized record fails on its own: a stream cannot be read again, so the rest of it is still written.
    fn send(&mut self, item: Item<'_>, line: Option<u64>, io: &mut Io<'_>) -> Result<(), Halt> {
        match item {
            Item::TooLarge(bytes) => self.producer.too_large(bytes, line),
            Item::Record(record) => {
                self.prepare()?;
                self.producer.send(&record.typed, record.timestamp_ms);
                self.wait_for_room(io);
            }
        }
        Ok(())
    }

    /// Applies backpressure: waits until the producer's buffer has room or, with `--sync`, is empty.
    fn wait_for_room(&mut self, io: &mut Io<'_>) {
        if self.producer.has_room() || self.stuck.is_some() {
            return;
        }
        let text = || format!("waiting until `{}` accepts more", self.topic);
        let _progress = self.counter.is_none().then(|| Progress::begin(self.progress_mode, text()));
        while !self.producer.has_room() && self.stuck.is_none() {
            self.step(io);
        }
    }

    /// Waits until every record is acknowledged or has failed.
    fn finish(&mut self, io: &mut Io<'_>) {
        self.producer.complete();
        if !self.producer.is_idle() {
            // An interrupt that ended the input does not discard the records already read. Only a further one does.
            let was_interrupted = self.interrupt.is_requested();
            let again = if was_interrupted { " again" } else { "" };
            let text = |sender: &Self| {
                let waiting = counted(sender.producer.waiting(), "record");
                let why = sender.producer.pending_error().map_or_else(String::new, |why| format!(": {}", why.message));
                format!("{waiting} for `{}` not written yet{why}; Ctrl-C{again} gives up", sender.topic)
            };
            let progress = self.counter.take().unwrap_or_else(|| Progress::begin(self.progress_mode, text(self)));
            while !self.producer.is_idle() && self.stuck.is_none() {
                progress.set_message(text(self));
                if !was_interrupted && self.interrupt.is_requested() {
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
        self.report_repeats(io);
    }

    fn step(&mut self, io: &mut Io<'_>) {
        self.producer.pump();
        if self.interrupt.is_requested()
            && self.interrupted_at.get_or_insert_with(Instant::now).elapsed() > INTERRUPT_GRACE
        {
            self.stuck = self.producer.pending_error().cloned();
        }
        self.report(io);
        self.producer.wait(None, WAIT_MAX);
    }

    /// Reports new failures and notices. Repeats of the same failure are counted, and summarized later.
    fn report(&mut self, io: &mut Io<'_>) {
        if let Some(counter) = &self.counter {
            counter.set_message(format!("{} written to `{}`", counted(self.producer.written(), "record"), self.topic));
        }
        for notice in self.producer.take_notices() {
            io.notice(notice);
        }
        for (records, failure) in self.producer.take_lost() {
            self.lost.records += records;
            if self.lost.last.as_ref().is_some_and(|last| last.message == failure.message) {
                self.lost.unreported += records;
                continue;
            }
            self.report_repeats(io);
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

    fn report_repeats(&mut self, io: &mut Io<'_>) {
        let more = std::mem::take(&mut self.lost.unreported);
        if more > 0 {
            let (what, verb) = (counted(more, "record"), if more == 1 { "was" } else { "were" });
            let _ = writeln!(io.err, "error: {what} more {verb} not written for the same reason");
        }
    }
}

fn prompt(prompts: bool, io: &mut Io<'_>) -> Result<(), Failure> {
    if prompts {
        write!(io.out, ">")?;
        io.out.flush()?;
    }
    Ok(())
}
