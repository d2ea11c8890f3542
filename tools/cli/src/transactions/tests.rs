//! Tests both transaction commands against a mock broker. In its partition `t-0`, producer 7 has a transaction open
//! from offset 42.

use crate::Command;
use crate::client::fake::{self, Peer, ReceivedRequest};
use crate::io::Io;
use clap::{CommandFactory, Parser};
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode};
use std::sync::{Arc, Mutex};

#[derive(Debug, Default)]
struct Model {
    /// The state of the id `pay day`, whose producer is 7, and its partitions of `t`. `None` if the coordinator does
    /// not know it.
    known: Option<(&'static str, Vec<i32>)>,
    list_error: Option<ErrorCode>,
    describe_error: Option<ErrorCode>,
    /// The transaction ends when the coordinator receives ListTransactions.
    ends_meanwhile: bool,
    has_ended: bool,
    /// Producer id, producer epoch, coordinator epoch, and whether it commits.
    markers: Vec<(i64, i16, i32, bool)>,
    inits: usize,
    port: i32,
}

fn ongoing(partitions: &[i32]) -> Model {
    Model { known: Some(("Ongoing", partitions.to_vec())), ..Model::default() }
}

fn respond(model: &mut Model, peer: &mut Peer, received: &ReceivedRequest) {
    macro_rules! reply {
        ($response:expr) => {{
            let response = $response;
            peer.answer(received, |w, version| response.encode(w, version).unwrap())
        }};
    }
    let code = |error: Option<ErrorCode>| error.map_or(0, |error| error.code());
    match received.key {
        ApiKey::FindCoordinator => {
            reply!(FindCoordinatorResponse {
                node_id: 1,
                host: "127.0.0.1".into(),
                port: model.port,
                ..Default::default()
            });
        }
        ApiKey::DescribeProducers => {
            use describe_producers::{PartitionResponse, ProducerState, TopicResponse};
            let producer = ProducerState {
                producer_id: 7,
                producer_epoch: 3,
                last_sequence: 9,
                last_timestamp: 1000,
                coordinator_epoch: -1,
                current_txn_start_offset: if model.has_ended { -1 } else { 42 },
            };
            let partitions = vec![PartitionResponse { active_producers: vec![producer], ..Default::default() }];
            let topics = vec![TopicResponse { name: "t".into(), partitions }];
            reply!(DescribeProducersResponse { throttle_time_ms: 0, topics });
        }
        ApiKey::ListTransactions => {
            model.has_ended |= model.ends_meanwhile;
            let rows = model.known.iter().map(|&(state, _)| list_transactions::TransactionState {
                transactional_id: "pay day".into(),
                producer_id: 7,
                transaction_state: state.into(),
            });
            let error_code = code(model.list_error);
            reply!(ListTransactionsResponse { error_code, transaction_states: rows.collect(), ..Default::default() });
        }
        ApiKey::DescribeTransactions => {
            let missing = model.known.is_none().then_some(ErrorCode::TransactionalIdNotFound);
            let (state, partitions) = model.known.clone().unwrap_or_default();
            let row = describe_transactions::TransactionState {
                error_code: code(model.describe_error.or(missing)),
                transactional_id: "pay day".into(),
                transaction_state: state.into(),
                transaction_timeout_ms: 60_000,
                transaction_start_time_ms: -1,
                producer_id: 7,
                producer_epoch: 3,
                topics: vec![describe_transactions::TopicData { topic: "t".into(), partitions }],
            };
            reply!(DescribeTransactionsResponse { throttle_time_ms: 0, transaction_states: vec![row] });
        }
        ApiKey::InitProducerId => {
            model.inits += 1;
            let error_code = code((model.inits < 3).then_some(ErrorCode::ConcurrentTransactions));
            reply!(InitProducerIdResponse { error_code, ..Default::default() });
        }
        ApiKey::WriteTxnMarkers => {
            use write_txn_markers::{WritableTxnMarkerResult, WritableTxnMarkerTopicResult};
            let request = WriteTxnMarkersRequest::decode(&mut received.body(), received.version).unwrap();
            let markers = request.markers.iter();
            model
                .markers
                .extend(markers.map(|m| (m.producer_id, m.producer_epoch, m.coordinator_epoch, m.transaction_result)));
            let topics = vec![WritableTxnMarkerTopicResult { name: "t".into(), partitions: vec![Default::default()] }];
            reply!(WriteTxnMarkersResponse { markers: vec![WritableTxnMarkerResult { producer_id: 7, topics }] });
        }
        other => panic!("{other:?} was not expected"),
    }
}

#[derive(Debug, Parser)]
struct Program {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug)]
struct Ran {
    code: u8,
    out: String,
    err: String,
    model: Model,
}

