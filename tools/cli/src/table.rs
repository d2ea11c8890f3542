//! Human-readable tables: upper-case headers, two spaces between columns, and right-aligned numbers.

use client::text::escaped;
use std::io::{self, Write};

/// Column headers and rows.
#[derive(Clone, Debug)]
pub struct Table {
    headers: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table without rows.
    pub fn new(headers: &[&str]) -> Self {
        Table { headers: headers.iter().map(|header| (*header).to_owned()).collect(), rows: Vec::new() }
    }

    /// Adds a row, which must have one cell per column. Control characters are escaped.
    pub fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.headers.len(), "a cell for every head");
        self.rows.push(cells.into_iter().map(escaped).collect());
    }

    /// Prints the headers and the rows.
    pub fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        let width = |column: usize| {
            let cells = self.rows.iter().chain([&self.headers]).map(|row| row[column].chars().count());
            cells.max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.headers.len()).map(width).collect();
        let is_number = |column: usize| {
            !self.rows.is_empty()
                && self.rows.iter().all(|row| row[column] == "-" || row[column].parse::<f64>().is_ok())
        };
        let right: Vec<bool> = (0..self.headers.len()).map(is_number).collect();
        for row in [&self.headers].into_iter().chain(&self.rows) {
            let cells = row.iter().enumerate().map(|(at, cell)| match right[at] {
                true => format!("{cell:>width$}", width = widths[at]),
                false => format!("{cell:<width$}", width = widths[at]),
            });
            writeln!(out, "{}", cells.collect::<Vec<_>>().join("  ").trim_end())?;
        }
        Ok(())
    }
}

/// Formats an optional cell, with `-` for no value.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_left_aligned_and_numbers_right_aligned() {
        let mut table = Table::new(&["TOPIC", "PARTITIONS", "INTERNAL"]);
        table.row(vec!["a".into(), "3".into(), "no".into()]);
        table.row(vec!["a-longer-one".into(), "50".into(), "yes".into()]);
        let mut text = Vec::new();
        table.print(&mut text).unwrap();
        let expect =
            "TOPIC         PARTITIONS  INTERNAL\na                      3  no\na-longer-one          50  yes\n";
        assert_eq!(String::from_utf8(text).unwrap(), expect);
    }
}
