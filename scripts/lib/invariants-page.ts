/**
 * The reference page of invariants, collected from the headers of the modules that maintain them. Each invariant lists
 * the tests that would detect a violation. The descriptions come from the headers; the list of tests is here.
 */
import { posix } from "node:path";

export const invariantsPagePath = "docs/internals/invariants.md";

export interface Invariant {
  /** Unique in the repository, such as `raft/commit-own-term`. */
  readonly name: string;
  readonly text: string;
}

/** The page's chapters in order, by directory prefix. A longer prefix must precede a shorter one. */
const chapters: readonly (readonly [folder: string, title: string])[] = [
  ["consensus/raft", "Raft"],
  ["consensus/paxos", "Paxos"],
  ["consensus", "Elections and quorums"],
  ["group", "Groups"],
  ["storage", "The log and the engine"],
  ["ring", "Placement"],
  ["node", "The node"],
  ["ports", "Background work"],
  ["base", "Basic data structures"],
  ["coordination", "etcd's data model"],
  ["access", "Users and permissions"],
  ["keyspace", "The keyspace"],
  ["txn", "Transactions"],
  ["database", "Transactions for programs"],
  ["sql", "SQL"],
  ["fs", "The file system"],
  ["formats", "File formats"],
  ["mapreduce", "MapReduce"],
  ["saga", "Sagas"],
  ["tm", "The transaction manager"],
  ["host", "Node.js"],
  ["wire", "Wire formats"],
  ["services", "Access to services"],
  ["protocols", "Protocols"],
  ["client", "Clients"],
  ["jobs", "The job runtime"],
  ["backup", "Backups"],
  ["import", "Imports"],
  ["mount", "The mount"],
  ["server", "The composition root"],
  ["embedded", "A node in an application"],
  ["cli", "The command line"],
  ["sim", "The simulator"],
];

const scenarios = (...names: readonly string[]): readonly string[] =>
  names.map((name) => `test/scenario/raft/${name}.txt`);
const safety = "test/scenario/safety.ts";
const simulated = "test/sim/group-faults.test.ts";
const seeds = "test/sim/group-seeds.test.ts";

/**
 * The tests that check an invariant (`group/replica.ts group/sessions-with-state`), a module or a directory. The most specific entry applies.
 * A module without an entry is checked by the test next to it.
 */
