// The console's HTTP API, as `src/admin` implements it. A client test type-checks real responses against these declarations.

/** Element content. `false`, `null` and `undefined` render as nothing. */
type Content = Node | string | number | false | null | undefined | Content[];
/** A string where a double would lose digits. */
type Int64 = number | string;
/** Seconds since the Unix epoch, and a value. */
type Point = [number, number];

/** `stale` says why the response may be out of date. */
type Read<Route extends keyof Reads> = Reads[Route] & { stale?: string };

/** GET responses by route. */
interface Reads {
  session: { node: number; version: string; commit: string; has_logins: boolean; logins: string[]; needs_token: boolean; user: string | null; may_change: boolean };
  "token-file": { path: string; error: string | null };
  overview: Overview;
  cluster: ClusterStatus;
  regions: RegionStatus;
  log: { text: string };
  configs: { schema: string; type: string; name: string; configs: Setting[] };
  topics: { brokers: number[]; topics: Topic[] };
  topic: { name: string; partitions: Partition[] };
  sizes: { topics: TopicSize[] };
  consumers: { groups: TopicConsumer[] };
  disks: { dirs: LogDir[]; unavailable: { broker: number; why: string }[] };
  reassignments: { reassignments: Reassignment[] };
  groups: { schema: string; groups: ListedGroup[] };
  group: Group;
  retention: { topics: Retention[] };
  traffic: { brokers: BrokerTraffic[]; unavailable: { broker: number; why: string }[] };
  /** Bytes in, bytes out and records in, per second. */
  "traffic-history": { points: [seconds: number, rates: number[]][] };
  /** `read_only` says why no schema can be changed. */
  subjects: { has_registry: boolean; subjects: string[]; read_only: string | null };
  "subject-list": SubjectList;
  subject: SubjectVersion;
  schema: { definition: Definition; uses: { subject: string; version: number }[] };
  acls: { has_authorizer: boolean; acls: Acl[] };
  users: { users: ScramCredential[] };
}

/** POST bodies and responses by route. */
interface Writes {
  login: [{ user: string; password: string } | { token: string } | { certificate: true }, { token: string }];
  "create-topic": [{ name: string; partitions: string; "replication-factor": string; settings: string }, Confirmation];
  "add-partitions": [{ name: string; partitions: string }, Confirmation];
  "purge-topic": [{ name: string }, Confirmation];
  "delete-topic": [{ name: string }, Confirmation];
  "delete-group": [{ name: string }, Confirmation];
  configure: [{ kind: string; name: string; setting: string; value: string | null }, Confirmation];
  produce: [NewRecord, { partition: number; offset: Int64 }];
  /** `records` is `PARTITION:OFFSET,…`. */
  "produce-again": [{ topic: string; records: string; to: string }, { partition: number; offset: Int64 }];
  redrive: [{ topic: string; records: string }, { redriven: number; copies: number }];
  "plan-reset": [Reset, { schema: string; group: string; executed: boolean; offsets: PlannedOffset[] }];
  reset: [Reset & { offsets: string }, Empty];
  "check-schema": [Submission, { compatible: boolean; messages: string[] }];
  "create-subject": [Submission, Registered];
  "register-schema": [Submission, Registered];
  "delete-subject": [{ name: string; permanent: boolean }, Empty];
  "delete-version": [{ name: string; version: number; permanent: boolean }, Empty];
  /** An empty `to` clears that setting. */
  "configure-subject": [{ name: string; setting: string; to: string }, Empty];
  "configure-registry": [{ setting: string; to: string }, Empty];
  "create-acl": [Acl, Empty];
  "delete-acl": [Acl, Empty];
  "set-user": [{ name: string; mechanism: string; password: string }, Empty];
  "delete-user": [{ name: string; mechanism: string }, Empty];
}

type Empty = Record<string, never>;
interface Confirmation { said: string }

interface Overview {
  problems: { harm: boolean; text: string }[];
  /** The page about each problem's subject. */
  problem_links: string[];
  /** The active ones. */
  brokers: number;
  registered_brokers: number;
  topics: number;
  partitions: number;
  groups: number | null;
  shards: { busy: number | null; connections: number; requests: number; memory_bytes: number }[];
  folders: { path: string; online: boolean; total: number; free: number }[];
  history: Record<"produced_bytes" | "fetched_bytes" | "produced_records" | "produce_p99_us" | "cpu" | "connections", Point[]>;
}

interface ClusterStatus {
  schema: string;
  cluster_id: string;
  quorum: { leader: number; epoch: number; high_watermark: number } | null;
  nodes: ClusterNode[];
  problems: string[];
  topic_count: number;
  partition_count: number;
  unhealthy_partitions: UnhealthyPartition[];
  zones?: { topics: ZoneTraffic[]; warnings: string[] };
}

interface ZoneTraffic { topic: string; path: string; cross_zone_bytes: Int64; other_client_bytes: Int64; uploaded_bytes: Int64; puts: number; gets: number }

interface ClusterNode {
  id: number;
  address: string | null;
  rack: string | null;
  roles: string[];
  state: string;
  causes: string[];
  quorum: string | null;
  lag: number | null;
  fetched_ms_ago: number | null;
  leads: number;
  replicas: number;
  version: string | null;
  commit: string | null;
  tiered_storage?: NodeTiers;
}

interface TopicPartition { topic: string; partition: number }
interface Replicas { leader: number | null; replicas: number[]; isr: number[] }
interface UnhealthyPartition extends TopicPartition, Replicas { state: string; why: string }
interface Partition extends Replicas { partition: number; start: Int64 | null; end: Int64 | null }

