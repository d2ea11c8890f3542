//! The CSV file of `--reset-offsets --from-file`, as `--export` writes it or a spreadsheet saves it again.

use super::plan::Row;
use crate::failure::Failure;
use crate::input::{self, Rows};

const COLUMNS: &str = "topic,partition,offset or group,topic,partition,offset";
/// Titles of the offset column, the preferred one first. Kafka's tool prints the first and the last.
const OFFSET_TITLES: [&str; 3] = ["new-offset", "offset", "current-offset"];

/// The rows of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlanFile {
    /// Each row with its line number, in the file's order.
    pub rows: Vec<(u64, Row)>,
    /// The line of a first row that has no numbers and unknown titles, and was taken for a header.
    pub unknown_header: Option<u64>,
    /// The titles of columns that are not used.
    pub ignored_columns: Vec<String>,
}

/// The index of each column.
#[derive(Clone, Copy, Debug)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    count: usize,
}

impl PlanFile {
    /// Parses rows of `topic,partition,offset` or `group,topic,partition,offset`. A header row may name the columns in
    /// any order.
    pub fn parse(text: &str) -> Result<PlanFile, Failure> {
        let text = input::with_unix_line_endings(text);
        // Concatenated files have a byte order mark in the middle.
        let lines = Vec::from_iter(text.lines().map(|line| line.trim_start_matches('\u{feff}')));
        let usage = |failure: Failure| Failure { exit: crate::exit::Exit::Usage, ..failure };

        let mut table = Rows::new(separator(&lines), usize::MAX);
        let (mut file, mut header) = (PlanFile::default(), None);
        for (number, line) in (1..).zip(&lines) {
            let Some(first_line) = table.take(line.as_bytes(), number).map_err(usage)? else { continue };
            let wrong = |expected: &str| {
                Failure::usage(format!("line {first_line} of the plan, '{line}': expected {expected}"))
            };
            let mut cells = table.cells().map_err(|_| wrong("UTF-8"))?;
            cells.truncate(cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1));

            if cells.is_empty() {
                continue;
            }
            if let Some(titled) = Columns::titled(&cells) {
                let used = [titled.group, Some(titled.topic), Some(titled.partition), Some(titled.offset)];
                let ignored = cells.iter().enumerate().filter(|(at, _)| !used.contains(&Some(*at)));
                file.ignored_columns = ignored.map(|(_, title)| title.trim().to_owned()).collect();
                header = Some(titled);
                continue;
            }
            let columns = header.or_else(|| Columns::positional(cells.len())).ok_or_else(|| wrong(COLUMNS))?;
            let is_first = file.rows.is_empty() && header.is_none() && file.unknown_header.is_none();
            if is_first && columns.are_words(&cells) {
                file.unknown_header = Some(first_line);
            } else {
                file.rows.push((first_line, columns.row(&cells).map_err(wrong)?));
            }
        }
        table.end().map_err(usage)?;
        Ok(file)
    }
}

/// The last separator of the first line. An earlier one may be part of a group id.
fn separator(lines: &[&str]) -> Option<u8> {
    let first = lines.iter().find(|line| !line.trim().is_empty())?;
    // Tabs around a comma are only padding.
    let last = |line: &str| line.bytes().rev().find(|byte| input::SEPARATORS.iter().any(|(known, _)| known == byte));
    last(first.replace(",\t", ",").replace(";\t", ";").trim_end_matches([' ', '\t'])).or_else(|| last(first))
}

impl Columns {
    /// The columns that a header row names, if it is one.
    fn titled(cells: &[&str]) -> Option<Columns> {
        let titles = Vec::from_iter(cells.iter().map(|cell| cell.trim().to_lowercase().replace([' ', '_'], "-")));
        let find = |names: &[&str]| names.iter().find_map(|name| titles.iter().position(|title| title == name));
        let columns = Columns {
            group: find(&["group", "group-id", "group.id", "groupid", "consumer-group"]),
            topic: find(&["topic"])?,
            partition: find(&["partition"])?,
            offset: find(&OFFSET_TITLES)?,
            count: cells.len(),
        };

        // A group column under an unknown title must not be ignored, or every row would apply to the selected group.
        let is_fourth_first = cells.len() == 4 && (columns.topic, columns.partition, columns.offset) == (1, 2, 3);
        let named_group = || titles.iter().position(|title| title.contains("group"));
        Some(Columns { group: columns.group.or_else(named_group).or(is_fourth_first.then_some(0)), ..columns })
    }

