//! Columns as Kafka's `printf` lays them out: each as wide as its widest cell, at least as wide as the format says, one
//! space between.

use std::io::{self, Write};

/// One column: its title, and the width below which it is not made; none for a last column without padding.
pub(crate) type Column = (&'static str, Option<usize>);

/// The table's lines, title first. A column marked in `grows` is as wide as its widest cell.
pub(crate) fn lines(columns: &[Column], grows: &[bool], rows: &[Vec<String>]) -> Vec<String> {
    let widths: Vec<_> = columns
        .iter()
        .enumerate()
        .map(|(at, (_, width))| {
            let longest = rows.iter().map(|row| length(&row[at])).max().unwrap_or(0);
            width.map(|width| if grows[at] { width.max(longest) } else { width })
        })
        .collect();
    let title = columns.iter().map(|(title, _)| (*title).to_owned()).collect();
    std::iter::once(&title).chain(rows).map(|row: &Vec<String>| line(row, &widths)).collect()
}

/// How a column is padded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Width {
    /// A longer cell shifts the rest of its line.
    Fixed(usize),
    /// The column grows to its longest cell.
    AtLeast(usize),
    Unpadded,
    Hidden,
}

impl Width {
    pub(crate) fn shown_if(self, is_shown: bool) -> Width {
        if is_shown { self } else { Width::Hidden }
    }
}

/// Prints titles and rows. A row has cells for hidden columns too.
pub(crate) fn print(
    columns: &[(&'static str, Width)],
    mut rows: Vec<Vec<String>>,
    out: &mut dyn Write,
) -> io::Result<()> {
    for row in &mut rows {
        assert_eq!(row.len(), columns.len());
        let mut columns = columns.iter();
        row.retain(|_| columns.next().is_some_and(|(_, width)| *width != Width::Hidden));
    }
    let shown = columns.iter().filter_map(|&(title, width)| match width {
        Width::Fixed(width) => Some(((title, Some(width)), false)),
        Width::AtLeast(width) => Some(((title, Some(width)), true)),
        Width::Unpadded => Some(((title, None), false)),
        Width::Hidden => None,
    });
    let (columns, grows): (Vec<Column>, Vec<bool>) = shown.unzip();
    lines(&columns, &grows, &rows).iter().try_for_each(|line| writeln!(out, "{line}"))
}

fn line(cells: &[String], widths: &[Option<usize>]) -> String {
    let padded = cells.iter().zip(widths).map(|(cell, width)| match width {
        Some(width) => format!("{cell}{}", " ".repeat(width.saturating_sub(length(cell)))),
        None => cell.clone(),
    });
    padded.collect::<Vec<_>>().join(" ")
}

/// What Java calls the length of a string.
pub(crate) fn length(text: &str) -> usize {
    text.encode_utf16().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_that_grow_and_columns_that_do_not() {
        let columns = [("GROUP", Some(7)), ("P", Some(3)), ("END", None)];
        let rows = [["a-long-group", "12345", "x"], ["g", "1", "y"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(
            lines(&columns, &[true, false, false], &rows),
            ["GROUP        P   END", "a-long-group 12345 x", "g            1   y"]
        );
    }
}
