//! The tables and plots of the manual's performance page. Goals and verdicts stay in the terminal and HTML reports.
//!
//! A page `NAME.md` keeps its results in `NAME.results.jsonl`, one record per line, and its plots in `NAME.PLOT.svg`.
//! Every record has a `section`, a `name` that is unique within it, and the `setup` that it was measured on. A
//! section's table goes between `<!-- figures: SECTION -->` and the next `<!-- end of figures -->`.

pub mod comparison;
mod labels;
mod plots;
mod published;
pub mod queues;
pub mod security;
pub mod wan;

#[cfg(test)]
mod tests;

use super::markdown::between;
use super::{Row, figure};
use published::published;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The page, relative to `performance.md`, with the sections that released commands still look for there.
const WORKLOADS_PAGE: &str = "../bench/WORKLOADS.md";

/// Adds the `new` records that belong on `page` to its stored results, then rewrites its tables and plots.
///
/// A record replaces the one with the same section and name, so measuring one scenario leaves the others in place.
/// A page is not written if it or its stored results are malformed.
pub fn publish(page: &Path, new: Vec<Value>) -> Result<(), String> {
    let page = current_path(page);
    let workloads = page.with_file_name(WORKLOADS_PAGE);
    let has_section = |page: &Path, record: &Value| {
        fs::read_to_string(page).is_ok_and(|text| text.contains(&marker(field(record, "section"))))
    };
    let (moved, own): (Vec<Value>, Vec<Value>) = new.into_iter().partition(|record| {
        page.ends_with("performance.md") && !has_section(&page, record) && has_section(&workloads, record)
    });

    update(&page, own)?;
    if moved.is_empty() { Ok(()) } else { update(&workloads, moved) }
}

fn update(page: &Path, new: Vec<Value>) -> Result<(), String> {
    let failed = |path: &Path, why: String| format!("{}: {why}", path.display());
    let store = page.with_extension("results.jsonl");
    let text = fs::read_to_string(page).map_err(|error| failed(page, error.to_string()))?;
    let mut records = load(&store).map_err(|why| failed(&store, why))?;

    let has_new = !new.is_empty();
    for record in new {
        // One comparison can feed several pages. The other benchmarks have one section each, so this is the wrong page.
        let Some(section) = section_on(&text, &record) else {
            match field(&record, "section") {
                own @ (queues::SECTION | security::SECTION | wan::SECTION) => {
                    return Err(failed(page, format!("it has no line {:?}", marker(own).trim_end())));
                }
                _ => comparison::check_page(&text).map_err(|why| failed(page, why))?,
            }
            continue;
        };
        match records.iter().position(|old| section_on(&text, old) == Some(section) && old["name"] == record["name"]) {
            Some(index) => records[index] = record,
            None => records.push(record),
        }
    }

    let shown = published(&records);
    let text = render(&text, &shown).map_err(|why| failed(page, why))?;
    // Parsing can change a float's last digit, so redrawing a page leaves its results untouched.
    let results = has_new.then(|| (store, records.iter().map(|record| record.to_string() + "\n").collect()));
    let plots = plots::draw(&shown).into_iter().chain(wan::plots(&shown));
    let plots = plots.map(|(name, svg)| (page.with_extension(format!("{name}.svg")), svg));
    for (path, content) in results.into_iter().chain([(page.to_owned(), text)]).chain(plots) {
        fs::write(&path, content).map_err(|error| failed(&path, error.to_string()))?;
    }
    Ok(())
}

/// `text` with the tables of `rows` between its markers. Sections without rows stay as they are.
pub fn into_page(text: &str, rows: &[Row<'_>]) -> Result<String, String> {
    comparison::check_page(text)?;
    render(text, &published(&comparison::records(rows)))
}

/// Released commands name pages that are now sections of `performance.md`.
fn current_path(page: &Path) -> PathBuf {
    let merged =
        ["cluster", "disk", "quic", "security", "transactions", "wan"].map(|name| format!("performance-{name}.md"));
    let is_merged = !page.exists() && merged.iter().any(|name| page.ends_with(name));
    if is_merged { page.with_file_name("performance.md") } else { page.to_owned() }
}

fn load(store: &Path) -> Result<Vec<Value>, String> {
    let text = match fs::read_to_string(store) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        result => result.map_err(|error| error.to_string())?,
    };
    let parse = |(index, line)| serde_json::from_str(line).map_err(|error| format!("record {}: {error}", index + 1));
    text.lines().enumerate().map(parse).collect()
}

