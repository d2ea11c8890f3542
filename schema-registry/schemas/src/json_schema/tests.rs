//! JSON Schema through the crate's interface. Schemas are written with single quotes.

use crate::limits::STACK_BYTES;
use crate::{Dependency, Format, Policy, Schema, Strictness, Style};

fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn try_parse(text: &str) -> Result<Schema, String> {
    Schema::parse(Format::Json, &json(text), &[], Strictness::New).map_err(|error| error.0)
}

fn parse(text: &str) -> Schema {
    try_parse(text).unwrap()
}

fn kinds(reader: &str, writer: &str, policy: Policy) -> Vec<&'static str> {
    parse(reader).incompatibilities(&parse(writer), policy).iter().map(|it| it.kind).collect()
}

fn encode(schema: &Schema, document: &str) -> Result<Vec<u8>, String> {
    schema.encode(&json(document), None).map_err(|error| error.0)
}

fn on_a_default_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(test).unwrap().join().unwrap();
}

/// Each case is a narrow schema, a wider one, and why the narrow one cannot read the wider one's data.
const RELAXATIONS: &[(&str, &str, &str)] = &[
    ("{'type':'integer'}", "{'type':'number'}", "TYPE_NARROWED"),
    ("{'type':'string'}", "{}", "TYPE_CHANGED"),
    ("false", "{'type':'null'}", "TYPE_CHANGED"),
    ("{'type':'string'}", "{'type':['null','string']}", "TYPE_CHANGED"),
    ("{'type':['null','string']}", "{'type':['null','string','array']}", "SUM_TYPE_NARROWED"),
    ("{'type':['null','string'],'maxLength':1}", "{'type':['null','string']}", "MAX_LENGTH_ADDED"),
    (
        "{'oneOf':[{'type':'null'},{'type':'string'}]}",
        "{'anyOf':[{'type':'null'},{'type':'string'}]}",
        "COMBINED_TYPE_CHANGED",
    ),
    ("{'allOf':[{'type':'string'},{'minLength':1}]}", "{'type':'string'}", "MIN_LENGTH_ADDED"),
    ("{'enum':['a']}", "{'enum':['b','a']}", "ENUM_ARRAY_NARROWED"),
    ("{'const':{'a':1,'b':2}}", "{'enum':[{'b':2,'a':1},3]}", "ENUM_ARRAY_NARROWED"),
    ("{'maxLength':1}", "{'maxLength':2}", "MAX_LENGTH_DECREASED"),
    ("{'pattern':'^(?=a)'}", "{'title':'any'}", "PATTERN_ADDED"),
    ("{'minimum':2}", "{'minimum':1.5}", "MINIMUM_INCREASED"),
    ("{'multipleOf':0.3}", "{'multipleOf':0.1}", "MULTIPLE_OF_EXPANDED"),
    ("{'not':{'type':'number'}}", "{'not':{'type':'integer'}}", "NOT_TYPE_EXTENDED"),
    ("{'uniqueItems':true}", "{'uniqueItems':false}", "UNIQUE_ITEMS_ADDED"),
    ("{'items':{'type':'integer'}}", "{'items':{'type':'number'}}", "TYPE_NARROWED"),
    ("{'items':[{},{'type':'string'}]}", "{'items':[{}]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"),
    (
        "{'items':[{}],'additionalItems':false}",
        "{'items':[{},{}],'additionalItems':false}",
        "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    ),
    ("{'properties':{'a':{'type':'string'}}}", "{'properties':{}}", "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
    (
        "{'additionalProperties':false}",
        "{'additionalProperties':false,'properties':{'a':{}}}",
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    ),
    ("{'additionalProperties':false}", "{'additionalProperties':true}", "ADDITIONAL_PROPERTIES_REMOVED"),
    ("{'additionalProperties':{'type':'null'}}", "{'title':'open'}", "ADDITIONAL_PROPERTIES_NARROWED"),
    (
        "{'patternProperties':{'^a':{'type':'number'}},'properties':{'ab':{'type':'integer'}}}",
        "{'patternProperties':{'^a':{'type':'number'}}}",
        "TYPE_NARROWED",
    ),
    ("{'properties':{'a':{}},'required':['a']}", "{'properties':{'a':{}}}", "REQUIRED_ATTRIBUTE_ADDED"),
    ("{'dependencies':{'a':['b','c']}}", "{'dependencies':{'a':['b']}}", "DEPENDENCY_ARRAY_EXTENDED"),
    ("{'dependencies':{'a':{'required':['b']}}}", "{'title':'free'}", "DEPENDENCY_SCHEMA_ADDED"),
    (
        "{'properties':{'n':{'type':'integer'},'next':{'$ref':'#'}}}",
        "{'properties':{'n':{'type':'number'},'next':{'$ref':'#'}}}",
        "TYPE_NARROWED",
    ),
];

#[test]
fn a_constraint_can_be_relaxed_but_not_tightened() {
    for &(narrow, wide, kind) in RELAXATIONS {
        assert_eq!(kinds(wide, narrow, Policy::Strict), [""; 0], "{wide} reads {narrow}");
        assert_eq!(kinds(narrow, wide, Policy::Strict), [kind], "{narrow} reads {wide}");
        for schema in [narrow, wide] {
            assert_eq!(kinds(schema, schema, Policy::Strict), [""; 0], "{schema} reads itself");
        }
    }
}

#[test]
fn the_lenient_policy_allows_optional_properties_only() {
    let (empty, optional) = ("{'type':'object'}", "{'type':'object','properties':{'age':{'type':'integer'}}}");
    let required = "{'type':'object','properties':{'age':{'type':'integer'}},'required':['age']}";
    assert_eq!(kinds(optional, empty, Policy::Lenient), [""; 0]);
    assert_eq!(kinds(required, empty, Policy::Lenient).len(), 1);
    assert_eq!(kinds(&required.replace("'integer'", "'integer','default':0"), empty, Policy::Lenient), [""; 0]);

    let message = parse(optional).incompatibilities(&parse(empty), Policy::Strict)[0].to_string();
    assert!(message.contains("\"age\"") && message.contains("LENIENT"), "{message}");
}

#[test]
fn a_change_inside_an_alternative_names_its_property() {
    let nullable = |kind: &str| {
        parse(&format!("{{'oneOf':[{{'type':'null'}},{{'type':'object','properties':{{'id':{{'type':'{kind}'}}}}}}]}}"))
    };
    let found = nullable("string").incompatibilities(&nullable("integer"), Policy::Strict);
    assert_eq!((found.len(), found[0].path.as_str()), (1, "#/properties/id"));
}

#[test]
fn drafts_are_compared_by_meaning() {
    let old = "{'$schema':'http://json-schema.org/draft-04/schema#','maximum':5,'exclusiveMaximum':true,'items':[{'type':'null'}],'additionalItems':false}";
    let new = "{'$schema':'https://json-schema.org/draft/2020-12/schema','exclusiveMaximum':5,'prefixItems':[{'type':'null'}],'items':false}";
    assert_eq!((kinds(old, new, Policy::Strict), kinds(new, old, Policy::Strict)), (vec![], vec![]));
}

#[test]
fn the_canonical_form_keeps_the_order_and_the_normalized_one_sorts() {
    let schema = parse("{ 'type': 'object', 'title': 'Order' }");
    assert_eq!(schema.canonical(), json("{'type':'object','title':'Order'}"));
    assert_eq!(schema.normalized(), json("{'title':'Order','type':'object'}"));
    assert_eq!(schema.record_names(), ["Order"]);
}

#[test]
fn only_a_new_schema_must_match_its_metaschema() {
    let invalid = "{'properties':{'a':{'type':'text'}}}";
    assert!(try_parse(invalid).unwrap_err().contains("/properties/a/type"));
    assert!(Schema::parse(Format::Json, &json(invalid), &[], Strictness::Stored).is_ok());
    assert!(try_parse("[]").is_err() && try_parse("{'properties':{'a':1}}").is_err());
}

#[test]
fn a_ref_resolves_only_to_a_registered_reference() {
    let manifest = concat!("file://", env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    for url in [manifest, "http://127.0.0.1:1/a.json", "customer.json"] {
        assert!(try_parse(&format!("{{'$ref':'{url}'}}")).unwrap_err().contains("`references`"));
    }
    assert!(try_parse("{'$ref':'#/definitions/missing'}").unwrap_err().contains("points at no schema"));

    let customer =
        json("{'definitions':{'a b':{'type':'integer'}},'properties':{'id':{'$ref':'#/definitions/a%20b'}}}");
    let dependencies = [Dependency { name: "http://example.com/customer.json", text: &customer }];
    let order = json("{'properties':{'customer':{'$ref':'customer.json'}}}");
    let order = Schema::parse(Format::Json, &order, &dependencies, Strictness::New).unwrap();
    assert!(encode(&order, "{'customer':{'id':1}}").is_ok());
    assert!(encode(&order, "{'customer':{'id':'x'}}").unwrap_err().contains("/customer/id"));
}

#[test]
fn a_document_round_trips_with_its_digits() {
    let schema =
        parse("{'properties':{'code':{'pattern':'^[A-Z]+$'},'other':{'pattern':'(?=x)'}},'required':['code']}");
    let payload = encode(&schema, "{ 'z': 9007199254740993, 'code': 'AB', 'other': 'y' }").unwrap();
    assert_eq!(
        schema.decode(&payload, Style::Readable).unwrap(),
        json("{'z':9007199254740993,'code':'AB','other':'y'}")
    );
    assert!(encode(&schema, "{'code':'ab'}").unwrap_err().contains("/code"));
    assert!(encode(&schema, "{}").unwrap_err().contains("code"));
    assert!(schema.decode(b"{} x", Style::Readable).is_err());
}

#[test]
fn a_long_chain_of_references_does_not_overflow_the_stack() {
    on_a_default_stack(|| {
        for link in
            ["{'$ref':'NEXT'}", "{'items':{'$ref':'NEXT'}}", "{'anyOf':[{'type':'null'},{'not':{'$ref':'NEXT'}}]}"]
        {
            let definition =
                |index: usize| format!("'{index}':{}", link.replace("NEXT", &format!("#/$defs/{}", index + 1)));
            let definitions: Vec<String> = (0..500).map(definition).collect();
            let schema =
                parse(&format!("{{'$ref':'#/$defs/0','$defs':{{{},'500':{{'type':'null'}}}}}}", definitions.join(",")));
            let nested = "[".repeat(100) + &"]".repeat(100);
            assert!(encode(&schema, &nested).unwrap_err().contains("too deeply nested"));
            assert_eq!(schema.incompatibilities(&schema, Policy::Strict), []);
        }
    });
}

#[test]
fn the_deepest_accepted_input_fits_the_stack() {
    on_a_default_stack(|| {
        let schema = parse(&("{'items':".repeat(99) + "{'type':'array'}" + &"}".repeat(99)));
        assert_eq!(schema.incompatibilities(&schema, Policy::Strict), []);
        assert!(encode(&schema, &("[".repeat(64) + &"]".repeat(64))).is_ok());
    });
}

#[test]
fn exponential_validation_is_refused() {
    let schema = parse("{'allOf':[{'items':{'$ref':'#'}},{'items':{'$ref':'#'}},{'items':{'$ref':'#'}}]}");
    assert!(encode(&schema, &("[".repeat(20) + &"]".repeat(20))).unwrap_err().contains("too costly"));
}

#[test]
fn the_lenient_policy_allows_closing_an_object() {
    let (integers, strings) =
        ("{'additionalProperties':{'type':'integer'}}", "{'additionalProperties':{'type':'string'}}");
    for reader in ["{'additionalProperties':false}", integers] {
        assert_eq!(kinds(reader, "{'type':'object'}", Policy::Lenient), [""; 0]);
    }
    assert_eq!(kinds(integers, strings, Policy::Lenient), ["ADDITIONAL_PROPERTIES_NARROWED"]);
}

#[test]
fn the_keywords_of_newer_drafts_count_only_in_those_drafts() {
    let modern = |body: &str| format!("{{'$schema':'https://json-schema.org/draft/2020-12/schema',{body}}}");
    for (narrow, wide, kind) in [
        ("'unevaluatedProperties':false", "'title':'open'", "ADDITIONAL_PROPERTIES_REMOVED"),
        (
            "'unevaluatedProperties':false",
            "'unevaluatedProperties':false,'properties':{'a':{'type':'null'}}",
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        ),
        ("'unevaluatedItems':false", "'title':'open'", "ADDITIONAL_ITEMS_REMOVED"),
        ("'contains':{},'maxContains':1", "'contains':{},'maxContains':2", "MAX_CONTAINS_DECREASED"),
    ] {
        assert_eq!(kinds(&modern(narrow), &modern(wide), Policy::Strict), [kind]);
        assert_eq!(kinds(&modern(wide), &modern(narrow), Policy::Strict), [""; 0]);
    }
    assert!(encode(&parse("{'unevaluatedProperties':false}"), "{'a':1}").is_ok());
}

#[test]
fn a_type_can_be_spelled_out_and_connect_can_change_that_of_bytes() {
    assert_eq!(kinds("{'type':'object','properties':{}}", "{'properties':{}}", Policy::Strict), [""; 0]);
    let bytes = |kind: &str| format!("{{'type':'{kind}','connect.type':'bytes'}}");
    assert_eq!(kinds(&bytes("number"), &bytes("string"), Policy::Strict), [""; 0]);
}

#[test]
fn numbers_are_printed_as_java_prints_them() {
    let canonical =
        parse("{'examples':[10,-0,1.50,-0.0,1e3,1.5e+308,12.5e1,-1e-7,0.000001,0.00000010,25e-3]}").canonical();
    assert_eq!(canonical, json("{'examples':[10,0,1.50,0.0,1E+3,1.5E+308,125,-1E-7,0.000001,1.0E-7,0.025]}"));
    assert_eq!(parse(&canonical).canonical(), canonical);
}

#[test]
fn a_pointer_in_a_bundle_starts_at_its_own_resource() {
    let schema = parse(
        "{'items':{'$ref':'part.json'},'definitions':{'id':{'type':'string'},'other':{'type':'null'},'part':{'$id':'part.json',
        'definitions':{'id':{'type':'integer'}},'properties':{'a':{'$ref':'#/definitions/id'},'b':{'$ref':'#/definitions/other'}}}}}",
    );
    assert!(encode(&schema, "[{'a':1,'b':null}]").is_ok());
    assert!(encode(&schema, "[{'a':'x'}]").is_err());
}

