//! Avro through the crate's interface. The comparison with Java itself is testing/clients/test_registry_avro_oracle.py.

use crate::{Dependency, Format, ParseError, Policy, Schema, Strictness, Style};

/// Tests write JSON with single quotes.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn try_parse(text: &str, strictness: Strictness) -> Result<Schema, ParseError> {
    Schema::parse(Format::Avro, &json(text), &[], strictness)
}

fn parse(text: &str) -> Schema {
    try_parse(text, Strictness::New).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

fn problems(reader: &str, writer: &str) -> Vec<String> {
    parse(reader).incompatibilities(&parse(writer), Policy::Strict).iter().map(ToString::to_string).collect()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl ToString>, expected: &str) {
    let message = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(message.contains(expected), "{message}");
}

#[test]
fn the_printed_form_is_javas() {
    let schema = parse(
        "/* first */ {'z':1e7,'a':'\\u001f//','aliases':['n.Y','m.X'],'name':'n.R','type':'error', // second\n'fields':[
            {'type':{'type':'double'},'default':'NaN','name':'d','order':'IGNORE'},{'name':'r','type':['null','n.R']}]}",
    );
    let start = "{'type':'error','name':'R','namespace':'n','fields':[{'name':'d','type':'double','default':'NaN','order':'ignore'},\
                 {'name':'r','type':['null','R']}]";
    assert_eq!(schema.canonical(), json(&format!("{start},'z':1.0E7,'a':'\\u001F//','aliases':['Y','m.X']}}")));
    let start = start.replace("'error'", "'record'");
    assert_eq!(schema.normalized(), json(&format!("{start},'a':'\\u001F//','z':1.0E7,'aliases':['Y','m.X']}}")));
    assert_eq!(schema.record_names(), ["n.R"]);
}

#[test]
fn a_referenced_type_is_used_but_printed_by_name() {
    let dependency = Dependency { name: "n.F", text: &json("{'type':'fixed','name':'n.F','size':1}") };
    let schema = Schema::parse(Format::Avro, &json("['null', 'n.F']"), &[dependency], Strictness::New).unwrap();
    assert_eq!(schema.canonical(), json("['null','n.F']"));
    assert_eq!(schema.decode(b"\x02a", Style::Standard), Ok(json("{'n.F':'a'}")));
}

#[test]
fn invalid_schemas_are_explained() {
    let fixed = |size| format!("{{'type':'array','items':{{'type':'fixed','name':'F','size':{size}}}}}");
    let twice =
        |size| record("R", &format!("{{'name':'a','type':{}}},{{'name':'b','type':{}}}", fixed(1), fixed(size)));
    parse(&twice(1));
    assert_fails(try_parse(&twice(2), Strictness::Stored), "F has two different definitions");
    assert_fails(try_parse("['null','X']", Strictness::Stored), "X is not defined");
    assert_fails(
        try_parse(&record("R", "{'name':'a','type':['R','R']}"), Strictness::Stored),
        "R.a: a union has the type R twice",
    );
}

#[test]
fn names_and_defaults_are_checked_only_in_a_new_schema() {
    for (field, expected) in [
        ("{'name':'a','type':'int','default':2147483648}", "R.a: the default is not a valid int"),
        ("{'name':'a','type':'R','default':{}}", "contains itself"),
        ("{'name':'a-b','type':'int'}", "is invalid"),
    ] {
        assert_fails(try_parse(&record("R", field), Strictness::New), expected);
        try_parse(&record("R", field), Strictness::Stored).unwrap();
    }
}

