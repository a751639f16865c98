/** Bugs of the way between programs and files: wrong bytes, lost writes, and files for those who may not have them. */
import type { Mutant } from "./mutant.ts";

const client = "src/client/http-files.ts";
const ofClient = "src/client/http-files.test.ts";

export const fileApiMutants: readonly Mutant[] = [
  {
    name: "download-continued-in-another-version",
    engine: "unit",
    invariant: "http-files/download-failover",
    test: ofClient,
    edits: [
      {
        file: client,
        find: "response = await this.#get({ path, from: at, to, ifMatch }, signal);",
        replace: "response = await this.#get({ path, from: at, to, ifMatch: ifMatch && undefined }, signal);",
      },
    ],
    why: "a file that is replaced while a node dies is read with its old beginning and its new end",
  },
  {
    name: "retried-write-ignores-receipt",
    engine: "unit",
    invariant: "file-receipt/exactly-once",
    test: ofClient,
    edits: [{ file: "src/fs/objects/receipts.ts", find: "(done & bit) !== 0n", replace: "(done & bit) < 0n" }],
    why: "a retried or delayed write replaces a later one that was acknowledged",
  },
  {
    name: "upload-resets-mode",
    engine: "unit",
    invariant: "inode/keeps-access",
    test: "src/fs/inodes/inodes-as-objects.test.ts",
    edits: [
      { file: "src/fs/objects/object-versions.ts", find: "{ ...version, posix: access }", replace: "{ ...version }" },
    ],
    why: "a private file becomes readable in every mount when an upload replaces it",
  },
  {
    name: "staged-files-readable",
    engine: "unit",
    invariant: "s3-access/private-staging",
    test: "src/server/job-saga-access.test.ts",
    edits: [
      {
        file: "src/services/files/permission.ts",
        find: 'permission === "read" && STAGED',
        replace: 'permission === "manage" && STAGED',
      },
    ],
    why: "the readers of a bucket see the rows that a job stages there for a table",
  },
  {
    name: "repeated-job-appends-again",
    engine: "unit",
    invariant: "job-append/reported-or-marked",
    test: "src/jobs/sql-jobs.test.ts",
    edits: [
      {
        file: "src/jobs/append-marker.ts",
        find: '=== "delivered" && !fresh',
        replace: '=== "delivered" && !fresh && fresh',
      },
    ],
    why: "a job that was killed after its load appends its rows again",
  },
  {
    name: "conditional-write-repeated",
    engine: "unit",
    invariant: "http-files/idempotent-retries",
    test: ofClient,
    edits: [
      {
        file: client,
        find: "conditional ? this.#sendForJson(request, false)",
        replace: "conditional ? this.#sendForJson(request, true)",
      },
    ],
    why: "a write that happened is reported as failed, because its retry finds its own result",
  },
  {
    name: "digest-not-compared",
    engine: "unit",
    invariant: "files/visible-when-complete",
    test: ofClient,
    edits: [
      {
        file: "src/fs/files/stored-files.ts",
        find: "if (md5 === undefined || equalBytes(found, md5)) return;",
        replace: "if (md5 === undefined || equalBytes(found, found)) return;",
      },
    ],
    why: "a body that was damaged on its way becomes a file",
  },
  {
    name: "strangers-taken-for-neighbours",
    engine: "unit",
    invariant: "file-guard/authorize-first",
    test: "src/client/signed-files.test.ts",
    edits: [
      {
        file: "src/services/files/file-denial.ts",
        find: "return hasAll && access.isAuthenticated(principal);",
        replace: "return hasAll || access.isAuthenticated(principal);",
      },
    ],
    why: "every user may read and write all files, whatever its permissions",
  },
];