#[test]
fn patterns_are_enforced_unless_they_are_too_long() {
    let schema = parse(r"{'pattern':'^\\w{3,40}$'}");
    assert!(encode(&schema, "'a_1'").is_ok() && encode(&schema, "'a b'").is_err());
    assert!(encode(&parse(&format!("{{'pattern':'{}'}}", "a".repeat(2001))), "'b'").is_ok());
}

#[test]
fn a_large_subschema_is_charged_on_every_visit() {
    let numbers: Vec<usize> = (0..1000).collect();
    let large = format!("'definitions':{{'large':{{'enum':{numbers:?},'pattern':'{}'}}}}", "x".repeat(500_000));
    let properties = |body: &str| {
        (0..1000).map(|it| format!("'{it}':{}", body.replace('N', &it.to_string()))).collect::<Vec<_>>().join(",")
    };
    let reader = format!("{{{large},'properties':{{{}}}}}", properties("{'$ref':'#/definitions/large'}"));
    let writer = format!("{{'properties':{{{}}}}}", properties("{'const':N}"));
    assert_eq!(kinds(&reader, &writer, Policy::Strict), ["SCHEMA_TOO_COMPLEX"]);

    let schema = parse(&format!("{{'allOf':[{}]}}", ["{'minLength':1}"; 1000].join(",")));
    assert!(encode(&schema, &format!("'{}'", "x".repeat(500_000))).unwrap_err().contains("too costly"));
}

#[test]
fn a_schema_reads_itself_through_negation_false_and_nested_unions() {
    for schema in [
        "{'items':{'not':{'$ref':'#'}}}",
        "{'allOf':[false,{'type':'null'}]}",
        "{'oneOf':[{'type':'null'},{'anyOf':[{'type':'string'},{'type':'array'}]}]}",
    ] {
        assert_eq!(kinds(schema, schema, Policy::Strict), [""; 0], "{schema}");
    }
}
