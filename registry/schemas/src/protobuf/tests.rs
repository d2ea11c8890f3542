//! Protobuf through the interface of the format.

use super::*;
use crate::limits::{DEPTH_MAX, STACK_BYTES};

const ORDER: &str = r#"syntax = "proto3"; package shop; // A comment {
    import "google/protobuf/timestamp.proto"; import "confluent/meta.proto"; option java_multiple_files = true;
    enum State { NEW = 0; PAID = 1; }
    message Order { reserved 20 to max; int64 order_id = 2; map<string, State> states = 1;
        message Line { string sku = 1; } optional string note = 3 [json_name = "n", (confluent.field_meta) = {
            tags: ["PII"] params: [{key: "b" value: "1"}, {key: "a" value: "é"}] }];
        oneof when { google.protobuf.Timestamp at = 4; bool never = 5; } }
    service Shop { rpc Place (stream Order) returns (Order.Line); }"#;
const LEGACY: &str = r#"message A { required bytes b = 1 [default = "\001\""]; optional group G = 2 { optional float f = 3 [default = -inf]; }
    extensions 10 to 20; } extend A { repeated int32 more = 10 [packed = true]; }"#;

fn parse(text: &str) -> Result<Schema, ParseError> {
    Schema::parse(text, &[], Strictness::New)
}

