//! Changes that a comparison of matching keywords would pass, and the cost of a comparison. Schemas are written with single quotes.

use crate::json_schema::Schema;
use crate::json_schema::keywords::{CONSTRAINTS, LISTS, MAPS, SINGLE};
use crate::limits::STACK_BYTES;
use crate::{Policy, Strictness};

/// The kinds of the incompatibilities, and the steps that it took. A schema is given by its members, and defaults to 2020-12.
fn compare(reader: &str, writer: &str, policy: Policy) -> (Vec<&'static str>, usize) {
    let [reader, writer] = [reader, writer].map(|members| {
        let comma = if members.is_empty() { "" } else { "," };
        let text = format!("{{'$schema':'https://json-schema.org/draft/2020-12/schema'{comma}{members}}}");
        Schema::parse(&text.replace('\'', "\""), &[], Strictness::Stored).unwrap()
    });
    let (found, steps) = super::incompatibilities(&reader.graph, &writer.graph, policy);
    (found.iter().map(|it| it.kind).collect(), steps)
}

fn kinds(reader: &str, writer: &str) -> Vec<&'static str> {
    compare(reader, writer, Policy::Strict).0
}

/// Each case is a narrow schema, a wider one, and why the narrow one cannot read the wider one's data.
const RELAXATIONS: &[(&str, &str, &str)] = &[
    ("'if':{'required':['a']},'then':{'required':['b']}", "", "CONDITION_NARROWED"),
    ("'if':{'minimum':1},'then':{'maximum':5}", "'if':{'minimum':2},'then':{'maximum':6}", "CONDITION_NARROWED"),
    ("'if':{'minimum':2},'else':{'minimum':0}", "'if':{'minimum':1},'else':{'minimum':0}", "CONDITION_NARROWED"),
    ("'contains':{'type':'null'}", "", "CONTAINS_ADDED"),
    ("'contains':{'type':'integer'}", "'contains':{'type':'number'}", "CONTAINS_NARROWED"),
    ("'contains':{}", "'contains':{},'minContains':0", "CONTAINS_NARROWED"),
    ("'propertyNames':{'maxLength':1}", "", "MAX_LENGTH_ADDED"),
    ("'patternProperties':{'^a':{'type':'null'}}", "", "PATTERN_PROPERTY_ADDED"),
    (
        "'patternProperties':{'^a':{}},'additionalProperties':false",
        "'patternProperties':{'^a':{},'^b':{'type':'null'}},'additionalProperties':false",
        "ADDITIONAL_PROPERTIES_REMOVED",
    ),
    (
        "'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false",
        "'allOf':[{'properties':{'a':{},'b':{'type':'null'}}}],'unevaluatedProperties':false",
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    ),
    ("'const':1,'enum':[2]", "'const':1.0", "ENUM_ARRAY_NARROWED"),
    ("'maximum':9223372036854775806", "'maximum':9223372036854775807", "MAXIMUM_DECREASED"),
    ("'multipleOf':0.02", "'multipleOf':1e-2", "MULTIPLE_OF_EXPANDED"),
    (
        "'not':{'properties':{'a':{'default':1}}}",
        "'not':{'properties':{'a':{'default':1}},'required':['a']}",
        "NOT_TYPE_EXTENDED",
    ),
    ("'maximum':'5'", "", "CHANGE_NOT_COMPARABLE"),
    ("'anyOf':[{'$ref':'#'},{'type':'null'}]", "", "CHANGE_NOT_COMPARABLE"),
    // Draft 4 has no `const`.
    ("'const':1", "'$schema':'http://json-schema.org/draft-04/schema','const':1", "ENUM_ARRAY_NARROWED"),
];

#[test]
fn a_constraint_can_be_relaxed_but_not_tightened() {
    for &(narrow, wide, kind) in RELAXATIONS {
        assert_eq!(kinds(wide, narrow), [""; 0], "{wide} reads {narrow}");
        assert_eq!(kinds(narrow, wide), [kind], "{narrow} reads {wide}");
        assert_eq!(kinds(narrow, narrow), [""; 0], "{narrow} reads itself");
    }
    assert_eq!(kinds("'multipleOf':3", "'multipleOf':3.0000000001"), ["MULTIPLE_OF_CHANGED"]);
}

