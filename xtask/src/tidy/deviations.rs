//! Every API file says in its head whether it deviates from Kafka, and the design notes list exactly those that do.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const API_FILES: &str = "kafka/broker/src/serve/api";
const PAGE: &str = "kafka/broker/design/differences.md";
const SECTION: &str = "### By API";

/// Describes every head and row that disagree.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let read = |path: &Path| fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()));
    let mut files = Vec::new();
    for path in super::sources(&root.join(API_FILES)) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(key) = name.strip_prefix('k').and_then(|rest| rest.split('_').next()?.parse().ok()) {
            files.push((key, read(&path)?));
        }
    }

    Ok(violations(&files, &read(&root.join(PAGE))?))
}

/// `files` has the key and the text of each API file.
fn violations(files: &[(u16, String)], page: &str) -> Vec<String> {
    let mut listed = listed_keys(page);
    let mut problems = Vec::new();
    for (key, text) in files {
        let words = text.lines().map_while(|line| line.strip_prefix("//!")).flat_map(str::split_whitespace);
        let head = Vec::from_iter(words).join(" ");
        if !head.contains("Deviation") {
            problems
                .push(format!("{API_FILES}/k{key:02}_*.rs: end its head with `Deviations: none known.`, or name them"));
        } else if !head.contains("Deviations: none known.") && !listed.remove(key) {
            problems.push(format!(
                "{PAGE}: API key {key} deviates from Kafka. Add a row to `{SECTION}` that says why lenient clients are safe"
            ));
        }
    }
    problems.extend(
        listed.iter().map(|key| format!("{PAGE}: API key {key} has a row, but no API file names its deviation")),
    );
    problems
}

/// The numbers in parentheses in the first column of the section's table.
fn listed_keys(page: &str) -> BTreeSet<u16> {
    let section = page.lines().skip_while(|line| *line != SECTION).skip(1).take_while(|line| !line.starts_with('#'));
    let cells = section.filter_map(|line| line.strip_prefix('|')?.split('|').next());
    cells.flat_map(|cell| cell.split(['(', ')'])).filter_map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_and_rows_must_agree() {
        let row = "### By API\n\n| Fetch (1), Metadata (3) | difference (2) | reason |\n\n## Next\n| ListOffsets (2) |";
        let check = |head: &str, key| {
            let files = [(3, "//! Deviations: one.".to_owned()), (key, head.to_owned())];
            violations(&files, row).join("\n")
        };
        assert_eq!(check("//! Deviations: one.", 1), "");
        assert!(check("//! Deviations: one.", 2).contains("API key 2 deviates"));
        assert!(check("//! Deviations: none\n//! known.", 1).contains("API key 1 has a row"));
        assert!(check("//! Fetch.\n\n// Deviations: one.", 1).contains("k01_*.rs: end its head"));
    }

    #[test]
    fn the_page_lists_every_api_that_deviates() {
        assert_eq!(check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")), Ok(Vec::new()));
    }
}