export const witnesses: Readonly<Record<string, readonly string[]>> = {
  "client/owner-file.ts": ["src/embedded/takeover.test.ts", "src/cli/embedded-owner.test.ts"],
  "client/sql/channel-listeners.ts": ["src/embedded/open.test.ts"],
  "client/sql/copy.ts": ["src/embedded/open.test.ts"],
  "client/sql/failover-socket.ts": ["src/client/sql/cluster-pg.test.ts"],
  "embedded/attach-server.ts": ["src/embedded/takeover.test.ts"],
  "embedded/attached-client.ts": ["src/embedded/takeover.test.ts"],
  "embedded/attachment.ts": ["src/embedded/takeover.test.ts"],
  "embedded/image": ["src/embedded/image/image.test.ts"],
  "embedded/local-data.ts": ["src/embedded/branches.test.ts"],
  "server/branch-admin.ts": ["test/e2e/cluster/branches.test.ts"],
  "server/branch-diffs.ts": ["src/embedded/branch-diff.test.ts"],
  "server/branch-protocols.ts": ["src/server/branch-access.test.ts"],
  "server/branch-services.ts": ["src/embedded/branches.test.ts", "src/server/branch-access.test.ts"],
  "server/open-branches.ts": ["src/embedded/branches.test.ts", "test/e2e/cluster/branches.test.ts"],
  "embedded/shared-directory.ts": ["src/embedded/takeover.test.ts"],
  "embedded/socket-port.ts": ["src/embedded/takeover.test.ts"],
  "sql/storage/local-statement.ts": ["src/sql/session/point-runner.test.ts"],
  "server/foreign-directory.ts": ["test/e2e/faults/bad-input-process.test.ts"],
  "host/open-file-limit.ts": ["test/e2e/faults/bad-input-process.test.ts"],
  "backup/restored-subscribers.ts": ["src/backup/restore/restore.test.ts"],
  "sql/ddl/subscribed-tables.ts": ["src/server/events.test.ts"],
  "sql/utility/create-table-as.ts": ["src/sql/session/concurrent-ddl.test.ts"],
  "cli/output.ts": ["src/cli/table.test.ts"],
  "node/replication": ["test/sim/repair.test.ts"],
  "client/resources": [
    "test/e2e/two-phase-commit/sql-resources.test.ts",
    "test/e2e/two-phase-commit/failure-matrix.test.ts",
  ],
  "consensus/raft": [safety, "test/paper/raft.test.ts", "test/scenario/scenario.test.ts", seeds],
  "consensus/raft raft/one-vote-per-term": [
    safety,
    "test/paper/raft.test.ts",
    ...scenarios("durability-crash-during-a-vote", "lost-disk-lost-vote-still-binds"),
  ],
  "consensus/raft raft/durable-before-send": [
    safety,
    "src/consensus/raft/durability.test.ts",
    ...scenarios("durability-no-ack-before-durable"),
  ],
  "consensus/raft raft/commit-own-term": [safety, ...scenarios("commit-no-commit-by-counting")],
  "consensus/raft raft/keep-committed": [safety, ...scenarios("truncation-old-append-cuts-nothing")],
  "consensus/raft raft/read-index": [
    safety,
    ...scenarios(
      "new-leader-read-no-read-before-own-commit",
      "stale-read-fresh-read-context",
      "quorum-read-needs-a-majority",
    ),
  ],
  "consensus/raft raft/one-change-at-a-time": [
    safety,
    ...scenarios(
      "membership-change-waits-for-the-own-term",
      "membership-configuration-rolls-back",
      "membership-joint-needs-both-halves",
    ),
  ],
  "consensus/raft raft/damaged-no-vote": [
    safety,
    ...scenarios("lost-disk-damaged-node-does-not-vote", "corruption-repair-waits-for-what-was-acknowledged"),
  ],
  "consensus/raft raft/apply-durable": [safety, "src/group/replica.test.ts"],
  "consensus/raft raft/blank-voter": [
    ...scenarios("lost-disk-wiped-disk-is-a-stranger"),
    "test/sim/group-members.test.ts",
  ],
  "consensus/raft/log.ts": ["src/consensus/raft/log.test.ts", safety],
  "consensus/raft/durability.ts": [
    "src/consensus/raft/durability.test.ts",
    ...scenarios("late-io-late-completion-of-a-cut-entry"),
  ],
  "consensus/raft/read-queue.ts": [
    "src/consensus/raft/read-queue.test.ts",
    ...scenarios("stale-read-fresh-read-context"),
  ],
  "consensus/paxos": ["test/conformance/core-fuzz.test.ts"],
  "consensus/contract/term-leap.ts": ["test/conformance/term-leap.test.ts"],
  "consensus/contract": [
    "src/consensus/contract/election.test.ts",
    ...scenarios("prevote-with-lagging-terms", "partial-partition-bridge", "checkquorum-cut-leader-steps-down"),
  ],
  "consensus/quorum": ["src/consensus/quorum/quorum.test.ts"],
  group: ["src/group/group.test.ts", simulated, seeds],
  "group/snapshots/checkpoints.ts": ["src/group/damaged-log.test.ts", simulated, seeds],
  "group/snapshots/snapshots.ts": ["src/group/snapshots/snapshots.test.ts", "test/sim/group-snapshots.test.ts"],
  "group/members/removal.ts": ["src/group/members/removal.test.ts", "test/sim/group-members.test.ts"],
  "group/requests/sessions.ts": ["src/group/requests/sessions.test.ts", simulated],
  "group/replica.ts": ["src/group/replica.test.ts", simulated],
  "group/requests/proposer.ts": ["src/group/requests/proposer.test.ts", simulated],
  "group/requests/read-gate.ts": ["src/group/requests/read-gate.test.ts", simulated],
  "group/peers/handshake.ts": ["src/group/peers/handshake.test.ts", "src/group/peers/enrolment.test.ts"],
  "cli/certs/join.ts": ["test/e2e/cluster/tls-cluster.test.ts"],
  "client/sql/changes.ts": ["src/embedded/changes.test.ts", "test/e2e/sql/change-feed.test.ts"],
  "sql/ddl/publications.ts": ["src/sql/feed/feed.test.ts", "test/sim/change-feed.test.ts"],
  "sql/feed": ["src/sql/feed/feed.test.ts", "test/sim/change-feed.test.ts", "test/e2e/sql/change-feed.test.ts"],
  "protocols/pg/replication-sender.ts": ["test/e2e/sql/change-feed.test.ts"],
  "client/client-profile.ts": ["src/client/connection-settings.test.ts"],
  "host/network/peer-tls.ts": ["src/host/network/peer-tls.test.ts"],
  "host/tls": ["src/host/tls/node-certificates.test.ts"],
  "host/tls/tls-acceptor.ts": ["src/protocols/client-tls.test.ts", "src/host/network/peer-tls.test.ts"],
  "server/client-drain.ts": ["test/e2e/cluster/rolling-restart.test.ts"],
  "server/config/master-key-file.ts": ["src/server/encryption-at-rest.test.ts"],
  "server/first-administrator.ts": ["src/server/first-administrator.test.ts"],
  "host/network/unauthenticated-connections.ts": ["src/host/network/peer-tls.test.ts"],
  "group/peers/peers.ts": ["src/group/peers/peers.test.ts", ...scenarios("lost-disk-wiped-disk-is-a-stranger")],
  "group/members/membership.ts": ["src/group/members/membership.test.ts", "test/sim/group-members.test.ts"],
  "group/members/membership.ts members/return-as-learner": [
    "test/e2e/faults/faults-lost-disk.test.ts",
    "test/sim/group-members.test.ts",
  ],
  "group/members/membership.ts members/bind-before-commands": [
    "src/group/members/membership.test.ts",
    "test/sim/group-members.test.ts",
    "test/e2e/cli/cli-backup.test.ts",
  ],
  "group/snapshots/snapshot-transfer.ts": [
    "src/group/snapshots/snapshot-transfer.test.ts",
    "test/sim/group-snapshots.test.ts",
  ],
  "storage/blobs": ["src/storage/blobs/blob-store.test.ts", "src/storage/blobs/blob-crash.test.ts"],
  "storage/wal": [
    "src/storage/wal/wal-crash.test.ts",
    "src/storage/wal/wal-corruption.test.ts",
    "test/sim/wal.test.ts",
  ],
  "storage/wal/segment-files.ts": ["src/storage/wal/wal.test.ts", "src/storage/wal/wal-crash.test.ts"],
  "storage/engine/reader-lane.ts": ["src/storage/engine/reader-lane.test.ts", "src/host/lmdb/lmdb-reader.test.ts"],
  "storage/engine": ["src/storage/engine/memory-engine.test.ts"],
  node: ["src/node/data-directory.test.ts", "src/node/node-runtime.test.ts"],
  "node/tablets": ["test/sim/keyspace.test.ts"],
  txn: ["test/sim/txn/seeds.test.ts", "test/sim/txn/failure-matrix.test.ts", "test/sim/txn/traps.test.ts"],
  "txn/tablet/tablet-merge.ts": ["test/sim/txn/merge.test.ts", "test/sim/txn/seeds.test.ts"],
  "txn/runs/prepared-runs.ts": ["test/sim/prepared-transactions.test.ts"],
  "txn/runs/finish-prepared.ts": ["test/sim/prepared-transactions.test.ts"],
  database: ["src/database/database.test.ts"],
  "sql/utility/prepared-transactions.ts": ["src/sql/session/prepared-transactions.test.ts"],
  "sql/buckets": ["src/server/sql-buckets.test.ts", "src/server/sql-file-columns.test.ts"],
  "sql/utility/copy-files.ts": ["src/server/sql-buckets.test.ts"],
  "sql/query/plan/split-query.ts": ["src/jobs/sql-jobs.test.ts"],
  "sql/session/job-session.ts": ["src/jobs/sql-jobs.test.ts"],
  "protocols/api/job-sql.ts": ["src/jobs/sql-jobs.test.ts"],
  "services/subscription-access.ts": ["src/server/events.test.ts"],
  "services/session-buckets.ts": ["src/server/sql-buckets.test.ts"],
  "mapreduce/output-sink.ts": ["test/sim/job-sinks.test.ts"],
  "jobs/s3-sink.ts": ["src/jobs/s3-storage.test.ts"],
  "sql/extensions": ["src/sql/extensions/extensions.test.ts"],
  "sql/execution/cluster-activity.ts": ["src/sql/session/activity.test.ts", "test/e2e/sql/sql-activity.test.ts"],
  "services/cluster-sessions.ts": ["src/cli/commands/session.test.ts", "test/e2e/sql/sql-activity.test.ts"],
  "server/monitoring/census.ts": ["src/server/monitoring/monitoring.test.ts"],
  "sql/services/statement-statistics.ts": ["src/sql/session/activity.test.ts"],
  "sql/ddl/view-locks.ts": ["src/sql/session/concurrency.test.ts"],
  "sql/utility/refresh.ts": ["src/sql/session/concurrency.test.ts"],
  "sql/ddl/domains.ts": ["src/sql/session/domains.test.ts"],
  "sql/ddl/drop-objects.ts": ["src/sql/session/domains.test.ts", "src/sql/session/statements.test.ts"],
  "sql/ddl/partitions": ["src/sql/session/partitions.test.ts"],
  "sql/ddl/privileges": ["src/server/sql-roles.test.ts", "src/sql/session/statements.test.ts"],
  "sql/functions/gin": ["src/sql/session/gin-indexes.test.ts"],
  "sql/functions/jsonpath-evaluation.ts": ["src/sql/budget/budget.test.ts"],
  "sql/syntax/as-of-clause.ts": ["src/sql/session/as-of.test.ts"],
  "sql/query/bind": ["src/sql/session/statements.test.ts"],
  "sql/query/plan/barriers.ts": ["src/sql/session/statements.test.ts", "src/server/sql-roles.test.ts"],
  "sql/query/explain.ts": ["src/server/sql-roles.test.ts"],
  "sql/execution/session-roles.ts": ["src/server/sql-roles.test.ts", "src/sql/session/statements.test.ts"],
  "sql/query/run/posting-lists.ts": ["src/sql/session/gin-indexes.test.ts"],
  "sql/query/run/vector-scan.ts": ["src/sql/session/vector-indexes.test.ts"],
  "sql/system/privilege-rows.ts": ["src/sql/session/statements.test.ts"],
  "sql/system/role-rows.ts": ["src/server/sql-roles.test.ts"],
  "sql/system/saga-views.ts": ["src/server/sql-sagas.test.ts"],
  "sql/execution/saga-writes.ts": ["src/server/sql-sagas.test.ts", "test/sim/sql-sagas.test.ts"],
  "sql/system/statistics-rows.ts": ["src/sql/statistics/relation-counters.test.ts"],
  "sql/ddl/privileges/saga-grants.ts": ["src/server/saga-grants.test.ts"],
  "node/events/event-debouncer.ts": ["src/server/event-flow.test.ts"],
  "sql/system/row-cache.ts": ["src/sql/system/system-catalog.test.ts"],
  "sql/catalog": ["src/sql/session/concurrency.test.ts"],
  "sql/diff": ["src/sql/diff/database-diff.test.ts"],
  "sql/dml": ["src/sql/session/concurrency.test.ts", "src/sql/session/statements.test.ts"],
  "sql/dml/target-stream.ts": ["src/sql/dml/large-writes.test.ts"],
  "sql/dml/packed-rows.ts": ["src/sql/dml/large-writes.test.ts"],
  "sql/storage/large-values.ts": ["src/sql/dml/large-rows.test.ts"],
  "sql/storage/sort-buffer.ts": ["src/sql/storage/external-sort.test.ts"],
  "sql/storage/spill-files.ts": ["src/sql/dml/large-writes.test.ts"],
  "sql/storage/write-stream.ts": ["src/sql/dml/large-writes.test.ts"],
  "sql/utility/copy-lines.ts": ["src/sql/dml/large-writes.test.ts"],
  "txn/gateway/clear-range.ts": ["src/sql/catalog/dropped-storages.test.ts"],
  "sql/query/bound": ["src/sql/session/complex-statements.test.ts"],
  "sql/query/loops": ["src/sql/query/loops/loops.test.ts", "src/sql/query/loops/loops-differential.test.ts"],
  "sql/query/plan/join-graph.ts": ["src/sql/query/plan/rewrites.test.ts", "src/sql/query/differential.test.ts"],
  "sql/query/programs": ["src/sql/query/programs/row-program.test.ts"],
  "sql/query/run/batched-reads.ts": ["src/sql/session/batched-reads.test.ts"],
  "sql/query/run/hashed-rescan.ts": ["src/sql/query/plan/rewrites.test.ts", "src/sql/query/differential.test.ts"],
  "sql/query/run/lock-rows.ts": ["src/sql/dml/large-writes.test.ts"],
  "sql/query/run/operator.ts": ["src/protocols/pg/lazy-evaluation.test.ts", "src/sql/session/row-demand.test.ts"],
  "sql/query/run/temporary-files.ts": ["src/sql/query/run/spilling.test.ts"],
  "sql/syntax/statement-shape.ts": ["src/sql/syntax/statement-template.test.ts"],
  "sql/threads": ["src/sql/threads/query-threads.test.ts"],
  "sql/routines": ["src/sql/routines/bad-input.test.ts"],
  "sql/routines routines/snapshots": ["src/sql/routines/retries.test.ts"],
  "sql/routines routines/lazy-savepoint": ["src/sql/session/statements.test.ts"],
  "sql/execution/held-notices.ts": ["src/sql/routines/retries.test.ts"],
  "sql/execution/nested-effects.ts": ["src/sql/routines/retries.test.ts", "src/sql/session/statements.test.ts"],
  "sql/ddl/keep-bindings.ts": ["src/sql/session/stored-fields.test.ts", "src/sql/session/statements.test.ts"],
  "sql/ddl/routines": ["src/sql/session/statements.test.ts"],
  "sql/query/bind/routine-calls.ts": ["src/sql/session/statements.test.ts"],
  "sql/statistics": ["src/sql/statistics/analyzer.test.ts"],
  "sql/schema-change": ["src/sql/schema-change/online-change.test.ts"],
  "sql/execution/active-tables.ts": ["src/sql/session/statements.test.ts"],
  "sql/execution": ["src/sql/session/concurrency.test.ts"],
  "sql/state": ["src/sql/session/concurrency.test.ts"],
  "sql/services": ["src/sql/services/advisory-locks.test.ts", "src/sql/session/concurrency.test.ts"],
  "sql/session": ["src/sql/session/concurrency.test.ts"],
  fs: ["src/fs/namespace/name-tree.test.ts"],
  "sql/catalog/table-lines.ts": ["src/jobs/cluster-jobs.test.ts"],
  "sql/utility/lock-table.ts": ["src/sql/session/table-locks.test.ts"],
  "sql/values": ["src/sql/values/codecs.test.ts"],
  mapreduce: ["src/mapreduce/inline.test.ts"],
  "mapreduce/master": ["src/mapreduce/master/job-machine.test.ts"],
  "mapreduce/master/stage-execution.ts": ["test/sim/jobs.test.ts", "src/jobs/run-job.test.ts"],
  "mapreduce/job-storage.ts": ["src/jobs/cluster-jobs.test.ts"],
  "mapreduce/cluster": ["test/sim/jobs.test.ts"],
  "mapreduce/row-output.ts": ["src/mapreduce/row-output.test.ts", "test/sim/jobs.test.ts"],
  jobs: ["src/jobs/run-job.test.ts"],
  "jobs/task-disk.ts": ["src/jobs/stored-runs.test.ts"],
  "jobs/shipped-program.ts": ["src/jobs/shipped-program.test.ts"],
  "jobs/cluster": ["test/e2e/jobs/jobs-cluster.test.ts"],
  "formats/parquet": ["src/formats/parquet/parquet.test.ts"],
  "formats/text": ["src/mapreduce/formats/formats.test.ts"],
  "mapreduce/formats": ["src/mapreduce/formats/formats.test.ts"],
  tm: ["test/sim/tm-matrix.test.ts", "test/sim/tm-seeds.test.ts", "test/sim/tm-api.test.ts"],
  saga: ["src/saga/saga.test.ts"],
  "saga/rehearsal": ["src/saga-testing.test.ts"],
  "saga/engine": ["test/sim/sagas.test.ts"],
  "saga/engine/fork.ts": ["src/cli/commands/saga.test.ts"],
  "saga/rehearsal/replay.ts": ["src/cli/commands/saga.test.ts"],
  "saga/engine/queues.ts": ["src/saga/engine/locks.test.ts"],
  "saga/engine/unserved.ts": ["src/saga/engine/unserved.test.ts"],
  "saga/journals/home.ts": ["src/saga/journals/home.test.ts", "test/sim/saga-homes.test.ts"],
  "saga/http": ["src/saga/http/http.test.ts"],
  "saga/participant": ["src/saga/participant/barrier.test.ts", "src/saga/http/http.test.ts"],
  "saga/run/unchecked-input.ts": ["src/server/sql-sagas.test.ts"],
  "saga/journals/run-writes.ts": ["src/server/sql-sagas.test.ts", "src/server/sql-steps.test.ts"],
  "services/sql-sagas.ts": ["src/server/sql-sagas.test.ts", "src/server/sql-steps.test.ts"],
  "services/sql-run-views.ts": ["src/server/sql-sagas.test.ts"],
  "client/sql/pg-adapter.ts": ["src/server/sql-steps.test.ts", "src/embedded/sql.test.ts"],
  "client/sql/sql-block.ts": ["src/embedded/sql.test.ts"],
  "client/sql/sql-sessions.ts": ["src/embedded/sql-pool.test.ts"],
  "saga/run/beginning.ts": ["src/saga/run/long-runs.test.ts"],
  "saga/journal.ts": ["src/saga/journals/journals.test.ts", "test/sim/sagas.test.ts", "src/saga/saga.test.ts"],
  "saga/run/run-machine.ts": ["test/sim/sagas.test.ts", "src/saga/run/program.test.ts"],
  "saga/run": ["src/saga/run/program.test.ts", "src/saga/saga.test.ts"],
  "fs/namespace/transaction-rows.ts": ["src/fs/objects/object-model.test.ts", "src/fs/objects/object-store.test.ts"],
  "fs/objects": [
    "src/fs/objects/object-model.test.ts",
    "src/fs/objects/object-store.test.ts",
    "src/fs/objects/object-faults.test.ts",
  ],
  "fs/objects/appends.ts": ["src/fs/objects/uploads.test.ts", "src/fs/objects/object-faults.test.ts"],
  "fs/objects/tail-merger.ts": ["src/fs/objects/uploads.test.ts", "src/fs/objects/object-model.test.ts"],
  "fs/contents": ["src/fs/contents/contents.test.ts", "test/sim/files.test.ts"],
  "fs/upkeep": ["src/fs/upkeep/upkeep.test.ts", "src/fs/upkeep/files-report.test.ts", "test/sim/files.test.ts"],
  "fs/upkeep/holds.ts": ["src/backup/restore/restore.test.ts"],
  "node/data-directory.ts data-directory/format-checked-first": ["src/node/data-format.test.ts"],
  "database/session-rows.ts": ["src/database/liveness.test.ts"],
  "node/files/local-blobs.ts": ["src/node/files/local-blobs.test.ts"],
  "node/files": ["test/sim/files.test.ts"],
  "database/remote": ["src/database/remote/remote-transactions.test.ts"],
  "txn/gateway/gateway.ts": ["src/database/database.test.ts"],
  "txn/gateway/gateway-transaction.ts": ["src/database/database.test.ts"],
  "txn/gateway/transaction.ts": ["test/sim/txn/statements.test.ts", "test/sim/txn/seeds.test.ts"],
  coordination: ["src/coordination/store/store.test.ts", "src/coordination/coordination.test.ts"],
  "coordination/watch/watch-hub.ts": [
    "src/coordination/watch/watch-hub.test.ts",
    "src/coordination/watch/watch-progress.test.ts",
    "test/sim/watch-cache.test.ts",
    "test/e2e/etcd/etcdctl-streams.test.ts",
  ],
  "coordination/reader/long-read.ts": ["src/coordination/reader/long-read.test.ts", "test/sim/large-work.test.ts"],
  "coordination/lessor.ts": ["src/coordination/lessor.test.ts"],
  access: ["src/access/stored-users.test.ts", "test/sim/users.test.ts"],
  keyspace: ["src/keyspace/tablet-store.test.ts"],
  "keyspace/shared-engine.ts": ["src/keyspace/shared-engine.test.ts", "src/keyspace/tablet-store.test.ts"],
  host: ["src/host/network/node-network.test.ts"],
  "host/lmdb/lmdb-engine.ts": [
    "src/host/lmdb/lmdb-engine.test.ts",
    "src/host/lmdb/lmdb-damage.test.ts",
    "src/host/lmdb/lmdb-conformance.test.ts",
  ],
  "host/lmdb/write-gate.ts": ["src/host/lmdb/lmdb-exit.test.ts"],
  "host/node-disk.ts": ["src/host/node-disk.test.ts"],
  "host/lock-file.ts": ["src/host/node-disk.test.ts"],
  wire: ["src/wire/aws/signature.test.ts"],
  protocols: ["src/protocols/grpc/grpc-server.test.ts", "src/server/protocol-server.test.ts"],
  "protocols/pg": ["src/protocols/pg/pg-connection.test.ts"],
  "protocols/s3": [],
  "protocols/s3/access-settings.ts": ["src/protocols/s3/protection.test.ts"],
  "protocols/s3/acl.ts": ["src/protocols/s3/protection.test.ts"],
  "protocols/s3/body.ts": ["src/protocols/s3/streams.test.ts", "src/protocols/s3/bad-input.test.ts"],
  "protocols/s3/list-operations.ts": ["src/protocols/s3/model.test.ts", "src/protocols/s3/documents.test.ts"],
  "protocols/s3/multipart-operations.ts": [
    "src/protocols/s3/multipart.test.ts",
    "src/protocols/s3/checksums-and-conditions.test.ts",
  ],
  "services/files/permission.ts": ["src/protocols/s3/access.test.ts", "src/protocols/s3/permission-matrix.test.ts"],
  "wire/aws/signature.ts sigv4/non-ascii-headers": ["src/protocols/s3/signatures.test.ts"],
  "wire/trusted-proxies.ts": ["src/protocols/s3/hosts.test.ts"],
  "protocols/api/file-contents.ts file-http/nothing-ignored": ["src/protocols/s3/checksums-and-conditions.test.ts"],
  "protocols/s3/post-policy.ts": ["src/protocols/s3/access.test.ts"],
  "protocols/s3/presigned-urls.ts": ["src/client/presigned-urls.test.ts"],
  "protocols/s3/s3-http.ts": ["src/protocols/s3/streams.test.ts"],
  "protocols/s3/s3-service.ts": ["src/protocols/s3/streams.test.ts", "src/protocols/s3/access.test.ts"],
  "protocols/s3/short-request.ts": ["src/protocols/s3/short-requests.test.ts"],
  "protocols/s3/signature-v2.ts": ["src/protocols/s3/access.test.ts"],
  "wire/aws/xml-reader.ts": ["src/protocols/s3/xml.test.ts"],
  "protocols/console/console-routes.ts": ["src/protocols/console/node-report.test.ts"],
  "protocols/console/console-files.ts": ["src/protocols/console/node-report.test.ts"],
  "protocols/api/file-guard.ts": ["src/client/signed-files.test.ts"],
  "protocols/api/api.ts http-api/body-digest": ["src/client/signed-files.test.ts"],
  "protocols/api/file-contents.ts": ["src/client/http-files.test.ts"],
  "client/http-files.ts": ["src/client/http-files.test.ts"],
  "fs/files/stored-files.ts": ["src/client/http-files.test.ts", "src/fs/files/upload.test.ts"],
  "fs/files/upload.ts": [],
  services: ["src/protocols/api/api.test.ts", "src/protocols/api/transactions.test.ts"],
  "protocols/api": ["src/protocols/api/api.test.ts", "src/protocols/api/transactions.test.ts"],
  "client/grpc": ["src/client/grpc/client.test.ts"],
  "client/http": ["src/client/http/api-client.test.ts"],
  backup: ["test/e2e/cli/cli-backup.test.ts"],
  mount: ["test/e2e/mount/mount.test.ts", "test/e2e/mount/mount-faults.test.ts"],
  "mount/write-back.ts": ["src/mount/write-back.test.ts", "test/e2e/mount/mount.test.ts"],
  "mount/read-ahead.ts": ["src/mount/read-ahead.test.ts", "test/e2e/mount/mount.test.ts"],
  "client/files": ["src/cli/commands/fs.test.ts"],
  "cli/backup": ["test/e2e/cli/cli-backup.test.ts"],
  "backup/format": ["src/backup/format/backup-collection.test.ts", "test/sim/backup.test.ts"],
  import: ["test/e2e/sql/import.test.ts", "test/e2e/sql/sql-migration.test.ts"],
  "backup/jobs": ["test/sim/backup.test.ts"],
  "backup/create": ["test/sim/backup.test.ts", "test/e2e/cli/cli-backup-jobs.test.ts"],
  "backup/backup-routes.ts": ["test/e2e/cli/cli-backup-jobs.test.ts"],
  "backup/restore": ["src/backup/restore/restore.test.ts"],
  "sql/restore": ["src/sql/restore/sql-restore.test.ts"],
  "fs/objects/bucket-restore.ts": ["src/backup/restore/restore.test.ts"],
  "cli/commands": ["test/e2e/cli/cli-cluster.test.ts"],
  "cli/dev": ["test/e2e/cli/cli-dev.test.ts"],
  "cli/simulation": ["test/e2e/cli/cli-sim.test.ts"],
  ring: ["src/ring/placements.test.ts", "src/ring/golden.test.ts"],
  "ring/slot-flow.ts": ["src/ring/slot-table.test.ts"],
  "ring/slot-table.ts": ["src/ring/slot-table.test.ts", "src/ring/golden.test.ts"],
  sim: ["test/sim/determinism.test.ts", "src/sim/world.test.ts"],
  "sim/checkers": ["src/sim/checkers/linearizability.test.ts"],
  "embedded/start-gate.ts": ["src/embedded/node-thread.test.ts"],
  "embedded/stream-calls.ts": ["src/embedded/node-thread.test.ts"],
  "embedded/watch-calls.ts": ["src/embedded/node-thread.test.ts"],
};

