//! The table of fuzz targets, and the fuzzer that runs them.
//!
//! Reading order: the table below, `check` (the limits on every input), `campaign` (the main loop), `mutate` (the
//! mutations), then `coverage` and `corpus` (finding and keeping useful inputs). The other modules are the targets.
//!
//! A target may allocate 16 × its input + 64 KiB. Some targets have a fixed memory limit because their usage is not
//! proportional to the input: framing, recovery, `dump-log`, groups, TLS, SASL, telemetry, QUIC, the node and
//! decompression. For decompression it covers the output cap and codec state; zstd's C allocations are bounded by its
//! window but not measured. Trusted input has higher factors: 128 for metadata and 256 for a properties file.

pub mod campaign;
pub mod check;
pub mod corpus;
pub mod coverage;
pub mod meter;
pub mod mutate;

pub mod chains;
pub mod cluster;
pub mod disk;
pub mod frames;
pub mod gateway_streams;
pub mod message_sets;
pub mod messages;
pub mod quic;
pub mod recovery;
pub mod requests;
pub mod schema_registry;
pub mod seeds;
pub mod settings;
pub mod stateful;
pub mod targets;
pub mod telemetry;
pub mod tls_sasl;
pub mod zookeeper_port;

#[path = "../../../kafka/protocol/tests/messages/sample.rs"]
pub(crate) mod sample;
#[path = "../../../kafka/protocol/tests/messages/samples.rs"]
#[rustfmt::skip]
pub(crate) mod samples;

use std::time::Duration;

/// The limit on an input's peak memory, in bytes from Rust's allocator.
#[derive(Clone, Copy, Debug)]
pub enum Memory {
    /// Sixteen bytes for each byte of input, and 64 KiB.
    Input,
    /// This many bytes per input byte, plus 64 KiB. For formats that only Ringlog and the operator write.
    PerByte(usize),
    /// This many, whatever the input: the target's output cap and its working memory.
    Fixed(usize),
}

impl Memory {
    /// The limit for an input of `len` bytes.
    #[must_use]
    pub fn allowed_bytes(self, len: usize) -> usize {
        match self {
            Memory::Input => 16 * len + 64 * 1024,
            Memory::PerByte(bytes) => bytes * len + 64 * 1024,
            Memory::Fixed(bytes) => bytes,
        }
    }
}

/// One parser under test.
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// Must return for any bytes; panics where an invariant does not hold.
    pub fuzz: fn(&[u8]),
    /// The initial inputs to mutate.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// The memory limit for an input.
    pub memory: Memory,
    /// The time limit for an input of up to 64 KiB. Defaults to [`check::INPUT_TIME_MAX`].
    pub time: Option<Duration>,
}

impl Target {
    const fn new(name: &'static str, fuzz: fn(&[u8]), seeds: fn() -> Vec<Vec<u8>>, memory: Memory) -> Target {
        Target { name, fuzz, seeds, memory, time: None }
    }

    const fn within(self, ms: u64) -> Target {
        Target { time: Some(Duration::from_millis(ms)), ..self }
    }
}

const DECODER: Memory = Memory::Fixed(targets::DECODER_BYTES_MAX);
const SETS: Memory = Memory::Fixed(message_sets::MEMORY_BYTES_MAX);
const FRAMES: Memory = Memory::Fixed(frames::MEMORY_BYTES_MAX);
const RECOVERY: Memory = Memory::Fixed(recovery::MEMORY_BYTES_MAX);
const DUMP: Memory = Memory::Fixed(disk::DUMP_BYTES_MAX);
const IMAGE: Memory = Memory::PerByte(cluster::IMAGE_BYTES_PER_BYTE);
const GROUPS: Memory = Memory::Fixed(cluster::GROUPS_BYTES_MAX);
const CONFIG: Memory = Memory::PerByte(settings::CONFIG_BYTES_PER_BYTE);
const NODE: Memory = Memory::Fixed(stateful::MEMORY_BYTES_MAX);
const QUIC: Memory = Memory::Fixed(quic::MEMORY_BYTES_MAX);
const TLS_SASL: Memory = Memory::Fixed(tls_sasl::MEMORY_BYTES_MAX);
const RULES: Memory = Memory::Fixed(tls_sasl::RULES_BYTES_MAX);
const ZOOKEEPER: Memory = Memory::PerByte(zookeeper_port::BYTES_PER_BYTE);
const TELEMETRY: Memory = Memory::Fixed(telemetry::MEMORY_BYTES_MAX);
const SCHEMA: Memory = Memory::Fixed(schema_registry::MEMORY_BYTES_MAX);
const INPUT: Memory = Memory::Input;

