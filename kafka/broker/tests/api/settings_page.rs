//! The tables in `docs/configuration.md` match the code. If this breaks, the page is stale, and `cargo xtask fix`
//! regenerates it.

use broker::config::broker::{BrokerKey, KeySupport, Scope, dynamic, is_of_protection, keys};
use broker::config::{client_metrics, group, topic};
use std::fmt::Write as _;
use std::path::Path;

/// `cargo xtask fix` sets this variable, so that the page is written instead of compared.
const WRITE: &str = "RINGLOG_WRITE_DOCS";
const BEGIN: &str = "<!-- tables: written by `cargo xtask fix` -->\n";
/// The prefix of the description of a key that Kafka does not have.
const OWN: &str = "Ringlog only: ";

#[test]
fn the_page_has_the_tables_of_the_code() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
    let page = std::fs::read_to_string(&path).expect("the page is there");
    let (head, written) = page.split_once(BEGIN).expect("the page says where its tables begin");
    let tables = tables();
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, format!("{head}{BEGIN}{tables}")).expect("the page can be written");
        return;
    }
    let stale = written.lines().zip(tables.lines()).find(|(was, is)| was != is);
    assert_eq!(stale, None, "docs/configuration.md is stale: run `cargo xtask fix`");
    assert_eq!(written.len(), tables.len(), "docs/configuration.md is stale: run `cargo xtask fix`");
}

/// All tables, each below its heading.
fn tables() -> String {
    let is_own = |key: &BrokerKey| key.about.starts_with(OWN);
    let mut page = String::new();
    section(
        &mut page,
        "Broker: keys of Ringlog",
        "Kafka does not have these keys.",
        &["key", "default", "change", "what it does"],
        keys().filter(|key| is_own(key)).map(with_effect),
    );
    section(
        &mut page,
        "Broker: Kafka's keys that have an effect",
        "",
        &["key", "default", "change", "what it does"],
        keys().filter(|key| key.fate == KeySupport::Used && !is_own(key)).map(with_effect),
    );
    section(
        &mut page,
        "Broker: keys that name a Java class",
        "No class is loaded. The Kafka classes listed here are [built in](security.md); any other fails startup.",
        &["key", "accepted values"],
        keys().filter_map(|key| match key.fate {
            KeySupport::BuiltIn(classes) => {
                let classes =
                    Vec::from_iter(classes.iter().map(|class| code(class.rsplit('.').next().unwrap_or(class))));
                Some(vec![code(key.name), if classes.is_empty() { "none".to_owned() } else { classes.join(", ") }])
            }
            KeySupport::Used | KeySupport::Notice(_) | KeySupport::Refused(_) => None,
        }),
    );
    section(
        &mut page,
        "Topics",
        "A topic without an override inherits the first broker key that is set.",
        &["key", "default", "broker key", "what it does"],
        topic::KEYS.iter().chain(topic::SINCE_4_4).chain(topic::SCHEMAS).chain([&topic::REPLICATION_PATH]).map(|key| {
            let synonyms: Vec<String> = key.synonyms.iter().map(|synonym| code(synonym.key)).collect();
            vec![code(key.name), code(key.default), synonyms.join(", "), key.doc.to_owned()]
        }),
    );
    section(
        &mut page,
        "Groups",
        "Settings of consumer, share and streams groups.",
        &["key", "default", "broker key", "what it does"],
        group::KEYS.iter().map(|key| {
            vec![code(key.name), code(key.default), code(key.synonym.unwrap_or_default()), key.doc.to_owned()]
        }),
    );
    section(
        &mut page,
        "Client metrics",
        "Clients that match a subscription push their [metrics](metrics.md#client-metrics) to a broker.",
        &["key", "default", "what it does"],
        client_metrics::KEYS.iter().map(|key| vec![code(key.name), code(key.default), key.doc.to_owned()]),
    );
    section(
        &mut page,
        "Broker: keys without effect",
        "They are accepted, and those that are set are logged at startup.",
        &["key", "why it has no effect"],
        keys().filter_map(|key| match key.fate {
            KeySupport::Notice(why) => Some(vec![code(key.name), sentence(why)]),
            KeySupport::Used | KeySupport::BuiltIn(_) | KeySupport::Refused(_) => None,
        }),
    );
    section(
        &mut page,
        "Broker: keys that are refused",
        "Only the default is accepted.",
        &["key", "default", "why another value is refused"],
        keys().filter_map(|key| match key.fate {
            KeySupport::Refused(why) => {
                Some(vec![code(key.name), code(key.default.unwrap_or_default()), sentence(why)])
            }
            KeySupport::Used | KeySupport::BuiltIn(_) | KeySupport::Notice(_) => None,
        }),
    );
    page
}

fn with_effect(key: &BrokerKey) -> Vec<String> {
    let change = match key.scope {
        _ if dynamic::is_of_stores(&format!("listener.name.any.{}", key.name)) => "live, one listener",
        _ if is_of_protection(key.name) || dynamic::AT_START.contains(&key.name) => "restart",
        Scope::Fixed => "restart",
        Scope::Broker => "live, one broker",
        Scope::Cluster => "live",
    };
    let about = key.about.strip_prefix(OWN).unwrap_or(key.about);
    vec![code(key.name), effective_default(key), change.to_owned(), sentence(about)]
}

/// The table has Kafka's default. A description that ends in "250 unless set." has the one in effect.
fn effective_default(key: &BrokerKey) -> String {
    let kafka = code(key.default.unwrap_or_default());
    let last_clause =
        key.about.strip_suffix(" unless set.").and_then(|text| text.rsplit(". ").next()?.rsplit(';').next());
    let is_value = |clause: &&str| clause.starts_with(|first: char| first.is_ascii_digit() || first == '.');
    match last_clause.map(str::trim).filter(is_value) {
        Some(own) => format!("{own} (Kafka: {kafka})"),
        None => kafka,
    }
}

/// Appends a heading, a sentence and a table whose rows are sorted by name.
fn section(page: &mut String, title: &str, about: &str, columns: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    let mut rows: Vec<Vec<String>> = rows.collect();
    rows.sort_by_cached_key(|row| row[0].trim_matches('`').to_owned());
    let _ = write!(page, "\n## {title}\n\n");
    if !about.is_empty() {
        let _ = write!(page, "{about}\n\n");
    }
    let _ = writeln!(page, "| {} |\n|{}", columns.join(" | "), "---|".repeat(columns.len()));
    for row in rows {
        let cells: Vec<String> = row.iter().map(|cell| cell.replace('|', "\\|").replace(" * ", " \\* ")).collect();
        let _ = writeln!(page, "| {} |", cells.join(" | "));
    }
}

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

/// The text with a capital letter and a full stop.
fn sentence(text: &str) -> String {
    let text = text.trim_end_matches('.');
    let mut letters = text.chars();
    let first = letters.next().map(|letter| letter.to_uppercase().to_string()).unwrap_or_default();
    format!("{first}{}.", letters.as_str())
}
