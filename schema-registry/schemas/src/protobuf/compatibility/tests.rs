//! Extensions, required enums, and the cost of a comparison.

use super::*;
use crate::{Format, Schema, Strictness};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::DescriptorPool;

/// The kinds of the incompatibilities, and the steps that it took.
fn compare(reader: &str, writer: &str) -> (String, usize) {
    let [reader, writer] = [reader, writer].map(|text| {
        let serialized = Schema::parse(Format::Protobuf, text, &[], Strictness::Stored).unwrap().serialized().unwrap();
        let mut pool = DescriptorPool::new();
        pool.decode_file_descriptor_proto(&BASE64_STANDARD.decode(serialized).unwrap()[..]).unwrap();
        pool.files().next().unwrap()
    });
    let comparison = run(&reader, &writer);
    (comparison.found.iter().map(|it| it.kind).collect(), comparison.steps)
}

#[test]
fn an_extension_is_compared_as_a_field() {
    let extension = |kind: &str| format!("message M {{ extensions 1 to 9; }} extend M {{ optional {kind} a = 1; }}");
    let field = |kind: &str| format!("message M {{ optional {kind} a = 1; }}");
    for (read, expected) in [("int64", ""), ("string", "FIELD_SCALAR_KIND_CHANGED")] {
        assert_eq!(compare(&extension(read), &extension("int32")).0, expected);
        assert_eq!(compare(&extension(read), &field("int32")).0, expected);
        assert_eq!(compare(&field(read), &extension("int32")).0, expected);
    }
}

#[test]
fn the_enum_of_a_required_field_keeps_its_values() {
    let schema = |label: &str, values: &str| format!("enum E {{ A = 0; {values} }} message M {{ {label} E e = 1; }}");
    assert_eq!(compare(&schema("required", ""), &schema("required", "B = 1;")).0, "ENUM_CONST_REMOVED");
    assert_eq!(compare(&schema("required", ""), "message M { required int32 e = 1; }").0, "ENUM_CONST_REMOVED");
    assert_eq!(compare(&schema("required", "B = 1;"), &schema("required", "")).0, "");
    assert_eq!(compare(&schema("optional", ""), &schema("optional", "B = 1;")).0, "");
}

#[test]
fn messages_that_did_not_change_cost_nothing() {
    let schema = |count: usize, last: &str| {
        let link = |it: usize| format!("message M{it} {{ optional M{} next = 1; optional string text = 2; }}", it - 1);
        (1..count).map(link).collect::<String>() + &format!("message M0 {{ optional {last} a = 1; }}")
    };
    for count in [50, 500] {
        assert_eq!(compare(&schema(count, "int64"), &schema(count, "int32")), (String::new(), 0));
        assert_eq!(compare(&schema(count, "bytes"), &schema(count, "int32")).0, "FIELD_SCALAR_KIND_CHANGED");
    }
}
