/**
 * Assigns each test file to one vitest project and one tier.
 *
 * - `quick` (`npm test`) needs only Node.js and npm, and takes at most five minutes on two cores.
 * - `full` (`npm run test:full`) has every other file: those that need a system package or root, and the slow ones.
 *
 * A unit test is in `quick` unless it declares a need with `whenInstalled` or `describeWithNeeds`, or has the line
 * `// @slow` because it takes more than about a second. A simulation or end-to-end test is in `full` unless it is listed
 * here.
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

/**
 * Only with ALTHING_LONG=1: the tests of the test rig itself, an engine under 200,000 deletions, Kubernetes, Spark,
 * applications that are downloaded from npm, and real processes on Paxos under the tests that run on Raft anyway. The
 * layers above consensus are the same for both engines, and the simulator runs both under faults every time.
 */
const long: readonly string[] = [
  "test/e2e/*/{rig-*,paxos-*,deploy-*,applications,backup-seaweedfs,data-format-2,engine-churn,erasure,frameworks,kubernetes,resize,spark,unread-responses,upgrade}.test.ts",
];

/**
 * In a tier only with ALTHING_LONG=1, which keeps CI within its time limit; `vitest run FILE` runs them without it. Each
 * takes 15 s or more. Most use large or random inputs, or one kind of fault that other simulations also inject.
 * `npm run check` runs those of `src/` when their module changes.
 */
const extended: readonly string[] = [
  "lab/{links,tours}.test.ts",
  "src/backup/{recovered-node,restored-keyspace}.test.ts",
  "src/cli/{commands/fs,commands/saga,commands/tx-in-doubt,simulation/kv-scenario}.test.ts",
  "src/database/remote/response-limits.test.ts",
  "src/embedded/{branches,node-thread,takeover}.test.ts",
  "src/jobs/{cluster-jobs,s3-storage,sql-jobs}.test.ts",
  "src/keyspace/tablet-store.test.ts",
  "src/mapreduce/untyped-jobs.test.ts",
  "src/protocols/{http2/floods,tiny-chunks}.test.ts",
  "src/protocols/pg/{hostile-sessions,lazy-evaluation,long-messages,random-migrations,random-schemas}.test.ts",
  "src/saga/{batch-boundaries,corrupt-rows}.test.ts",
  "src/server/{access-limits,events,monitoring/monitoring,user-shares}.test.ts",
  "src/sql/{budget/budget,diff/database-diff,functions/random-calls,schema-change/online-change}.test.ts",
  "src/sql/dml/{batch-boundaries,large-rows,large-writes}.test.ts",
  "src/sql/query/{loops/loops-differential,plan/row-spans,pushed-filters,run/spilling}.test.ts",
  "src/sql/session/{collation-paths,gin-indexes,leased-scripts,waiting-writers}.test.ts",
  "test/conformance/{core-fuzz,paxos-fuzz,paxos-quorums,paxos-storm}.test.ts",
  "test/e2e/browser/{console,console-admin,console-work,lab}.test.ts",
  "test/e2e/cli/cli-{backup,backup-jobs,cluster,demo,dev,keyspace,repair,sim}.test.ts",
  "test/e2e/cluster/{acceptors,consensus-engines,quorums,removed-initial-member,tls-cluster}.test.ts",
  "test/e2e/etcd/etcdctl-{cluster,streams}.test.ts",
  "test/e2e/faults/{faults-blob-disks,faults-damage,faults-disk-errors,faults-files,faults-network,faults-segments,steady-leader}.test.ts",
  "test/e2e/{mount/mount-faults,package/services,sagas/saga-hazards,two-phase-commit/sql-resources}.test.ts",
  "test/e2e/sql/sql-{failover,large,migration,rewrite}.test.ts",
  "test/sim/{backup,erasure,full-disk,group-members,group-snapshots,interrupted-snapshots,many-groups,repair,scale,scrub}.test.ts",
  "test/sim/{branch-files,cut-links,disks,large-work,many-tablets,no-majority,planned-changes,saga-homes,tm-matrix,voters}.test.ts",
];

/** Names with which a test file registers tests only where a system package is installed. */
const needs = /\b(?:whenInstalled|describeWithNeeds|journalKinds|postgresBinDirectory|hasEtcd)\b/;

export const tierPatterns: readonly string[] = [...quick, ...long, ...extended];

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
  if ((project === "sim" || project === "e2e") && !matches(path, quick)) return "full";
  const source = readFileSync(join(root, path), "utf8");
  return hasNeeds(source) || /^\/\/ @slow$/m.test(source) ? "full" : "quick";
}

/** Whether the test with this source needs a system package. */
export const hasNeeds = (source: string): boolean => needs.test(source);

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
