//! Files that are no properties file although somebody names one: Java would read settings out of any of them, none of which
//! counts. Each is told by its first bytes or its shape, with what to do.

/// Why `bytes` are no properties file; `None` where they may be one.
pub(super) fn refuse(bytes: &[u8]) -> Option<&'static str> {
    by_magic(bytes).or_else(|| by_zeros(bytes)).or_else(|| by_shape(&String::from_utf8_lossy(bytes)))
}

fn by_magic(bytes: &[u8]) -> Option<&'static str> {
    const ARCHIVE: &str = "this is a compressed file or an archive; unpack it and name the properties file in it";
    const MAGIC: &[(&[u8], &str)] = &[
        (b"\x1f\x8b", ARCHIVE),
        (b"PK\x03\x04", ARCHIVE),
        (b"BZh", ARCHIVE),
        (b"\xfd7zXZ\x00", ARCHIVE),
        (b"\x28\xb5\x2f\xfd", ARCHIVE),
        (b"7z\xbc\xaf", ARCHIVE),
        (b"%PDF-", "this is a PDF; name the properties file itself"),
        (b"\xff\xfe", UTF_16),
        (b"\xfe\xff", UTF_16),
    ];
    MAGIC.iter().find(|(magic, _)| bytes.starts_with(magic)).map(|(_, why)| *why)
}

const UTF_16: &str = "this is UTF-16, which Windows calls Unicode; save the file as UTF-8";

/// Text has no zero bytes, but for UTF-16, where every other byte of ASCII text is one.
fn by_zeros(bytes: &[u8]) -> Option<&'static str> {
    let zeros = |from: usize| bytes.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd) = (zeros(0), zeros(1));
    match even + odd {
        0 => None,
        all if all * 3 > bytes.len() && even.min(odd) * 10 < all => Some(UTF_16),
        _ => Some("this is not a text file; name the properties file itself"),
    }
}

fn by_shape(text: &str) -> Option<&'static str> {
    let significant = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with(['#', '!']);
    let text = text.trim_start_matches('\u{feff}');
    let first = text.lines().find(significant)?.trim();
    if first.starts_with('<') {
        return Some(
            "this is a web page or XML; save the properties file itself, which has lines like num.partitions=1",
        );
    }
    if first.starts_with('{') || first.starts_with('[') && serde_json::from_str::<serde_json::Value>(text).is_ok() {
        return Some("this is JSON; write a line KEY=VALUE for each setting");
    }
    // `a: b` is a setting in Java's syntax, too. What only YAML has are documents, and keys with what belongs to them below.
    let lines: Vec<&str> = text.lines().filter(significant).collect();
    let is_nested = |pair: &[&str]| {
        let [key, below] = pair else { return false };
        let depth = |line: &str| line.len() - line.trim_start_matches(' ').len();
        let is_alone = key.trim_end().strip_suffix(':').is_some_and(|key| !key.contains(['=', ':']));
        is_alone && (depth(below) > depth(key) || below.trim_start().starts_with("- "))
    };
    let is_yaml = first == "---" || lines.windows(2).any(is_nested);
    is_yaml.then_some("this is YAML; write a line KEY=VALUE for each setting")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, unit: impl Fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn what_people_save_by_mistake_is_named() {
        let text = "broker.id=1\nlog.dirs=/data/für\n";
        for (bytes, said) in [
            (utf_16(&format!("\u{feff}{text}"), u16::to_le_bytes), "save the file as UTF-8"),
            (utf_16(&format!("\u{feff}{text}"), u16::to_be_bytes), "save the file as UTF-8"),
            (utf_16(text, u16::to_le_bytes), "save the file as UTF-8"),
            (utf_16(text, u16::to_be_bytes), "save the file as UTF-8"),
            (b"\x1f\x8b\x08\x00".to_vec(), "unpack it"),
            (b"PK\x03\x04\x14\x00".to_vec(), "unpack it"),
            (b"\x7fELF\x02\x01\x00\x00".to_vec(), "not a text file"),
            (b"\n<!DOCTYPE html>\n<html>".to_vec(), "a web page"),
            (b"{\n  \"broker.id\": 1,\n}".to_vec(), "JSON"),
            (b"[{\"key\": \"broker.id\"}]".to_vec(), "JSON"),
            (b"---\nbroker.id: 1\n".to_vec(), "YAML"),
            (b"# compose\nservices:\n  kafka:\n    image: x\n".to_vec(), "YAML"),
            (b"environment:\n- KAFKA_BROKER_ID=1\n".to_vec(), "YAML"),
        ] {
            let why = refuse(&bytes);
            assert!(why.is_some_and(|why| why.contains(said)), "{:?}: {why:?}", String::from_utf8_lossy(&bytes));
        }
    }

    #[test]
    fn what_java_reads_stays_a_properties_file() {
        for text in [
            "",
            "#\n",
            "broker.id: 1\nnum.partitions : 2\n",
            "[broker]\nbroker.id=1\n",
            "ssl.key:\nnum.partitions=1\n",
            "a=b \\\n   {c}\n",
            "log.dirs=/data/f\u{fc}r\n",
            "listeners:\\\n  PLAINTEXT://:9092\n",
        ] {
            assert_eq!(refuse(text.as_bytes()), None, "{text:?}");
        }
        assert_eq!(refuse(b"log.dirs=/data/f\xfcr\n"), None, "ISO-8859-1");
    }
}
