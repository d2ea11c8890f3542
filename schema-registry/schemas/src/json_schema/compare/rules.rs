//! The rule for each keyword. A graph holds no annotations, so a keyword without a rule here is refused, and never ignored.

use super::Comparison;
use super::Mode;
use super::case::{Case, Union};
use super::scalars::Bound::{Lower, Upper};
use super::values::Types;
use crate::document::Json;
use crate::json_schema::graph::NodeId;

impl Comparison<'_> {
    /// Requires that the values of the case satisfy the node's own keywords.
    pub(super) fn compare_keywords(&mut self, reader: NodeId, written: &Case) {
        if !self.visit(reader, written) {
            return;
        }
        let node = self.node(reader);
        let is_bytes = node.is_connect_bytes && self.nodes(written).any(|it| it.is_connect_bytes);
        if is_bytes && self.mode != Mode::Exact && !written.types.overlaps(self.graph.facts[reader].types) {
            return;
        }

        // After a change of type, the other keywords would only add noise.
        let earlier = self.found.len();
        let typed = node.keywords().filter(|it| *it == "type");
        for keyword in typed.chain(node.keywords().filter(|it| *it != "type")) {
            if !written.types.overlaps(constrained_types(keyword)) || self.is_unchanged(reader, keyword, written) {
                continue;
            }
            if let "anyOf" | "oneOf" = keyword {
                self.compare_union(Union { node: reader, keyword }, written);
                continue;
            }
            self.by_cases(written, &|it, case| {
                let is_paid = case.choices.len() == written.choices.len() || it.visit(reader, case);
                if is_paid && case.types.overlaps(constrained_types(keyword)) {
                    it.compare_keyword(reader, keyword, case);
                }
            });
            if keyword == "type" && self.found.len() > earlier {
                return;
            }
        }
    }

    /// Whether the writer has the keyword with the same value. That proves nothing for a keyword that depends on its siblings.
    fn is_unchanged(&self, reader: NodeId, keyword: &str, written: &Case) -> bool {
        let node = self.node(reader);
        self.nodes(written).any(|it| match keyword {
            "minContains" | "maxContains" => false,
            "anyOf" | "oneOf" => it.list(keyword) == node.list(keyword),
            "not" | "propertyNames" => it.child(keyword) == node.child(keyword),
            _ => node.constraints.get(keyword).is_some_and(|value| it.constraints.get(keyword) == Some(value)),
        })
    }

    fn compare_keyword(&mut self, id: NodeId, keyword: &'static str, written: &Case) {
        if self.node(id).constraints.get(keyword).is_some_and(|value| !self.is_well_formed(id, keyword, value)) {
            return self.report_incomparable(keyword);
        }
        let mut bound = |bound| self.compare_bound(id, keyword, bound, &written.nodes);
        match keyword {
            "maxLength" => bound(Upper("MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED")),
            "minLength" => bound(Lower("MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED")),
            "maximum" => bound(Upper("MAXIMUM_ADDED", "MAXIMUM_DECREASED")),
            "minimum" => bound(Lower("MINIMUM_ADDED", "MINIMUM_INCREASED")),
            "exclusiveMaximum" => bound(Upper("EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED")),
            "exclusiveMinimum" => bound(Lower("EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED")),
            "maxItems" => bound(Upper("MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED")),
            "minItems" => bound(Lower("MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED")),
            "maxProperties" => bound(Upper("MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED")),
            "minProperties" => bound(Lower("MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED")),
            "type" => self.compare_types(id, written),
            "const" | "enum" => self.compare_values(id, written),
            "pattern" => self.compare_pattern(id, written),
            "multipleOf" => self.compare_multiple(id, written),

            "uniqueItems" => self.compare_uniqueness(id, written),
            "prefixItems" => self.compare_tuple(id, written),
            "items" | "unevaluatedItems" => self.compare_other_items(id, keyword, written),
            "contains" => self.compare_contains(id, written),

            "properties" => self.compare_properties(id, written),
            "required" => self.compare_required(id, written),
            "dependentRequired" => self.compare_dependent_names(id, written),
            "dependentSchemas" => self.compare_dependent_schemas(id, written),
            "propertyNames" => self.compare_property_names(id, written),
            "patternProperties" => self.compare_pattern_properties(id, written),
            "additionalProperties" => self.compare_additional_properties(id, written),
            "unevaluatedProperties" => self.compare_unevaluated_properties(id, written),

            "not" => self.compare_negation(id, written),
            "if" => self.compare_conditional(id, written),
            // `compare` takes the members one by one.
            "allOf" => {}
            // These have an effect only through `if` or `contains`.
            "then" | "else" | "minContains" | "maxContains" => {}
            _ => self.report_incomparable(keyword),
        }
    }

    /// A schema that was imported need not match its metaschema.
    fn is_well_formed(&self, id: NodeId, keyword: &str, value: &Json) -> bool {
        let is_names = |json: &Json| json.as_array().is_some_and(|it| it.iter().all(|it| it.as_str().is_some()));
        match keyword {
            "const" => true,
            "type" => Types::parse(value).is_some(),
            "enum" => value.as_array().is_some(),
            "pattern" => value.as_str().is_some(),
            "uniqueItems" => value.as_bool().is_some(),
            "required" => is_names(value),
            "dependentRequired" => value.as_object().is_some_and(|it| it.iter().all(|it| is_names(&it.1))),
            _ => self.graph.facts[id].numbers.contains_key(keyword),
        }
    }

    pub(super) fn report_incomparable(&mut self, keyword: &str) {
        let problem = format!("the effect of the change on `{keyword}` of {} cannot be compared", self.subject());
        self.report("CHANGE_NOT_COMPARABLE", problem, "keep that part, or set the subject's compatibility to NONE");
    }
}

/// The types of the values that a keyword can reject.
fn constrained_types(keyword: &str) -> Types {
    match keyword {
        "maxLength" | "minLength" | "pattern" => Types::STRING,
        "maximum" | "minimum" | "exclusiveMaximum" | "exclusiveMinimum" | "multipleOf" => Types::NUMBER,
        "maxItems" | "minItems" | "uniqueItems" | "prefixItems" | "items" | "unevaluatedItems" | "contains" => {
            Types::ARRAY
        }
        "maxProperties" | "minProperties" | "properties" | "required" | "dependentRequired" | "dependentSchemas" => {
            Types::OBJECT
        }
        "propertyNames" | "patternProperties" | "additionalProperties" | "unevaluatedProperties" => Types::OBJECT,
        _ => Types::ALL,
    }
}
