//! Reads all input files once before the first record is sent, so that a corrected file can be produced again without
//! duplicates.
//!
//! The check holds one record at a time. It leaves out pipes and terminals, which cannot be read twice.

use super::input::{self, Encoder, Form, Input, Item, failed, on_line, unreadable};
use super::interrupt::Interrupt;
use super::topic_rules::TopicRules;
use crate::failure::{Failure, Outcome};
use encoding_rs::Encoding;
use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Whether some of the input can be read twice.
pub(super) fn applies_to(input: &Input) -> bool {
    match input {
        Input::Lines { .. } => input::stdin().is_ok_and(|file| file.metadata().is_ok_and(|it| it.is_file())),
        Input::LinesOf { files, .. } | Input::Whole { files, .. } => files.iter().any(|path| path.is_file()),
    }
}

/// A dry run of the input.
pub(super) struct Check<'a> {
    pub(super) encoder: Encoder<'a>,
    pub(super) rules: &'a TopicRules,
    pub(super) interrupt: &'a Interrupt,
}

impl Check<'_> {
    /// Fails at the first record that could not be written. The check must [apply](applies_to) to the input.
    pub(super) fn run(&self, input: &Input) -> Outcome {
        match input {
            Input::Lines { form, encoding, .. } => {
                let mut stdin = input::stdin()?;
                let start = stdin.stream_position().map_err(failed)?;
                self.lines(input::stdin()?, form, *encoding)?;
                stdin.seek(SeekFrom::Start(start)).map(drop).map_err(failed)
            }
            Input::LinesOf { form, encoding, files } => {
                self.each(files, |path| self.lines(File::open(path).map_err(failed)?, form, *encoding))
            }
            Input::Whole { files, template } => {
                self.each(files, |path| self.item(&self.encoder.whole(path, template)?))
            }
        }
    }

    /// Skips a FIFO without opening it, because closing it again would break its writer's pipe.
    fn each(&self, files: &[PathBuf], check: impl Fn(&Path) -> Outcome) -> Outcome {
        for path in files.iter().filter(|path| path.is_file()) {
            self.stop_if_interrupted().and_then(|()| check(path)).map_err(|failure| failure.within(path))?;
        }
        Ok(())
    }

    fn lines(&self, file: File, form: &Form, encoding: Option<&'static Encoding>) -> Outcome {
        let (mut lines, mut records) = form.open(file, encoding, self.encoder);
        let mut number = 0;
        while !lines.is_done() {
            self.stop_if_interrupted()?;
            lines.read().map_err(unreadable)?;
            while let Some(line) = lines.next() {
                number += 1;
                if let Some(item) = records.take(line, number)? {
                    self.item(&item).map_err(|failure| on_line(number, failure))?;
                }
            }
        }
        // The notices are printed when the records are sent.
        records.end().map(drop)
    }

    fn item(&self, item: &Item<'_>) -> Outcome {
        match item {
            Item::Record(record) => self.rules.check(&record.typed, record.timestamp_ms),
            Item::TooLarge(bytes) => {
                let max = self.encoder.record_bytes_max;
                Err(Failure::failed(format!("a record of {bytes} bytes is larger than max.request.size, {max} bytes")))
            }
        }
    }

    fn stop_if_interrupted(&self) -> Outcome {
        if self.interrupt.is_requested() {
            Err(Failure::failed("the check was interrupted".to_owned()))
        } else {
            Ok(())
        }
    }
}
