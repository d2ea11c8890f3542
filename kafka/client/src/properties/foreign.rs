//! Detects files in other formats that were passed as a properties file. Java would parse them into meaningless
//! settings.

/// Why `text` is not a properties file, and what to do; `None` if it may be one.
pub(super) fn detect(text: &str) -> Option<&'static str> {
    let significant = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with(['#', '!']);
    let first = text.lines().find(significant)?.trim();
    if first.starts_with('<') {
        return Some(
            "this is a web page or XML; save the properties file itself, which has lines like num.partitions=1",
        );
    }
    if first.starts_with('{') || first.starts_with('[') && serde_json::from_str::<serde_json::Value>(text).is_ok() {
        return Some("this is JSON; write a line KEY=VALUE for each setting");
    }
    // `a: b` is valid in Java's syntax too, so only a document marker or a nested key identifies YAML.
    let lines: Vec<&str> = text.lines().filter(significant).collect();
    let is_nested = |pair: &[&str]| {
        let [key, below] = pair else { return false };
        let depth = |line: &str| line.len() - line.trim_start_matches(' ').len();
        let has_no_value = key.trim_end().strip_suffix(':').is_some_and(|key| !key.contains(['=', ':']));
        has_no_value && (depth(below) > depth(key) || below.trim_start().starts_with("- "))
    };
    let is_yaml = first == "---" || lines.windows(2).any(is_nested);
    is_yaml.then_some("this is YAML; write a line KEY=VALUE for each setting")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_formats_are_detected() {
        for (text, expected) in [
            ("\n<!DOCTYPE html>\n<html>", "a web page"),
            ("{\n  \"broker.id\": 1,\n}", "JSON"),
            ("[{\"key\": \"broker.id\"}]", "JSON"),
            ("---\nbroker.id: 1\n", "YAML"),
            ("# compose\nservices:\n  kafka:\n    image: x\n", "YAML"),
            ("environment:\n- KAFKA_BROKER_ID=1\n", "YAML"),
        ] {
            let why = detect(text);
            assert!(why.is_some_and(|why| why.contains(expected)), "{text:?}: {why:?}");
        }
    }

    #[test]
    fn valid_properties_are_accepted() {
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
            assert_eq!(detect(text), None, "{text:?}");
        }
    }
}
