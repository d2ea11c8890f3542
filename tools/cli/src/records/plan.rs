//! The JSON file of `kafka-delete-records`, which gives the new log start offset of each partition.
//!
//! ```json
//! {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 42}]}
//! ```

use crate::cluster::file;
use client::TopicPartition;
use client::admin::records::Until;
use serde_json::Value;
use std::path::Path;

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Vec<Until>, String> {
    file::load(path).and_then(|document| plan(&document)).map_err(|why| format!("{}: {why}", path.display()))
}

fn plan(document: &Value) -> Result<Vec<Until>, String> {
    let rows = file::array(document, "partitions")?.iter().enumerate();
    let plan = rows.map(|(at, row)| until(row).map_err(|why| format!("partitions[{at}].{why}")));
    let plan = plan.collect::<Result<Vec<_>, _>>()?;
    check_duplicates(&plan)?;
    Ok(plan)
}

fn until(row: &Value) -> Result<Until, String> {
    let TopicPartition { topic, partition } = file::partition(row)?;
    let offset = |value: &Value| value.as_i64().filter(|offset| *offset >= -1);
    Ok(Until { topic, partition, offset: file::field(row, "offset", "an offset, or -1 for the end", offset)? })
}

fn check_duplicates(plan: &[Until]) -> Result<(), String> {
    let mut names: Vec<String> = plan.iter().map(|until| format!("{}-{}", until.topic, until.partition)).collect();
    client::sort::ascending(&mut names);
    let mut twice: Vec<String> =
        names.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0].clone()).collect();
    twice.dedup();
    let subject = if twice.len() == 1 { "a partition is" } else { "partitions are" };
    if twice.is_empty() { Ok(()) } else { Err(format!("{subject} named twice: {}", twice.join(", "))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<Until>, String> {
        plan(&file::document(text)?)
    }

    #[test]
    fn plans() {
        let row = |partition, offset| Until { topic: "a".into(), partition, offset };
        let text = r#"{"version": 1, "partitions": [{"topic": "a", "partition": 0, "offset": 42}, {"topic": "a", "partition": 1, "offset": -1}]}"#;
        assert_eq!(parse(text).unwrap(), [row(0, 42), row(1, -1)]);
        assert_eq!(parse(r#"{"partitions": []}"#).unwrap(), []);
    }

    #[test]
    fn invalid_files_are_rejected() {
        for (text, expect) in [
            ("{", "invalid JSON: "),
            (" \n", "invalid JSON: the file is empty"),
            ("Current assignment\n{}", "invalid JSON: the file starts with `Current assignment`"),
            ("{}", "partitions: expected an array"),
            (r#"{"version": 2, "partitions": []}"#, "version 2: only 1 is supported"),
            (r#"{"partitions": [{"partition": 0, "offset": 1}]}"#, "partitions[0].topic: expected a topic's name"),
            (
                r#"{"partitions": [{"topic": "a", "partition": "0", "offset": 1}]}"#,
                "partitions[0].partition: expected a partition's number, got \"0\"",
            ),
            (
                r#"{"partitions": [{"topic": "a", "partition": 0, "offset": -2}]}"#,
                "partitions[0].offset: expected an offset, or -1 for the end, got -2",
            ),
            (
                r#"{"partitions": [{"topic": "a", "partition": 0, "offset": 1}, {"topic": "a", "partition": 0, "offset": 2}]}"#,
                "a partition is named twice: a-0",
            ),
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.starts_with(expect), "{text}: {error}");
        }
    }
}
