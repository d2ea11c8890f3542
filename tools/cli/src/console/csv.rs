//! CSV input for `ringlog produce --input csv`. The first row names the columns, and each later row is a record whose
//! value is a JSON object of its cells. Cells stay strings, so `007` keeps its zeros.
//!
//! ```text
//! id;name            {"id":"7","name":"Ann"}
//! 7;Ann
//! ```
//! Lines come from [`lines`](super::lines), and [`Rows`] splits them into cells.

use super::input::{Line, not_utf_8};
use crate::failure::Failure;
use crate::progress::counted;
use client::input::Rows;
use client::record::ProducerRecord;
use std::borrow::Cow;

/// The CSV options from the command line.
#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    /// The column separator. `None` detects it.
    pub(super) separator: Option<u8>,
    /// The key column.
    pub(super) key: Option<String>,
    /// The value column. With `None`, the value is an object of all columns.
    pub(super) value: Option<String>,
    /// The cell that stands for null.
    pub(super) null: Option<String>,
    /// The default key and headers, for rows that do not supply them.
    pub(super) template: ProducerRecord<'static>,
}

/// The parser state of one CSV input.
pub(super) struct Table<'l> {
    layout: &'l Layout,
    rows: Rows,
    header: Option<Header>,
    has_rows: bool,
    /// The first row that repeats the header, as in concatenated exports, and how many do.
    repeated: Option<(u64, u64)>,
    json: Vec<u8>,
}

/// The parsed header row.
#[derive(Debug)]
struct Header {
    line: u64,
    names: Vec<String>,
    /// The names as JSON strings.
    quoted: Vec<String>,
    key: Option<usize>,
    value: Option<usize>,
}

/// The hint for a first row that is not a header.
const NO_HEADER_HINT: &str = "the first row must name the columns: remove the lines above it";

impl<'l> Table<'l> {
    pub(super) fn new(layout: &'l Layout, row_bytes_max: usize) -> Self {
        let rows = Rows::new(layout.separator, row_bytes_max);
        Table { layout, rows, header: None, has_rows: false, repeated: None, json: Vec::new() }
    }

    /// Fails if the table ends inside a cell. Returns notices about a header that may be missing or repeated.
    pub(super) fn end(&self) -> Result<Vec<String>, Failure> {
        self.rows.end()?;
        let Some(Header { line, names, .. }) = &self.header else { return Ok(Vec::new()) };

        let mut notices = Vec::new();
        if !self.has_rows {
            notices.push(format!("line {line} is the only row, and names the columns: {}", names.join(", ")));
        } else if names.iter().any(|name| name.starts_with(|c: char| c.is_ascii_digit() || c == '-')) {
            notices.push(format!("line {line} was taken as the header, and was not written: {}", names.join(", ")));
        }
        notices.extend(self.repeated.map(|(first, count)| {
            format!("wrote {} equal to the header, starting at line {first}", counted(count, "row"))
        }));
        Ok(notices)
    }

    /// Skips a line that is too long. This fails inside a quoted cell, whose row would be written without that line.
    pub(super) fn skip(&self) -> Result<(), Failure> {
        self.rows.end()
    }

    /// Takes a line without its terminator. Returns a record if the line completes one.
    pub(super) fn take(&mut self, line: &[u8], number: u64) -> Result<Option<Line<'_>>, Failure> {
        let Some(line) = self.rows.take(line, number)? else { return Ok(None) };
        let cells = self.rows.cells().map_err(|column| not_utf_8(&location(line, column, self.header.as_ref())))?;
        let Some(header) = &self.header else {
            self.header = Some(Header::new(&cells, line, self.layout)?);
            return Ok(None);
        };
        header.check(&cells, line)?;
        if header.is_repeated_in(&cells) {
            self.repeated.get_or_insert((line, 0)).1 += 1;
        }
        self.has_rows = true;
        let null = self.layout.null.as_deref();
        let template = &self.layout.template;
        let cell = |at: usize| Some(cells[at]).filter(|cell| Some(*cell) != null);
        let key = match header.key {
            Some(at) => cell(at).map(|cell| Cow::Owned(cell.as_bytes().to_vec())),
            None => template.key.clone(),
        };
        self.json.clear();
        let text = header.value.map(cell);
        match text {
            Some(text) => self.json.extend_from_slice(text.unwrap_or_default().as_bytes()),
            None => header.object(cell, &mut self.json),
        }
        let value = (text != Some(None)).then_some(Cow::Borrowed(self.json.as_slice()));
        let typed = ProducerRecord { key, value, headers: template.headers.clone() };
        Ok(Some(Line { typed, timestamp_ms: None }))
    }
}

