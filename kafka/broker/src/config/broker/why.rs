//! Why a key is accepted without effect, or refused: one sentence for each reason, shown to the operator and to clients that
//! ask for documentation.

pub(super) const BUFFERS: &str = "buffers come out of one memory budget per core";
pub(super) const CLIENTS: &str = "it is a setting of clients";
pub(super) const COMPACTION: &str =
    "compaction reads and writes in steps of its own size, and fills its memory for keys to three quarters";
pub(super) const CONTROLLED: &str = "a stopping node always transfers leadership where it can";
pub(super) const EARLY: &str = "all listeners open together, once the node can serve requests";
pub(super) const HELD: &str = "a request waits at the coordinator until the transaction before it is complete";
pub(super) const JAVA_TLS: &str = "it is for Java's TLS";
pub(super) const KERBEROS: &str = "GSSAPI is not supported";
pub(super) const METADATA: &str = "the metadata log has its own sizes";
pub(super) const METRICS: &str = "metrics are built in and need no Java classes";
// `ringlog migrate plan` prints the NO_ reasons to standard output, so their text is released.
pub(super) const NO_ASSERTIONS: &str = "nodes get their tokens by a client id and a secret, or from a file";
pub(super) const NO_CLASS: &str =
    "classes of Java cannot run here, and going on without this one would change who gets in or may do what";
pub(super) const NO_POLICY: &str =
    "policies in Java classes cannot run here, and going on without one would allow what it forbids";
pub(super) const NO_SUCH_PROTECTION: &str =
    "there is no such setting of TLS or SASL, and going on without it might remove protection";
pub(super) const NO_TIER: &str =
    "tiered storage is not supported, and continuing without it would keep or delete the wrong data";
pub(super) const OFFSETS: &str = "offsets are written through the same log as everything else";
pub(super) const OWN_LOGINS: &str = "a node fetches its token when three quarters of the last one's life are over";
pub(super) const PEERS: &str = "nodes use their own sizes and times for this";
pub(super) const PURGATORY: &str = "waiting requests are kept without purgatories";
pub(super) const QUORUM: &str = "the controllers use their own sizes and times for this";
pub(super) const RECOVERY: &str = "checkpoints and recovery follow the engine's own schedule";
pub(super) const SCOPES: &str = "access is decided by the subject alone";
pub(super) const SHARE: &str = "takes effect with share groups";
pub(super) const STEADY: &str = "replicas are copied at a steady rate, without a window";
pub(super) const STREAMS: &str = "takes effect with streams groups";
pub(super) const SWEEP: &str = "expired tokens are removed when one is made";
pub(super) const SYSTEM: &str = "left to the system, which tunes it by itself";
pub(super) const THREADS: &str = "every core runs one shard, so there are no thread pools to size";
pub(super) const TIERED: &str = "takes effect with tiered storage";
pub(super) const UNSTABLE: &str = "only stable versions are served";