#[test]
fn a_new_condition_must_hold_for_the_old_documents() {
    let old = "'type':'object','properties':{'country':{'type':'string'},'zip':{'type':'string'}}";
    let new = format!("{old},'if':{{'required':['country']}},'then':{{'required':['zip']}}");
    for policy in [Policy::Strict, Policy::Lenient] {
        assert_eq!(compare(&new, old, policy).0, ["CONDITION_NARROWED"]);
        assert_eq!(compare(&new, &format!("{old},'required':['zip']"), policy).0, [""; 0]);
    }
}

#[test]
fn every_keyword_has_a_rule() {
    for keyword in SINGLE.into_iter().chain(LISTS).chain(MAPS).chain(CONSTRAINTS) {
        let (siblings, value) = match keyword {
            "$defs" | "definitions" => continue,
            "if" => ("'else':false,", "false"),
            "then" => ("'if':{},", "false"),
            "else" => ("'if':false,", "false"),
            "additionalItems" => ("'items':[{}],", "false"),
            "minContains" | "maxContains" => ("'contains':{},", "2"),
            "not" | "uniqueItems" => ("", "true"),
            "type" | "pattern" => ("", "'null'"),
            "enum" | "required" => ("", "['a']"),
            "dependentRequired" => ("", "{'a':['b']}"),
            _ if SINGLE.contains(&keyword) => ("", "false"),
            _ if LISTS.contains(&keyword) => ("", "[false]"),
            _ if MAPS.contains(&keyword) => ("", "{'a':false}"),
            _ => ("", "2"),
        };
        let found = kinds(&format!("{siblings}'{keyword}':{value}"), siblings.trim_end_matches(','));
        assert!(found.len() == 1 && found[0] != "CHANGE_NOT_COMPARABLE", "{keyword}: {found:?}");
    }
}

#[test]
fn a_new_alternative_of_one_of_must_not_overlap_an_old_one() {
    let event =
        |name: &str| format!("{{'type':'object','properties':{{'kind':{{'const':'{name}'}}}},'required':['kind']}}");
    let open =
        |name: &str| format!("{{'type':'object','properties':{{'{name}':{{'type':'null'}}}},'required':['{name}']}}");
    let closed = |name: &str| open(name).replacen('{', "{'additionalProperties':false,", 1);
    let add = |old: &str, new: &str, policy| {
        compare(&format!("'oneOf':[{new},{old}]"), &format!("'oneOf':[{old}]"), policy).0
    };

    assert_eq!(add(&event("a"), &event("b"), Policy::Strict), [""; 0]);
    assert_eq!(add(&closed("a"), &open("b"), Policy::Strict), [""; 0]);
    assert_eq!(add(&open("a"), &open("b"), Policy::Lenient), [""; 0]);
    assert_eq!(add(&open("a"), &open("b"), Policy::Strict), ["ONE_OF_ALTERNATIVES_OVERLAP"]);
    assert_eq!(add("{'type':'integer'}", "{'type':'number'}", Policy::Lenient), ["ONE_OF_ALTERNATIVES_OVERLAP"]);
}

#[test]
fn the_lenient_policy_sees_a_property_wherever_the_writer_declares_it() {
    for keyword in ["allOf", "anyOf"] {
        let schema =
            |kind: &str| format!("'{keyword}':[{{'properties':{{'a':{{'type':'{kind}'}}}}}},{{'required':['b']}}]");
        let reader = "'properties':{'a':{'type':'integer'}}";
        assert_eq!(compare(reader, &schema("string"), Policy::Lenient).0, ["TYPE_CHANGED"]);
        assert_eq!(compare(reader, &schema("integer"), Policy::Lenient).0, [""; 0]);
    }
}

