//! The comparison of types, enumerations, and the bounds on strings, numbers and sizes.

use super::Comparison;
use crate::document::Json;
use crate::json_schema::graph::Node;
use crate::json_schema::sorted;
use std::collections::HashSet;

/// A keyword that bounds a value or a size, with the names of the two changes that tighten it.
pub(super) enum Bound {
    Upper(&'static str, [&'static str; 2]),
    Lower(&'static str, [&'static str; 2]),
}

impl Comparison<'_> {
    /// Returns whether the reader's type includes the writer's.
    pub(super) fn compare_types(&mut self, reader: Option<&str>, writer: Option<&str>) -> bool {
        let kind = match (reader, writer) {
            (None, _) | (Some("number"), Some("integer")) => return true,
            _ if reader == writer => return true,
            (Some("integer"), Some("number")) => "TYPE_NARROWED",
            _ => "TYPE_CHANGED",
        };
        let (reader, writer) = (reader.unwrap_or_default(), writer.unwrap_or("any type"));
        let problem = format!("{} has the type {reader} in the reader, and {writer} in the writer", self.subject());
        self.report(kind, problem, "keep the old type, or allow both");
        false
    }

    pub(super) fn compare_enums(&mut self, reader: &Node, writer: &Node) {
        let Some(accepted) = allowed_values(reader) else { return };
        let Some(written) = allowed_values(writer) else {
            let problem = format!("the reader restricts {} to listed values, and the writer does not", self.subject());
            return self.report("ENUM_ARRAY_NARROWED", problem, "remove `enum` or `const`");
        };
        if !self.spend(accepted.len() + written.len()) {
            return;
        }

        let accepted: HashSet<Json> = accepted.iter().map(sorted).collect();
        if let Some(missing) = written.iter().find(|it| !accepted.contains(&sorted(it))) {
            let problem = format!("the reader does not allow the value {missing} for {}", self.subject());
            self.report("ENUM_ARRAY_NARROWED", problem, "keep every value; you can only add new ones");
        }
    }

    pub(super) fn compare_strings(&mut self, reader: &Node, writer: &Node) {
        self.compare_bound(reader, writer, Bound::Upper("maxLength", ["MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"]));
        self.compare_bound(reader, writer, Bound::Lower("minLength", ["MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"]));

        let kind = match (reader.constraints.get("pattern"), writer.constraints.get("pattern")) {
            (Some(_), None) => "PATTERN_ADDED",
            (Some(new), Some(old)) if new != old => "PATTERN_CHANGED",
            _ => return,
        };
        let problem = format!("the reader has a pattern for {} that the writer does not", self.subject());
        self.report(kind, problem, "keep the old pattern, or remove it");
    }

    pub(super) fn compare_numbers(&mut self, reader: &Node, writer: &Node) {
        for bound in [
            Bound::Upper("maximum", ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"]),
            Bound::Lower("minimum", ["MINIMUM_ADDED", "MINIMUM_INCREASED"]),
            Bound::Upper("exclusiveMaximum", ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"]),
            Bound::Lower("exclusiveMinimum", ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"]),
        ] {
            self.compare_bound(reader, writer, bound);
        }

        // Decimal steps such as 0.01 are not exact in binary.
        let divides = |a: f64, b: f64| (b / a).round() >= 1.0 && (b / a - (b / a).round()).abs() < 1e-9;
        let kind = match (number(reader, "multipleOf"), number(writer, "multipleOf")) {
            (None, _) => return,
            (Some(_), None) => "MULTIPLE_OF_ADDED",
            (Some(new), Some(old)) if divides(new, old) => return,
            (Some(new), Some(old)) if divides(old, new) => "MULTIPLE_OF_EXPANDED",
            _ => "MULTIPLE_OF_CHANGED",
        };
        let problem = format!("the reader's multipleOf rejects values of {} that the writer allows", self.subject());
        self.report(kind, problem, "use a divisor of the old value, or remove it");
    }

    pub(super) fn compare_bound(&mut self, reader: &Node, writer: &Node, bound: Bound) {
        let (Bound::Upper(keyword, [added, tightened]) | Bound::Lower(keyword, [added, tightened])) = bound;
        let Some(new) = number(reader, keyword) else { return };
        let (kind, old) = match (number(writer, keyword), bound) {
            (None, _) => (added, "none".to_owned()),
            (Some(old), Bound::Upper(..)) if new < old => (tightened, old.to_string()),
            (Some(old), Bound::Lower(..)) if new > old => (tightened, old.to_string()),
            _ => return,
        };
        let problem = format!("{} has {keyword} {new} in the reader, and {old} in the writer", self.subject());
        self.report(kind, problem, "a bound can only be relaxed or removed");
    }
}

fn number(node: &Node, keyword: &str) -> Option<f64> {
    node.constraints.get(keyword)?.as_f64()
}

/// The values of `const` or `enum`.
fn allowed_values(node: &Node) -> Option<&[Json]> {
    node.constraints.get("const").map(std::slice::from_ref).or_else(|| node.constraints.get("enum")?.as_array())
}
