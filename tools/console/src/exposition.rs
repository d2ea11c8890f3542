//! Prometheus' text format, written as it is sent.

use crate::http::PIECE_BYTES;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::sync::Arc;

/// Most series of one family in one answer. What is beyond is counted in `ringlog_dropped_series`.
pub const SERIES_MAX: usize = 100_000;

/// A label's name and value.
pub type Label<'a> = (&'a str, &'a dyn Shown);

/// What can be a value, or a label's. `Display` took half of a scrape's time.
pub trait Shown {
    /// Appends it as the format has it.
    fn show(&self, line: &mut String);
}

impl Shown for str {
    fn show(&self, line: &mut String) {
        if self.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            line.push_str(&self.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"));
        } else {
            line.push_str(self);
        }
    }
}

impl Shown for f64 {
    fn show(&self, line: &mut String) {
        let _ = write!(line, "{self}");
    }
}

impl Shown for String {
    fn show(&self, line: &mut String) {
        self.as_str().show(line);
    }
}

impl Shown for Arc<str> {
    fn show(&self, line: &mut String) {
        (**self).show(line);
    }
}

impl<T: Shown + ?Sized> Shown for &T {
    fn show(&self, line: &mut String) {
        (**self).show(line);
    }
}

macro_rules! shown_as_integers {
    ($($integer:ty)+) => {$(
        impl Shown for $integer {
            fn show(&self, line: &mut String) {
                line.push_str(itoa::Buffer::new().format(*self));
            }
        }
    )+};
}
shown_as_integers!(u8 i32 i64 u64 usize);

/// Families follow each other: [`family`](Self::family), then its series. A failed write is remembered.
pub struct Exposition<'a> {
    out: &'a mut dyn Write,
    /// The present family's name, and its head until it has a series.
    name: String,
    head: String,
    /// Whole lines that have yet to leave.
    lines: String,
    series: usize,
    dropped: usize,
    written: io::Result<()>,
}

/// What a family is. One whose borrowed name breaks Prometheus' rules for its kind has none.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "they are Prometheus'")]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
    Untyped,
}

impl<'a> Exposition<'a> {
    pub(crate) fn new(out: &'a mut dyn Write) -> Self {
        let (name, head, lines) = Default::default();
        Exposition { out, name, head, lines, series: 0, dropped: 0, written: Ok(()) }
    }

    /// Begins one. It is left out if it gets no series.
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) -> &mut Self {
        let kind = ["counter", "gauge", "histogram", "untyped"][kind as usize];
        (self.name, self.head, self.series) =
            (name.to_owned(), format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"), 0);
        self
    }

    /// One series of the present family.
    pub fn series(&mut self, labels: &[Label<'_>], value: impl Shown) -> &mut Self {
        self.write("", labels, None, &value);
        self
    }

    /// One histogram of the present family: each bucket's upper end with its own count, the rest, and the sum.
    pub fn histogram(&mut self, labels: &[Label<'_>], buckets: impl Iterator<Item = (f64, u64)>, rest: u64, sum: f64) {
        let mut count = 0;
        for (bound, own) in buckets {
            count += own;
            self.write("_bucket", labels, Some(("le", &bound)), &count);
        }
        self.write("_bucket", labels, Some(("le", &"+Inf")), &(count + rest));
        self.write("_sum", labels, None, &sum);
        self.write("_count", labels, None, &(count + rest));
    }

    fn write(&mut self, suffix: &str, labels: &[Label<'_>], last: Option<Label<'_>>, value: &dyn Shown) {
        self.series += 1;
        if self.series > SERIES_MAX || self.written.is_err() {
            self.dropped += 1;
            return;
        }
        let lines = &mut self.lines;
        lines.extend([&self.head, &self.name, suffix]);
        self.head.clear();
        let mut before = "{";
        for (name, value) in labels.iter().chain(&last) {
            lines.extend([std::mem::replace(&mut before, "\","), name, "=\""]);
            value.show(lines);
        }
        lines.push_str(if before == "{" { " " } else { "\"} " });
        value.show(lines);
        lines.push('\n');
        if lines.len() >= PIECE_BYTES {
            self.written = self.out.write_all(lines.as_bytes());
            lines.clear();
        }
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        let dropped = self.dropped;
        self.family(
            "ringlog_dropped_series",
            Kind::Gauge,
            "Series omitted from this response because their metric exceeds the series limit.",
        );
        self.series(&[], dropped);
        self.written.and_then(|()| self.out.write_all(self.lines.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(write: impl FnOnce(&mut Exposition<'_>)) -> String {
        let mut bytes = Vec::new();
        let mut out = Exposition::new(&mut bytes);
        write(&mut out);
        out.finish().unwrap();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn names_of_people_stay_in_their_labels_and_buckets_add_up() {
        let text = text(|out| {
            out.family("empty", Kind::Gauge, "No.");
            out.family("a", Kind::Gauge, "A.").series(&[("g", &"x\"} 1\n\\"), ("p", &7)], 2);
            out.family("h", Kind::Histogram, "H.").histogram(&[], [(0.5, 1), (1.0, 2)].into_iter(), 4, 9.5);
        });
        assert!(text.starts_with("# HELP a A.\n# TYPE a gauge\na{g=\"x\\\"} 1\\n\\\\\",p=\"7\"} 2\n"), "{text}");
        assert!(text.contains("h_bucket{le=\"1\"} 3\nh_bucket{le=\"+Inf\"} 7\nh_sum 9.5\nh_count 7\n"), "{text}");
    }

    #[test]
    fn a_family_is_bounded_and_the_answer_says_so() {
        let text = text(|out| {
            out.family("a", Kind::Gauge, "A.");
            (0..SERIES_MAX + 3).for_each(|at| _ = out.series(&[("n", &at)], 1));
        });
        assert!(text.lines().count() == SERIES_MAX + 5 && text.ends_with("ringlog_dropped_series 3\n"));
    }
}
