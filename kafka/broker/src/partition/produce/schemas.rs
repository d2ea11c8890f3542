//! The schema registry's part of the Produce path: conditional appends to its topic, and validation of schema ids.
//!
//! A *conditional append* is a compare-and-set on the log end offset. It lets every node's registry write without an elected writer.
//!
//! Validation checks that each id is registered under the record's subject; it decodes no payload. A client may register a schema on
//! another node and produce here at once. So a batch with an unknown id is blocked, ahead of the partition's later appends, until the
//! [registry](super::schema_feed) has caught up. Only then is it rejected. In a *catch-up*, this node's registry reads `_schemas` to its
//! current end, and publishes a new [`SchemaTable`]. The registry parses a schema only when a record name strategy first needs it, and
//! the batch stays blocked until then.
//!
//! Null keys and values pass. Replicated and mirrored batches and transaction markers are not validated. The records that a share group
//! writes to its dead-letter topic are.

use super::compressed;
use super::schema_feed::{CatchUp, SchemaFeed, SchemaTable};
use super::validate::{Validation, validate_with};
use crate::config::schemas::SubjectStrategy;
use crate::io::Now;
use crate::limits::{RECORD_ERRORS_MAX, SCHEMA_CATCH_UP_MS};
use crate::partition::producers::BatchSequence;
use crate::partition::replica::Partition;
use crate::partition::request::{Acks, ProduceError, ReplyTo};
use protocol::ErrorCode;
use protocol::batch::{BatchView, Depth, NamedSchema, RecordSchemas, SchemaRef, validate_produce_with_schemas};
use std::cell::OnceCell;

/// The fields of a record that may have a schema id, in the order of [`RecordSchemas`].
const FIELDS: [&str; 2] = ["key", "value"];

/// A longer record name is left out of an error, which is repeated for each record.
const SHOWN_NAME_BYTES_MAX: usize = 255;

/// The catch-up that a partition's first blocked batch waits for.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) struct SchemaWait {
    reply_to: ReplyTo,
    catch_up_number: u64,
    deadline_ms: u64,
}

impl<C> Partition<C> {
    /// Checks the condition of an append to the registry's topic. The batch's header has the leader epoch that the
    /// writer expects, or -1 for any. A blocked append is checked again at each attempt.
    #[cold]
    pub(super) fn check_conditional_append(
        &self,
        expected_end: i64,
        records: &[u8],
        acks: Acks,
    ) -> Result<(), ProduceError> {
        // A batch that does not parse fails validation.
        if let Ok((batch, _)) = BatchView::parse(records) {
            self.check_epoch(batch.leader_epoch())?;
        }

        let log_end = self.offsets.log_end().0;
        if acks != Acks::All {
            Err(ProduceError::new(ErrorCode::InvalidRequiredAcks, "a conditional append needs acks=all".to_owned()))
        } else if expected_end != log_end {
            let message = format!("the log ends at offset {log_end}, not {expected_end}");
            Err(ProduceError::new(ErrorCode::OffsetOutOfRange, message))
        } else {
            Ok(())
        }
    }

