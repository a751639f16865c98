/**
 * Assigns each test file to one vitest project and one tier.
 *
 * - `quick` (`npm test`) needs only Node.js and npm, and takes at most five minutes on two cores.
 * - `full` (`npm run test:full`) has every other file: those that need a system package or root, and the slow ones.
 *
 * A new unit test is in `quick` unless it declares a need with `whenInstalled` or `describeWithNeeds`. A new simulation
 * or end-to-end test is in `full` until it is listed here.
 */
import { readFileSync } from "node:fs";
import { join, matchesGlob } from "node:path";
import { filesBelow, root } from "../scripts/lib/repository.ts";

export const tiers = ["quick", "full"] as const;
export type Tier = (typeof tiers)[number];

export const projects = ["unit", "scenario", "repository", "sim", "e2e"] as const;
export type Project = (typeof projects)[number];

const directories: Readonly<Record<Project, RegExp>> = {
  unit: /^(?:src|bench|scripts|console|lab)\//,
  scenario: /^test\/(?:paper|scenario|conformance)\//,
  repository: /^test\/repository\//,
  sim: /^test\/sim\//,
  e2e: /^(?:test\/e2e|test\/fuzz|examples)\//,
};

/** The simulations and end-to-end tests of the quick tier. */
const quick: readonly string[] = [
  "examples/*/*.test.ts",
  "examples/{programs,transactions}.test.ts",
  "test/e2e/{etcd/etcd3-client,package/installed-package,sql/sql-clients}.test.ts",
  "test/sim/{determinism,group-raft,wal}.test.ts",
];

