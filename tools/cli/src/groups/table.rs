//! Tables in the layout of the `printf` formats of Kafka's tools, with one space between columns.

use client::text::{escaped, joined};
use std::io::{self, Write};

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
pub(crate) fn print(columns: &[(&str, Width)], rows: Vec<Vec<String>>, out: &mut dyn Write) -> io::Result<()> {
    assert!(rows.iter().all(|row| row.len() == columns.len()));
    let rows = escaped_cells(rows);
    let widths = Vec::from_iter(columns.iter().enumerate().map(|(at, (_, width))| match *width {
        Width::Fixed(width) => Some(width),
        Width::AtLeast(width) => Some(rows.iter().map(|row| length(&row[at])).fold(width, usize::max)),
        Width::Unpadded => Some(0),
        Width::Hidden => None,
    }));

    let titles = columns.iter().map(|(title, _)| (*title).to_owned()).collect();
    for row in std::iter::once(titles).chain(rows) {
        let cells = row.iter().zip(&widths).filter_map(|(cell, width)| Some(padded(cell, (*width)?)));
        writeln!(out, "{}", joined(cells, " "))?;
    }
    Ok(())
}

/// The layout of the tools for transactions and the quorum: every cell, the last too, fills its column and ends with a
/// tab.
pub(crate) fn print_tabbed(titles: &[&str], rows: Vec<Vec<String>>, out: &mut dyn Write) -> io::Result<()> {
    let rows = escaped_cells(rows);
    let width = |at: usize| rows.iter().map(|row| length(&row[at])).fold(length(titles[at]), usize::max);
    let widths = Vec::from_iter((0..titles.len()).map(width));

    let titles = titles.iter().map(|&title| title.to_owned()).collect();
    for row in std::iter::once(titles).chain(rows) {
        writeln!(out, "{}\t", joined(row.iter().zip(&widths).map(|(cell, width)| padded(cell, *width)), "\t"))?;
    }
    Ok(())
}

/// Kafka's tools print control characters as they are, which lets any client forge rows.
fn escaped_cells(rows: Vec<Vec<String>>) -> Vec<Vec<String>> {
    rows.into_iter().map(|row| row.into_iter().map(escaped).collect()).collect()
}

/// `%-Ns`.
pub(crate) fn padded(cell: &str, width: usize) -> String {
    format!("{cell}{}", " ".repeat(width.saturating_sub(length(cell))))
}

/// The length in UTF-16 code units, as Java's `String.length` counts it.
pub(crate) fn length(text: &str) -> usize {
    text.encode_utf16().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_that_grow_and_columns_that_do_not() {
        let columns = [("GROUP", Width::AtLeast(7)), ("P", Width::Fixed(3)), ("END", Width::Unpadded)];
        let rows = [["a-long-group", "12345", "x"], ["g", "1", "y"]].map(|row| row.map(str::to_owned).to_vec());
        let mut out = Vec::new();
        print(&columns, rows.into(), &mut out).unwrap();
        assert_eq!(str::from_utf8(&out).unwrap(), "GROUP        P   END\na-long-group 12345 x\ng            1   y\n");
    }
}
