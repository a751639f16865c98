/** Bugs at the boundaries of pages, in one status of a run, and in the order of a replay. */
import type { Mutant } from "./mutant.ts";

export const sagaBoundaryMutants: readonly Mutant[] = [
  {
    name: "late-cancellations-beyond-a-page",
    engine: "unit",
    invariant: "saga-suspend/cancel-resumes",
    test: "src/saga/batch-boundaries.test.ts",
    edits: [
      {
        file: "src/saga/engine/suspensions.ts",
        find: "isMore = page.length === this.#page;",
        replace: "isMore = page.length > this.#page;",
      },
    ],
    why: "after a crash, cancelled runs beyond the first page stay parked",
  },
  {
    name: "last-lock-waiter-of-a-page",
    engine: "unit",
    invariant: "saga-lock/ended-run",
    test: "src/saga/batch-boundaries.test.ts",
    edits: [
      {
        file: "src/saga/engine/locks.ts",
        find: "waiting.slice(at, at + this.#page));",
        replace: "waiting.slice(at, at + this.#page - 1));",
      },
    ],
    why: "the last waiter of each page does not get a lock that is free",
  },
  {
    name: "stuck-run-loses-its-lock",
    engine: "unit",
    invariant: "saga-lock/owned-by-run",
    test: "src/saga/takeover-matrix.test.ts",
    edits: [
      {
        file: "src/saga/engine/locks.ts",
        find: "!hasEnded(view.status)) continue;",
        replace: '!hasEnded(view.status) && view.status !== "stuck") continue;',
      },
    ],
    why: "two runs work on one customer while one of them retries a step",
  },
  {
    name: "deadline-of-a-stuck-run-restarts",
    engine: "unit",
    invariant: "saga/replay-outcome",
    test: "src/saga/takeover-matrix.test.ts",
    edits: [
      {
        file: "src/saga/run/live-run.ts",
        find: "Math.min(deadlineMs, startMs + deadlineMs - this.#host.clock.wallMs())",
        replace:
          'this.#start.status === "stuck" ? deadlineMs : Math.min(deadlineMs, startMs + deadlineMs - this.#host.clock.wallMs())',
      },
    ],
    why: "each takeover extends the deadline of a stuck run",
  },
  {
    name: "history-cut-at-the-first-rows",
    engine: "unit",
    invariant: "saga-journal/atomic-write",
    test: "src/saga/batch-boundaries.test.ts",
    edits: [
      {
        file: "src/saga/journals/run-histories.ts",
        find: "next > 0 && next < FIRST_ENTRIES &&",
        replace: "next > 0 && next <= FIRST_ENTRIES &&",
      },
    ],
    why: "a history whose rows end exactly at the eighth entry is replayed without the rest",
  },
  {
    name: "deletion-of-a-reused-id",
    engine: "unit",
    invariant: "saga-journal/atomic-write",
    test: "src/saga/batch-boundaries.test.ts",
    edits: [
      {
        file: "src/saga/journals/old-rows.ts",
        find: "found[index] !== list[1])) return;",
        replace: "found[index] === undefined)) return;",
      },
    ],
    why: "a slow deletion of old runs deletes a new run under the same id",
  },
  {
    name: "survey-cut-at-a-full-page",
    engine: "unit",
    invariant: "saga-worker/live-session",
    test: "src/saga/batch-boundaries.test.ts",
    edits: [
      {
        file: "src/saga/journals/database-journal.ts",
        find: "const isAll = dispatch.length < DISPATCH_ROWS;",
        replace: "const isAll = dispatch.length <= DISPATCH_ROWS;",
      },
    ],
    why: "with many free runs a worker sees neither its messages nor the other workers",
  },
  {
    name: "signal-timeout-restarts",
    engine: "unit",
    invariant: "saga/replay-outcome",
    test: "src/saga/takeover-matrix.test.ts",
    edits: [
      {
        file: "src/saga/run/run-machine.ts",
        find: "expire(call.timeoutMs);",
        replace: "this.#ledger.wait(operation, call.timeoutMs);",
      },
    ],
    why: "each takeover starts the timeout of a signal again",
  },
  {
    name: "outcomes-in-the-order-of-calls",
    engine: "unit",
    invariant: "saga-outcome/journal-order",
    test: "src/saga/run/settlements.test.ts",
    edits: [
      {
        file: "src/saga/run/live-run.ts",
        find: "new Settlements(host.clock, this.#machine.outcomes)",
        replace: "new Settlements(host.clock, new Map())",
      },
    ],
    why: "Promise.race has another winner after a restart",
  },
  {
    name: "outcomes-without-a-pause",
    engine: "unit",
    invariant: "saga-outcome/one-at-a-time",
    test: "src/saga/run/settlements.test.ts",
    edits: [
      {
        file: "src/saga/run/settlements.ts",
        find: "afterMicrotasks(this.#clock, this.#deliver);",
        replace: "void Promise.resolve().then(this.#deliver);",
      },
    ],
    why: "the depth of async helpers decides a Promise.race",
  },
  {
    name: "suspect-never-alone",
    engine: "unit",
    invariant: "saga-crash/blame-when-alone",
    test: "src/saga/engine/crash-recovery.test.ts",
    edits: [
      {
        file: "src/saga/engine/crash-recovery.ts",
        find: "const GROUP_SIZES = [256, 16, 1];",
        replace: "const GROUP_SIZES = [256, 16, 16];",
      },
    ],
    why: "runs that share a process with a crashing step are parked with it",
  },
  {
    name: "shutdown-without-draining",
    engine: "unit",
    invariant: "saga-worker/graceful-shutdown",
    test: "src/saga/engine/crash-recovery.test.ts",
    edits: [
      {
        file: "src/saga/engine/worker.ts",
        find: "(this.#isAttempting || !this.#writer.isIdle)",
        replace: "this.#isAttempting",
      },
    ],
    why: "an orderly shutdown discards the result of a step, which is then repeated",
  },
  {
    name: "compensation-without-a-claim",
    engine: "unit",
    invariant: "saga-tx/claim-action",
    test: "src/saga/run/tx-step.test.ts",
    edits: [
      {
        file: "src/saga/run/tx-step.ts",
        find: "await once(attempt, `${path}/undo`,",
        replace: "await once(attempt, `${path}/undo`.slice(0, -5),",
      },
    ],
    why: "the compensation of a transaction mistakes the record of the work for its own, and never runs",
  },
];