type Placement = [leader: number | null, replicas: number[], isr: number[]];
interface Topic { name: string; internal: boolean; records: Int64 | null; partitions: Placement[] }
/** The bytes of each partition's largest replica, and of all replicas together; null if unknown. */
interface TopicSize { name: string; partitions: (number | null)[]; disk_bytes: number | null; tiers?: (Tiers | null)[] }
/** A partition of a tiered topic, as its leader reports it. */
interface Tiers { local_bytes: number; remote_bytes: number; set_aside_bytes: number; local_start: Int64; tiered_end: Int64 | null }
interface NodeTiers {
  outage: { cause: string; duration_ms: number } | null;
  remote_bytes: number;
  pending_upload_bytes: number;
  set_aside_bytes: number;
  damaged_objects: number;
  disk_full_in_ms: Int64 | null;
}
interface Retention { name: string; policy: string | null; ms: Int64 | null; bytes: Int64 | null }
/** Counters since the broker's start. */
interface BrokerTraffic { broker: number; at_ms: number; topics: [name: string, bytes_in: Int64, bytes_out: Int64, records_in: Int64][] }
interface TopicConsumer { group: string; assigned: number; inactive: boolean; status: string | null; lag: Int64 | null; lag_ms: number | null }

interface LogDir { broker: number; path: string; online: boolean; total: number | null; free: number | null; replicas: number; bytes: number }
interface Reassignment extends TopicPartition { replicas: number[]; adding: number[]; removing: number[]; copied_bytes: number; total_bytes: number | null }

interface SettingValue { name: string; source: string; value: string | null }
interface Setting extends SettingValue { sensitive: boolean; read_only: boolean; synonyms: SettingValue[] }

interface LagStatus {
  status: string;
  reason: string;
  lag: Int64;
  lag_ms: number | null;
  members: number;
  /** It has no members, and its only fault is that it has stopped committing. */
  inactive: boolean;
  /** Assigned partitions without a committed offset. */
  uncommitted: number;
  partitions: (TopicPartition & { offset: Int64; status: string; reason: string })[];
}

interface ListedGroup { group: string; type: string; state: string; verdict: LagStatus | null }
interface Group extends ListedGroup { assignor: string; coordinator: number; lags: Point[]; offsets: GroupOffset[]; members: Member[] }
interface GroupOffset extends TopicPartition { offset: Int64 | null; end: Int64 | null; lag: Int64 | null; member: string | null }

interface Member {
  member: string;
  instance: string | null;
  client: string;
  host: string;
  epoch: number | null;
  assigned: TopicPartition[];
  target: TopicPartition[];
}

interface Reset { name: string; to: string; topic: string }
interface PlannedOffset extends TopicPartition { before: Int64 | null; offset: Int64 }

interface Acl { principal: string; host: string; permission: string; operation: string; resource: string; pattern: string; name: string }
interface ScramCredential { name: string; mechanism: string; iterations: number }

/** Null where the registry does not say. */
interface SchemaSettings { compatibility: string | null; mode: string | null }
/** `topic` is null unless it exists. */
interface ListedSubject extends SchemaSettings { name: string; deleted: boolean; topic: string | null; type: string | null; version: number | null }
/** One page of the `selected` subjects, with the global settings. `live` and `deleted` count all subjects. */
interface SubjectList extends SchemaSettings { subjects: ListedSubject[]; offset: number; page_size: number; selected: number; live: number; deleted: number; read_only: string | null }
interface Submission extends Definition { name: string }
/** It is not `new` if the subject already had the schema. */
interface Registered { version: number; new: boolean }

interface SubjectVersion extends SchemaSettings {
  /** The target, if the requested name is an alias. */
  name: string;
  topic: string | null;
  version: number;
  id: number;
  definition: Definition;
  metadata: unknown;
  rules: unknown;
  versions: number[];
  deleted_versions: number[];
  referenced_by: number[];
  policy: string | null;
  read_only: string | null;
}

/** `text` if it is UTF-8, otherwise `base64`. `bytes` is the size before truncation. */
type Payload = { text?: string; base64?: string; bytes: number; cut: boolean; decoded?: Decoded; undecoded?: string } | null;
/** `json` is a string, so that no number is rounded. `schema` is an id or a GUID. */
interface Decoded { json: string; cut: boolean; format: string; schema: string | null }
interface Definition { schemaType: string; schema: string; references: { name: string; subject: string; version: number }[] }
/** `rank` orders the records of a paged search. */
interface Message { partition: number; offset: Int64; timestamp: Int64; key: Payload; value: Payload; headers: [string, Payload][]; rank?: Int64 }
interface NewRecord extends Record<`${"key" | "value"}-${"subject" | "message"}`, string> {
  topic: string;
  key: string | null;
  value: string | null;
  headers: string[][];
  partition: number | null;
}

/** One line of the `messages` and `records` streams. */
interface SearchEvent {
  record?: Message;
  progress?: { scanned: number; total: number; bytes: number };
  note?: string;
  /** The cursor of the next page. */
  next?: string;
  error?: string;
  hints?: string[];
  end?: true;
}

interface RegionStatus { role: string; peer: string | null; problems: string[]; followers: Follower[] }
interface PartitionLag extends TopicPartition { lag_records: number; lag_ms: number; stall: string | null }

interface Follower {
  cluster_id: string;
  age_ms: number;
  partitions: number;
  lag_records: number;
  lag_ms: number;
  offsets_lag_ms: number;
  lagging: PartitionLag[];
  notes: string[];
  extra_topics: string[];
}
