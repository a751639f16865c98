/**
 * All limits of a node, with their defaults. A request above a limit is rejected before it is buffered. Of what clients
 * hold (connections, streams, transactions and memory), one user gets at most eight ninths (`base/ledger.ts`).
 */
export interface Limits {
  /** The size of a request. etcd's default: 1.5 MiB. */
  readonly requestBytesMax: number;
  /** Operations in one transaction of an etcd client. etcd's default. */
  readonly txnOperationsMax: number;
  /**
   * Keys that an etcd client may delete with one range or one transaction. All replicas execute the deletion, and it
   * blocks all later writes.
   */
  readonly deletedKeysMax: number;
  /**
   * Memory for etcd's keys, their revisions and leases (`coordination/index-quota.ts`). At the limit the node raises
   * NOSPACE. 0: a quarter of the JavaScript heap limit.
   */
  readonly etcdIndexBytesMax: number;
  /** The size of one key and of one value of the keyspace. The engine allows keys of at most 3,400 bytes. */
  readonly keyBytesMax: number;
  readonly valueBytesMax: number;
  /**
   * Bytes that a transaction may write in one call to its gateway, and in one request to a tablet. A transaction that
   * has buffered a quarter of this flushes its writes to the tablets. Its total size has no limit.
   */
  readonly transactionBytesMax: number;
  /** A transaction with this many buffered writes, or row locks, flushes them to the tablets. */
  readonly writeBufferRowsMax: number;
  /** Transactions that clients in other processes have open on this node, over all protocols together. */
  readonly openTransactionsMax: number;
  /** Commands of this node that wait for their result. */
  readonly pendingCommandsMax: number;
  readonly pendingBytesMax: number;
  /** Entries and bytes that a leader has proposed and that are not committed yet. */
  readonly uncommittedEntriesMax: number;
  readonly uncommittedBytesMax: number;
  /** Bytes and messages that were sent to one follower and are not acknowledged yet. */
  readonly inflightBytesMax: number;
  readonly inflightMessagesMax: number;
  /** Size of the log entries that are retained after a checkpoint, for lagging followers. */
  readonly logRetentionBytes: number;
  /** Size of the in-memory changes that starts a checkpoint. It bounds log replay after a crash. */
  readonly dirtyBytesMax: number;
  /** Tablets awake on a node after a failure or a start. Further ones are queued, unless a request needs them. */
  readonly awakeGroupsMax: number;
  /** Connections of one node, its open gRPC calls, and those of one connection. */
  readonly connectionsMax: number;
  readonly streamsMax: number;
  readonly streamsPerConnectionMax: number;
  /** Bytes of events per watch stream and event-loop iteration. Watchers read the rest from the history. */
  readonly watchQueueBytesMax: number;
  /**
   * Bytes of responses that clients have not read yet, over all connections. Large reads of a user above the share are
   * rejected. One response of etcd is built at a time, of at most 256 MiB (`coordination/store/range.ts`). So any
   * number of large reads of one user needs this much memory plus seven times the largest response: its rows, its
   * bytes, its JSON, and garbage (docs/guide/performance.md, "Memory").
   */
  readonly unreadBytesMax: number;
  /**
   * The memory of the node, from which the defaults of the next four limits derive. 0: the limit of the container, or
   * else the JavaScript heap limit.
   */
  readonly memoryBytesMax: number;
  /** Memory of all SQL statements on this node together. 0: a quarter of the main thread's heap. */
  readonly sqlMemoryBytesMax: number;
  /** Memory of one SQL statement, with the open cursors of its session. 0: half of `sqlMemoryBytesMax`. */
  readonly sqlStatementBytesMax: number;
  /** Worker threads that run heavy SQL queries, one query each. 0: twice the available cores, at most 16. */
  readonly queryThreadsMax: number;
  /** Worker threads that filter and aggregate the rows of large scans. 0: the available cores, at most 8. */
  readonly scanThreadsMax: number;
  /** If the disk has less free space than this, writes are rejected. */
  readonly diskReserveBytes: number;
  /** The size of this node's audit log. Its eight chains share it equally, and each deletes its oldest records. */
  readonly auditBytesMax: number;
  /** Failed logins of one name from one address before the rate limit applies. */
  readonly loginFailuresMax: number;
}