#[test]
fn an_incompatibility_names_the_field_and_the_remedy() {
    let optional = |fields| record("R", &format!("{{'name':'o','type':['null',{}]}}", record("I", fields)));
    let found = problems(&optional("{'name':'x','type':'int'}"), &optional(""));
    assert!(found[0].starts_with("MISSING_UNION_BRANCH at /fields/0/type: field R.o: "), "{found:?}");
    assert!(
        found[1].starts_with("READER_FIELD_MISSING_DEFAULT_VALUE at /fields/0/type/1/fields/0: field I.x: "),
        "{found:?}"
    );
    assert!(found[1].contains("give the field a default"));

    let renamed = optional("{'name':'y','aliases':['x'],'type':'long'}");
    assert!(problems(&renamed, &optional("{'name':'x','type':'int'}")).is_empty());
    assert!(
        problems(&renamed, &optional("{'name':'x','type':'int'},{'name':'y','type':'int'}"))[0]
            .starts_with("AMBIGUOUS")
    );
}

#[test]
fn long_chains_and_wide_unions_stay_within_the_limits() {
    let link = |index: usize| record(&format!("T{index}"), &format!("{{'name':'f','type':'T{}'}}", index - 1));
    let mut types: Vec<String> = std::iter::once(record("T0", "")).chain((1..3000).map(link)).collect();
    let chain = format!("[{}]", types.join(","));
    assert!(problems(&chain, &chain).is_empty());

    let text = json(&chain);
    let last =
        Schema::parse(Format::Avro, "\"T2999\"", &[Dependency { name: "T", text: &text }], Strictness::New).unwrap();
    assert_eq!(last.incompatibilities(&last, Policy::Strict), []);
    assert_fails(last.decode(b"", Style::Readable), "nests deeper");

    types.reverse();
    assert_fails(try_parse(&format!("[{}]", types.join(",")), Strictness::New), "nests deeper");
}

#[test]
fn malformed_payloads_are_refused() {
    let nulls = parse("{'type':'array','items':'null'}");
    assert_fails(nulls.decode(b"\xfe\xff\xff\xff\x7f\0", Style::Readable), "exceeds");
    assert_fails(nulls.decode(b"\0\0", Style::Readable), "1 byte follows");
    assert_eq!(nulls.decode(b"\x03\0\x02\0", Style::Readable).as_deref(), Ok("[null,null,null]"));
    assert_fails(
        parse(&record("R", "{'name':'s','type':'string'}")).decode(b"\x04a", Style::Readable),
        "field s: the payload ends",
    );
}

#[test]
fn logical_types_are_readable() {
    let decimal = "'bytes','logicalType':'decimal','precision':60,'scale':2";
    let cases: [(&str, &[u8], &str); 8] = [
        (decimal, b"\x02\x80", "-1.28"),
        (decimal, b"\x04\0\x80", "1.28"),
        (decimal, b"\x22\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", "3402823669209384634633746074317682114.56"),
        ("'int','logicalType':'date'", b"\x90\xac\x01", "'2000-02-29'"),
        ("'int','logicalType':'time-millis'", b"\x02", "'00:00:00.001'"),
        ("'long','logicalType':'timestamp-micros'", b"\x01", "'1969-12-31T23:59:59.999999Z'"),
        ("'fixed','name':'U','size':16,'logicalType':'uuid'", &[0xab; 16], "'abababab-abab-abab-abab-abababababab'"),
        (
            "'fixed','name':'D','size':12,'logicalType':'duration'",
            b"\x01\0\0\0\x02\0\0\0\0\x01\0\0",
            "{'months':1,'days':2,'milliseconds':256}",
        ),
    ];
    for (members, payload, readable) in cases {
        let schema = parse(&record("R", &format!("{{'name':'v','type':{{'type':{members}}}}}")));
        let readable = json(&format!("{{'v':{readable}}}"));
        assert_eq!(schema.decode(payload, Style::Readable).as_ref(), Ok(&readable));
        assert_eq!(schema.encode(&readable, None).as_deref(), Ok(payload));
    }
    for refused in ["1.234", "1e58", "\"12.50\""] {
        assert_fails(
            parse(&format!("{{'type':{decimal}}}")).encode(refused, None),
            "an unquoted number of at most 60 digits",
        );
    }
    let timestamp = parse("{'type':'long','logicalType':'timestamp-millis'}");
    assert_eq!(timestamp.encode("\"1970-01-01T02:00:00.001+02:00\"", None), Ok(vec![2]));
}