#[test]
fn a_schema_whose_dynamic_reference_has_several_targets_cannot_change() {
    let schema = |extension: &str| {
        let tree = "{'$id':'tree','$dynamicAnchor':'node','items':{'$dynamicRef':'#node'}}";
        format!("'$ref':'tree','$defs':{{'tree':{tree},'node':{{{extension}}}}}")
    };
    let (short, long) =
        (schema("'$dynamicAnchor':'node','maxItems':1"), schema("'$dynamicAnchor':'node','maxItems':2"));
    assert_eq!(kinds(&short, &long), ["CHANGE_NOT_COMPARABLE"]);
    assert_eq!(kinds(&short, &short), [""; 0]);
    assert_eq!(kinds(&schema("'maxItems':1"), &schema("'maxItems':2")), [""; 0]);
}

/// Definitions that each refer to the next with `link`. The last one is `last`.
fn chain(length: usize, link: &str, last: &str) -> String {
    let definition =
        |it: usize| format!("'{it}':{},", link.replace("NEXT", &format!("{{'$ref':'#/$defs/{}'}}", it + 1)));
    format!("'$defs':{{{}'{length}':{last}}}", (0..length).map(definition).collect::<String>())
}

#[test]
fn parts_that_did_not_change_cost_nothing() {
    let steps = |size: usize| {
        let schema = |kind: &str| {
            let link =
                "{'type':'object','properties':{'next':{'oneOf':[{'type':'null'},NEXT]},'first':{'$ref':'#/$defs/0'}}}";
            let wide: String = (0..size).map(|it| format!("'p{it}':{{'$ref':'#/$defs/{it}'}},")).collect();
            let definitions = chain(size, link, "{'type':'string'}");
            format!("{definitions},'properties':{{{wide}'id':{{'type':'{kind}'}}}},'additionalProperties':false")
        };
        assert_eq!(kinds(&schema("integer"), &schema("number")), ["TYPE_NARROWED"]);
        let (found, steps) = compare(&schema("number"), &schema("integer"), Policy::Strict);
        assert_eq!(found, [""; 0]);
        steps
    };
    assert_eq!(steps(50), steps(500));
}

#[test]
fn a_large_union_costs_a_few_steps_for_each_alternative() {
    let schema = |count: usize, id: &str| {
        let properties = |it: usize| format!("{{'kind':{{'const':{it}}},'id':{{'type':'{id}'}}}}");
        let event = |it: usize| format!("{{'type':'object','properties':{},'required':['kind']}}", properties(it));
        format!("'oneOf':[{}]", (0..count).map(event).collect::<Vec<_>>().join(","))
    };
    for (id, steps_max) in [("integer", 5), ("number", 100)] {
        let (found, steps) = compare(&schema(501, id), &schema(500, "integer"), Policy::Strict);
        assert!(found.is_empty() && steps < 500 * steps_max, "{found:?} after {steps} steps");
    }
}

#[test]
fn a_change_at_the_end_of_a_long_chain_is_found_or_refused() {
    let test = || {
        let verdict = |link: &str, read: &str, written: &str| {
            let schema =
                |kind: &str| format!("'$ref':'#/$defs/0',{}", chain(500, link, &format!("{{'type':'{kind}'}}")));
            kinds(&schema(read), &schema(written))
        };
        let nullable = "{'type':'object','properties':{'next':{'oneOf':[{'type':'null'},NEXT]}}}";
        for link in ["NEXT", "{'items':NEXT}", nullable] {
            assert_eq!(verdict(link, "number", "integer"), [""; 0], "{link}");
            assert_eq!(verdict(link, "integer", "number"), ["TYPE_NARROWED"], "{link}");
        }

        // These nest, and reach the limit.
        for link in ["{'not':NEXT}", "{'additionalProperties':NEXT}", "{'if':{'minimum':1},'then':{'contains':NEXT}}"] {
            assert_eq!(verdict(link, "number", "integer"), ["SCHEMA_TOO_COMPLEX"], "{link}");
        }
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(test).unwrap().join().unwrap();
}
