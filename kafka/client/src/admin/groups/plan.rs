//! The input of an offset reset: topic and partition arguments, and the CSV format for exported plans.

#[doc(hidden)]
pub use crate::compat::in_plan::*;

use super::plan_file::PlanFile;
use crate::failure::Failure;

/// A topic partition, as topic name and partition index.
pub type PartitionKey = (String, i32);

/// A requested topic with its selected partitions, or `None` for all of them.
pub type TopicSelection = (String, Option<Vec<i32>>);

/// Parses topics given as `name` or `name:0,1`.
pub fn parse_topics(topics: &[String]) -> Result<Vec<TopicSelection>, Failure> {
    topics.iter().map(|topic| parse_topic(topic)).collect()
}

/// Parses `topic:0,1`. A topic without a partition list selects all its partitions.
fn parse_topic(arg: &str) -> Result<TopicSelection, Failure> {
    if !arg.contains(':') {
        return Ok((arg.to_owned(), None));
    }
    let parts: Vec<_> = arg.split(':').collect();
    let (topic, partitions) = match parts[..] {
        [topic, partitions] if !partitions.is_empty() => (topic, partitions),
        _ => return Err(Failure::usage(format!("Invalid topic arg '{arg}', expected topic name and partitions"))),
    };
    let invalid = |text: &str| Failure::usage(format!("Invalid partition '{text}' specified in topic arg '{arg}''"));
    let number = |text: &str| text.parse().map_err(|_| invalid(text));
    Ok((topic.to_owned(), Some(partitions.split(',').map(number).collect::<Result<_, _>>()?)))
}

/// One row of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Row {
    /// The group, where the row names it.
    pub group: Option<String>,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// The rows of a [`PlanFile`], without their line numbers.
pub fn parse_csv(text: &str) -> Result<Vec<Row>, Failure> {
    Ok(PlanFile::parse(text)?.rows.into_iter().map(|(_, row)| row).collect())
}

/// Quotes a CSV field if necessary. A topic name never needs quotes, but a group id may.
pub fn quote(field: &str) -> String {
    if field.contains([',', '"', '\n', '\r', ' ']) {
        format!("\"{}\"", field.replace('"', "\"\""))
    } else {
        field.to_owned()
    }
}

/// Clamps the requested offset to the log's range. The second value names the bound that was exceeded, if any.
pub(crate) fn clamp(requested: i64, log_start: i64, end: i64) -> (i64, Option<&'static str>) {
    if requested > end {
        (end, Some("higher than latest offset"))
    } else if requested < log_start {
        (log_start, Some("lower than earliest offset"))
    } else {
        (requested, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_with_and_without_partitions() {
        assert_eq!(parse_topic("abc").ok(), Some(("abc".into(), None)));
        assert_eq!(parse_topic("abc:0,2").ok(), Some(("abc".into(), Some(vec![0, 2]))));
        let wrong = |arg| parse_topic(arg).expect_err("wrong").to_string();
        assert_eq!(wrong("abc:x"), "Invalid partition 'x' specified in topic arg 'abc:x''");
        assert_eq!(wrong("a:b:c"), "Invalid topic arg 'a:b:c', expected topic name and partitions");
        assert_eq!(wrong("abc:"), "Invalid topic arg 'abc:', expected topic name and partitions");
    }

    #[test]
    fn plans() {
        let rows = parse_csv("abc,0,1\n\"g,\"\"1\",abc,2,5\r\n\n").expect("a plan");
        let row = |group: Option<&str>, partition, offset| Row {
            group: group.map(str::to_owned),
            topic: "abc".into(),
            partition,
            offset,
        };
        assert_eq!(rows, [row(None, 0, 1), row(Some("g,\"1"), 2, 5)]);
        assert_eq!(quote("g,\"1"), "\"g,\"\"1\"");
        for (text, expect) in [
            ("abc,0", "line 1 of the plan, 'abc,0': expected topic,partition,offset or group,topic,partition,offset"),
            ("a,0,1\nabc,x,1", "line 2 of the plan, 'abc,x,1': expected a number for the partition"),
            ("\"abc,0,1", "line 1: a quoted cell is not closed"),
        ] {
            assert_eq!(parse_csv(text).expect_err("wrong").to_string(), expect);
        }
    }

    #[test]
    fn offsets_stay_within_the_log() {
        assert_eq!(clamp(5, 2, 9), (5, None));
        assert_eq!(clamp(1, 2, 9), (2, Some("lower than earliest offset")));
        assert_eq!(clamp(10, 2, 9), (9, Some("higher than latest offset")));
    }
}