    /// Kafka's order.
    fn positional(count: usize) -> Option<Columns> {
        match count {
            3 => Some(Columns { group: None, topic: 0, partition: 1, offset: 2, count }),
            4 => Some(Columns { group: Some(0), topic: 1, partition: 2, offset: 3, count }),
            _ => None,
        }
    }

    /// Whether neither the partition nor the offset has a digit.
    fn are_words(&self, cells: &[&str]) -> bool {
        [self.partition, self.offset].iter().all(|at| !cells[*at].contains(|c: char| c.is_ascii_digit()))
    }

    /// Parses one row. The error describes what was expected.
    fn row(&self, cells: &[&str]) -> Result<Row, &'static str> {
        if cells.len() > self.count {
            return Err("no more cells than the header has");
        }
        let cell = |at: usize| cells.get(at).copied().unwrap_or_default();
        Ok(Row {
            // Spaces may be part of a group id.
            group: self.group.map(|at| cell(at).to_owned()),
            topic: cell(self.topic).trim().to_owned(),
            partition: cell(self.partition).trim().parse().map_err(|_| "a number for the partition")?,
            offset: cell(self.offset).trim().parse().map_err(|_| "a number for the offset")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<String> {
        let show = |(_, row): (u64, Row)| {
            format!("{}/{}-{}@{}", row.group.unwrap_or_default(), row.topic, row.partition, row.offset)
        };
        PlanFile::parse(text).unwrap().rows.into_iter().map(show).collect()
    }

    #[test]
    fn a_plan_is_the_same_however_it_was_saved() {
        for text in [
            "g,t,0,1\ng,t,1,2\n",
            "g;t;0;1;\r;;;\r\rg;t;1;2;",
            "g\tt\t0\t1\t\ng\tt\t1\t2\t\n",
            "sep=;\ngroup;topic;partition;offset\ng;t;0;1\n ; ; ;\ng;t;1;2\n",
            "\"g\", \"t\", \"0\", \"1\"\ng, t , 1, 2 \n",
            "g,\tt,\t0,\t1\ng,\tt,\t1,\t2\n",
            "TOPIC,PARTITION,CURRENT-OFFSET,New Offset,GROUP,note\nt,0,9,1,g,late\nt,1,9,2,g,\n",
            "app,topic,partition,offset\ng,t,0,1\n\u{feff}app,topic,partition,offset\ng,t,1,2\n",
        ] {
            assert_eq!(rows(text), ["g/t-0@1", "g/t-1@2"], "{text:?}");
        }
    }

    #[test]
    fn other_columns_are_reported() {
        let file = PlanFile::parse("topic,partition,offset,app\nt,0,1,g\n").unwrap();
        assert_eq!(file.ignored_columns, ["app"]);
    }

    #[test]
    fn a_group_id_may_hold_separators_and_line_breaks() {
        assert_eq!(rows("a;b|c,t,0,1\n\" x,\ny\",t,0,2\n"), ["a;b|c/t-0@1", " x,\ny/t-0@2"]);
    }

    #[test]
    fn only_the_first_row_can_be_an_unknown_header() {
        let file = PlanFile::parse("\nThema;Teil;Stand\nt;0;1\n").unwrap();
        assert_eq!((file.unknown_header, file.rows[0].0), (Some(2), 3));
        assert!(PlanFile::parse("t;0;1\nThema;Teil;Stand\n").is_err());
        assert!(PlanFile::parse("t;0;x\n").is_err());
    }
}
