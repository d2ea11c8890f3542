//! Ringlog's extension with which brokers report the state of tiered storage to Ringlog's tools.
//!
//! It is a DescribeConfigs resource of the private type [`RESOURCE_TYPE`](crate::region::RESOURCE_TYPE). The request's first key is
//! a [`Request`] for one shard, and the entry names of the response are the lines of that shard's [`Report`].

use crate::internal::calls::PrivateCall;

/// The name of the resource.
pub const RESOURCE_NAME: &str = PrivateCall::Tiers.name();

/// To request a restore point, IncrementalAlterConfigs sets [`POINT_REQUEST_KEY`] of the broker with this name.
pub const BACKUP_RESOURCE: &str = crate::internal::state::BACKUP_BROKER;
/// Its value must be one more than [`PointRequests::requested`]. INVALID_UPDATE_VERSION means that another request has that number.
pub const POINT_REQUEST_KEY: &str = "requested";

/// A longer cause is cut short, since it may quote a response of the bucket.
const CAUSE_CHARS_MAX: usize = 1_000;

/// The partitions that a report lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope<'a> {
    /// None: it has only the totals.
    Totals,
    /// Those of one topic.
    Topic(&'a str),
    /// Those of all tiered topics.
    AllTopics,
}

/// A request for one shard's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request<'a> {
    /// The shard's index on its node.
    pub shard: u16,
    /// What to list.
    pub scope: Scope<'a>,
}

impl<'a> Request<'a> {
    /// A request for `shard`.
    pub fn new(shard: u16, scope: Scope<'a>) -> Self {
        Request { shard, scope }
    }

    /// Its configuration key.
    pub fn encode(&self) -> String {
        match self.scope {
            Scope::Totals => format!("{} totals", self.shard),
            Scope::Topic(name) => format!("{} topic {name}", self.shard),
            Scope::AllTopics => format!("{} topics", self.shard),
        }
    }

    /// The inverse of [`Request::encode`].
    pub fn decode(line: &'a str) -> Option<Self> {
        let (shard, scope) = line.split_once(' ')?;
        let scope = match scope {
            "totals" => Scope::Totals,
            "topics" => Scope::AllTopics,
            _ => Scope::Topic(scope.strip_prefix("topic ")?),
        };
        Some(Request { shard: shard.parse().ok()?, scope })
    }
}

/// The state of tiered storage on a shard, or on a node. Sizes count the partitions that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// How many shards the node has; 0 if it has neither a bucket nor a tiered topic.
    pub shards: u16,
    /// Present while the bucket cannot be used.
    pub outage: Option<Outage>,
    /// The size of the batches in the bucket.
    pub remote_bytes: u64,
    /// The size of the sealed segments that are not uploaded yet.
    pub pending_upload_bytes: u64,
    /// The size of the extents that unclean leader elections have left outside their logs.
    pub set_aside_bytes: u64,
    /// How many objects the audit has found missing or corrupt.
    pub damaged_objects: u64,
    /// What is wrong with one of them.
    pub damage: Option<String>,
    /// When the first log directory will refuse producers, at its recent growth rate; `None` if none grows.
    pub disk_full_in_ms: Option<u64>,
    /// The tiered partitions in the request's scope.
    pub partitions: Vec<PartitionTiers>,
    /// Present if the cluster's backup is enabled. It comes from the metadata, so all nodes report the same.
    pub backup: Option<BackupStatus>,
    /// The directory of the cluster's history in the bucket. Release 0.4 reports none, and uses the cluster id.
    pub directory: Option<String>,
    /// How many tiered partitions the whole cluster has. Only [`Scope::AllTopics`] counts them.
    pub tiered_partition_count: usize,
    /// Present once a restore point has been requested. It comes from the metadata too.
    pub point_requests: Option<PointRequests>,
    /// All brokers have restarted, and the cluster does not know yet whether another one has taken its place in the bucket.
    pub is_history_unconfirmed: bool,
}

/// The progress of the requests for a restore point, which are numbered from 1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PointRequests {
    /// The number of the last request.
    pub requested: u64,
    /// The restore point in the bucket was begun after the request with this number.
    pub served: u64,
    /// When that restore point was taken, in milliseconds since the Unix epoch.
    pub taken_ms: i64,
    /// What the other requests are waiting for.
    pub delay: Option<String>,
}

/// The state of a cluster's continuous backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStatus {
    /// Whether a restore point has been written since the backup was enabled.
    pub has_restore_point: bool,
    /// The age of the restore point or, without one, the time since the backup was enabled.
    pub age_ms: u64,
    /// The age is well above what the backup's interval explains.
    pub is_stale: bool,
    /// What stops or delays the backup, or what its restore point lacks.
    pub problem: Option<String>,
}

/// A period in which the bucket is unavailable, refuses requests, has a corrupt object, or is not configured.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// How long it has lasted.
    pub duration_ms: u64,
    /// The latest error.
    pub cause: String,
}