/** The invariants in a module's comments, in their order. */
export function invariantsOf(text: string): readonly Invariant[] {
  const found: { name: string; text: string }[] = [];
  for (const [comment] of text.matchAll(/\/\*\*[\s\S]*?\*\//g)) {
    let open: { name: string; text: string } | undefined;
    for (const line of comment.split("\n")) {
      const first = /^\s*\*\s+(?:- )?([a-z\d-]+\/[a-z\d-]+)\.\s+(\S.*?)(?:\s*\*\/)?$/.exec(line);
      const more = /^\s*\*\s{3,}(\S.*?)(?:\s*\*\/)?$/.exec(line);
      if (first !== null) {
        open = { name: first[1] ?? "", text: first[2] ?? "" };
        found.push(open);
      } else if (more !== null && open !== undefined) {
        open.text += ` ${more[1] ?? ""}`;
      } else {
        open = undefined;
      }
    }
  }
  return found;
}

/** Modules with invariants, by path without `src/`. `tree` maps root-relative paths to file contents. */
export function modulesWithInvariants(tree: ReadonlyMap<string, string>): ReadonlyMap<string, readonly Invariant[]> {
  const found = new Map<string, readonly Invariant[]>();
  for (const [path, text] of [...tree].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (!/^src\/.*\.ts$/.test(path) || /\.test\.ts$|\/testing\//.test(path)) continue;
    const invariants = invariantsOf(text);
    if (invariants.length > 0) found.set(path.slice("src/".length), invariants);
  }
  return found;
}

/** The tests that check an invariant: those of the most specific entry, and the test next to the module. */
export function testsOf(module: string, name: string, tree: ReadonlyMap<string, string>): readonly string[] {
  const beside = `src/${module.replace(/\.ts$/, ".test.ts")}`;
  const found = new Set(tree.has(beside) ? [beside] : []);
  for (let at = module; at !== "."; at = posix.dirname(at)) {
    const named = witnesses[`${at} ${name}`];
    if (named !== undefined) return [...found, ...named.filter((test) => !found.has(test))];
  }
  for (let at = module; at !== "."; at = posix.dirname(at)) {
    const row = witnesses[at];
    if (row !== undefined) return [...found, ...row.filter((test) => !found.has(test))];
  }
  return [...found];
}

/** Returns the page's Markdown, with a trailing newline. */
export function invariantsPage(tree: ReadonlyMap<string, string>): string {
  const modules = modulesWithInvariants(tree);
  const lines = [
    "# Invariants",
    "",
    "What must always hold, sorted by module, as stated in the modules' headers. Names are unique; assertions, tests",
    "and failures cite them. Each invariant is followed by the tests that would detect a violation. A violation of the first five",
    "chapters also appears in [simulated runs](../guide/simulate.md) and [torture](../reliability.md#torture).",
  ];
  const chapterOf = (module: string): string =>
    chapters.find(([folder]) => module.startsWith(`${folder}/`))?.[1] ?? "Everything else";
  const titles = [...chapters.map(([, title]) => title), "Everything else"];
  for (const title of titles) {
    const own = [...modules].filter(([module]) => chapterOf(module) === title);
    if (own.length > 0) lines.push("", `## ${title}`);
    for (const [module, invariants] of own) {
      lines.push("", `### \`${module}\``, "");
      for (const { name, text } of invariants) {
        const tests = testsOf(module, name, tree).map((path) => `[${posix.basename(path)}](../../${path})`);
        lines.push(`- **${name}.** ${text}${tests.length === 0 ? "" : ` *${tests.join(", ")}*`}`);
      }
    }
  }
  return `${lines.join("\n")}\n`;
}
