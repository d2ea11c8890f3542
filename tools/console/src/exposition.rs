//! A streaming writer of the Prometheus text exposition format.

#[doc(hidden)]
pub use crate::compat::in_exposition::*;

use crate::http::CHUNK_BYTES;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::sync::Arc;

/// The most series of one family in one response. Further ones are counted in `ringlog_dropped_series`.
pub const SERIES_MAX: usize = 100_000;

/// A label's name and value.
pub type Label<'a> = (&'a str, &'a dyn MetricValue);

/// A sample value or label value. It replaces `Display`, with which formatting takes half of a scrape's time.
pub trait MetricValue {
    /// Appends the value, escaped as the format requires.
    fn show(&self, line: &mut String);
}

impl MetricValue for str {
    fn show(&self, line: &mut String) {
        if self.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            line.push_str(&self.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"));
        } else {
            line.push_str(self);
        }
    }
}

impl MetricValue for f64 {
    fn show(&self, line: &mut String) {
        let _ = write!(line, "{self}");
    }
}

impl MetricValue for String {
    fn show(&self, line: &mut String) {
        self.as_str().show(line);
    }
}

impl MetricValue for Arc<str> {
    fn show(&self, line: &mut String) {
        (**self).show(line);
    }
}

impl<T: MetricValue + ?Sized> MetricValue for &T {
    fn show(&self, line: &mut String) {
        (**self).show(line);
    }
}

macro_rules! shown_as_integers {
    ($($integer:ty)+) => {$(
        impl MetricValue for $integer {
            fn show(&self, line: &mut String) {
                line.push_str(itoa::Buffer::new().format(*self));
            }
        }
    )+};
}
shown_as_integers!(u8 i32 i64 u64 usize);

/// Writes metric families in sequence: call [`family`](Self::family), then write its series. A write error is kept, and
/// reported at the end.
pub struct Exposition<'a> {
    out: &'a mut dyn Write,
    /// The current family's name. `head` holds its HELP and TYPE lines until the first series is written.
    name: String,
    head: String,
    /// Complete lines that have not been sent yet.
    lines: String,
    series: usize,
    dropped: usize,
    written: io::Result<()>,
}

/// The type of a metric family. A family is untyped if its name, taken from another exporter, breaks Prometheus' naming
/// rules for its type.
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

    /// Begins a family. It is omitted if it gets no series.
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) -> &mut Self {
        let kind = ["counter", "gauge", "histogram", "untyped"][kind as usize];
        (self.name, self.head, self.series) =
            (name.to_owned(), format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"), 0);
        self
    }

    /// Writes one series of the current family.
    pub fn series(&mut self, labels: &[Label<'_>], value: impl MetricValue) -> &mut Self {
        self.write("", labels, None, &value);
        self
    }

    /// Writes one histogram of the current family. `buckets` has each upper bound with its non-cumulative count, and
    /// `rest` is the count above the last bound.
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

    fn write(&mut self, suffix: &str, labels: &[Label<'_>], last: Option<Label<'_>>, value: &dyn MetricValue) {
        self.series += 1;
        if self.series > SERIES_MAX || self.written.is_err() {
            self.dropped += 1;
            return;
        }
        let lines = &mut self.lines;
        lines.extend([&self.head, &self.name, suffix]);
        self.head.clear();
        let mut separator = "{";
        for (name, value) in labels.iter().chain(&last) {
            lines.extend([std::mem::replace(&mut separator, "\","), name, "=\""]);
            value.show(lines);
        }
        lines.push_str(if separator == "{" { " " } else { "\"} " });
        value.show(lines);
        lines.push('\n');
        if lines.len() >= CHUNK_BYTES {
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
    fn label_values_are_escaped_and_buckets_are_cumulative() {
        let text = text(|out| {
            out.family("empty", Kind::Gauge, "No.");
            out.family("a", Kind::Gauge, "A.").series(&[("g", &"x\"} 1\n\\"), ("p", &7)], 2);
            out.family("h", Kind::Histogram, "H.").histogram(&[], [(0.5, 1), (1.0, 2)].into_iter(), 4, 9.5);
        });
        assert!(text.starts_with("# HELP a A.\n# TYPE a gauge\na{g=\"x\\\"} 1\\n\\\\\",p=\"7\"} 2\n"), "{text}");
        assert!(text.contains("h_bucket{le=\"1\"} 3\nh_bucket{le=\"+Inf\"} 7\nh_sum 9.5\nh_count 7\n"), "{text}");
    }

    #[test]
    fn a_family_is_bounded_and_dropped_series_are_counted() {
        let text = text(|out| {
            out.family("a", Kind::Gauge, "A.");
            (0..SERIES_MAX + 3).for_each(|at| _ = out.series(&[("n", &at)], 1));
        });
        assert!(text.lines().count() == SERIES_MAX + 5 && text.ends_with("ringlog_dropped_series 3\n"));
    }
}
