//! The formats of Kafka's small text files: `partition.metadata`, `leader-epoch-checkpoint` and the offset checkpoints
//! of a log directory. Ringlog reads them if they exist. It always writes `partition.metadata`, and the others only
//! when it hands a log back to Kafka.

use crate::log::format::epochs::Epochs;

const BASE64_URL: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The most lines that a checkpoint may have: one per partition of a very large broker.
const LINES_MAX: usize = 1 << 20;

/// The text of `partition.metadata`.
pub(crate) fn partition_metadata(uid: &[u8; 16]) -> String {
    format!("version: 0\ntopic_id: {}\n", base64_url(uid))
}

/// The topic id in the text of a `partition.metadata`. `None` if it is malformed.
pub fn topic_id(text: &str) -> Option<[u8; 16]> {
    let mut version = None;
    let mut id = None;
    for line in text.lines() {
        match line.split_once(':').map(|(key, value)| (key.trim(), value.trim()))? {
            ("version", value) => version = Some(value),
            ("topic_id", value) => id = from_base64_url(value),
            _ => {}
        }
    }
    version.filter(|version| *version == "0").and(id)
}

/// Parses a `leader-epoch-checkpoint`: version 0, a count, and one line per epoch with its start offset.
pub(crate) fn leader_epochs(text: &str) -> Option<Epochs> {
    let mut epochs = Epochs::default();
    for fields in checkpoint_lines(text)? {
        let (epoch, offset) = fields.split_once(' ')?;
        epochs.assign(epoch.parse().ok()?, offset.parse().ok()?);
    }
    Some(epochs)
}

/// The text of a `leader-epoch-checkpoint`.
pub(crate) fn leader_epochs_text(epochs: &Epochs) -> String {
    let lines = epochs.entries().iter().map(|(epoch, offset)| format!("{epoch} {offset}\n"));
    format!("0\n{}\n{}", epochs.entries().len(), lines.collect::<String>())
}

/// The text of an offset checkpoint in a log directory, with one offset per topic and partition.
pub fn offsets_text<'a>(offsets: impl ExactSizeIterator<Item = (&'a str, i32, i64)>) -> String {
    let count = offsets.len();
    let lines = offsets.map(|(topic, partition, offset)| format!("{topic} {partition} {offset}\n"));
    format!("0\n{count}\n{}", lines.collect::<String>())
}

/// The topic, partition and offset on each line of an offset checkpoint.
pub fn offsets(text: &str) -> Option<Vec<(String, i32, i64)>> {
    let line = |fields: &str| {
        let mut fields = fields.split(' ');
        let parsed = (fields.next()?.to_owned(), fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        fields.next().is_none().then_some(parsed)
    };
    checkpoint_lines(text)?.into_iter().map(line).collect()
}

fn checkpoint_lines(text: &str) -> Option<Vec<&str>> {
    let mut lines = text.lines();
    if lines.next()?.trim() != "0" {
        return None;
    }
    let count: usize = lines.next()?.trim().parse().ok().filter(|&count| count <= LINES_MAX)?;
    let entries: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    (entries.len() == count).then_some(entries)
}

/// 16 bytes as Kafka writes a Uuid: URL-safe base 64 without padding, 22 characters.
pub fn base64_url(uid: &[u8; 16]) -> String {
    let number = u128::from_be_bytes(*uid);
    // 22 characters hold 132 bits: the value, followed by four zero bits.
    let digit = |n: usize| if n < 21 { (number >> (122 - 6 * n)) & 63 } else { (number << 4) & 63 };
    (0..22).map(|n| BASE64_URL[digit(n) as usize] as char).collect()
}

fn from_base64_url(text: &str) -> Option<[u8; 16]> {
    if text.len() != 22 {
        return None;
    }
    let mut number: u128 = 0;
    for (n, byte) in text.bytes().enumerate() {
        let value = BASE64_URL.iter().position(|&known| known == byte)? as u128;
        number = if n < 21 { number << 6 | value } else { number << 2 | value >> 4 };
    }
    Some(number.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_id_reads_as_kafka_writes_it() {
        let uid: [u8; 16] = std::array::from_fn(|n| (n * 17) as u8);
        assert_eq!(base64_url(&uid), "ABEiM0RVZneImaq7zN3u_w");
        assert_eq!(topic_id(&partition_metadata(&uid)), Some(uid));
        for bad in ["", "version: 1\ntopic_id: ABEiM0RVZneImaq7zN3u_w\n", "version: 0\ntopic_id: x\n", "nonsense"] {
            assert_eq!(topic_id(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn incomplete_checkpoints_are_rejected() {
        assert_eq!(leader_epochs("0\n2\n0 0\n4 100\n").unwrap().entries(), [(0, 0), (4, 100)]);
        assert_eq!(offsets("0\n1\na-b 3 77\n"), Some(vec![("a-b".to_owned(), 3, 77)]));
        assert_eq!(leader_epochs_text(&leader_epochs("0\n2\n0 0\n4 100\n").unwrap()), "0\n2\n0 0\n4 100\n");
        assert_eq!(offsets_text([("a-b", 3, 77)].into_iter()), "0\n1\na-b 3 77\n");
        for bad in ["", "1\n0\n", "0\n2\n0 0\n", "0\n1\nx y\n", "0\n999999999999\n"] {
            assert!(leader_epochs(bad).is_none(), "{bad:?}");
        }
    }
}