impl Outage {
    /// An outage that began `duration_ms` ago.
    pub fn new(duration_ms: u64, cause: &str) -> Outage {
        Outage { duration_ms, cause: cause.chars().take(CAUSE_CHARS_MAX).collect() }
    }
}

/// The two tiers of a partition, as its leader knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionTiers {
    /// The topic's name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The size of the leader's local log. Uploaded segments count in both tiers until local retention deletes them.
    pub local_bytes: u64,
    /// The size of its batches in the bucket.
    pub remote_bytes: u64,
    /// The size of the extents that an unclean leader election has left outside the log.
    pub set_aside_bytes: u64,
    /// The local log start offset.
    pub local_start: i64,
    /// The first offset that is not uploaded; `None` if the bucket has no records.
    pub tiered_end: Option<i64>,
    /// The topic's id in the bucket; zero from release 0.4.
    pub remote_id: crate::Uuid,
}

impl Report {
    /// Adds the report of another shard of the same node. The longest outage stands for all.
    pub fn merge(&mut self, other: Report) {
        self.shards = self.shards.max(other.shards);
        self.outage = self.outage.take().into_iter().chain(other.outage).max_by_key(|outage| outage.duration_ms);
        self.remote_bytes = self.remote_bytes.saturating_add(other.remote_bytes);
        self.pending_upload_bytes = self.pending_upload_bytes.saturating_add(other.pending_upload_bytes);
        self.set_aside_bytes = self.set_aside_bytes.saturating_add(other.set_aside_bytes);
        self.disk_full_in_ms = self.disk_full_in_ms.into_iter().chain(other.disk_full_in_ms).min();
        self.damaged_objects = self.damaged_objects.saturating_add(other.damaged_objects);
        self.damage = self.damage.take().or(other.damage);
        self.partitions.extend(other.partitions);
        self.backup = self.backup.take().or(other.backup);
        self.directory = self.directory.take().or(other.directory);
        self.tiered_partition_count = self.tiered_partition_count.max(other.tiered_partition_count);
        self.point_requests = self.point_requests.take().or(other.point_requests);
        self.is_history_unconfirmed |= other.is_history_unconfirmed;
    }

    /// The entry names of a response.
    pub fn encode(&self) -> Vec<String> {
        let mut lines = vec![
            format!("shards {}", self.shards),
            format!("remote {}", self.remote_bytes),
            format!("pending {}", self.pending_upload_bytes),
            format!("set-aside {}", self.set_aside_bytes),
        ];
        lines.extend(self.disk_full_in_ms.map(|ms| format!("full-in {ms}")));
        lines.extend(self.outage.as_ref().map(|outage| format!("outage {} {}", outage.duration_ms, outage.cause)));
        lines.extend((self.damaged_objects > 0).then(|| format!("damaged {}", self.damaged_objects)));
        lines.extend(self.damage.as_ref().map(|cause| format!("damage {cause}")));
        lines.extend(self.backup.as_ref().map(BackupStatus::encode));
        lines.extend(self.directory.as_ref().map(|directory| format!("directory {directory}")));
        lines.extend((self.tiered_partition_count > 0).then(|| format!("tiered {}", self.tiered_partition_count)));
        lines.extend(self.point_requests.as_ref().map(PointRequests::encode));
        lines.extend(self.is_history_unconfirmed.then(|| "history unconfirmed".to_owned()));
        lines.extend(self.partitions.iter().map(PartitionTiers::encode));
        lines
    }

    /// The inverse of [`Report::encode`]. It skips unknown and malformed lines.
    pub fn decode(lines: &[String]) -> Report {
        let mut report = Report::default();
        for (name, rest) in lines.iter().filter_map(|line| line.split_once(' ')) {
            match name {
                "shards" => report.shards = rest.parse().unwrap_or(0),
                "remote" => report.remote_bytes = rest.parse().unwrap_or(0),
                "pending" => report.pending_upload_bytes = rest.parse().unwrap_or(0),
                "set-aside" => report.set_aside_bytes = rest.parse().unwrap_or(0),
                "full-in" => report.disk_full_in_ms = rest.parse().ok(),
                "outage" => {
                    let fields = rest.split_once(' ');
                    report.outage = fields.and_then(|(ms, cause)| Some(Outage::new(ms.parse().ok()?, cause)));
                }
                "damaged" => report.damaged_objects = rest.parse().unwrap_or(0),
                "damage" => report.damage = Some(rest.to_owned()),
                "backup" => report.backup = BackupStatus::decode(rest),
                "directory" => report.directory = Some(rest.to_owned()),
                "tiered" => report.tiered_partition_count = rest.parse().unwrap_or(0),
                "point-requests" => report.point_requests = PointRequests::decode(rest),
                "history" => report.is_history_unconfirmed = rest == "unconfirmed",
                "partition" => report.partitions.extend(PartitionTiers::decode(rest)),
                _ => {}
            }
        }
        report
    }
}

impl BackupStatus {
    fn encode(&self) -> String {
        let BackupStatus { has_restore_point, age_ms, is_stale, problem } = self;
        format!("backup {has_restore_point} {age_ms} {is_stale} {}", problem.as_deref().unwrap_or_default())
    }