#[test]
fn the_encoder_fills_defaults_and_names_the_bad_field() {
    let schema = parse(&record("R", "{'name':'n','type':'int'},{'name':'next','type':['null','R'],'default':null}"));
    let encode = |text| schema.encode(&json(text), None);
    assert_eq!(encode("{'next':{'n':2},'n':1}"), Ok(vec![2, 2, 4, 0]));
    assert_fails(encode("{'n':1,'next':{'R':{'n':'x'}}}"), "field next.n: expected int, found \"x\"");
    assert_fails(encode("{'n':1,'next':{}}"), "field next.n: it is missing");
    assert_fails(encode("{'n':1,'nxt':null}"), "field nxt: R has no such field");
}

/// A seeded generator of schemas, each with one payload.
struct Generator(u64);

impl Generator {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn value(&mut self, payload: &mut Vec<u8>, depth: u64) -> String {
        use super::binary::{write_bytes, write_long};
        let number = self.next() as i64 >> (self.next() % 64);
        let logical = |base: &str, name: &str| format!("{{'type':'{base}','logicalType':'{name}'}}");
        match self.next() % if depth < 4 { 9 } else { 5 } {
            0 => {
                write_long(payload, number);
                let names = ["none", "time-micros", "timestamp-millis", "timestamp-nanos", "local-timestamp-micros"];
                logical("long", names[self.next() as usize % names.len()])
            }
            1 => {
                write_long(payload, number >> 32);
                logical("int", "date")
            }
            2 => {
                payload.extend((number as f64 / 1e9).to_le_bytes());
                "'double'".to_owned()
            }
            3 => {
                write_bytes(payload, &number.to_le_bytes());
                "'bytes'".to_owned()
            }
            4 => {
                payload.extend(number.to_be_bytes());
                format!(
                    "{{'type':'fixed','name':'F{}','size':8,'logicalType':'decimal','precision':19,'scale':{depth}}}",
                    self.next()
                )
            }
            5 => {
                payload.extend(b"\x02\x06\xc3\xa9\n");
                let values = self.value(payload, depth + 1);
                payload.push(0);
                format!("{{'type':'map','values':{values}}}")
            }
            6 => {
                payload.extend([2, 2]);
                let items = self.value(payload, depth + 1);
                payload.push(0);
                format!("['null',{{'type':'array','items':{items}}}]")
            }
            _ => {
                let fields: Vec<_> = (0..3)
                    .map(|index| format!("{{'name':'f{index}','type':{}}}", self.value(payload, depth + 1)))
                    .collect();
                record(&format!("R{}", self.next()), &fields.join(","))
            }
        }
    }
}

#[test]
fn generated_values_round_trip_in_both_styles() {
    let mut generator = Generator(0x9e37_79b9_7f4a_7c15);
    for _ in 0..1000 {
        let mut payload = Vec::new();
        let text = record("Root", &format!("{{'name':'v','type':{}}}", generator.value(&mut payload, 0)));
        let schema = parse(&text);
        assert_eq!(parse(&schema.canonical()).canonical(), schema.canonical());
        for style in [Style::Readable, Style::Standard] {
            let decoded = schema.decode(&payload, style).unwrap();
            assert_eq!(schema.encode(&decoded, None).as_ref(), Ok(&payload), "{text} {decoded}");
            assert!(schema.decode(&payload[..payload.len() - 1], style).is_err(), "{text}");
        }
    }
}

#[test]
fn bytes_at_the_top_level_have_no_length() {
    let schema = parse("'bytes'");
    assert_eq!(schema.decode(b"abc", Style::Standard).unwrap(), json("'abc'"));
    assert_eq!(schema.encode(&json("'abc'"), None).unwrap(), b"abc");
    assert_eq!(
        parse(&record("R", "{'name':'b','type':'bytes'}")).encode(&json("{'b':'abc'}"), None).unwrap(),
        b"\x06abc"
    );
}
