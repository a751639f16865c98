/** All metrics, named `althing_<area>_<what>_<unit>`. prom-client adds `process_*` and `nodejs_*`. */
export interface Metric {
  readonly name: `althing_${string}`;
  readonly help: string;
  readonly labels: readonly string[];
}

export type CounterKey = keyof typeof counters;
export type GaugeKey = keyof typeof gauges;

export const counters = {
  events: {
    name: "althing_observer_events_total",
    help: "Events of level info and above, by name and level.",
    labels: ["event", "level"],
  },
  compactedBytes: {
    name: "althing_tablet_compacted_bytes_total",
    help: "Bytes of segments that compaction has written.",
    labels: [],
  },
  blockCacheLookups: {
    name: "althing_tablet_block_cache_lookups_total",
    help: "Blocks of segments that point reads and short scans needed, by result: hit or miss.",
    labels: ["result"],
  },
  walFlushedBytes: {
    name: "althing_wal_flushed_bytes_total",
    help: "Bytes of log records made durable.",
    labels: [],
  },
  walFlushedRecords: {
    name: "althing_wal_flushed_records_total",
    help: "Log records made durable.",
    labels: [],
  },
  groupRoleChanges: {
    name: "althing_group_role_changes_total",
    help: "Changes of this node's role in the group, by the role that was entered.",
    labels: ["group", "role"],
  },
  groupCheckpoints: {
    name: "althing_group_checkpoints_total",
    help: "Checkpoints of the group's state written by this node.",
    labels: ["group"],
  },
  groupSnapshotsSent: {
    name: "althing_group_snapshots_sent_total",
    help: "Transfers of a snapshot to another node that ended, by outcome (ok, failed).",
    labels: ["group", "outcome"],
  },
  groupSnapshotsInstalled: {
    name: "althing_group_snapshots_installed_total",
    help: "Snapshots of other nodes that replaced this node's state.",
    labels: ["group"],
  },
  peerLosses: {
    name: "althing_peer_losses_total",
    help: "Connections to the peer that were lost.",
    labels: ["peer"],
  },
  stalls: {
    name: "althing_event_loop_stalls_total",
    help: "Event-loop iterations that took more than 20 ms, by their main cause. The node serves no requests during one.",
    labels: ["cause"],
  },
  stallSeconds: {
    name: "althing_event_loop_stall_seconds_total",
    help: "Time spent in event-loop iterations over 20 ms, by their main cause.",
    labels: ["cause"],
  },
  filesDecodedBytes: {
    name: "althing_files_decoded_bytes_total",
    help: "Bytes that degraded reads have reconstructed from parity shards.",
    labels: [],
  },
  inodeCalls: {
    name: "althing_inode_calls_total",
    help: "Requests of mounts and file handles, by call and outcome: ok, rejected (such as ENOENT), or failed.",
    labels: ["call", "outcome"],
  },
  inodeCallSeconds: {
    name: "althing_inode_call_seconds_total",
    help: "Total duration of the requests of mounts and file handles, including waits for locks.",
    labels: ["call"],
  },
  fileLockConflicts: {
    name: "althing_file_lock_conflicts_total",
    help: "Requests for a file lock that another holder had.",
    labels: [],
  },
  threadReads: {
    name: "althing_thread_reads_total",
    help: "Large reads executed by the reader thread, by their kind.",
    labels: ["work"],
  },
  threadQueries: {
    name: "althing_thread_queries_total",
    help: "SQL queries that were moved to a query thread.",
    labels: [],
  },
  threadFallbacks: {
    name: "althing_thread_fallbacks_total",
    help: "Queries and scan pages that ran on a main thread because no worker thread could run them, by pool.",
    labels: ["pool"],
  },
  threadLosses: {
    name: "althing_thread_losses_total",
    help: "Worker threads that failed to start, exited or hung, by pool.",
    labels: ["pool"],
  },
} as const;

