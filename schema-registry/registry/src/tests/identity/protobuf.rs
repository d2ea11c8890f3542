//! Generated Protobuf files, as the imitations in `printers` spell them.

use super::printers::{Client, print};
use super::*;

/// The file that declares the custom options.
const OPTIONS: &str = r#"syntax = "proto3"; package acme; import "google/protobuf/descriptor.proto";
    message Range { int32 min = 1; int32 max = 2; }
    extend google.protobuf.FieldOptions { string unit = 50001; Range range = 50002; }
    extend google.protobuf.OneofOptions { bool required = 50001; }"#;
/// With their numbers in a descriptor.
const SCALARS: &[(&str, u64)] = &[("double", 1), ("int64", 3), ("bool", 8), ("string", 9), ("bytes", 12)];
const CLIENTS: [Client; 6] =
    [Client::Source, Client::JavaText, Client::JavaClass, Client::Go, Client::Python, Client::JavaScript];

/// A file in the package `shop`. It also declares the enum `State`.
#[derive(Clone)]
pub(super) struct File {
    pub(super) is_proto3: bool,
    pub(super) has_options: bool,
    pub(super) messages: Vec<Message>,
}

#[derive(Clone)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) items: Vec<Item>,
}

#[derive(Clone)]
pub(super) enum Item {
    Field(Field),
    Oneof { name: String, is_required: bool, fields: Vec<Field> },
    Message(Message),
    Reserved(u64),
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u64,
    pub(super) label: Label,
    /// The keyword or the name within the package, and the type's number in a descriptor.
    pub(super) kind: (&'static str, u64),
    pub(super) is_deprecated: bool,
    pub(super) tag: Option<&'static str>,
    pub(super) unit: Option<&'static str>,
    pub(super) range: Option<(u64, u64)>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Label {
    Single,
    Repeated,
    Map,
}

#[test]
fn every_reprint_is_found_and_no_other_schema() {
    let (mut shifted, mut unshifted) = (0, 0);
    for seed in 0..24 {
        let (node, mut random) = (node(), Random(seed));
        let file = file(&mut random);
        let id = id_of(&node, "POST /subjects/s/versions", &body(&file, Client::Source));

        let is_shifted = file.messages.iter().any(counts_an_entry);
        *(if is_shifted { &mut shifted } else { &mut unshifted }) += 1;
        for client in CLIENTS {
            // Java's index of such a message names another one in the source.
            let expected = id.filter(|_| !is_shifted || client != Client::JavaClass);
            let body = body(&file, client);
            assert_eq!(id_of(&node, "POST /subjects/s", &body), expected, "seed {seed}, {client:?}: {body}");
            assert_eq!(id_of(&node, "POST /subjects/s?normalize=true", &body), id, "seed {seed}, {client:?}");
            let is_descriptor = matches!(client, Client::Python | Client::JavaScript);
            if client != Client::JavaClass && !(is_shifted && is_descriptor) {
                assert_eq!(id_of(&node, "POST /subjects/s/versions", &body), id, "seed {seed}, {client:?}");
            }
        }

        for change in 0..CHANGES {
            let (other, client) = (changed(&file, change), CLIENTS[random.below(CLIENTS.len())]);
            let line = if random.one_in(2) { "POST /subjects/s" } else { "POST /subjects/s?normalize=true" };
            assert_eq!(id_of(&node, line, &body(&other, client)), None, "seed {seed}, change {change}, {client:?}");
        }

        // A descriptor's index counts entries too, so it gets a version in which that is right.
        let descriptor = body(&file, Client::Python);
        let registered = id_of(&node, "POST /subjects/s/versions", &descriptor);
        assert_eq!(registered != id, is_shifted, "seed {seed}");
        assert_eq!(id_of(&node, "POST /subjects/s", &descriptor), registered, "seed {seed}");
    }
    assert!(shifted > 2 && unshifted > 2, "{shifted} {unshifted}");
}

#[test]
fn java_gets_no_id_under_which_its_index_names_another_message() {
    let source = "message M { map<string, bool> m = 1; message N {} }";
    let entry = "message MEntry { option map_entry = true; optional string key = 1; optional bool value = 2; }";
    let class = proto(&format!("message M {{ repeated .M.MEntry m = 1; {entry} message N {{}} }}"));

    let cluster = Cluster::default();
    let key = json!({ "keytype": "SCHEMA", "subject": "foreign", "version": 1, "magic": 1 });
    cluster.world().produce(&key.to_string(), Some(&with(proto(source), "id", json!(1)).to_string()));
    cluster.world().access.is_marked = true;
    let node = cluster.node();
    assert_eq!(id_of(&node, "POST /subjects/foreign", &class), None);
    assert_eq!(id_of(&node, "POST /subjects/foreign?normalize=true", &class), Some(1));

    let counted = id_of(&node, "POST /subjects/s/versions", &class);
    assert_eq!(id_of(&node, "POST /subjects/s?normalize=true", &class), None);
    // The client does not know of this setting, and still counts the entry.
    check(&node, &[("PUT /config/s", json!({ "normalize": true }), Ok(json!({})))]);
    assert_eq!(id_of(&node, "POST /subjects/s", &class), counted);
    assert_ne!(id_of(&node, "POST /subjects/s/versions?normalize=true", &class), counted);
}

#[test]
fn the_stored_text_has_the_declarations_that_confluent_compares() {
    let words = |text: &Value| {
        let text = text.as_str().unwrap();
        Vec::from_iter(text.split([' ', '\n', ',']).filter(|it| !it.is_empty()).map(str::to_owned)).concat()
    };
    for seed in 100..116 {
        let mut file = file(&mut Random(seed));
        file.messages.iter_mut().for_each(drop_oneof_options);
        let java = body(&file, Client::JavaClass);

        // Confluent prints a descriptor as its client prints a generated class.
        let registered = send(&node(), "POST /subjects/s/versions", &body(&file, Client::Python)).unwrap();
        assert_eq!(words(&registered["schema"]), words(&java["schema"]), "seed {seed}");

        // Each client's text stays, even if another subject has the source. Only the same spelling shares an id.
        let node = node();
        let source = id_of(&node, "POST /subjects/source/versions", &body(&file, Client::Source));
        let registered = send(&node, "POST /subjects/java/versions", &java).unwrap();
        assert_eq!(words(&registered["schema"]), words(&java["schema"]), "seed {seed}");
        assert_eq!(id_of(&node, "POST /subjects/again/versions", &java), registered["id"].as_i64(), "seed {seed}");
        assert_eq!(id_of(&node, "POST /subjects/copy/versions", &body(&file, Client::Source)), source, "seed {seed}");
        for (subject, client) in [("text", Client::JavaText), ("descriptor", Client::Python)] {
            let (path, request) = (format!("POST /subjects/{subject}/versions"), body(&file, client));
            let alone = send(&self::node(), &path, &request).unwrap();
            assert_eq!(words(&send(&node, &path, &request).unwrap()["schema"]), words(&alone["schema"]), "seed {seed}");
        }
    }
}

#[test]
fn what_java_drops_does_not_hide_a_schema_but_can_be_removed() {
    let written = "import weak 'google/protobuf/empty.proto'; message M { optional .M m = 1 [lazy = true]; }";
    let (from_text, from_class) =
        ("message M { optional .M m = 1 [lazy = true]; }", "message M { optional .M m = 1; }");
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", proto(written), id(1)),
            ("POST /subjects/s", proto(from_text), id(1)),
            ("POST /subjects/s", proto(from_class), id(1)),
            ("POST /subjects/s/versions", proto(from_class), id(2)),
            ("POST /subjects/s", proto(from_text), id(1)),
        ],
    );
}

