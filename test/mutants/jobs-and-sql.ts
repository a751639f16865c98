/** Mutants of jobs that read queries and write tables or S3, and of SQL that reads and writes buckets. */
import type { Mutant } from "./mutant.ts";

const jobs = { engine: "unit", test: "src/jobs/sql-jobs.test.ts" } as const;
const buckets = { engine: "unit", test: "src/server/sql-buckets.test.ts" } as const;

export const jobSqlMutants: readonly Mutant[] = [
  {
    ...jobs,
    name: "load-commits-despite-a-receipt",
    invariant: "table-load/first-receipt-wins",
    edits: [
      {
        file: "src/sql/session/job-session.ts",
        find: 'found === undefined ? "COMMIT" : "ROLLBACK"',
        replace: '"COMMIT"',
      },
    ],
    why: "two masters of one job both append its rows",
  },
  {
    ...jobs,
    name: "truncate-commits-before-the-load",
    invariant: "table-load/one-transaction",
    edits: [
      {
        file: "src/sql/session/job-session.ts",
        find: "    await this.#run(`COPY ",
        replace: '    await this.#run("COMMIT AND CHAIN");\n    await this.#run(`COPY ',
      },
    ],
    why: "a load that fails leaves the table empty",
  },
  {
    ...jobs,
    name: "query-split-by-the-nullable-side",
    invariant: "split-query/union-of-parts",
    edits: [
      {
        file: "src/sql/query/plan/split-query.ts",
        find: 'node.kind === "right" ? node.right : node.left',
        replace: "node.left",
      },
    ],
    why: "each part of an outer join returns the unmatched rows again",
  },
  {
    name: "failed-delivery-assumed-withdrawn",
    engine: "unit",
    invariant: "output-sink/known-outcome",
    test: "test/sim/job-sinks.test.ts",
    edits: [
      {
        file: "src/mapreduce/output-sink.ts",
        find: '=== "delivered") return { type: "done" };',
        replace: '=== undefined) return { type: "done" };',
      },
    ],
    why: "a job whose load has committed is reported as failed, and is run again",
  },
  {
    name: "withdrawal-deletes-another-jobs-output",
    engine: "unit",
    invariant: "s3-output/claimed",
    test: "src/jobs/s3-storage.test.ts",
    edits: [{ file: "src/jobs/s3-sink.ts", find: 'if (!isClaimed) return "withdrawn";', replace: "" }],
    why: "a job that finds its folder taken removes what is in it",
  },
  {
    name: "replaced-claim-still-publishes",
    engine: "unit",
    invariant: "s3-output/claimed",
    test: "src/jobs/s3-sink.test.ts",
    edits: [{ file: "src/jobs/s3-sink.ts", find: "this.#hasConditionalWrites = false;", replace: "" }],
    why: "two jobs mix their files on a server without conditional writes",
  },
  {
    name: "node-credentials-without-operate",
    engine: "unit",
    invariant: "backup-routes/node-credentials",
    test: "src/server/backup-credentials.test.ts",
    edits: [
      { file: "src/backup/backup-routes.ts", find: "access.require(principal, ...OPERATE, action);", replace: "" },
    ],
    why: "a user who may only take backups reaches every bucket of the nodes' role",
  },
  {
    ...buckets,
    name: "listed-files-read-without-a-check",
    invariant: "bucket-sql/as-caller",
    edits: [
      {
        file: "src/services/session-buckets.ts",
        find: 'await this.#check(["s3:GetObject", path]);\n    let unchecked',
        replace: "this.#files;\n    let unchecked",
      },
    ],
    why: "a pattern reads the files that a bucket policy denies",
  },
];