/// Runs a line, in which `ID` stands for `pay day`.
fn run(model: Model, line: &str) -> Ran {
    // The command retries a coordinator that never finishes loading until the timeout, so keep that short.
    let timeout_ms = if model.list_error == Some(ErrorCode::CoordinatorLoadInProgress) { 2000 } else { 30_000 };
    let model = Arc::new(Mutex::new(model));
    let shared = Arc::clone(&model);
    let address = fake::serve("t", 1, move |peer, received| {
        respond(&mut shared.lock().unwrap(), peer, received);
        true
    });
    model.lock().unwrap().port = address.port.into();
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, format!("request.timeout.ms={timeout_ms}\n")).unwrap();
    let address = address.to_string();
    let mut words: Vec<&str> = line.split(' ').map(|word| if word == "ID" { "pay day" } else { word }).collect();
    let at = if words[0] == "kafka-transactions" { 1 } else { 2 };
    words.splice(at..at, ["--bootstrap-server", &address, "--command-config", config.path().to_str().unwrap()]);
    let program = Program::try_parse_from(["ringlog"].into_iter().chain(words)).unwrap();
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let outcome = program.command.run(Program::command(), &mut Io::unwatched(&mut out, &mut err));
    let code = outcome.map_or_else(|failure| failure.report(&mut err).map(|()| failure.exit as u8).unwrap(), |()| 0);
    let model = std::mem::take(&mut *model.lock().unwrap());
    Ran { code, out: String::from_utf8(out).unwrap(), err: String::from_utf8(err).unwrap(), model }
}

const FIND: &str = "transactions find-hanging";
const ABORT: &str = "transactions abort --topic t --partition 0 --start-offset 42";

#[test]
fn a_transaction_that_no_coordinator_will_end_is_hanging() {
    for model in [Model::default(), ongoing(&[1])] {
        let ran = run(model, FIND);
        assert_eq!(ran.code, 1, "{ran:?}");
        assert!(ran.out.contains("\n  ringlog transactions abort -b 127.0.0.1:"), "{ran:?}");
        assert!(ran.out.ends_with(" --topic t --partition 0 --start-offset 42\n"), "{ran:?}");
    }
}

#[test]
fn known_ended_and_recent_transactions_are_not_hanging() {
    for (model, line) in [
        (ongoing(&[0]), FIND),
        (Model { ends_meanwhile: true, ..Model::default() }, FIND),
        (Model::default(), "transactions find-hanging --older-than 99999w"),
    ] {
        let ran = run(model, line);
        assert_eq!((ran.code, ran.out.as_str()), (0, "No transaction hangs.\n"), "{ran:?}");
    }
}

#[test]
fn an_unavailable_coordinator_fails_the_check() {
    for (model, line) in [
        (Model { list_error: Some(ErrorCode::CoordinatorLoadInProgress), ..Model::default() }, FIND),
        (Model { describe_error: Some(ErrorCode::UnknownServerError), ..ongoing(&[1]) }, FIND),
        (Model { list_error: Some(ErrorCode::UnknownServerError), ..Model::default() }, ABORT),
    ] {
        let ran = run(model, line);
        assert!(ran.code == 1 && ran.out.is_empty() && ran.model.markers.is_empty(), "{ran:?}");
        assert!(ran.err.contains("error: cannot determine whether a transaction is hanging: "), "{ran:?}");
    }
}

#[test]
fn a_marker_is_written_for_a_hanging_transaction_or_by_force() {
    for (model, line) in [
        (Model::default(), ABORT),
        (ongoing(&[0]), &format!("{ABORT} --force")),
        (ongoing(&[0]), "kafka-transactions abort --topic t --partition 0 --start-offset 42"),
        (
            ongoing(&[0]),
            "kafka-transactions abort --topic t --partition 0 --producer-id 7 --producer-epoch 3 --coordinator-epoch -1",
        ),
    ] {
        let ran = run(model, line);
        assert_eq!((ran.code, &ran.model.markers[..]), (0, &[(7, 3, 0, false)][..]), "{line}: {ran:?}");
    }
}

