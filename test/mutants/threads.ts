/** Bugs of the pools of worker threads, and of queries that move to a thread. */
import type { Mutant } from "./mutant.ts";

const queryThreads = "src/sql/threads/query-threads.test.ts";

export const threadMutants: readonly Mutant[] = [
  {
    name: "query-with-side-effects-restarted",
    engine: "unit",
    invariant: "query-thread/unobserved-restart",
    test: queryThreads,
    edits: [{ file: "src/sql/threads/query-threads.ts", find: "!plan.usesSession &&", replace: "" }],
    why: "a heavy query that calls nextval is abandoned and runs again, so it skips values",
  },
  {
    name: "query-thread-ignores-slow-client",
    engine: "unit",
    invariant: "query-thread/back-pressure",
    test: queryThreads,
    edits: [
      {
        file: "src/sql/threads/query-worker.ts",
        find: "await acknowledged; // query-thread/back-pressure",
        replace: "void acknowledged;",
      },
    ],
    why: "the whole result of a query piles up on the main thread while its client does not read",
  },
  {
    name: "query-thread-memory-not-charged",
    engine: "unit",
    invariant: "query-thread/charged",
    test: queryThreads,
    edits: [
      { file: "src/sql/threads/thread-query.ts", find: "Math.max(0, message.heldBytes -", replace: "Math.max(0, 0 -" },
    ],
    why: "queries in several threads together exceed the memory limit of the node",
  },
  {
    name: "query-thread-leaves-files",
    engine: "unit",
    invariant: "query-thread/cleaned-up",
    test: queryThreads,
    edits: [
      {
        file: "src/sql/threads/storage-relay.ts",
        find: "await Promise.all([...this.#files.keys()].map((file) => this.#remove(file)));",
        replace: "",
      },
    ],
    why: "the temporary files of a query stay on the disk after its thread has run out of memory",
  },
  {
    name: "divided-scan-parts-overlap",
    engine: "unit",
    invariant: "scan-ahead/exact-position",
    test: "src/sql/storage/scan-prefetcher.test.ts",
    edits: [
      {
        file: "src/sql/storage/scan-prefetcher.ts",
        find: "compute({ from: rest.from, to: this.#to })",
        replace: "compute(rest)",
      },
    ],
    why: "a part of a divided tablet also reads the rows of the next part, so a scan returns them twice",
  },
  {
    name: "lost-scan-page-not-retried",
    engine: "unit",
    invariant: "reader-pool/retried-once",
    test: "src/storage/engine/reader-pool.test.ts",
    edits: [
      {
        file: "src/storage/engine/reader-pool.ts",
        find: 'first.type === "lost" ? await this.#attempt(prepare, isNeeded) : first;',
        replace: "first;",
      },
    ],
    why: "the loss of one reader thread moves a large scan to the main thread",
  },
];