#[test]
fn text_and_descriptor_have_one_canonical_form() {
    for (text, kept) in [
        (ORDER, r#"[json_name = "n", (.confluent.field_meta) = { params: { key: "a""#),
        (LEGACY, "optional group G = 2 {"),
    ] {
        let schema = parse(text).unwrap();
        assert!(schema.canonical().contains(kept), "{}", schema.canonical());
        assert_eq!(parse(&schema.canonical()).unwrap().canonical(), schema.canonical());
        assert_eq!(parse(&schema.serialized()).unwrap().canonical(), schema.canonical());
        assert_eq!(parse(&schema.normalized()).unwrap().normalized(), schema.normalized());
    }
    assert_eq!(parse(ORDER).unwrap().record_names(), ["shop.Order", "shop.Order.Line"]);
}

#[test]
fn required_fields_and_the_package_cannot_change() {
    let kinds = |reader: &str, writer: &str| {
        parse(reader).unwrap().incompatibilities(&parse(writer).unwrap()).iter().map(|it| it.kind).collect::<String>()
    };
    let (empty, required) = ("message M {}", "message M { required bool a = 1; }");
    assert_eq!(kinds(required, empty), "REQUIRED_FIELD_ADDED");
    assert_eq!(kinds(empty, required), "REQUIRED_FIELD_REMOVED");
    assert_eq!(kinds("package p; message M {}", empty), "PACKAGE_CHANGED");
}

#[test]
fn a_reference_can_be_a_descriptor() {
    let text = parse(ORDER).unwrap().serialized();
    let dependencies = [Dependency { name: "order.proto", text: &text }];
    let schema =
        Schema::parse("import 'order.proto'; message M { optional shop.Order o = 1; }", &dependencies, Strictness::New);
    assert_eq!(schema.unwrap().decode(&[0, 10, 2, 16, 7], Style::Standard).unwrap(), r#"{"o":{"orderId":"7"}}"#);
}

#[test]
fn errors_say_what_and_where() {
    for (text, expected) in [
        ("// x\nedition = \"2023\";", "line 2, column 1: Protobuf editions"),
        ("message A {\n optional B b = 1; }", "line 2, column 11"),
        ("message A {\n ? }", "line 2, column 2"),
        ("import 'Cargo.toml';", "add a reference"),
        ("message A { option map_entry = true; }", "map entry"),
        (&format!("package {};", "p".repeat(2000)), "longer than"),
        (
            &format!(
                "import 'google/protobuf/descriptor.proto'; message R {{ optional R r = 1; }}
            extend google.protobuf.FileOptions {{ optional R o = 5000; }} option (o){} = {{}};",
                ".r".repeat(40)
            ),
            "canonical form",
        ),
        (&"{".repeat(1000), "nests deeper"),
    ] {
        let error = parse(text).unwrap_err().0;
        assert!(error.contains(expected), "{error}");
    }
    let cycle = [Dependency { name: "a", text: "import 'a';" }];
    assert!(Schema::parse("import 'a';", &cycle, Strictness::New).unwrap_err().0.contains("imports itself"));
}

#[test]
fn changes_are_judged_by_the_wire_format() {
    let schema = |body: &str| parse(&format!("syntax = 'proto3'; message M {{ {body} }}")).unwrap();
    for (writer, reader, expected) in [
        ("int32 a = 1; map<int32, M> m = 2; bool c = 3;", "optional uint64 b = 1; map<int64, M> n = 2;", ""),
        ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("bytes a = 1;", "M a = 1;", "FIELD_KIND_CHANGED"),
        ("message N {}", "", "MESSAGE_REMOVED"),
        ("oneof o { bool a = 1; bool b = 2; }", "oneof o { bool a = 1; }", "ONEOF_FIELD_REMOVED"),
        ("bool a = 1; bool b = 2;", "oneof o { bool a = 1; bool b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        ("oneof o { bool a = 1; } bool b = 2;", "oneof o { bool a = 1; bool b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF"),
    ] {
        assert_eq!(
            schema(reader).incompatibilities(&schema(writer)).iter().map(|it| it.kind).collect::<String>(),
            expected
        );
    }
}

#[test]
fn payloads_round_trip() {
    let schema = parse(ORDER).unwrap();
    let readable = r#"{"order_id":7,"states":{"a":"NEW","b":"PAID"},"at":"2020-01-02T03:04:05Z"}"#;
    let payload = schema.encode(readable, None).unwrap();
    assert_eq!(schema.decode(&payload, Style::Readable).unwrap(), readable);
    assert_eq!(
        schema.decode(&payload, Style::Standard).unwrap(),
        readable.replace(r#"order_id":7"#, r#"orderId":"7""#)
    );
    let line = schema.encode(r#"{"sku":"x"}"#, Some("Line")).unwrap();
    assert_eq!(line, [4, 0, 0, 10, 1, b'x']);
    assert_eq!(schema.decode(&line, Style::Standard).unwrap(), r#"{"sku":"x"}"#);
    assert!(schema.decode(&[2, 2], Style::Standard).is_err());
    assert!(schema.encode(r#"{"never":3}"#, None).unwrap_err().0.contains("'never'"));
}

#[test]
fn raw_decoding_guesses_text_and_messages() {
    assert_eq!(decode_raw(b"\x08\x01\x08\x02\x12\x04\x0a\x02hi").unwrap(), r#"{"1":[1,2],"2":{"1":"hi"}}"#);
    assert!(decode_raw(b"\x08\x01\x12\x05x").is_err());
}

#[test]
fn the_deepest_input_fits_the_stack() {
    let nest = |open: &str, inner: &str, depth: usize| open.repeat(depth) + inner + &"}".repeat(depth);
    let run = move || {
        let option = format!(
            "import 'google/protobuf/descriptor.proto'; message R {{ optional R r = 1; }}
             extend google.protobuf.FileOptions {{ optional R o = 5000; }} option (o) = {};",
            nest("{ r ", "{}", parse::NESTING_MAX - 1)
        );
        let schema = parse(&(option + &nest("message M {", "", 31))).unwrap();
        assert_eq!(parse(&schema.serialized()).unwrap().canonical(), schema.canonical());
        let json = nest("{\"r\":", "{}", DEPTH_MAX - 1);
        let payload = schema.encode(&json, None).unwrap();
        assert_eq!(schema.decode(&payload, Style::Readable).unwrap(), json);
        assert!(decode_raw(&payload[1..]).is_ok());
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).unwrap().join().unwrap();
}
