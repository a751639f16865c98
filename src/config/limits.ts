/** All limits of a node, with their defaults. A request above a limit is refused before it is buffered. */
export interface Limits {
  /** The size of a request. etcd's default: 1.5 MiB. */
  readonly requestBytesMax: number;
  /** Operations in one transaction of an etcd client. etcd's default. */
  readonly txnOperationsMax: number;
  /** Keys that an etcd client may delete with one range, or with one transaction. All replicas work on it, and all later writes wait for it. */
  readonly deletedKeysMax: number;
  /**
   * The size of one key and of one value of the keyspace. The engine's format allows keys of 1,024 bytes and no more.
   */
  readonly keyBytesMax: number;
  readonly valueBytesMax: number;
  /** What one transaction of the keyspace may write. */
  readonly transactionBytesMax: number;
  /** The same in keys. A tablet's leader checks them in one turn of its event loop. */
  readonly transactionRowsMax: number;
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
  /** Size of the log entries that are kept after a checkpoint, for followers that lag behind. */
  readonly logBytesKept: number;
  /**
   * Changes that are in memory only: when there are more, the next checkpoint starts. This limits how much log is
   * applied again after a crash.
   */
  readonly dirtyBytesMax: number;
  readonly sessionsMax: number;
  /** With so many tablets awake on a node, the others wait for their turn after a failure or a start, unless a request needs them. */
  readonly awakeGroupsMax: number;
  /** Connections of one node, and HTTP/2 streams of one connection. */
  readonly connectionsMax: number;
  readonly streamsPerConnectionMax: number;
  /** Bytes of events that one stream of watches gets in one turn. Watchers that need more read the rest from the history. */
  readonly watchQueueBytesMax: number;
  /**
   * Bytes of answers that clients have not taken yet, over all connections. With more, large reads of etcd clients are
   * refused. One answer at a time is made, of at most 256 MiB (`coordination/store/range.ts`). So large reads, however many,
   * need this and seven times the largest answer: its rows, its bytes, its JSON, and garbage (docs/guide/performance.md, "Memory").
   */
  readonly unreadBytesMax: number;
  /** Memory of all SQL statements on this node together. 0: a quarter of the JavaScript heap limit. */
  readonly sqlMemoryBytesMax: number;
  /** Memory of one SQL statement, with the open cursors of its session. 0: half of `sqlMemoryBytesMax`. */
  readonly sqlStatementBytesMax: number;
  /** If the disk has less free space than this, writes are refused. */
  readonly diskReserveBytes: number;
}

/**
 * A command is forwarded, and sent to each follower, in one frame (`host/network/frame.ts`). A command that fits into
 * no frame would stop the leader, and also the next one, because it is in the log.
 */
export const COMMAND_BYTES_MAX: number = 60 * 1024 * 1024;

/** Streams of bytes that one node has open to another one (`group/streams/`). One that needs more has to wait. */
export const STREAMS_PER_PEER_MAX = 16;
/**
 * Bytes of one stream that wait to be sent, and as many that have arrived and are not used yet. It has to keep a long link
 * busy: with a round trip of 100 ms this allows 20 MB/s.
 */
export const STREAM_WINDOW_BYTES: number = 2 * 1024 * 1024;

export const defaultLimits: Limits = {
  requestBytesMax: 1_572_864,
  txnOperationsMax: 128,
  deletedKeysMax: 1_000_000,
  keyBytesMax: 1_024,
  valueBytesMax: 1024 * 1024,
  transactionBytesMax: 16 * 1024 * 1024,
  transactionRowsMax: 50_000,
  openTransactionsMax: 1_000,
  pendingCommandsMax: 50_000,
  pendingBytesMax: 64 * 1024 * 1024,
  uncommittedEntriesMax: 4_096,
  uncommittedBytesMax: 64 * 1024 * 1024,
  inflightBytesMax: 16 * 1024 * 1024,
  inflightMessagesMax: 256,
  logBytesKept: 4 * 1024 * 1024,
  dirtyBytesMax: 4 * 1024 * 1024,
  sessionsMax: 4_096,
  awakeGroupsMax: 64,
  connectionsMax: 10_000,
  streamsPerConnectionMax: 1_000,
  watchQueueBytesMax: 4 * 1024 * 1024,
  unreadBytesMax: 256 * 1024 * 1024,
  sqlMemoryBytesMax: 0,
  sqlStatementBytesMax: 0,
  diskReserveBytes: 64 * 1024 * 1024,
};

export interface Timings {
  readonly heartbeatMs: number;
  /** The shortest election timeout. Each node draws its own from [1, 2) times this value. */
  readonly electionMs: number;
  /** If a disk write takes longer than this, a leader gives up its role. Less than `electionMs`. */
  readonly diskStallMs: number;
  readonly callTimeoutMs: number;
  /** The length of a leader's lease for reads, counted from the sending of the confirming round. 0: no leases. */
  readonly leaseMs: number;
  /**
   * How often the leader notes the remaining time of etcd leases in the log, so that a new leader does not start them
   * again with their whole TTL. 0: never, as in etcd by default.
   */
  readonly leaseCheckpointMs: number;
  /** How long a watch that wants progress notices may be without news before it gets one. */
  readonly watchProgressMs: number;
  /** While `unreadBytesMax` is used up, an answer of which its client has taken nothing for so long is given up. */
  readonly unreadMs: number;
  /**
   * CPU time that a SQL statement may spend on one value or row, during which the node serves no other request. 0: four
   * fifths of `electionMs`, or twice `electionMs` while the node is the only member and has no leadership to lose.
   */
  readonly sqlStepMs: number;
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
};
