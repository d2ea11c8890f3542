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
        (
            "import 'google/protobuf/descriptor.proto'; message O { optional group G = 1 { optional bool b = 1; } }
             extend google.protobuf.FileOptions { optional O o = 5000; } option (o) = { G { b: true } };",
            "option (.o) = { G: { b: true } };",
        ),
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
fn a_custom_option_can_be_infinite_or_nan() {
    let text = |name: &str, value: &str| {
        format!(
            "import 'google/protobuf/descriptor.proto'; enum E {{ inf = 0; }} message R {{ optional float low = 1; }}
             extend google.protobuf.FieldOptions {{
                 optional double d = 5000; optional R r = 5001; optional E e = 5002; optional int32 i = 5003; }}
             message M {{ optional double x = 1 [{name} = {value}, default = -inf]; }}"
        )
    };
    for (name, value, printed) in [
        ("(d)", "inf", "(.d) = inf"),
        ("(d)", "-inf", "(.d) = -inf"),
        ("(d)", "nan", "(.d) = nan"),
        ("(d)", "- /* é */ nan", "(.d) = nan"),
        ("(r).low", "-inf", "(.r) = { low: -inf }"),
        ("(e)", "inf", "(.e) = inf"),
    ] {
        let schema = parse(&text(name, value)).unwrap();
        assert!(schema.canonical().contains(printed), "{}", schema.canonical());
        assert_eq!(parse(&schema.serialized()).unwrap().canonical(), schema.canonical());
    }
    for (name, value) in [("(i)", "inf"), ("(i)", "-inf"), ("(e)", "-inf"), ("(d)", "-info")] {
        assert!(parse(&text(name, value)).is_err(), "{name} = {value}");
    }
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
    assert_eq!(
        schema.unwrap().decode(&[0, 10, 2, 16, 7], Style::Standard).unwrap(),
        r#"{"o":{"orderId":"7","states":{}}}"#
    );
}

#[test]
fn a_stray_bracket_in_an_option_does_not_hide_nesting() {
    let text = "message M { option (o) = { > }; ".repeat(40) + &"}".repeat(40);
    assert!(Schema::parse(&text, &[], Strictness::Stored).unwrap_err().0.contains("nests deeper"));
}

