//! Why a key is accepted without effect, or refused: one sentence for each reason, shown to the operator and to clients that
//! ask for documentation.

pub(super) const BUFFERS: &str = "buffers come out of one memory budget per core";
pub(super) const CLIENTS: &str = "it is a client setting";
pub(super) const COMPACTION: &str = "the log cleaner sizes its own I/O buffers, and uses a load factor of 0.75";
pub(super) const CONTROLLED: &str = "a stopping node always transfers leadership where it can";
pub(super) const EARLY: &str = "all listeners open together, once the node can serve requests";
pub(super) const HELD: &str = "a request waits at the coordinator until the transaction before it is complete";
pub(super) const JAVA_TLS: &str = "it is for Java's TLS";
pub(super) const MANIFESTS: &str = "the metadata of tiered storage is in the bucket, not in a topic";
pub(super) const METADATA: &str = "the metadata log is managed by size alone";
pub(super) const METRICS: &str = "metrics are built in and need no Java classes";
// `ringlog migrate plan` prints the NO_ reasons to standard output, so their text is released.
pub(super) const NO_ASSERTIONS: &str = "nodes get OAuth tokens with client credentials, or from a file";
pub(super) const NO_CLASS: &str =
    "Java classes cannot be loaded, and ignoring this one would change authentication or authorization";
pub(super) const NO_POLICY: &str = "Java policy classes cannot be loaded, and ignoring one would allow what it forbids";
pub(super) const NO_SUCH_PROTECTION: &str =
    "there is no such TLS or SASL setting, and ignoring it might weaken security";
pub(super) const OFFSETS: &str = "offsets are written through the same log as everything else";
pub(super) const OWN_LOGINS: &str = "a node refreshes its token after 75% of its lifetime";
pub(super) const PEERS: &str = "nodes use built-in sizes and timeouts";
pub(super) const PURGATORY: &str = "waiting requests are kept without purgatories";
pub(super) const QUORUM: &str = "controllers use built-in sizes and timeouts";
pub(super) const RECOVERY: &str = "checkpoints and recovery follow the engine's own schedule";
pub(super) const REMOTE_MEMORY: &str =
    "reads from tiered storage are cached in memory, and limited by the memory budget";
pub(super) const REMOTE_PLUGIN: &str = "tiered storage needs no plug-in; remote.log.storage.url names the bucket";
pub(super) const REMOTE_RATES: &str = "tiered storage is throttled at a steady rate, without a window";
pub(super) const SCOPES: &str = "authorization uses only the token's subject and groups";
pub(super) const SHARE_APPENDS: &str = "share state is appended at once and uncompressed; the log groups the flushes";
pub(super) const STEADY: &str = "replicas are copied at a steady rate, without a window";
pub(super) const SWEEP: &str = "expired tokens are removed when one is created";
pub(super) const SYSTEM: &str = "the kernel tunes it automatically";
pub(super) const THREADS: &str = "every core runs one shard, so there are no thread pools to size";
pub(super) const TOPOLOGY_PLUGIN: &str = "Java classes cannot be loaded, so topology descriptions are not stored";
pub(super) const UNSTABLE: &str = "only stable versions are served";
pub(super) const WARMUP: &str = "warm-up tasks are never assigned, as in Kafka 4.4";