    /// Validates a record set and its schema ids in one pass. `None` means that it must wait for the registry.
    #[inline(never)]
    pub(super) fn validate_with_schemas<'a>(
        &mut self,
        feed: &SchemaFeed,
        reply_to: ReplyTo,
        records: &'a [u8],
        zstd_allowed: bool,
        now: Now,
    ) -> Result<Option<Validation<'a>>, ProduceError> {
        // Read the catch-up's result before the table. The registry publishes the table first, so a success implies a current table.
        let wait = self.schema_wait.take().filter(|wait| wait.reply_to == reply_to);
        let catch_up = wait.as_ref().map(|wait| feed.catch_up(wait.catch_up_number));
        if catch_up == Some(CatchUp::Pending) && wait.as_ref().is_some_and(|wait| now.mono_ms < wait.deadline_ms) {
            self.schema_wait = wait;
            return Ok(None);
        }

        if let Some(bytes_max) = self.compressed.record_bytes_max() {
            compressed::check_record_sizes(records, bytes_max, &self.rules)
                .map_err(|error| self.reject_invalid(records, error))?;
        }
        let table = feed.table();
        let mut check = SchemaIdCheck::new(&self.name, self.schemas.strategies, table.as_deref());
        let (rules, producers) = (&self.rules, &self.producers);
        let result =
            validate_with(records, Depth::Deep, zstd_allowed, rules, producers, now.wall_ms, |bytes, rules| {
                validate_produce_with_schemas(bytes, rules, |index, schemas| check.visit_record(index, schemas))
            });
        let SchemaIdCheck { failures, failed_records, has_missing_id, lacks_record_names, .. } = check;

        // A duplicate is in the log already, so it is acknowledged even if its schema has since been deleted.
        let validation = result.map_err(|error| self.reject_invalid(records, error))?;
        if failures.is_empty() || matches!(validation, Validation::Duplicate(_)) {
            return Ok(Some(validation));
        }

        // A record without an id is invalid at once. An unknown id is invalid only after a successful catch-up.
        let is_caught_up = catch_up == Some(CatchUp::Succeeded);
        let is_final = is_caught_up && !lacks_record_names;
        if has_missing_id || is_final {
            feed.count_rejected(failed_records);
            let is_invalid = |it: &&Failure| it.schema.is_none() || is_final;
            let errors = Vec::from_iter(
                failures.iter().filter(is_invalid).map(|it| (it.index, it.describe(&self.name, table.as_deref()))),
            );
            let message = errors.first().map(|(index, why)| format!("record {index}: {why}"));
            let error = ProduceError { code: ErrorCode::InvalidRecord, message, records: errors };
            return Err(self.reject_invalid(records, error));
        }

        // The first attempt requests a catch-up, and blocks. While a schema is being parsed, further catch-ups pace the attempts.
        let deadline_ms = wait.map_or(now.mono_ms + SCHEMA_CATCH_UP_MS, |wait| wait.deadline_ms);
        if catch_up.is_none() || (is_caught_up && now.mono_ms < deadline_ms) {
            self.schema_wait =
                Some(Box::new(SchemaWait { reply_to, catch_up_number: feed.request_catch_up(), deadline_ms }));
            return Ok(None);
        }

        // The catch-up has failed or timed out. The error is NOT_ENOUGH_REPLICAS because producers retry it.
        if let Some(batch) = BatchSequence::peek(records) {
            self.producers.expect_retry(batch.producer_id);
        }
        let message = if is_caught_up {
            "this broker is still parsing the schemas of these records, and so cannot validate them yet"
        } else {
            "this broker cannot read the schema registry's topic _schemas now, and so cannot validate records"
        };
        Err(ProduceError::new(ErrorCode::NotEnoughReplicas, message.to_owned()))
    }
}

/// A key or value whose schema id is missing, or not registered under its subject.
struct Failure {
    index: i32,
    field: &'static str,
    strategy: SubjectStrategy,
    schema: Option<SchemaRef>,
}