impl Header {
    fn new(cells: &[&str], line: u64, layout: &Layout) -> Result<Self, Failure> {
        let invalid = |what: String| Failure::failed(format!("line {line}: {what}"));
        if cells.iter().any(|cell| cell.contains('\0')) {
            return Err(invalid("there are NUL bytes between the characters, as in UTF-16".to_owned())
                .hint("--encoding utf-16le reads it, or utf-16be"));
        }
        let mut names: Vec<String> = cells.iter().map(|cell| cell.trim().to_owned()).collect();
        names.truncate(names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1));
        for (at, name) in names.iter().enumerate() {
            if name.is_empty() {
                return Err(invalid(format!("column {} has no name", at + 1)).hint(NO_HEADER_HINT));
            }
            if let Some(first) = names[..at].iter().position(|other| other == name) {
                return Err(invalid(format!("columns {} and {} are both called `{name}`", first + 1, at + 1)));
            }
        }
        let position = |name: &str| {
            let exact = names.iter().position(|known| known == name);
            exact.or_else(|| names.iter().position(|known| known.eq_ignore_ascii_case(name)))
        };
        let find = |name: &String| {
            position(name).ok_or_else(|| {
                let failure = invalid(format!("there is no column `{name}`; the columns are {}", names.join(", ")));
                let failure = failure.did_you_mean(name, names.iter().map(String::as_str));
                if failure.hints.is_empty() { failure.hint(NO_HEADER_HINT) } else { failure }
            })
        };
        let (mut key, mut value) =
            (layout.key.as_ref().map(find).transpose()?, layout.value.as_ref().map(find).transpose()?);
        // If the only two columns are `key` and `value`, they are the record's key and value.
        if names.len() == 2 && key.is_none() && value.is_none() && layout.template.key.is_none() {
            let both = ["key", "value"].map(position);
            if let [Some(_), Some(_)] = both {
                [key, value] = both;
            }
        }
        let quoted = names.iter().map(|name| serde_json::Value::from(name.as_str()).to_string()).collect();
        Ok(Header { line, names, quoted, key, value })
    }

    /// With only one column, a row that equals the header may well be data.
    fn is_repeated_in(&self, cells: &[&str]) -> bool {
        self.names.len() > 1 && self.names.iter().zip(cells).all(|(name, cell)| name == cell.trim())
    }

    fn check(&self, cells: &[&str], line: u64) -> Result<(), Failure> {
        let columns = self.names.len();
        let beyond = cells.iter().skip(columns).any(|cell| !cell.is_empty());
        if cells.len() >= columns && !beyond {
            return Ok(());
        }
        let count = |number: usize, one: &str| counted(number as u64, one);
        let (got, expected) = (count(cells.len(), "cell"), count(columns, "column"));
        let names = self.names.join(", ");
        let failure =
            Failure::failed(format!("line {line}: {got}, where line {} names {expected}: {names}", self.line));
        Err(match (columns, beyond) {
            (1, true) => failure.hint(NO_HEADER_HINT),
            (_, true) => failure.hint("a cell that holds a separator must be quoted"),
            (_, false) => failure,
        })
    }

    /// Writes the row as a JSON object, keyed by column name.
    fn object<'c>(&self, cell: impl Fn(usize) -> Option<&'c str>, json: &mut Vec<u8>) {
        for (at, name) in self.quoted.iter().enumerate() {
            json.push(if at == 0 { b'{' } else { b',' });
            json.extend_from_slice(name.as_bytes());
            json.push(b':');
            #[expect(clippy::expect_used, reason = "text and null have a form in JSON, and a vector takes it")]
            serde_json::to_writer(&mut *json, &cell(at)).expect("JSON");
        }
        json.push(b'}');
    }
}