/** Other tests of the full tier: each takes more than about a second, or starts a system program. */
const slow: readonly string[] = [
  "lab/lab.test.ts",
  "scripts/check.test.ts",
  "src/{althing,two-phase-commit}.test.ts",
  "src/backup/format/{backup-collection,directory-target}.test.ts",
  "src/backup/restore/restore.test.ts",
  "src/sql/restore/sql-restore.test.ts",
  "src/sql/session/prepared-transactions.test.ts",
  "src/backup/{etcd-file,recovered-node,restored-keyspace,restored-node,saved-files,saved-inodes}.test.ts",
  "src/cli/commands/{completion,fs,keyspace,tx-in-doubt}.test.ts",
  "src/cli/dev/cluster.test.ts",
  "src/cli/ring/ring-plan.test.ts",
  "src/cli/simulation/kv-scenario.test.ts",
  "src/client/{http-files,http-inodes,http-link,own-rows}.test.ts",
  "src/client/grpc/client.test.ts",
  "src/client/http/{api-client,transport}.test.ts",
  "src/coordination/{auto-compaction,coordination,lessor}.test.ts",
  "src/coordination/bolt/bolt-file.test.ts",
  "src/coordination/reader/reader-works.test.ts",
  "src/coordination/store/{directory-state,store}.test.ts",
  "src/coordination/watch/{large-revision,watch-progress}.test.ts",
  "src/database/{held-snapshot,large-transactions}.test.ts",
  "src/database/remote/response-limits.test.ts",
  "src/formats/bzip2.test.ts",
  "src/formats/parquet/{parquet,parquet-peers}.test.ts",
  "src/jobs/parquet-formats.test.ts",
  "src/embedded/{changes,node-thread,sql-pool}.test.ts",
  "src/fs/contents/contents.test.ts",
  "src/fs/objects/{folder-quotas,object-events,object-lock,snapshots}.test.ts",
  "src/fs/erasure/shard-reader.test.ts",
  "src/fs/encryption/encryption.test.ts",
  "src/fs/inodes/{file-contents,inode-model,inode-restore,inodes-as-objects}.test.ts",
  "src/fs/namespace/name-tree.test.ts",
  "src/fs/objects/{garbage,object-boundaries,object-faults,object-model,pending-space,shared-blobs,uploads}.test.ts",
  "src/group/peers/{frame-multiplexer,node-calls}.test.ts",
  "src/group/snapshots/{checkpoint-file,chunk-channel}.test.ts",
  "src/host/statement-parser.test.ts",
  "src/protocols/s3/{body-digests,buckets,encryption,sts}.test.ts",
  "src/server/encryption-at-rest.test.ts",
  "src/host/lmdb/{lmdb-conformance,lmdb-damage,lmdb-engine,lmdb-exit,lmdb-full,lmdb-reader}.test.ts",
  "src/host/network/slow-link.test.ts",
  "src/server/{sql-buckets,sql-file-columns}.test.ts",
  "src/jobs/{export-job,sql-jobs}.test.ts",
  "src/jobs/{cluster-jobs,job-executor,job-journal,keyspace-storage,record-starts,run-job,s3-storage}.test.ts",
  "src/jobs/spark/spark-task.test.ts",
  "src/jobs/cluster/saga-jobs.test.ts",
  "src/saga/run/{atomic-step,job-step}.test.ts",
  "src/tm/http/{participant,with-manager}.test.ts",
  "src/keyspace/{encodings,tablet-map,tablet-store}.test.ts",
  "src/mapreduce/{inline,row-output,untyped-jobs}.test.ts",
  "src/mapreduce/engine/sort.test.ts",
  "src/mapreduce/formats/formats.test.ts",
  "src/mount/{read-ahead,write-back}.test.ts",
  "src/node/{removal-recorder,watermarks}.test.ts",
  "src/node/files/local-blobs.test.ts",
  "src/node/files/disks/blob-disks.test.ts",
  "src/node/replication/placement-planner.test.ts",
  "src/protocols/listener.test.ts",
  "src/protocols/api/{response-limits,transactions}.test.ts",
  "src/protocols/grpc/{grpc-js,grpc-server}.test.ts",
  "src/protocols/http2/{conformance,floods,frame-writer,interop}.test.ts",
  "src/protocols/pg/{driver-errors,hostile-sessions,long-messages,pg-connection}.test.ts",
  "src/protocols/s3/{access,bad-input,hosts,model,multipart,permission-matrix,request-checks}.test.ts",
  "src/protocols/s3/{checksums-and-conditions,documents,permission-bypasses,signatures}.test.ts",
  "src/protocols/s3/{protection,responses,short-requests}.test.ts",
  "src/ring/{placements,slot-table}.test.ts",
  "src/saga/{batch-boundaries,corrupt-rows}.test.ts",
  "src/saga/{admission/admitter,engine/evictor,schedules/schedules}.test.ts",
  "src/server/{access-limits,access-matrix,access-records,inode-access,job-saga-access,missed-revocation,protocol-server,query-thread,sql-roles}.test.ts",
  "src/server/{sql-sagas,sql-steps}.test.ts",
  "src/server/tablet-reader-thread.test.ts",
  "src/server/{events,file-transactions,reads-in-install}.test.ts",
  "src/cli/commands/session.test.ts",
  "src/sql/execution/slow-statements.test.ts",
  "src/sim/replicated-group.test.ts",
  "src/sim/checkers/{collection-models,linearizability-box,linearizability-long,list-append,rw-register,txn-oracle,txn-stores}.test.ts",
  "src/sql/budget/{budget,every-function,hostile-objects,hostile-searches}.test.ts",
  "src/sql/dml/{batch-boundaries,large-rows,large-writes,parent-batches,relation-triggers}.test.ts",
  "src/sql/extensions/extensions.test.ts",
  "src/sql/feed/feed.test.ts",
  "src/sql/query/differential.test.ts",
  "src/sql/query/loops/{loops,loops-differential}.test.ts",
  "src/sql/query/plan/rewrites.test.ts",
  "src/sql/query/run/{merge-join,spilling}.test.ts",
  "src/sql/routines/{bad-input,index-keys,retries}.test.ts",
  "src/sql/schema-change/{alter-table-online,create-index-online,online-change}.test.ts",
  "src/sql/session/{batched-reads,catalog-leases,complex-statements,index-types,isolation,leased-scripts}.test.ts",
  "src/sql/session/{long-keys,rare-cases,read-committed,statements,table-locks}.test.ts",
  "src/sql/session/{activity,as-of,concurrency,domains,large-statements,privileges}.test.ts",
  "src/sql/session/{collation-paths,exclusion-constraints,gin-indexes}.test.ts",
  "src/sql/session/{partitions,stale-plans,temporary-tables}.test.ts",
  "src/sql/utility/copy-{binary,database}.test.ts",
  "src/sql/statistics/analyzer.test.ts",
  "src/sql/values/stored-text.test.ts",
  "src/sql/storage/scan-prefetcher.test.ts",
  "src/sql/system/system-catalog.test.ts",
  "src/sql/threads/query-threads.test.ts",
  "src/storage/blobs/{blob-crash,blob-store,compactor}.test.ts",
  "src/storage/wal/{wal-corruption,wal-crash,wal-truncation}.test.ts",
  "src/txn/tablet-wire.test.ts",
  "src/txn/tablet/{deleted-ranges,tablet-machine,tablet-merge,tablet-server}.test.ts",
  "test/conformance/{core-fuzz,core-scenarios,paxos-fuzz,paxos-quorums,paxos-storm}.test.ts",
  "test/repository/{api-names,guide-code,layers,lint-fires,mutants-control,options,package}.test.ts",
];