#[test]
fn kafkas_abort_warns_unless_the_transaction_hangs() {
    for which in ["--start-offset 42", "--producer-id 7 --producer-epoch 3 --coordinator-epoch -1"] {
        for (model, warning) in [
            (Model::default(), ""),
            (ongoing(&[1]), ""),
            (ongoing(&[0]), "does not hang: broker 1 knows it as `pay day` (Ongoing)"),
            (Model { list_error: Some(ErrorCode::UnknownServerError), ..Model::default() }, "cannot determine"),
        ] {
            let ran = run(model, &format!("kafka-transactions abort --topic t --partition 0 {which}"));
            assert!(ran.code == 0 && ran.model.markers.len() == 1, "{ran:?}");
            assert!(ran.err.contains(warning) && ran.err.is_empty() == warning.is_empty(), "{ran:?}");
        }
    }
}

#[test]
fn no_marker_is_written_for_anything_else() {
    for (model, line, code, expect) in [
        (ongoing(&[0]), ABORT, 1, "does not hang: broker 1 knows it as `pay day` (Ongoing)"),
        (ongoing(&[0]), ABORT, 1, " 'pay day'\n"),
        (Model { ends_meanwhile: true, ..Model::default() }, ABORT, 5, "has ended meanwhile"),
        (Model::default(), "transactions abort -t t -p 0 --start-offset 41", 5, "those that are open begin at 42"),
        (Model::default(), "kafka-transactions abort --topic t --partition 0 --start-offset 41", 1, "at offset 41"),
        (
            Model::default(),
            "kafka-transactions abort --topic t --partition 0 --producer-id 7",
            1,
            "--producer-epoch is",
        ),
    ] {
        let ran = run(model, line);
        assert!(ran.code == code && ran.err.contains(expect) && ran.model.markers.is_empty(), "{line}: {ran:?}");
    }
}

#[test]
fn abort_fences_a_producer_only_for_an_ongoing_transaction() {
    let state = |state| Model { known: Some((state, vec![])), ..Model::default() };
    for (model, line, code, inits) in [
        (state("Ongoing"), "transactions abort ID", 0, 3),
        (state("CompleteCommit"), "transactions abort ID", 0, 0),
        (state("PrepareAbort"), "transactions abort ID", 0, 0),
        (state("PrepareCommit"), "transactions abort ID", 1, 0),
        (Model::default(), "transactions abort ID", 5, 0),
        (Model::default(), "kafka-transactions forceTerminateTransaction --transactionalId ID", 0, 3),
    ] {
        let ran = run(model, line);
        assert_eq!((ran.code, ran.model.inits), (code, inits), "{line}: {ran:?}");
    }
}

#[test]
fn an_abort_names_its_transaction_in_one_way() {
    for rest in ["", "a -t t -p 0 --start-offset 1", "a --force", "-t t -p 0", "-p 0 --start-offset 1"] {
        let line = format!("ringlog transactions abort {rest}");
        assert!(Program::try_parse_from(line.split_whitespace()).is_err(), "{line}");
    }
}

#[test]
fn kafkas_tables() {
    assert_eq!(
        run(ongoing(&[0]), "kafka-transactions list --duration-filter -1").out,
        "TransactionalId\tCoordinator\tProducerId\tTransactionState\t\npay day        \t1          \t7         \tOngoing         \t\n"
    );
    for (model, line, expect) in [
        (ongoing(&[0]), "describe --transactional-id ID", "1|pay day|7|3|Ongoing|60000|None|None|t-0|"),
        (ongoing(&[0]), "describe-producers --topic t --partition 0 --broker-id 1", "7|3|-1|9|1000|42|"),
        (Model::default(), "find-hanging --broker-id 1", "t|0|7|3|-1|42|1000|"),
    ] {
        let ran = run(model, &format!("kafka-transactions {line}"));
        let cells: Vec<&str> = ran.out.lines().nth(1).unwrap_or_default().split('\t').map(str::trim_end).collect();
        assert!(ran.code == 0 && cells.join("|").starts_with(expect), "{line}: {ran:?}");
    }
}