#[test]
fn errors_say_what_and_where() {
    for (text, expected) in [
        ("// x\nedition = \"2023\";", "line 2, column 1: Protobuf editions"),
        ("message A {\n optional B b = 1; }", "line 2, column 11"),
        ("message A { map<bool, A> m = 1; message N {\n optional B b = 1; } }", "line 2, column 11"),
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
        ("oneof o { bool a = 1; bool b = 2; }", "oneof renamed { bool a = 1; }", "ONEOF_FIELD_REMOVED"),
        ("oneof o { bool a = 1; bool b = 2; }", "oneof o { bool a = 1; } bool b = 2;", ""),
        ("oneof o { bool a = 1; bool b = 2; }", "", ""),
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

fn proto3(text: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {text}")).unwrap()
}

#[test]
fn a_map_can_be_spelled_as_an_entry() {
    let entry = "message MyTagsEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    let explicit = proto3(&format!("message M {{ repeated .M.MyTagsEntry my_tags = 1; {entry} }}"));
    assert_eq!(explicit.canonical(), proto3("message M { map<string, int32> my_tags = 1; }").canonical());

    // An entry counts towards the index of a nested message only where it is spelled out before it.
    let before = proto3(&format!("message M {{ repeated MyTagsEntry my_tags = 1; {entry} message N {{}} }}"));
    let implied = proto3("message M { map<string, int32> my_tags = 1; message N {} }");
    assert_eq!(before.normalized(), implied.normalized());
    for (schema, indexes) in [(&before, [4, 0, 2]), (&implied, [4, 0, 0])] {
        for text in [schema.canonical(), schema.serialized()] {
            assert_eq!(parse(&text).unwrap().encode("{}", Some("N")).unwrap(), indexes);
        }
        assert_eq!(schema.decode(&indexes, Style::Readable).unwrap(), "{}");
    }
    assert_eq!(before.decode(&[4, 0, 0], Style::Readable).unwrap(), "{}");
}

#[test]
fn options_that_other_registries_store_do_not_make_a_schema_unusable() {
    let tagged = proto3(
        "import 'confluent/type/variant.proto';
        message M { confluent.type.Variant v = 1 [(confluent.field_meta) = { rules: { expr: 'true' } }]; }",
    );
    assert!(tagged.canonical().contains("import \"confluent/meta.proto\";"));

    let undeclared = "message M { optional int32 a = 1 [(acme.unit) = 'm', deprecated = true]; }";
    assert!(parse(undeclared).is_err());
    assert!(Schema::parse(undeclared, &[], Strictness::Stored).unwrap().canonical().contains("1 [deprecated = true];"));
}

#[test]
fn a_copy_of_descriptor_proto_is_replaced() {
    let copy = "package google.protobuf; option java_package = 5; message FileDescriptorSet {}
        message FileOptions { optional int32 java_package = 1; }";
    let schema = parse(copy).unwrap();
    assert!(schema.canonical().contains("optional string java_package = 1;"));
    assert_eq!(parse(&schema.serialized()).unwrap().canonical(), schema.canonical());
}

#[test]
fn an_imported_message_can_move_to_another_package() {
    let schema = |package: &str, kind: &str| {
        let text = format!("package {package}; message Id {{ optional {kind} id = 1; }}");
        let root = format!("import 'id'; message M {{ optional {package}.Id id = 1; }}");
        Schema::parse(&root, &[Dependency { name: "id", text: &text }], Strictness::New).unwrap()
    };
    assert_eq!(schema("v2", "int64").incompatibilities(&schema("v1", "int32")), []);
    assert_eq!(schema("v2", "string").incompatibilities(&schema("v1", "int32"))[0].kind, "FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn what_would_panic_or_swamp_the_linker_is_rejected() {
    let extend = |body: &str| {
        format!("import 'google/protobuf/descriptor.proto'; extend google.protobuf.FileOptions {{ {body} }}")
    };
    let long = "n".repeat(1000);
    let fields: String = (10..2000).map(|it| format!("optional bool f{it} = {it};")).collect();
    for (text, expected) in [
        (extend("optional int32 a = 5000; optional string b = 5000;") + "option (b) = 'x';", "two extensions"),
        ("package google.protobuf; message FileOptions { optional int32 x = 1; } option x = 5;".to_owned(), "built in"),
        (format!("message M {{ reserved {}1; {fields} }}", "1,".repeat(2000)), "too many ranges"),
        (BASE64_STANDARD.encode(b"\x62\x06proto4"), "syntax is neither"),
        (BASE64_STANDARD.encode(b"\x22\x04\x0a\x02.M"), "the name \".M\" is invalid"),
        ("message M { reserved 1 to 9; optional bool a = 9; }".to_owned(), "has reserved"),
        (format!("message M {{ oneof {long}{long} {{ bool a = 1; }} }}"), "longer than"),
    ] {
        let error = parse(&text).unwrap_err().0;
        assert!(error.contains(expected), "{error}");
    }

    let list =
        format!("message L {{ repeated int32 {long} = 1; }} option (o) = {{ {long}: [{}1] }};", "1,".repeat(30_000));
    let text = extend("optional L o = 5000;") + &list;
    assert!(
        Schema::parse(&text, &[], Strictness::Stored).unwrap().canonical().len() < 2 * crate::limits::TOTAL_BYTES_MAX
    );
    assert!(parse(&text).unwrap_err().0.contains("the limit is"));
}

#[test]
fn well_known_types_have_their_own_json() {
    let imports = ["any", "duration", "field_mask", "struct", "wrappers"]
        .map(|it| format!("import 'google/protobuf/{it}.proto';"));
    let schema = proto3(&format!(
        "package google.protobuf.test; {} message M {{ Any any = 1; Struct struct = 2; Int64Value count = 3; BoolValue flag = 4;
         Duration wait = 5; FieldMask mask = 6; }}",
        imports.concat()
    ));
    for json in [
        r#"{"any":{"@type":"x/google.protobuf.test.M","count":"0"}}"#,
        r#"{"any":{"@type":"x/google.protobuf.Duration","value":"1.500s"}}"#,
        r#"{"struct":{"a":[1.5,null,"x",{"b":true}],"c":{}}}"#,
        r#"{"count":"-9007199254740993","flag":false,"wait":"-3s","mask":"a.bC,d"}"#,
    ] {
        assert_eq!(schema.decode(&schema.encode(json, None).unwrap(), Style::Standard).unwrap(), json);
    }
    let decode = |payload: &[u8]| schema.decode(payload, Style::Readable);
    assert_eq!(decode(b"\0\x0a\0").unwrap(), r#"{"any":{}}"#);
    assert_eq!(decode(b"\0\x0a\x08\x0a\x03x/Y\x12\x01z").unwrap(), r#"{"any":{"@type":"x/Y","value":"eg=="}}"#);

    let mut nested = Vec::new();
    for _ in 0..DEPTH_MAX {
        let any =
            prost_types::Any { type_url: "x/google.protobuf.test.M".to_owned(), value: std::mem::take(&mut nested) };
        prost::encoding::message::encode(1, &any, &mut nested);
    }
    assert!(decode(&[&[0], &nested[..]].concat()).unwrap_err().0.contains("nests deeper"));
}

#[test]
fn decimals_dates_and_times_are_readable() {
    let schema = proto3(
        "import 'confluent/type/decimal.proto'; import 'google/type/date.proto'; import 'google/type/timeofday.proto';
         message M { confluent.type.Decimal price = 1; repeated google.type.Date days = 2; map<string, google.type.TimeOfDay> at = 3; }",
    );
    let readable =
        r#"{"price":-1.50,"days":["2024-02-29",{"year":0,"month":2,"day":1}],"at":{"a":"23:59:01.25","b":"00:00:00"}}"#;
    let payload = schema.encode(readable, None).unwrap();
    assert_eq!(schema.decode(&payload, Style::Readable).unwrap(), readable);
    let standard = schema.decode(&payload, Style::Standard).unwrap();
    assert!(
        standard.starts_with(r#"{"price":{"value":"/2o=","precision":0,"scale":2},"days":[{"year":2024,"#),
        "{standard}"
    );
    assert_eq!(schema.decode(&schema.encode(&standard, None).unwrap(), Style::Readable).unwrap(), readable);
    assert!(schema.encode(r#"{"days":["2023-02-29"]}"#, None).unwrap_err().0.contains("'days': expected a date"));
}

#[test]
fn a_payload_cannot_take_unbounded_memory() {
    let text = format!(
        "message M {{ repeated M m = 1; optional bool b = 2; optional string s = 3 [default = '{}']; }}",
        "x".repeat(100_000)
    );
    let schema = parse(&text).unwrap();
    for (element, count) in [(b"\x0a\x02\x10\x01", 250_000), (b"\x0a\x02\x1a\x00", 2000)] {
        let error = schema.decode(&[vec![0], element.repeat(count)].concat(), Style::Readable).unwrap_err().0;
        assert!(error.contains("would take more than"), "{error}");
    }
    let defaults = [vec![0], b"\x0a\x00".repeat(400)].concat();
    assert!(schema.decode(&defaults, Style::Standard).unwrap_err().0.contains("decodes to more than"));

    let legacy = parse(LEGACY).unwrap();
    let json = r#"{"b":"AQ==","g":{"f":1.5},"[more]":[1,2]}"#;
    assert_eq!(legacy.decode(&legacy.encode(json, None).unwrap(), Style::Standard).unwrap(), json);
}

#[test]
fn a_damaged_descriptor_is_rejected_or_keeps_its_meaning() {
    let (mut seed, mut accepted, mut rejected) = (73_u64, 0, 0);
    let mut below = |limit: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % limit
    };
    let small = "syntax = 'proto3'; enum E { Z = 0; } message M { map<int32, E> m = 1; oneof o { M a = 2; } optional E e = 3; reserved 9; }";
    for text in [LEGACY, small] {
        let descriptor = BASE64_STANDARD.decode(parse(text).unwrap().serialized()).unwrap();
        for _ in 0..500 {
            let mut bytes = descriptor.clone();
            bytes[below(descriptor.len())] = below(20) as u8;
            let Ok(schema) = parse(&BASE64_STANDARD.encode(&bytes)) else {
                rejected += 1;
                continue;
            };
            accepted += 1;
            assert_eq!(schema.incompatibilities(&parse(&schema.canonical()).unwrap()), [], "{bytes:?}");
        }
    }
    assert!(accepted > 0 && rejected > 0);
}

#[test]
fn exponentially_many_public_imports_are_rejected() {
    let imports =
        |level: usize| format!("import public 'a{level}'; import public 'b{level}'; import public 'c{level}';");
    let file = |level: usize, side: char| {
        (format!("{side}{level}"), if level == 0 { String::new() } else { imports(level - 1) })
    };
    let files: Vec<_> = (0..30).flat_map(|level| ['a', 'b', 'c'].map(|side| file(level, side))).collect();
    let dependencies: Vec<_> = files.iter().map(|(name, text)| Dependency { name, text }).collect();
    assert!(Schema::parse(&imports(3), &dependencies, Strictness::New).is_ok());
    assert!(Schema::parse(&imports(29), &dependencies, Strictness::New).unwrap_err().0.contains("too complex"));
}

#[test]
fn long_text_beyond_ascii_fits_the_stack() {
    let run = || {
        let long = "語1".repeat(10_000) + &"é".repeat(20_000);
        let schema = proto3(&format!(
            "// {long}\n /* {long} */ import 'confluent/meta.proto'; option java_package = '{long}';
             option (confluent.file_meta) = {{ doc: '{long}' }};"
        ));
        assert_eq!(schema.canonical().matches(&long).count(), 2);
        assert!(parse(&long).is_err() && parse(&format!("'{long}\\")).is_err());
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).unwrap().join().unwrap();
}