/**
 * Only with ALTHING_LONG=1: the tests of the test rig itself, an engine under 200,000 deletions, Kubernetes, Spark,
 * applications that are downloaded from npm, and real processes on Paxos under the tests that run on Raft anyway. The
 * layers above consensus are the same for both engines, and the simulator runs both under faults every time.
 */
const long: readonly string[] = [
  "test/e2e/*/{rig-*,paxos-*,deploy-*,applications,backup-seaweedfs,engine-churn,erasure,kubernetes,resize,spark,unread-responses,upgrade}.test.ts",
];

/**
 * In a tier only with ALTHING_LONG=1, which keeps CI within its time limit; `vitest run FILE` runs them without it. Most
 * inject one kind of fault into real processes. The simulator and `torture.test.ts` cover those faults in every run.
 */
const extended: readonly string[] = [
  "test/e2e/browser/lab.test.ts",
  "test/e2e/cli/cli-{backup,demo,dev,keyspace,repair,sim}.test.ts",
  "test/e2e/cluster/{acceptors,consensus-engines,quorums,removed-initial-member}.test.ts",
  "test/e2e/etcd/etcdctl-{cluster,streams}.test.ts",
  "test/e2e/faults/{faults-blob-disks,faults-damage,faults-disk-errors,faults-network,faults-segments,steady-leader}.test.ts",
  "test/e2e/mount/mount-faults.test.ts",
  "test/e2e/sql/sql-{large,rewrite}.test.ts",
  "test/sim/{full-disk,group-snapshots,scale}.test.ts",
];

/** Names with which a test file registers tests only where a system package is installed. */
const needs = /\b(?:whenInstalled|describeWithNeeds|journalKinds|postgresBinDirectory|hasEtcd)\b/;

export const tierPatterns: readonly string[] = [...quick, ...slow, ...long, ...extended];

/** Every test file, as a path from the repository's root. */
export function allTestFiles(): readonly string[] {
  return filesBelow("", (path) => path.endsWith(".test.ts"));
}

/** Throws if the file is in no project's directory, because it would never run. */
export function projectOf(path: string): Project {
  const project = projects.find((name) => directories[name].test(path));
  if (project === undefined)
    throw new Error(`Cannot run ${path}: its directory belongs to no project in test/tiers.ts`);
  return project;
}

export function tierOf(path: string): Tier {
  const project = projectOf(path);
  const isCandidate = project === "sim" || project === "e2e" ? matches(path, quick) : !matches(path, slow);
  const hasNeeds = (): boolean => needs.test(readFileSync(join(root, path), "utf8"));
  return isCandidate && !hasNeeds() ? "quick" : "full";
}

/** The files of a project in one tier, or in both if `tier` is undefined. */
export function testFiles(project: Project, tier: Tier | undefined): readonly string[] {
  const isInTier = (path: string): boolean => tier === undefined || (tierOf(path) === tier && !isLeftOutOfTiers(path));
  return allTestFiles().filter(
    (path) => projectOf(path) === project && (isLong() || !matches(path, long)) && isInTier(path),
  );
}

export const isLeftOutOfTiers = (path: string): boolean => !isLong() && matches(path, extended);

const isLong = (): boolean => process.env["ALTHING_LONG"] === "1";

const matches = (path: string, patterns: readonly string[]): boolean =>
  patterns.some((pattern) => matchesGlob(path, pattern));