/// Every target. To add one, add its line.
#[rustfmt::skip]
pub const TARGETS: &[Target] = &[
    // From the network.
    Target::new("frame_header", frames::stream, seeds::streams_of_frames, FRAMES),
    Target::new("frame_quic", frames::quic, seeds::streams_of_frames, FRAMES),
    Target::new("request_header", targets::request_header, seeds::requests, INPUT),
    Target::new("request", targets::request, seeds::requests, INPUT),
    Target::new("large_produce", targets::large_produce, seeds::large_produces, INPUT),
    Target::new("message", messages::message, messages::seeds, INPUT),
    Target::new("response_header", targets::response_header, seeds::response_headers, INPUT),
    Target::new("answers", targets::responses, seeds::responses, INPUT),
    Target::new("record_batch", targets::record_batch, seeds::batches, DECODER),
    // A produced set is tried five times, three of them compressed.
    Target::new("message_set", message_sets::produced, message_sets::sets, SETS).within(100),
    Target::new("message_set_down", message_sets::fetched, message_sets::choices, SETS).within(50),
    Target::new("control_record", targets::control_record, seeds::control_records, INPUT),
    Target::new("crc", targets::crc, seeds::batches, INPUT),
    Target::new("compression", targets::compression, seeds::uncompressed, DECODER),
    Target::new("gzip", targets::gzip, seeds::gzip, DECODER),
    Target::new("snappy", targets::snappy, seeds::snappy, DECODER),
    Target::new("lz4", targets::lz4, seeds::lz4, DECODER),
    Target::new("zstd", targets::zstd, seeds::zstd, DECODER),
    Target::new("subscription", cluster::subscription, cluster::subscriptions, INPUT),
    Target::new("config_value", cluster::config, cluster::configs, INPUT),
    Target::new("tls_records", tls_sasl::records, tls_sasl::handshakes, TLS_SASL).within(100),
    Target::new("subject", tls_sasl::subject, tls_sasl::certificates, TLS_SASL),
    Target::new("login", tls_sasl::sasl, tls_sasl::sasl_exchanges, TLS_SASL),
    Target::new("chain", chains::chain, chains::chains, TLS_SASL).within(50),
    Target::new("zookeeper", zookeeper_port::session, zookeeper_port::sessions, ZOOKEEPER).within(50),
    Target::new("gateway", gateway_streams::connection, gateway_streams::connections, INPUT),
    Target::new("telemetry", telemetry::push, telemetry::pushes, TELEMETRY),
    Target::new("schema", schema_registry::schema, schema_registry::schemas, SCHEMA).within(1000),
    // From logs and snapshots.
    Target::new("schemas_topic", schema_registry::records, schema_registry::topics, Memory::PerByte(256)).within(50),
    Target::new("metadata_log", cluster::metadata_log, cluster::metadata_logs, IMAGE),
    Target::new("released_metadata", cluster::released_metadata, cluster::released_snapshots, IMAGE),
    Target::new("producer_snapshot", cluster::producer_snapshot, cluster::producer_snapshots, INPUT),
    Target::new("offset_record", cluster::offset_record, cluster::offset_records, INPUT),
    Target::new("group_log", cluster::group_log, cluster::group_logs, GROUPS),
    // From files.
    Target::new("recovery", recovery::partition_dir, seeds::partition_dirs, RECOVERY),
    Target::new("segment_step", disk::step, disk::steps, INPUT),
    Target::new("index_file", disk::index, disk::indexes, INPUT),
    Target::new("checkpoint_file", disk::checkpoint, disk::checkpoints, INPUT),
    Target::new("snapshot_file", disk::snapshot, disk::snapshots, INPUT),
    Target::new("seal_file", disk::seal, disk::seals, INPUT),
    Target::new("verify", disk::verified, disk::log_dirs, RECOVERY),
    Target::new("text_file", disk::text, disk::texts, INPUT),
    Target::new("file_name", disk::name, disk::names, INPUT),
    Target::new("dump_log", disk::dumped, disk::dumps, DUMP),
    // Every entry is written again, six bytes for each character, and read once more.
    Target::new("properties", settings::parse, settings::files, INPUT).within(100),
    // Each unknown key is compared with all known ones. Only the operator writes the file, so this may be slow.
    Target::new("config_file", settings::config, settings::files, CONFIG).within(2_000),
    Target::new("meta_properties", settings::meta, settings::metas, INPUT),
    // A key store specifies its own number of password hash iterations.
    Target::new("key_store", tls_sasl::store, tls_sasl::stores, TLS_SASL).within(1_000),
    Target::new("mapping_rules", tls_sasl::mapping, tls_sasl::mappings, RULES).within(2_000),
    Target::new("jaas", tls_sasl::jaas_config, tls_sasl::jaas_texts, CONFIG),
    // A whole transport.
    Target::new("quic", quic::script, quic::scripts, QUIC).within(1_000),
    // A whole node.
    Target::new("node", stateful::script, stateful::scripts, NODE).within(1_000),
    Target::new("mirror_at", stateful::mirror::appends, stateful::mirror::batches, NODE).within(1_000),
];