fn render(text: &str, records: &[Value]) -> Result<String, String> {
    let sections = text.lines().filter_map(|line| line.strip_prefix("<!-- figures: ")?.strip_suffix(" -->"));
    if sections.clone().next().is_none() {
        return Err(format!("it has no line such as {:?}", marker(comparison::BROKER).trim_end()));
    }

    let mut page = text.to_owned();
    for section in sections {
        let own: Vec<&Value> = records.iter().filter(|record| section_on(text, record) == Some(section)).collect();
        let Some(first) = own.first() else { continue };
        let tables = match section {
            security::SECTION => security::table(first),
            queues::SECTION => queues::table(&own),
            wan::SECTION => wan::tables(&own),
            _ => comparison::table(&own)?,
        };
        page = between(&page, &marker(section), &format!("{tables}\n{}", caption(&own)))?;
    }
    Ok(page)
}

/// The section of `page` that shows `record`: its own, or the general one on a page that is not subdivided.
fn section_on<'a>(page: &str, record: &'a Value) -> Option<&'a str> {
    let own = field(record, "section");
    [own, comparison::general_section(own)].into_iter().find(|section| page.contains(&marker(section)))
}

fn marker(section: &str) -> String {
    format!("<!-- figures: {section} -->\n")
}

/// States the most common setup, then the exceptions and the caveats, each with the records that it applies to.
fn caption(records: &[&Value]) -> String {
    let setups = || records.iter().map(|record| field(record, "setup"));
    let usual = setups().rev().max_by_key(|setup| setups().filter(|other| other == setup).count()).unwrap_or_default();

    let mut remarks: Vec<(&str, Vec<String>)> = Vec::new();
    for record in records {
        let exception = Some(field(record, "setup")).filter(|setup| *setup != usual);
        let notes = record["notes"].as_array().into_iter().flatten().filter_map(Value::as_str);
        for remark in exception.into_iter().chain(notes) {
            let name = format!("`{}`", field(record, "name"));
            match remarks.iter_mut().find(|(known, _)| *known == remark) {
                Some((_, names)) => names.push(name),
                None => remarks.push((remark, vec![name])),
            }
        }
    }

    let mut out = format!("Measured on {usual}.\n");
    for (remark, names) in remarks {
        out += &format!("{}: {remark}.\n", names.join(", "));
    }
    out
}

/// The hardware and version in [`machine::facts`](crate::machine::facts).
fn setup(facts: &Value) -> String {
    let mut out = format!("{} cores of {}", facts["cores"], field(facts, "cpu"));
    if let Some(shards @ 2..) = facts["placement"]["shards"].as_u64() {
        out += &format!(" ({shards} for the broker)");
    }
    if let Ok(kib) = field(facts, "memory").trim_end_matches(" kB").parse::<f64>() {
        out += &format!(", {:.0} GiB", kib / f64::from(1 << 20));
    }
    let kernel: Vec<&str> = field(facts, "kernel").split('.').take(2).collect();
    let commit = field(facts, "commit").replace('+', " with local changes");
    // Results that release 0.3 stored have no version.
    let version = facts["version"].as_str().map(|version| format!("version {version}, ")).unwrap_or_default();
    format!("{out}, Linux {}; {version}commit {commit}", kernel.join("."))
}

fn field<'a>(record: &'a Value, key: &str) -> &'a str {
    record[key].as_str().unwrap_or("?")
}

/// Formats a number, or `[median, low, high]` as the median and its confidence interval.
fn estimate(value: &Value) -> String {
    match [0, 1, 2].map(|index| value[index].as_f64().map(figure)) {
        [Some(median), Some(low), Some(high)] => format!("{median} [{low}, {high}]"),
        _ => value.as_f64().map_or_else(|| "–".to_owned(), figure),
    }
}
