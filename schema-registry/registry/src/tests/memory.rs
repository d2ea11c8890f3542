//! Memory, as the allocator counts it. If this breaks, stored schemas or validation can get a small node killed.

use super::counting::{freed_by, peak_of, retained_by};
use super::*;
use crate::Index;
use crate::parser::Parser;
use crate::record::{Content, Reference, Version};
use crate::state::State;
use schemas::wire::SchemaId;
use schemas::{Format, Schema, Strictness};
use std::time::Instant;

const FORMATS: [Format; 3] = [Format::Avro, Format::Protobuf, Format::Json];

/// The record `shop.T{number}`, whose fields have options.
fn text(format: Format, number: i32, fields: usize) -> String {
    let list =
        |field: &dyn Fn(usize) -> String, separator: &str| Vec::from_iter((1..=fields).map(field)).join(separator);
    match format {
        Format::Avro => {
            let field = |it| {
                let kind = format!(r#"["null",{{"type":"enum","name":"E{it}","symbols":["A","B"]}}]"#);
                format!(
                    r#"{{"name":"f{it}","type":{kind},"default":null,"doc":"d","aliases":["g{it}"],"p":{{"a":[1]}}}}"#
                )
            };
            format!(r#"{{"type":"record","name":"shop.T{number}","fields":[{}]}}"#, list(&field, ","))
        }
        Format::Protobuf => {
            let option = r#"(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }"#;
            let fields = list(&|it| format!("int32 f{it} = {it} [{option}];"), " ");
            format!(
                r#"syntax = "proto3"; package shop; import "confluent/meta.proto"; message T{number} {{ {fields} }}"#
            )
        }
        Format::Json => {
            let field = |it| format!(r#""f{it}":{{"anyOf":[{{"enum":["a","b"]}},{{"items":{{"minimum":{it}}}}}]}}"#);
            format!(r#"{{"title":"shop.T{number}","type":"object","properties":{{{}}}}}"#, list(&field, ","))
        }
    }
}

fn content(format: Format, number: i32) -> Content {
    let (text, format) = (text(format, number, 1), format.name().to_owned());
    Content { format, text, references: Vec::new(), metadata: None, rule_set: None }
}

/// A cluster with the ids 1 to `count`, each under the subject `t-shop.T{id}`.
fn stored(count: i32) -> Cluster {
    let cluster = Cluster::default();
    let version = |id: i32| Version::new(&format!("t-shop.T{id}"), 1, id, content(FORMATS[id as usize % 3], id));
    cluster.world().topic_id = Some(1);
    cluster.world().access.is_marked = true;
    cluster.world().append(0, &Vec::from_iter((1..=count).map(|id| version(id).record())));
    cluster
}

/// A node, and every index that it has published.
fn subscribed(cluster: &Cluster) -> (Arc<Registry>, Arc<Mutex<Vec<Index>>>) {
    let (node, indexes) = (Arc::new(cluster.node()), Arc::new(Mutex::new(Vec::new())));
    let published = indexes.clone();
    node.subscribe(move |index| lock(&published).push(index));
    node.catch_up().unwrap();
    (node, indexes)
}

#[track_caller]
fn check_estimate(what: &str, estimate: usize, real: usize) {
    assert!(real <= estimate && estimate <= 2 * real, "{what}: estimated {estimate} bytes, and it holds {real}");
}

#[test]
fn a_parsed_schema_knows_its_memory() {
    for format in FORMATS {
        for fields in [1, 12, 100] {
            let schema = Schema::parse(format, &text(format, 1, fields), &[], Strictness::New).unwrap();
            check_estimate(&format!("{format:?}, {fields} fields"), schema.heap_bytes(), freed_by(schema));
        }
    }
}

#[test]
fn a_protobuf_schema_knows_the_memory_that_decoding_needs() {
    let messages = String::from_iter((0..100).map(|it| format!("message M{it} {{ optional int32 a = 1; }}")));
    for text in [text(Format::Protobuf, 1, 1), text(Format::Protobuf, 1, 300), messages] {
        let schema = Schema::parse(Format::Protobuf, &text, &[], Strictness::Stored).unwrap();
        // The library hides its pool, so this estimate is coarser.
        let (estimate, real) = (schema.prepare_decoding(), freed_by(schema));
        assert!((real..3 * real).contains(&estimate), "estimated {estimate} bytes, and it holds {real}: {text:.200}");
    }
}

#[test]
fn protobuf_schemas_share_the_built_in_files() {
    let parse = || Schema::parse(Format::Protobuf, &text(Format::Protobuf, 1, 1), &[], Strictness::Stored).unwrap();
    let first = parse();
    let (_second, bytes) = retained_by(|| {
        let second = parse();
        assert_eq!(second.incompatibilities(&first, schemas::Policy::Strict).len(), 0);
        second
    });
    assert!(bytes < 2048, "{bytes}");
}

#[test]
fn the_cache_of_parsed_schemas_stays_within_its_memory() {
    const BYTES_MAX: usize = 64 << 10;
    for format in FORMATS {
        let parser = Parser::new(BYTES_MAX);
        let parse = |content: &Content| parser.parse(&State::default(), ".", content, Strictness::Stored).unwrap();
        for number in 0..40 {
            let parsed = parse(&content(format, number));
            parsed.normalized();
            assert!(Arc::ptr_eq(&parsed, &parse(&content(format, number))));
            assert!(parser.cached_bytes() <= BYTES_MAX);
        }

        let cached_bytes = parser.cached_bytes();
        parse(&Content { text: text(format, 0, 200), ..content(format, 0) });
        assert_eq!(parser.cached_bytes(), cached_bytes, "a schema that is larger than the cache bypasses it");
        check_estimate(format.name(), cached_bytes, freed_by(parser));
    }
}

#[test]
fn the_state_knows_its_memory_and_deletions_return_it() {
    const COUNT: i32 = 3000;
    for versions_per_subject in [1, 30] {
        let records = Vec::from_iter((0..COUNT).map(|id| {
            let (subject, number) =
                (format!("topic{}-value", id / versions_per_subject), 1 + id % versions_per_subject);
            let reference = Reference { name: "common".to_owned(), subject: format!("common{}", id % 50), version: 1 };
            let content = Content { references: vec![reference], ..content(FORMATS[id as usize % 3], id) };
            Version::new(&subject, number, id, content).record()
        }));
        let config = (crate::record::setting_key(crate::record::Kind::Config, "s"), Some(br#"{"alias":"t"}"#.to_vec()));
        let mut state = State::default();
        for (key, value) in records.iter().chain(&records[..100]).chain([&config, &config]) {
            state.apply(key, value.as_deref()).unwrap();
        }
        // The default limit of a node with 1 GiB has room for 300,000 of these.
        assert!(
            state.bytes() / COUNT as usize * 300_000 < (409 << 20) - crate::limits::CACHE_BYTES_MAX,
            "{} bytes",
            state.bytes()
        );

        let mut snapshot = state.clone();
        for (key, _) in records.iter().chain([&config]) {
            snapshot.apply(key, None).unwrap();
        }
        assert_eq!((snapshot.bytes(), snapshot.id_count(), state.id_count()), (0, 0, COUNT as usize));
        assert!(freed_by(state.clone()) < state.bytes() / 10);
        drop(snapshot);
        check_estimate("the state", state.bytes(), freed_by(state));
    }
}

#[test]
fn at_the_limit_stored_schemas_are_served_and_new_versions_are_refused() {
    let cluster = stored(3);
    cluster.world().memory_bytes_max = Some(3000);
    let node = cluster.node();
    let error = send(&node, "POST /subjects/s/versions", &record(&[])).unwrap_err();
    assert!(error["message"].as_str().unwrap().contains(crate::MEMORY_SETTING), "{error}");
    check(
        &node,
        &[
            ("POST /subjects/t-shop.T3/versions", json!({ "schema": text(Format::Avro, 3, 1) }), id(3)),
            ("POST /subjects/s/versions", record(&[]), Err(42205)),
            ("DELETE /subjects/t-shop.T1", NONE, Ok(json!([1]))),
            ("DELETE /subjects/t-shop.T1?permanent=true", NONE, Ok(json!([1]))),
            ("POST /subjects/s/versions", record(&[]), id(4)),
        ],
    );
}

#[test]
fn at_the_limit_settings_cannot_grow_but_can_still_allow_a_deletion() {
    let (cluster, done) = (stored(3), || Ok(json!({})));
    let config = |bytes: usize| json!({ "compatibilityGroup": "g".repeat(bytes) });
    let mode = |mode: &str| json!({ "mode": mode });
    check(&cluster.node(), &[("PUT /config/old", config(1000), done()), ("PUT /mode", mode("READONLY"), done())]);

    cluster.world().memory_bytes_max = Some(1000);
    check(
        &cluster.node(),
        &[
            ("PUT /mode/new", mode("READWRITE"), Err(42205)),
            ("PUT /mode/t-shop.T1", mode("READWRITE"), done()),
            ("DELETE /subjects/t-shop.T1", NONE, Ok(json!([1]))),
            ("PUT /mode", mode("READWRITE"), done()),
            ("PUT /config/new", config(1), Err(42205)),
            ("PUT /config/t-shop.T2", config(1000), Err(42205)),
            ("PUT /config/t-shop.T2", json!({ "compatibility": "FULL" }), done()),
            ("PUT /config/old", config(1001), Err(42205)),
            ("PUT /config/old", config(900), done()),
            ("DELETE /config/old", NONE, done()),
        ],
    );
}

#[test]
fn a_lookup_that_links_a_cached_schema_waits_for_a_permit() {
    let node = Cluster::default().node();
    let body = |text: &str| json!({ "schemaType": "PROTOBUF", "schema": text });
    let miss = || check(&node, &[("POST /subjects/s", body("message Other {}"), Err(40403))]);
    check(&node, &[("POST /subjects/s/versions", body("message M {}"), id(1))]);
    // From here on, both schemas are cached.
    miss();

    let (parser, (done, finished)) = (&node.store.parser, std::sync::mpsc::channel());
    assert_eq!(crate::limits::PARSES_MAX, 2);
    std::thread::scope(|scope| {
        let is_blocked = || {
            scope.spawn(move || {
                miss();
                done.send(()).unwrap();
            });
            finished.recv_timeout(Duration::from_millis(100)).is_err()
        };
        assert!(parser.with_permit(|| parser.with_permit(is_blocked)));
    });
    finished.try_recv().unwrap();
}

#[test]
fn a_list_of_all_schemas_takes_only_the_memory_of_its_text() {
    let (node, _) = subscribed(&stored(1000));
    let caller = Caller { principal: "admin".to_owned(), peer: [127, 0, 0, 1].into() };
    let ((_, text), peak_bytes) = peak_of(|| node.call(&caller, "GET", "/schemas", None));
    assert_eq!(serde_json::from_str::<Vec<Value>>(&text).unwrap().len(), 1000);
    // A string that grows has its old and its new buffer for a moment.
    assert!(peak_bytes < 3 * text.len(), "{peak_bytes} bytes for a text of {}", text.len());
}

#[test]
fn a_catch_up_parses_nothing_and_an_index_copies_almost_nothing() {
    let cluster = stored(3000);
    let (node, indexes) = subscribed(&cluster);
    cluster.world().produce(r#"{"keytype":"SCHEMA","subject":"t-shop.T1","version":1}"#, None);
    node.catch_up().unwrap();
    assert_eq!(node.store.parser.cached_bytes(), 0);

    let [old, new] = <[Index; 2]>::try_from(std::mem::take(&mut *lock(&indexes))).unwrap();
    let has = |index: &Index, schema| index.any_subject(schema, &|subject, _| subject.starts_with("t-shop.T"));
    for schema in [SchemaId::Id(1), SchemaId::Guid(crate::guid::of_text(&content(Format::Protobuf, 1)))] {
        assert_eq!((has(&old, schema), has(&new, schema)), (true, false));
    }
    assert!(has(&new, SchemaId::Id(3000)));
    assert!(freed_by(old) < node.memory_bytes() / 100);
}

#[test]
fn record_names_are_parsed_only_for_the_ids_that_need_them() {
    let cluster = stored(6);
    let value = r#"{"id":7,"schema":"not a schema"}"#;
    cluster.world().produce(r#"{"keytype":"SCHEMA","subject":"broken","version":1}"#, Some(value));
    let (node, indexes) = subscribed(&cluster);
    let index = lock(&indexes).pop().unwrap();
    let is_named = |id: i32| index.any_subject(SchemaId::Id(id), &|_, names| names == [format!("shop.T{id}")]);

    let deadline = Instant::now() + Duration::from_secs(60);
    for id in [1, 2, 3, 7] {
        assert!(!index.resolve_record_names(SchemaId::Id(id)));
        while !index.resolve_record_names(SchemaId::Id(id)) {
            assert!(Instant::now() < deadline);
            std::thread::yield_now();
        }
    }
    assert!(index.resolve_record_names(SchemaId::Id(8)), "an unknown id has nothing to wait for");
    assert_eq!(Vec::from_iter((1..=8).filter(|id| is_named(*id))), [1, 2, 3]);
    assert_eq!(node.store.snapshot().state.all().filter(|it| it.record_names.get().is_some()).count(), 4);
}

#[test]
fn the_first_record_name_is_kept_under_any_subject() {
    let cluster = Cluster::default();
    check(&cluster.node(), &[("POST /subjects/s/versions", record(&[]), id(1))]);
    let (_node, indexes) = subscribed(&cluster);
    let index = lock(&indexes).pop().unwrap();

    let deadline = Instant::now() + Duration::from_secs(60);
    while !index.resolve_record_names(SchemaId::Id(1)) {
        assert!(Instant::now() < deadline);
        std::thread::yield_now();
    }
    assert!(index.any_subject(SchemaId::Id(1), &|_, names| names == ["R".to_owned()]));
}
