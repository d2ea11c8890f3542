//! The verdicts that are stricter than Java's, and the cost of a comparison. Schemas are written with single quotes.

use super::*;
use crate::Strictness;

/// The kinds of the incompatibilities, and the steps that it took.
fn compare(reader: &str, writer: &str) -> (Vec<&'static str>, usize) {
    let [reader, writer] =
        [reader, writer].map(|it| Schema::parse(&it.replace('\'', "\""), &[], Strictness::Stored).unwrap());
    let mut comparison = Comparison::new(&reader.types, &writer.types);
    let found = comparison.run((reader.root, writer.root)).unwrap_or_else(|fatal| vec![*fatal]);
    (found.iter().map(|it| it.kind).collect(), COMPARISON_STEPS_MAX - comparison.budget.0)
}

/// A record whose fields are named after their positions.
fn record(name: &str, types: &[&str]) -> String {
    let fields: Vec<_> =
        types.iter().enumerate().map(|(index, it)| format!("{{'name':'f{index}','type':{it}}}")).collect();
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

#[test]
fn only_the_branch_that_a_reader_takes_counts() {
    let reader = format!("[{},{}]", record("b.R", &["'string'"]), record("a.R", &["'int'"]));
    assert_eq!(compare(&reader, &record("a.R", &["'string'"])).0, ["MISSING_UNION_BRANCH", "TYPE_MISMATCH"]);
    assert_eq!(compare(&reader, &record("a.R", &["'int'"])).0, [""; 0]);
    assert_eq!(compare(&reader, &record("c.R", &["'string'"])).0, [""; 0]);
    assert_eq!(compare("['null','double']", "['int','null']").0, [""; 0]);
    assert_eq!(compare("['null','int']", "'long'").0, ["MISSING_UNION_BRANCH"]);
}

#[test]
fn a_recursive_type_does_not_hide_a_fault() {
    // Java passes `Inner` while it tries `Other` for `Outer`, and keeps that result after `Other` has failed.
    let other = record("a.Other", &[&record("a.Inner", &["['null','Other']"])]);
    let outer = record("b.Outer", &[&record("b.Inner", &["['null','Outer']"])]);
    let reader = record("Root", &[&format!("[{other},{outer}]"), "'a.Inner'"]);
    assert_eq!(compare(&reader, &record("Root", &[&outer, "'b.Inner'"])).0, ["MISSING_UNION_BRANCH"]);
}

#[test]
fn an_invalid_default_cannot_stand_in_for_a_field() {
    let reader = record("R", &["'string','default':null"]);
    assert_eq!(compare(&reader, &record("R", &[])).0, ["READER_FIELD_MISSING_DEFAULT_VALUE"]);
    assert_eq!(compare(&reader, &reader).0, [""; 0]);
    assert_eq!(compare(&record("R", &["['null','string'],'default':'x'"]), &record("R", &[])).0, [""; 0]);
}

#[test]
fn a_logical_type_keeps_its_scale_and_unit() {
    let decimal = |precision, scale| {
        format!("{{'type':'bytes','logicalType':'decimal','precision':{precision},'scale':{scale}}}")
    };
    let long = |name| format!("{{'type':'long','logicalType':'{name}'}}");
    for (reader, writer, is_compatible) in [
        (decimal(12, 2), decimal(10, 2), true),
        (decimal(8, 2), decimal(10, 2), false),
        (decimal(12, 4), decimal(10, 2), false),
        (long("timestamp-micros"), long("timestamp-millis"), false),
        (long("timestamp-micros"), long("time-micros"), false),
        (long("timestamp-millis"), "'long'".to_owned(), true),
    ] {
        let expected = if is_compatible { vec![] } else { vec!["LOGICAL_TYPE_MISMATCH"] };
        assert_eq!(compare(&reader, &writer).0, expected, "{reader} reads {writer}");
    }
}

#[test]
fn types_that_did_not_change_cost_nothing() {
    let schema = |count: usize, last: &str| {
        let link = |index: usize| record(&format!("T{index}"), &[&format!("['null','T{}']", index - 1), "'string'"]);
        let types: Vec<_> = std::iter::once(record("T0", &[last])).chain((1..count).map(link)).collect();
        format!("[{}]", types.join(","))
    };
    for count in [100, 1000] {
        assert_eq!(compare(&schema(count, "'long'"), &schema(count, "'int'")), (vec![], 0));
        assert!(compare(&schema(count, "'int'"), &schema(count, "'long'")).0.contains(&"TYPE_MISMATCH"));
    }
}

#[test]
fn a_comparison_that_reaches_the_limit_is_incompatible() {
    let symbols: Vec<_> = (0..5000).map(|it| format!("'s{it}'")).collect();
    let large = format!("{{'type':'enum','name':'E','symbols':[{}]}}", symbols.join(","));
    let reader: Vec<_> = std::iter::once(large.as_str()).chain(["'E'"; 299]).collect();
    let writer: Vec<_> = (0..300).map(|it| format!("{{'type':'enum','name':'n{it}.E','symbols':['s0']}}")).collect();
    let writer: Vec<_> = writer.iter().map(String::as_str).collect();
    assert_eq!(compare(&record("R", &reader), &record("R", &writer)).0, ["SCHEMA_TOO_COMPLEX"]);
}
