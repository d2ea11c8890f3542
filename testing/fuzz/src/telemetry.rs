//! The OTLP metrics that a client pushes (KIP-714), up to the text that Prometheus scrapes. One malformed line or
//! duplicate series would make Prometheus discard the broker's own metrics too.

use std::collections::BTreeSet;

/// Memory for one client's points and their text, whose number is capped.
pub const MEMORY_BYTES_MAX: usize = 32 << 20;

/// A `MetricsData` message.
pub fn push(data: &[u8]) {
    let text = String::from_utf8(console::render_push(data)).expect("a scrape is UTF-8");
    let text = text.replace("\\\\", "\\b").replace("\\\"", "\\q");

    let mut all = BTreeSet::new();
    for line in text.split_terminator('\n').filter(|line| !line.starts_with('#')) {
        let (series, value) = line.rsplit_once(' ').expect("a sample has a value");
        assert!(series.starts_with("ringlog_") && value.parse::<f64>().is_ok() && all.insert(series), "{line}");

        let Some((_, labels)) = series.split_once('{') else { continue };
        let mut names = BTreeSet::new();
        for name in labels.strip_suffix("\"}").expect("the labels end").split('"').step_by(2) {
            let name = name.trim_start_matches(',').strip_suffix('=').expect("a name precedes each value");
            let is_valid = name.starts_with(char::is_alphabetic)
                && name.bytes().all(|it| it == b'_' || it.is_ascii_alphanumeric());
            assert!(is_valid && names.insert(name), "{line}");
        }
    }
}

/// Gauges and sums, of doubles and integers, with text and integer attributes.
#[must_use]
pub fn pushes() -> Vec<Vec<u8>> {
    let field = |number: u8, content: &[u8]| [&[number << 3 | 2, content.len() as u8], content].concat();
    let attribute = |key: &[u8], value: &[u8]| field(7, &[field(1, key), field(2, value)].concat());
    let seed = |(kind, value): (u8, u8)| {
        let point = |topic: &[u8]| {
            let attributes = [attribute(b"topic", &field(1, topic)), attribute(b"node.id", &[3 << 3, 5])].concat();
            field(1, &[&attributes[..], &[value << 3 | 1], &2.5_f64.to_le_bytes()].concat())
        };
        let metric = [field(1, b"lag"), field(kind, &[point(b"a\"\\\n"), point(b"a\"\\\r")].concat())].concat();
        field(1, &field(2, &field(2, &metric)))
    };
    [(5, 4), (5, 6), (7, 4), (7, 6)].map(seed).into()
}