impl Failure {
    fn describe(&self, topic: &str, table: Option<&(dyn SchemaTable + 'static)>) -> String {
        let field = self.field;
        let subject = match (self.strategy, self.record_name(table)) {
            (SubjectStrategy::Topic, _) => format!("the subject {topic}-{field}"),
            (SubjectStrategy::Record, Some(name)) => format!("the subject {name}"),
            (SubjectStrategy::Record, None) => "its record name as the subject".to_owned(),
            (SubjectStrategy::TopicRecord, Some(name)) => format!("the subject {topic}-{name}"),
            (SubjectStrategy::TopicRecord, None) => format!("the subject {topic}-<its record name>"),
        };
        match self.schema {
            None => {
                format!("the {field} has no schema id; this topic needs a schema that is registered under {subject}")
            }
            Some(SchemaRef::Id(id)) => format!("the {field}'s schema id {id} is not registered under {subject}"),
            Some(SchemaRef::Guid(guid)) => {
                let hex = format!("{:032x}", u128::from_be_bytes(guid));
                let guid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
                format!("the {field}'s schema {guid} is not registered under {subject}")
            }
        }
    }

    /// The first record name of the schema, if the default context has it.
    fn record_name(&self, table: Option<&(dyn SchemaTable + 'static)>) -> Option<String> {
        let found = OnceCell::<String>::new();
        let keep = |subject: &str, names: &[String]| {
            let name = names.first().filter(|it| !subject.starts_with(":.") && it.len() <= SHOWN_NAME_BYTES_MAX);
            name.is_some_and(|it| found.set(it.clone()).is_ok())
        };
        table?.any_subject(self.schema?, &keep);
        found.into_inner()
    }
}

/// Checks the schema ids of one batch against one snapshot of the registry.
struct SchemaIdCheck<'a> {
    topic: &'a str,
    strategies: [Option<SubjectStrategy>; 2],
    table: Option<&'a dyn SchemaTable>,
    /// The schemas of the last accepted key and value. Most records repeat them, and need no lookup.
    accepted: RecordSchemas,
    /// At most one for each record, and at most [`RECORD_ERRORS_MAX`].
    failures: Vec<Failure>,
    failed_records: u64,
    /// One of the `failures` has no id.
    has_missing_id: bool,
    /// A record may have failed only because its schema has not been parsed yet.
    lacks_record_names: bool,
}

impl<'a> SchemaIdCheck<'a> {
    fn new(
        topic: &'a str,
        strategies: [Option<SubjectStrategy>; 2],
        table: Option<&'a (dyn SchemaTable + 'static)>,
    ) -> Self {
        let accepted = [NamedSchema::Null; 2];
        let table = table.map(|table| table as &dyn SchemaTable);
        SchemaIdCheck {
            topic,
            strategies,
            table,
            accepted,
            failures: Vec::new(),
            failed_records: 0,
            has_missing_id: false,
            lacks_record_names: false,
        }
    }

    /// Returns whether the record is valid.
    #[inline]
    fn visit_record(&mut self, index: i32, schemas: RecordSchemas) -> bool {
        for (at, named) in schemas.into_iter().enumerate() {
            let Some(strategy) = self.strategies[at].filter(|_| named != self.accepted[at]) else { continue };
            let schema = match named {
                NamedSchema::Null => continue,
                NamedSchema::Missing => None,
                NamedSchema::Schema(schema) => Some(schema),
            };
            if schema.is_some_and(|schema| self.is_registered(schema, strategy, FIELDS[at])) {
                self.accepted[at] = named;
                continue;
            }

            self.failed_records += 1;
            if self.failures.len() < RECORD_ERRORS_MAX {
                self.has_missing_id |= schema.is_none();
                self.failures.push(Failure { index, field: FIELDS[at], strategy, schema });
            }
            return false;
        }
        true
    }

    /// Only the registry's default context (a namespace of subjects and ids) counts: an id means another schema in each
    /// context, and a record does not name one.
    fn is_registered(&mut self, schema: SchemaRef, strategy: SubjectStrategy, field: &str) -> bool {
        let Some(table) = self.table else { return false };
        // Check this first; otherwise names that arrive in between would make a miss look final.
        let has_names = strategy == SubjectStrategy::Topic || table.resolve_record_names(schema);
        let accepts = |subject: &str, record_names: &[String]| {
            let suffix = subject.strip_prefix(self.topic).and_then(|rest| rest.strip_prefix('-'));
            match strategy {
                SubjectStrategy::Topic => suffix == Some(field),
                SubjectStrategy::Record => record_names.iter().any(|name| name == subject),
                SubjectStrategy::TopicRecord => record_names.iter().any(|name| Some(name.as_str()) == suffix),
            }
        };
        let is_found = table.any_subject(schema, &accepts);
        self.lacks_record_names |= !is_found && !has_names;
        is_found
    }
}