    fn decode(text: &str) -> Option<BackupStatus> {
        let mut fields = text.splitn(4, ' ');
        Some(BackupStatus {
            has_restore_point: fields.next()?.parse().ok()?,
            age_ms: fields.next()?.parse().ok()?,
            is_stale: fields.next()?.parse().ok()?,
            problem: fields.next().filter(|problem| !problem.is_empty()).map(str::to_owned),
        })
    }
}

impl PointRequests {
    fn encode(&self) -> String {
        let PointRequests { requested, served, taken_ms, delay } = self;
        format!("point-requests {requested} {served} {taken_ms} {}", delay.as_deref().unwrap_or_default())
    }

    fn decode(text: &str) -> Option<PointRequests> {
        let mut fields = text.splitn(4, ' ');
        Some(PointRequests {
            requested: fields.next()?.parse().ok()?,
            served: fields.next()?.parse().ok()?,
            taken_ms: fields.next()?.parse().ok()?,
            delay: fields.next().filter(|delay| !delay.is_empty()).map(str::to_owned),
        })
    }
}

impl PartitionTiers {
    fn encode(&self) -> String {
        let PartitionTiers { topic, partition, local_bytes, remote_bytes, set_aside_bytes, local_start, .. } = self;
        let tiered_end = self.tiered_end.unwrap_or(-1);
        format!(
            "partition {topic} {partition} {local_bytes} {remote_bytes} {set_aside_bytes} {local_start} {tiered_end} {}",
            self.remote_id
        )
    }

    /// Later releases may append fields.
    fn decode(text: &str) -> Option<PartitionTiers> {
        let mut fields = text.split(' ');
        Some(PartitionTiers {
            topic: fields.next()?.to_owned(),
            partition: fields.next()?.parse().ok()?,
            local_bytes: fields.next()?.parse().ok()?,
            remote_bytes: fields.next()?.parse().ok()?,
            set_aside_bytes: fields.next()?.parse().ok()?,
            local_start: fields.next()?.parse().ok()?,
            tiered_end: Some(fields.next()?.parse::<i64>().ok()?).filter(|end| *end >= 0),
            remote_id: fields.next().and_then(|id| id.parse().ok()).unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(outage_ms: u64, cause: &str, disk_full_in_ms: Option<u64>) -> Report {
        let partition = PartitionTiers {
            topic: "a.b-c".to_owned(),
            partition: 1,
            local_bytes: 2,
            remote_bytes: 3,
            set_aside_bytes: 4,
            local_start: 5,
            tiered_end: Some(6),
            remote_id: crate::Uuid([7; 16]),
        };
        Report {
            point_requests: Some(PointRequests { requested: 3, served: 2, taken_ms: 9, delay: Some("a b".to_owned()) }),
            is_history_unconfirmed: true,
            shards: 2,
            directory: Some("a cluster".to_owned()),
            tiered_partition_count: 2,
            outage: Some(Outage::new(outage_ms, cause)),
            remote_bytes: 10,
            pending_upload_bytes: 20,
            set_aside_bytes: 30,
            damaged_objects: 2,
            damage: Some(cause.to_owned()),
            disk_full_in_ms,
            partitions: vec![PartitionTiers { tiered_end: None, ..partition.clone() }, partition],
            backup: Some(BackupStatus {
                has_restore_point: true,
                age_ms: 40,
                is_stale: false,
                problem: disk_full_in_ms.map(|_| cause.to_owned()),
            }),
        }
    }

    #[test]
    fn requests_and_reports_survive_the_wire() {
        for scope in [Scope::Totals, Scope::AllTopics, Scope::Topic("totals")] {
            let request = Request::new(3, scope);
            assert_eq!(Request::decode(&request.encode()), Some(request));
        }
        for report in [Report::default(), report(7, "no such bucket: a b", Some(8)), report(7, "a", None)] {
            assert_eq!(Report::decode(&report.encode()), report);
        }
    }

    #[test]
    fn malformed_lines_are_skipped() {
        for line in ["", "0", "-1 totals", "0 topic", "0 other"] {
            assert_eq!(Request::decode(line), None, "{line}");
        }
        let lines = ["", "outage x y", "outage 5", "partition t 0 1", "shards 70000", "other 1"].map(str::to_owned);
        assert_eq!(Report::decode(&lines), Report::default());
    }

    #[test]
    fn a_node_has_the_sums_and_the_longest_outage_of_its_shards() {
        let mut node = Report::default();
        for shard in [report(9, "first", Some(8)), report(5, "second", None), Report::default()] {
            node.merge(shard);
        }
        assert_eq!((node.outage, node.disk_full_in_ms), (Some(Outage::new(9, "first")), Some(8)));
        assert_eq!((node.remote_bytes, node.pending_upload_bytes, node.set_aside_bytes), (20, 40, 60));
        assert_eq!((node.shards, node.partitions.len()), (2, 4));
    }
}