/**
 * A command is forwarded, and sent to each follower, in one frame (`host/network/frame.ts`). A command too large for a
 * frame would stop the leader, and also its successor, because it is in the log.
 */
export const COMMAND_BYTES_MAX: number = 60 * 1024 * 1024;

/** Byte streams that one node may have open to another (`group/streams/`). Further streams wait. */
export const STREAMS_PER_PEER_MAX = 16;
/**
 * The send window of one stream, and also its receive window. It must saturate a high-latency link: with a round-trip
 * time of 100 ms it allows 20 MB/s.
 */
export const STREAM_WINDOW_BYTES: number = 2 * 1024 * 1024;

export const defaultLimits: Limits = {
  requestBytesMax: 1_572_864,
  txnOperationsMax: 128,
  deletedKeysMax: 1_000_000,
  etcdIndexBytesMax: 0,
  keyBytesMax: 3_400,
  valueBytesMax: 1024 * 1024,
  transactionBytesMax: 16 * 1024 * 1024,
  writeBufferRowsMax: 10_000,
  openTransactionsMax: 1_200,
  pendingCommandsMax: 50_000,
  pendingBytesMax: 64 * 1024 * 1024,
  uncommittedEntriesMax: 4_096,
  uncommittedBytesMax: 64 * 1024 * 1024,
  inflightBytesMax: 16 * 1024 * 1024,
  inflightMessagesMax: 256,
  logRetentionBytes: 4 * 1024 * 1024,
  dirtyBytesMax: 4 * 1024 * 1024,
  awakeGroupsMax: 64,
  connectionsMax: 10_000,
  streamsMax: 100_000,
  streamsPerConnectionMax: 1_000,
  watchQueueBytesMax: 4 * 1024 * 1024,
  unreadBytesMax: 256 * 1024 * 1024,
  memoryBytesMax: 0,
  sqlMemoryBytesMax: 0,
  sqlStatementBytesMax: 0,
  queryThreadsMax: 0,
  scanThreadsMax: 0,
  diskReserveBytes: 64 * 1024 * 1024,
  auditBytesMax: 128 * 1024 * 1024,
  loginFailuresMax: 10,
};

export interface Timings {
  readonly heartbeatMs: number;
  /** The shortest election timeout. Each node draws its own from [1, 2) times this value. */
  readonly electionMs: number;
  /** If a disk write takes longer than this, a leader steps down. Less than `electionMs`. */
  readonly diskStallMs: number;
  readonly callTimeoutMs: number;
  /** The length of a leader's lease for reads, counted from the sending of the confirming round. 0: no leases. */
  readonly leaseMs: number;
  /**
   * How often the leader checkpoints the remaining TTL of etcd leases in the log, so that a new leader does not restart
   * them with their full TTL. 0: never, as in etcd by default.
   */
  readonly leaseCheckpointMs: number;
  /** How long a watch that requested progress notifications may be idle before it gets one. */
  readonly watchProgressMs: number;
  /** While `unreadBytesMax` is exhausted, a response is aborted if its client has read none of it for this long. */
  readonly unreadMs: number;
  /**
   * CPU time that a SQL statement may spend on one value or row, during which the node serves no other request. 0: four
   * fifths of `electionMs`, or twice `electionMs` while the node is the only member and has no leadership to lose.
   */
  readonly sqlStepMs: number;
  /** The shortest time between two automatic runs of ANALYZE on a table. 0: this node starts none. */
  readonly sqlAnalyzeMs: number;
  /** The age up to which a job, or a client that is not an administrator, can hold a snapshot of rows. */
  readonly snapshotHoldMs: number;
}

export const defaultTimings: Timings = {
  heartbeatMs: 50,
  electionMs: 500,
  diskStallMs: 400,
  callTimeoutMs: 5_000,
  leaseMs: 0,
  leaseCheckpointMs: 0,
  watchProgressMs: 600_000,
  unreadMs: 5_000,
  sqlStepMs: 0,
  sqlAnalyzeMs: 60_000,
  snapshotHoldMs: 86_400_000,
};