#[test]
fn a_normalized_schema_has_confluents_form_unless_that_changes_its_meaning() {
    let node = node();
    let stored = |subject: &str, text: &str| {
        let line = format!("POST /subjects/{subject}/versions?normalize=true");
        send(&node, &line, &with_options(text)).unwrap()["schema"].as_str().unwrap().to_owned()
    };
    let field = "optional bool b = 1 [deprecated = true, (.acme.range).min = 1, (.acme.range).max = 2];";
    let text = stored("s", &format!("syntax = 'proto2'; import 'acme.proto'; message M {{ {field} }}"));
    let options = "[\n    (acme.range) = {\n      max: 2,\n      min: 1\n    },\n    deprecated";
    assert!(text.starts_with("\nimport") && text.contains(options), "{text}");

    let text = stored("j", "message M { optional bool b = 1 [json_name = 'b']; optional bool c = 2; }");
    assert!(text.contains(r#"b = 1 [json_name = "b"];"#) && text.contains("c = 2;"), "{text}");

    let shadow = "extend google.protobuf.FieldOptions { optional .acme.Range range = 50003; }";
    let imports = "import 'acme.proto'; import 'google/protobuf/descriptor.proto';";
    let text = stored("t", &format!("package shop.acme; {imports} {shadow} message M {{ {field} }}"));
    assert!(text.contains("(.acme.range)"), "{text}");
}

#[test]
fn confluent_reads_a_descriptor_without_custom_options_and_ringlog_with_them() {
    let (cluster, file) = (Cluster::default(), changed(&file(&mut Random(1)), 4));
    check(&cluster.node(), &[("POST /subjects/acme/versions", proto(OPTIONS), id(1))]);
    for subject in ["s", "t"] {
        let registered =
            send(&cluster.node(), &format!("POST /subjects/{subject}/versions"), &body(&file, Client::Python)).unwrap();
        assert!(
            registered["schema"].as_str().unwrap().contains("(acme.range)") && registered["id"] == 2,
            "{registered}"
        );
        assert_eq!(
            send(&cluster.node(), &format!("GET /subjects/{subject}/versions/1"), &NONE).as_ref(),
            Ok(&registered)
        );

        let value = cluster.world().texts().into_iter().rfind(|it| it.0.contains("SCHEMA")).unwrap().1.unwrap();
        let value: Value = serde_json::from_str(&value).unwrap();
        assert!(!value["schema"].as_str().unwrap().contains("(acme."), "{value}");
        let reprint = with_options(value["schema"].as_str().unwrap());
        assert_eq!(id_of(&cluster.node(), &format!("POST /subjects/{subject}"), &reprint), Some(2));
        assert!(value["guid"] == registered["guid"] && value["md5"].is_string(), "{value}");
    }
}

#[test]
fn a_descriptor_with_custom_options_shares_no_id_or_guid_with_its_text() {
    let descriptor = body(&changed(&file(&mut Random(1)), 4), Client::Python);
    for query in ["", "?normalize=true"] {
        let line = |subject: &str| format!("POST /subjects/{subject}/versions{query}");
        let registered = send(&node(), &line("s"), &descriptor).unwrap();
        let text = with_options(registered["schema"].as_str().unwrap());
        for [first, second] in [[&text, &descriptor], [&descriptor, &text]] {
            let node = node();
            for (subject, request, expected) in [("a", first, 2), ("b", second, 3), ("c", first, 2), ("d", second, 3)] {
                assert_eq!(id_of(&node, &line(subject), request), Some(expected), "{subject}{query}");
            }
            let guid = |id: i32| send(&node, &format!("GET /schemas/ids/{id}"), &NONE).unwrap()["guid"].clone();
            assert_ne!(guid(2), guid(3), "{query}");
        }
    }
}

#[test]
fn a_descriptor_finds_what_confluent_stored_for_it_without_custom_options() {
    let file = changed(&file(&mut Random(1)), 4);
    let descriptor = body(&file, Client::Python);
    for query in ["", "?normalize=true"] {
        let (lookup, registration) = (format!("POST /subjects/s{query}"), format!("POST /subjects/s/versions{query}"));
        let cluster = with_version_of(&registration, &descriptor, |value| value["schema"].clone());
        let node = cluster.node();
        assert_eq!(id_of(&node, &lookup, &descriptor), Some(2), "{query}");
        assert_eq!(id_of(&node, &registration, &descriptor), Some(2), "{query}");
        assert_eq!(id_of(&node, &lookup, &body(&changed(&file, 0), Client::Python)), None, "{query}");
        // Confluent keeps the options of a text, so that is another schema.
        assert_eq!(id_of(&node, &lookup, &body(&file, Client::JavaText)), None, "{query}");
    }
}

#[test]
fn a_descriptor_adds_custom_options_to_a_version_that_ringlog_stored() {
    let descriptor = body(&changed(&file(&mut Random(1)), 4), Client::Python);
    let line = "POST /subjects/s/versions";
    let lossy = with_version_of(line, &descriptor, |value| value["schema"].clone());
    let lossy = send(&lossy.node(), "GET /schemas/ids/2", &NONE).unwrap()["schema"].as_str().unwrap().to_owned();

    let node = node();
    assert_eq!(id_of(&node, line, &with_options(&lossy)), Some(2));
    assert_eq!(id_of(&node, line, &descriptor), Some(3));

    let dependencies = [schemas::Dependency { name: "acme.proto", text: OPTIONS }];
    let parsed = schemas::Schema::parse(schemas::Format::Protobuf, &lossy, &dependencies, schemas::Strictness::Stored);
    let canonical = parsed.unwrap().canonical();
    let upgraded = with_version_of(line, &descriptor, |_| json!(canonical));
    produce_old_mark(&upgraded, &json!({ ".": 1 }));
    assert_eq!(id_of(&upgraded.node(), line, &descriptor), Some(3));
}

#[test]
fn normalizing_sorts_the_references() {
    let references = |names: [&str; 2]| json!(names.map(|it| json!({ "name": it, "subject": "acme", "version": 1 })));
    let body = with(proto("message M {}"), "references", references(["b", "a"]));
    let sorted = Ok(json!({ "id": 2, "references": references(["a", "b"]) }));
    check(
        &node(),
        &[
            ("POST /subjects/s/versions?normalize=true", body.clone(), sorted.clone()),
            ("POST /subjects/s", body, sorted),
        ],
    );
}

#[test]
fn references_keep_an_order_that_decides_between_two_versions_of_an_import() {
    let reference = |name: &str, version: i32| json!({ "name": name, "subject": name, "version": version });
    let (cart, money) = (reference("cart", 1), reference("money", 2));
    let importer = |text: &str, references: Value| with(proto(text), "references", references);
    let order = |references: Value| {
        importer("import 'cart'; import 'money'; message Order { optional Money total = 1; }", references)
    };
    // With `cart` first, `money` is its version 1.
    let (direct, sorted) = (json!([money, cart]), json!([cart, money]));
    let as_submitted = Ok(json!({ "id": 4, "references": direct }));
    check(
        &Cluster::default().node(),
        &[
            ("PUT /config", json!({ "compatibility": "NONE" }), Ok(json!({}))),
            ("POST /subjects/money/versions", proto("message Money { optional int32 cents = 1; }"), id(1)),
            ("POST /subjects/money/versions", proto("message Money { optional string cents = 1; }"), id(2)),
            (
                "POST /subjects/cart/versions",
                importer("import 'money'; message Cart {}", json!([reference("money", 1)])),
                id(3),
            ),
            ("POST /subjects/s/versions?normalize=true", order(direct.clone()), as_submitted),
            ("POST /subjects/s", order(direct), id(4)),
            ("POST /subjects/s", order(sorted.clone()), Err(40403)),
            ("POST /subjects/s/versions", order(sorted), id(5)),
        ],
    );
}

fn node() -> Registry {
    let node = Cluster::default().node();
    check(&node, &[("POST /subjects/acme/versions", proto(OPTIONS), id(1))]);
    node
}

/// A cluster in which another registry has stored id 2 in `s`. Its text is chosen from Ringlog's record for the request.
fn with_version_of(line: &str, request: &Value, text: impl Fn(&Value) -> Value) -> Cluster {
    let (own, other) = (Cluster::default(), Cluster::default());
    for cluster in [&own, &other] {
        check(&cluster.node(), &[("POST /subjects/acme/versions", proto(OPTIONS), id(1))]);
    }
    check(&own.node(), &[(line, request.clone(), id(2))]);
    let value = own.world().texts().into_iter().rfind(|it| it.0.contains("SCHEMA")).unwrap().1.unwrap();
    let value: Value = serde_json::from_str(&value).unwrap();
    let foreign = json!({
        "subject": "s", "version": 1, "id": 2, "schemaType": "PROTOBUF", "references": value["references"], "schema": text(&value),
    });
    produce_version(&other, &foreign.to_string());
    other
}

fn body(file: &File, client: Client) -> Value {
    with_options(&print(file, client))
}

fn with_options(text: &str) -> Value {
    with(proto(text), "references", json!([{ "name": "acme.proto", "subject": "acme", "version": 1 }]))
}

/// The first message starts with a field of the type `Second`.
fn file(random: &mut Random) -> File {
    let mut messages = vec![message(random, "First", 1), message(random, "Second", 1)];
    let first = Field { label: Label::Single, kind: ("Second", 11), ..field(random, 99) };
    messages[0].items.insert(0, Item::Field(first));
    File { is_proto3: random.one_in(2), has_options: random.one_in(2), messages }
}

fn message(random: &mut Random, name: &str, depth: usize) -> Message {
    let mut numbers = Vec::from_iter(1..30);
    let mut number = |random: &mut Random| numbers.swap_remove(random.below(numbers.len()));
    let mut items = Vec::new();
    for index in 0..random.below(7) {
        let first = number(random);
        items.push(match random.below(8) {
            0 | 1 if depth > 0 => Item::Message(message(random, &format!("Nested{index}"), depth - 1)),
            2 | 3 => {
                let fields = [first, number(random)].map(|it| Field { label: Label::Single, ..field(random, it) });
                Item::Oneof { name: format!("choice{index}"), is_required: random.one_in(3), fields: fields.into() }
            }
            4 => Item::Reserved(first),
            _ => Item::Field(field(random, first)),
        });
    }
    Message { name: name.to_owned(), items }
}

fn field(random: &mut Random, number: u64) -> Field {
    let named = [("First", 11), ("State", 14)];
    Field {
        name: format!("my_f{number}"),
        number,
        label: [Label::Single, Label::Repeated, Label::Map, Label::Map][random.below(4)],
        kind: if random.one_in(3) { named[random.below(2)] } else { SCALARS[random.below(SCALARS.len())] },
        is_deprecated: random.one_in(4),
        tag: random.one_in(4).then_some("PII"),
        unit: random.one_in(4).then_some("m//s"),
        range: random.one_in(4).then_some((1, 9)),
    }
}

const CHANGES: usize = 9;

/// The file with one real difference.
fn changed(file: &File, change: usize) -> File {
    let mut file = file.clone();
    let Item::Field(field) = &mut file.messages[0].items[0] else { unreachable!() };
    match change {
        0 => field.number += 1,
        1 => field.name += "x",
        2 => field.kind = ("First", 11),
        3 => field.label = Label::Repeated,
        4 => field.range = Some((1, 8)),
        5 => field.tag = field.tag.xor(Some("PII")),
        6 => {
            let fields = vec![field.clone()];
            file.messages[0].items[0] = Item::Oneof { name: "only".to_owned(), is_required: false, fields };
        }
        7 => file.messages.reverse(),
        _ => file.is_proto3 ^= true,
    }
    file
}

/// Whether a map precedes a nested message.
fn counts_an_entry(message: &Message) -> bool {
    let is_map = |it: &Item| matches!(it, Item::Field(it) if it.label == Label::Map);
    message.items.iter().skip_while(|it| !is_map(it)).any(|it| matches!(it, Item::Message(_)))
}

fn drop_oneof_options(message: &mut Message) {
    for item in &mut message.items {
        match item {
            Item::Oneof { is_required, .. } => *is_required = false,
            Item::Message(nested) => drop_oneof_options(nested),
            Item::Field(_) | Item::Reserved(_) => {}
        }
    }
}
