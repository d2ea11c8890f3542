//! The rare states that runs must reach: the coverage marks in the product, and which of them a campaign has missed.

/// All coverage marks. A test compares the list with the sources.
pub const MARKS: &[&str] = &[
    "engine: a file was recycled",
    "engine: preallocated space was released",
    "engine: a torn tail was truncated",
    "region: a committed transaction was revoked",
    "engine: the journal wrapped around",
    "engine: a sweep left a partial block in the journal",
    "engine: logs shared a flush",
    "engine: the read cache borrowed memory",
    "engine: a chunk of the tail cache moved to the read cache",
    "engine: a journal was kept across a restart",
    "engine: the journal was replayed into its segments",
    "engine: a segment was created from the journal",
    "engine: journal records were invalidated",
    "engine: segments after a gap were dropped",
    "engine: corruption made a log read-only",
    "engine: recovery finished a compaction",
    "engine: segments were replaced by their compacted form",
    "broker: startup removed the remains of a deleted topic",
    "broker: a duplicate batch was acknowledged",
    "broker: a commit of an old generation was refused",
    "broker: a generation of several members formed",
    "broker: a held heartbeat was completed early",
    "broker: a member of an old epoch was fenced",
    "broker: a member waited for another to revoke partitions",
    "broker: a commit of an old member epoch was refused",
    "broker: an append waited for memory",
    "broker: an idle partition joined a waiting fetch",
    "node: a connection moved to another shard",
    "node: a large batch was received in place",
    "node: a log became unwritable",
    "node: a log was moved to another directory",
    "node: a read met a segment that was replaced",
    "node: appends resumed after a shortage",
    "node: damaged records were refused",
    "quic: a request arrived",
    "quic: a large batch was received in place",
    "quic: another shard forwarded datagrams",
    "quic: a client changed its address",
    "links: a QUIC connection was established",
    "links: a peer without QUIC was linked by TCP",
    "controller: a silent broker was fenced",
    "controller: a replica outside the ISR was elected",
    "controller: a partition waited for a log directory",
    "controller: a duplicate node id was refused",
    "follower: a diverged log was truncated",
    "leader: a fetch continued the one before it",
    "leader: a follower acknowledged without a response",
    "leader: a busy partition was parked",
    "leader: a parked partition's records joined a fetch",
    "follower: a log restarted at the leader's log start",
    "follower: a log was too old to resume from",
    "follower: a damaged replica was re-replicated",
    "engine: a segment was repaired from a replica",
    "follower: a log lacked its oldest segments",
    "repair: an unclean leader continued from the bucket",
    "follower: a replica that cannot write asked to leave the ISR",
    "leader: requested a handover because no follower fetches",
    "controller: moved a leadership from an isolated broker",
    "node: an isolated node disconnected its clients",
    "node: its clock was outvoted",
    "quorum: a damaged metadata log was fetched again",
    "quorum: a node took its leader's snapshot",
    "quorum: a recovery took another node's metadata",
    "quorum: a single node trimmed its metadata log",
    "partition: a marker overtook a coordinator's response",
    "coordinator: a producer ran out of epochs",
    "coordinator: a decided transaction was found at startup",
    "coordinator: a request waited for the end of a transaction",
    "coordinator: a marker was sent again",
    "coordinator: a transaction timed out",
    "access: an ACL was deleted",
    "access: a request arrived on an expired SASL session",
    "tiering: DeleteRecords waited for the backup",
    "tiering: a call timed out",
    "tiering: a cluster found another history",
    "tiering: a corrupt read was repeated",
    "tiering: a fetch crossed a gap into the local log",
    "tiering: a fetch met a failed download",
    "tiering: a follower diverged below its local start",
    "tiering: a leader ignored a stale result",
    "tiering: a log restarted at the end of an extent",
    "tiering: a manifest diverged from its leader's log",
    "tiering: a read had a stale manifest",
    "tiering: a replica dropped its remote tier",
    "tiering: a writer found its own write",
    "tiering: a writer was fenced",
    "tiering: an empty leader adopted the manifest",
    "tiering: an upload skipped deleted or lost records",
    "tiering: local retention overtook a search by timestamp",
    "tiering: one manifest write added several extents",
    "tiering: orphans were swept",
    "tiering: records between the tiers were given up",
    "tiering: records were deleted during their upload",
    "tiering: the deletion of a topic is retried",
    "tiering: total retention raised the log start offset",
    "tiering: uploads continued after an outage",
    "relay: a download was corrupt",
    "relay: a follower fetched directly after a failed download",
    "relay: a part was dropped before it was sent",
    "relay: a producer had to reconnect",
    "relay: a shard fell back to direct transfers",
    "relay: a sweep found old objects",
    "relay: an entry forwarded a fetch",
    "relay: an entry sent its batches again, directly",
    "relay: the link to a leader broke with batches in flight",
    "region: a promotion was refused",
    "region: the old primary was demoted",
    "region: a tail was truncated",
    "region: a failover revoked uploaded records",
];

/// The marks that no run in this process has reached.
pub fn missing() -> Vec<&'static str> {
    let reached = marks::reached();
    MARKS.iter().copied().filter(|mark| !reached.contains(mark)).collect()
}

/// Every string literal that follows `prefix` in the sources of the product.
#[cfg(test)]
pub(crate) fn literals(prefix: &str) -> std::collections::BTreeSet<String> {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut queue: Vec<_> = [
        "engine/src",
        "kafka/broker/src",
        "kafka/raft/src",
        "kafka/tiering/src",
        "node/src",
        "kafka/node-storage/src",
        "transport/src",
        "transport-tcp/src",
        "transport-quic/src",
    ]
    .map(|dir| root.join(dir))
    .into();
    let mut found = std::collections::BTreeSet::new();
    while let Some(path) = queue.pop() {
        if path.is_dir() {
            queue.extend(std::fs::read_dir(&path).expect("a folder").map(|entry| entry.expect("an entry").path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let names = text.split(prefix).skip(1).filter_map(|rest| rest.split('"').next());
        found.extend(names.map(str::to_owned));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_what_is_marked() {
        let listed = MARKS.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(literals("reached!(\""), listed);
    }
}
