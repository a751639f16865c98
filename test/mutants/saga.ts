/** Bugs that engines for durable functions had, or that we nearly made. */
import type { Mutant } from "./mutant.ts";

const machine = "src/saga/run/run-machine.ts";
const journal = "src/saga/journals/database-journal.ts";

export const sagaMutants: readonly Mutant[] = [
  {
    name: "step-before-its-announcement",
    engine: "saga",
    invariant: "saga/write-ahead",
    edits: [
      {
        file: machine,
        find: "if (work.after > this.#ledger.durable) {",
        replace: "if (work.after > this.#ledger.durable + 9) {",
      },
    ],
    why: "a process dies during a step that is not in the journal, and when the run is cancelled the step is not undone",
  },
  {
    name: "undone-while-others-still-run",
    engine: "saga",
    invariant: "saga/durable-decision",
    edits: [
      {
        file: machine,
        find: "if (this.#running.size > 0) return;",
        replace: "if (this.#running.size > 5) return;",
      },
      {
        file: machine,
        find: "const next = owed.at(-1);",
        replace: "const next = owed.findLast(({ owes, outcome }) => owes && outcome !== undefined);",
      },
    ],
    why: "the refund is made while another branch still ships",
  },
  {
    name: "undone-from-the-beginning",
    engine: "saga",
    invariant: "saga/reverse-order",
    edits: [
      { file: machine, find: "const next = owed.at(-1);", replace: "const next = owed.find(({ owes }) => owes);" },
    ],
    why: "the first step is undone while the later ones still depend on it",
  },
  {
    name: "failed-step-not-undone",
    engine: "saga",
    invariant: "saga/reverse-order",
    edits: [
      {
        file: "src/saga/run/run-record.ts",
        find: 'this.#end(operation, { type: "failed", failure: entry.failure });',
        replace: 'operation.owes = false; this.#end(operation, { type: "failed", failure: entry.failure });',
      },
    ],
    why: "a step that had an effect before it failed leaves it behind",
  },
  {
    name: "pivot-cancelled",
    engine: "saga",
    invariant: "saga/pivot",
    edits: [
      {
        file: machine,
        find: "for (const operation of open) if (operation.pivot) return undefined; // saga/pivot",
        replace: "void open;",
      },
    ],
    why: "a run that is cancelled during its pivot is undone although the pivot happens",
  },
  {
    name: "winner-forgotten",
    engine: "unit",
    invariant: "saga-branch/race-recorded",
    test: "src/saga/run/settlements.test.ts",
    edits: [
      {
        file: "src/saga/run/program.ts",
        find: "const chosen = this.#host.chosen(path);",
        replace: "const chosen: string | undefined = undefined;",
      },
    ],
    why: "after a crash another branch wins the race, whose work was undone already",
  },
  {
    name: "signal-received-again",
    engine: "saga",
    invariant: "saga-journal/signal-once",
    edits: [
      { file: machine, find: "if (this.#record.received.has(message.id)) {", replace: 'if (message.id === "") {' },
    ],
    why: "a signal that was sent twice under one id counts twice",
  },
  {
    name: "silent-worker-still-writes",
    engine: "saga",
    invariant: "saga-journal/fenced",
    edits: [{ file: journal, find: "if (fence !== LIVE) throw endedError();", replace: "" }],
    why: "a suspended process writes into runs that belong to others now",
  },
  {
    name: "lease-trusted-for-too-long",
    engine: "saga",
    invariant: "saga-worker/live-session",
    edits: [{ file: "src/database/liveness.ts", find: "VALID_FRACTION = 0.8;", replace: "VALID_FRACTION = 20;" }],
    why: "two processes execute one run",
  },
  {
    name: "living-worker-ended",
    engine: "saga",
    invariant: "saga-worker/live-session",
    edits: [
      {
        file: "src/saga/engine/worker.ts",
        find: "ttlMsOf(beat, this.#timings));",
        replace: "0);",
      },
    ],
    why: "a worker that polls between two heartbeats takes the runs of a living process",
  },
  {
    name: "run-of-a-worker-that-rests",
    engine: "unit",
    invariant: "saga-worker/idle-heartbeat",
    test: "src/saga/engine/presence.test.ts",
    edits: [
      {
        file: "src/saga/engine/batch-writer.ts",
        find: "const awake = this.#host.awake();",
        replace: "const awake = undefined;",
      },
    ],
    why: "an idle process begins a run and dies, and no worker notices its silence for minutes",
  },
  {
    name: "entries-written-over-each-other",
    engine: "saga",
    invariant: "saga-batch/in-order",
    edits: [
      {
        file: "src/saga/engine/batch-writer.ts",
        find: "from: run.recorded - change.entries.length });",
        replace: "from: Math.max(0, run.recorded - change.entries.length - 1) });",
      },
    ],
    why: "the result of a step replaces its announcement, and is lost with the next entry",
  },
  {
    name: "key-of-another-month",
    engine: "unit",
    invariant: "saga-checkpoint/fresh-paths",
    test: "src/saga/run/long-runs.test.ts",
    edits: [{ file: "src/saga/run/beginning.ts", find: "prefix: `#${number}/` };", replace: 'prefix: "#0/" };' }],
    why: "after a checkpoint a charge has the key of the last one, and the bank ignores it",
  },
  {
    name: "checkpoint-forgets-signals",
    engine: "unit",
    invariant: "saga-checkpoint/signals",
    test: "src/saga/run/long-runs.test.ts",
    edits: [
      {
        file: "src/saga/run/run-machine.ts",
        find: "received: [...received].slice(-RECEIVED_MAX)",
        replace: "received: []",
      },
    ],
    why: "a signal that is sent twice under one id counts again after a checkpoint",
  },
  {
    name: "signature-without-the-operation",
    engine: "unit",
    invariant: "signature/covers-request",
    test: "src/saga/http/http.test.ts",
    edits: [
      {
        file: "src/saga/http/branch-protocol.ts",
        find: '"saga-branch", "saga-op"] as const',
        replace: '"saga-branch"] as const',
      },
    ],
    why: "an attacker who has recorded a charge can turn it into a refund",
  },
  {
    name: "signature-for-ever",
    engine: "unit",
    invariant: "signature/expiry",
    test: "src/saga/http/http.test.ts",
    edits: [{ file: "src/access/message-signature.ts", find: "> AGE_S_MAX)", replace: "> 1e9)" }],
    why: "a recorded request can be sent again next year",
  },
  {
    name: "late-action-done",
    engine: "unit",
    invariant: "barrier/late-action",
    test: "src/saga/http/http.test.ts",
    edits: [
      { file: "src/saga/participant/barrier.ts", find: "if (before?.by !== op)", replace: "if (before === undefined)" },
    ],
    why: "an order that was undone before it came is shipped",
  },
  {
    name: "lock-of-an-ended-run",
    engine: "unit",
    invariant: "saga-lock/ended-run",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/engine/locks.ts",
        find: "if (view !== undefined && !hasEnded(view.status)) continue;",
        replace: "if (view !== undefined) continue;",
      },
    ],
    why: "a process that dies after the end of a run locks a customer forever",
  },
  {
    name: "all-victims-of-a-deadlock",
    engine: "unit",
    invariant: "saga-lock/deadlock-victim",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/engine/locks.ts",
        find: "if (victim !== one.owner) continue;",
        replace: "if (victim === undefined) continue;",
      },
    ],
    why: "of two runs that wait for each other both are undone",
  },
  {
    name: "queue-without-a-limit",
    engine: "unit",
    invariant: "saga-queue/concurrency",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/admission/admitter.ts",
        find: "active < limit ? waiters.slice(0, limit - active)",
        replace: "active <= limit ? waiters.slice(0, limit)",
      },
    ],
    why: "a queue admits more runs at each poll",
  },
  {
    name: "resumed-run-without-a-place",
    engine: "unit",
    invariant: "saga-queue/concurrency",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/engine/queue-slots.ts",
        find: "if (queue === undefined) return Promise.resolve(begun);",
        replace: "if (queue !== undefined || queue === undefined) return Promise.resolve(begun);",
      },
    ],
    why: "an operator who resumes a hundred paused runs starts them all concurrently",
  },
  {
    name: "slot-for-a-cancelled-run",
    engine: "unit",
    invariant: "saga-queue/concurrency",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/admission/admitter.ts",
        find: "if ((await rows.get(waitersOf(queue) + waiter)) === undefined) return;",
        replace: "",
      },
    ],
    why: "a run is cancelled while a worker polls the queue, and its slot is never released",
  },
  {
    name: "schedule-that-tries-for-ever",
    engine: "unit",
    invariant: "saga-schedule/skip-invalid",
    test: "src/saga/schedules/scheduler.test.ts",
    edits: [
      {
        file: "src/saga/engine/children.ts",
        find: '["REQUEST_INVALID", "REQUEST_TOO_LARGE", "CONFLICT"]',
        replace: '["REQUEST_TOO_LARGE", "CONFLICT"]',
      },
    ],
    why: "a schedule with a wrong input asks the journal five times a second forever, and misses its other times",
  },
  {
    name: "rate-forgotten-too-soon",
    engine: "unit",
    invariant: "saga-queue/rate",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/admission/rate-window.ts",
        find: "sinceMs + this.#widthMs + this.#rate.perMs",
        replace: "sinceMs + this.#rate.perMs / 2",
      },
    ],
    why: "twice as many requests go out in a minute as the other side allows",
  },
  {
    name: "paused-run-keeps-its-slot",
    engine: "unit",
    invariant: "saga-queue/slot-with-status",
    test: "src/saga/engine/locks.test.ts",
    edits: [
      {
        file: "src/saga/engine/queue-slots.ts",
        find: "(hasEnded(status) || isSuspended(status))",
        replace: "hasEnded(status)",
      },
    ],
    why: "a paused run blocks its queue",
  },
];