/** Gauges are set by an event, or when the metrics are collected. */
export const gauges = {
  threads: {
    name: "althing_thread_pool_size",
    help: "Worker threads that are running or starting, by pool (query, scan).",
    labels: ["pool"],
  },
  walHasSpace: {
    name: "althing_wal_has_space",
    help: "1 while the disk has space for new data, 0 while writes are rejected because it is full.",
    labels: [],
  },
  walRecoverySeconds: {
    name: "althing_wal_recovery_seconds",
    help: "Time that reading the log took at the last start.",
    labels: [],
  },
  groupLeader: {
    name: "althing_group_leader",
    help: "1 if this node leads the group, else 0.",
    labels: ["group"],
  },
  groupTerm: {
    name: "althing_group_term",
    help: "The consensus term as this node knows it.",
    labels: ["group"],
  },
  groupCommitIndex: {
    name: "althing_group_commit_index",
    help: "The highest log index known to be committed.",
    labels: ["group"],
  },
  groupAppliedIndex: {
    name: "althing_group_applied_index",
    help: "The highest log index applied to this node's state machine.",
    labels: ["group"],
  },
  groupPendingCommands: {
    name: "althing_group_pending_commands",
    help: "Commands of this node that wait for their result.",
    labels: ["group"],
  },
  groupSessions: {
    name: "althing_group_sessions",
    help: "Client sessions that the state machine keeps.",
    labels: ["group"],
  },
  groupDiskStalled: {
    name: "althing_group_disk_stalled",
    help: "1 while the oldest open disk write is older than the limit at which a leader resigns.",
    labels: ["group"],
  },
  ready: {
    name: "althing_node_ready",
    help: "1 while readyz succeeds, else 0. Always 0 on an acceptor.",
    labels: [],
  },
  peersRelayed: {
    name: "althing_peers_relayed",
    help: "Nodes that this node reaches only through a third node. 0 unless a link is cut.",
    labels: [],
  },
  cpuStarved: {
    name: "althing_cpu_starved",
    help: "1 while the event loop is repeatedly late by half an election timeout, so that failure timeouts are extended.",
    labels: [],
  },
  peerConnected: {
    name: "althing_peer_connected",
    help: "1 while the peer is connected.",
    labels: ["peer"],
  },
  engineFileBytes: {
    name: "althing_engine_file_bytes",
    help: "Size of the storage engine's files.",
    labels: ["engine"],
  },
  engineUsedBytes: {
    name: "althing_engine_used_bytes",
    help: "Bytes of the storage engine's files that hold data.",
    labels: ["engine"],
  },
  segments: {
    name: "althing_tablet_segments",
    help: "Sorted segments that this node stores for its tablets.",
    labels: [],
  },
  diskFreeBytes: {
    name: "althing_disk_free_bytes",
    help: "Free space of the disk that holds the data directory.",
    labels: [],
  },
  filesBytes: {
    name: "althing_files_bytes",
    help: "Bytes of files on this node's disk, without garbage.",
    labels: [],
  },
  filesMissing: {
    name: "althing_files_missing_copies",
    help: "File parts that this node has not yet replicated from other nodes. 0 in a healthy cluster.",
    labels: [],
  },
  filesLost: {
    name: "althing_files_lost_parts",
    help: "Parts of files without an intact copy. 0 unless more disks were lost than the cluster survives.",
    labels: [],
  },
  filesDamaged: {
    name: "althing_files_damaged_copies",
    help: "Copies on this node's disk with a wrong checksum that await repair. 0 in a healthy cluster.",
    labels: [],
  },
  filesOrphanBytes: {
    name: "althing_files_orphan_bytes",
    help: "Bytes that no file needs any more and that are not deleted yet, usually because of a reader or a backup.",
    labels: [],
  },
  filesShards: {
    name: "althing_files_shards",
    help: "Shards of erasure-coded blobs on this node.",
    labels: [],
  },
  filesConverting: {
    name: "althing_files_converting_parts",
    help: "Shards that this node has to build, and copies or shards that it has to delete, to follow the erasure coding policies.",
    labels: [],
  },
  fileSessions: {
    name: "althing_file_sessions",
    help: "Sessions of mounts and file handles in the cluster. Only the nodes that serve them report them.",
    labels: [],
  },
  fileSessionLockedFiles: {
    name: "althing_file_session_locked_files",
    help: "Files with locks in the cluster, counted once for each session that holds one.",
    labels: [],
  },
  filesGarbageBytes: {
    name: "althing_files_garbage_bytes",
    help: "Bytes of deleted files on this node's disk that compaction has not freed yet.",
    labels: [],
  },
} as const;

export const histograms = {
  walFlushSeconds: {
    name: "althing_wal_flush_seconds",
    help: "Time from a batch of log records to its durability: one write and one fdatasync.",
    labels: [],
    /** Upper bounds, in seconds. */
    buckets: [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5],
  },
} as const;