fn location(line: u64, column: usize, header: Option<&Header>) -> String {
    let name = header.and_then(|header| header.names.get(column));
    let name = name.map_or_else(String::new, |name| format!(" (`{name}`)"));
    format!("line {line}, column {}{name}", column + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &Option<Cow<'_, [u8]>>) -> String {
        bytes.as_ref().map_or("~".to_owned(), |bytes| String::from_utf8_lossy(bytes).into_owned())
    }

    /// Returns each record as `key value`, with `~` for null, followed by any error or notices.
    fn read(layout: &Layout, table: &str) -> Vec<String> {
        let mut reader = Table::new(layout, 100);
        let mut all = Vec::new();
        for (at, line) in table.lines().enumerate() {
            match reader.take(line.as_bytes(), at as u64 + 1) {
                Ok(record) => all.extend(record.map(|it| format!("{} {}", text(&it.typed.key), text(&it.typed.value)))),
                Err(failure) => {
                    all.push(failure.message);
                    return all;
                }
            }
        }
        all.extend(reader.end().unwrap_or_else(|failure| vec![failure.message]));
        all
    }

    fn check(layout: &Layout, table: &str, expect: &[&str]) {
        assert_eq!(read(layout, table), expect, "{table}");
    }

    #[test]
    fn a_row_is_an_object_whatever_separates_its_cells() {
        let expect = [r#"~ {"id":"007","name":"Ann"}"#, r#"~ {"id":"8","name":""}"#];
        for separator in [",", ";", "\t", "|"] {
            let table = "id,name\n007,Ann\n8,\n".replace(',', separator);
            check(&Layout::default(), &table, &expect);
        }
        check(&Layout::default(), "sep=;\nid;name\n007;Ann\n\n8;\n;\n", &expect);
        check(&Layout::default(), "name\nAnn\n", &[r#"~ {"name":"Ann"}"#]);
        check(&Layout::default(), " id , name ,,\n007,Ann,,\n8,,,\n", &expect);
        check(&Layout::default(), "id, name\n007, Ann\n8, \"\"\n", &expect);
        let quoted = "\"id\", \"name\"\n\"007\", \" a, b\n, c\"\n";
        check(&Layout::default(), quoted, &[r#"~ {"id":"007","name":" a, b\n, c"}"#]);
    }

    #[test]
    fn quotes_hold_separators_lines_and_quotes() {
        let table = "\"a,b\",\"c\nd\"\n\"1\n\n2\",\"say \"\"hi\"\"; bye\"\n";
        check(&Layout::default(), table, &[r#"~ {"a,b":"1\n\n2","c\nd":"say \"hi\"; bye"}"#]);
    }

    #[test]
    fn a_missing_or_repeated_header_gets_a_notice() {
        let taken = "line 1 was taken as the header, and was not written: 1, Ann";
        check(&Layout::default(), "1,Ann\n2,Bo\n", &[r#"~ {"1":"2","Ann":"Bo"}"#, taken]);
        let repeated = "wrote 1 row equal to the header, starting at line 6";
        let joined = "sep=;\na;b\n1;\"\n\u{feff}\"\n\u{feff}sep=;\na;b\n";
        check(
            &Layout::default(),
            joined,
            &["~ {\"a\":\"1\",\"b\":\"\\n\u{feff}\"}", r#"~ {"a":"a","b":"b"}"#, repeated],
        );
    }

    #[test]
    fn a_quote_inside_an_unquoted_cell_is_text() {
        check(&Layout::default(), "a, b\n5\" nail, \"x, y\"\n", &[r#"~ {"a":"5\" nail","b":"x, y"}"#]);
    }

    #[test]
    fn a_line_cannot_be_skipped_inside_a_quoted_cell() {
        let layout = Layout::default();
        let mut table = Table::new(&layout, 100);
        assert!(table.take(b"a", 1).expect("a header").is_none());
        assert!(table.skip().is_ok());
        assert!(table.take(b"\"first", 3).expect("an open cell").is_none());
        assert_eq!(table.skip().expect_err("inside the cell").message, "line 3: a quoted cell is not closed");
    }

    #[test]
    fn columns_can_be_keys_and_values() {
        let of = |key: &str, value: &str| Layout {
            key: Some(key.to_owned()).filter(|key| !key.is_empty()),
            value: Some(value.to_owned()).filter(|value| !value.is_empty()),
            null: Some("-".to_owned()),
            ..Layout::default()
        };
        let table = "id,name\n7,Ann\n-,-\n";
        check(&of("id", ""), table, &[r#"7 {"id":"7","name":"Ann"}"#, r#"~ {"id":null,"name":null}"#]);
        check(&of("id", "name"), table, &["7 Ann", "~ ~"]);
        check(&of("", ""), "value,key\nv,k\n-,k\n", &["k v", "k ~"]);
        check(&of("", ""), "key,value,x\nk,v,1\n", &[r#"~ {"key":"k","value":"v","x":"1"}"#]);
        check(&of("ID", ""), table, &[r#"7 {"id":"7","name":"Ann"}"#, r#"~ {"id":null,"name":null}"#]);
        check(&of("nme", ""), table, &["line 1: there is no column `nme`; the columns are id, name"]);
    }

    #[test]
    fn errors_name_their_line() {
        for (table, expect) in [
            ("a,b\n1,2\n3\n", "line 3: 1 cell, where line 1 names 2 columns: a, b"),
            ("a,b\n1,2,3\n", "line 2: 3 cells, where line 1 names 2 columns: a, b"),
            ("Report\n\na,b\n", "line 3: 2 cells, where line 1 names 1 column: Report"),
            ("a,,b\n", "line 1: column 2 has no name"),
            ("a,b,a\n", "line 1: columns 1 and 3 are both called `a`"),
            ("a;b,c\n", "line 1: both `,` and `;` could be the column separator"),
            ("a,b\n1,\"2\n3,4\n", "line 2: a quoted cell is not closed"),
            ("a,b\n1,\"2\n3,4\n5,\"6\"\n", "line 2: a quoted cell is not closed"),
            ("a,b\n1,\"2\n3,\" 4\"\n", "line 2: a quoted cell is not closed"),
            ("a,b\n\n", "line 1 is the only row, and names the columns: a, b"),
            ("a\0,b\0\n", "line 1: there are NUL bytes between the characters, as in UTF-16"),
        ] {
            assert_eq!(read(&Layout::default(), table).last().map(String::as_str), Some(expect), "{table}");
        }
        let endless = format!("a,b\n1,\"{}", "x\n".repeat(99));
        check(&Layout::default(), &endless, &["line 2: a quoted cell is not closed"]);
    }

    #[test]
    fn another_encoding_is_named_with_its_column() {
        let layout = Layout::default();
        let mut table = Table::new(&layout, 100);
        assert!(table.take(b"id,name", 1).expect("a header").is_none());
        let failure = table.take(b"7,J\xfcrgen", 2).expect_err("no UTF-8");
        assert_eq!(failure.message, "line 2, column 2 (`name`): this is not UTF-8");
        // Without the separator, these two bytes would be valid UTF-8.
        let mut table = Table::new(&layout, 100);
        let failure = table.take(b"\xc3,\xbc", 1).expect_err("no UTF-8");
        assert_eq!(failure.message, "line 1, column 1: this is not UTF-8");
    }
}
