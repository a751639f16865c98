/** Bugs of the timestamp oracle: what is reserved, what a leader hands out, whom a response is for. */
import type { Mutant } from "./mutant.ts";

const requests = "src/coordination/timestamps/timestamp-requests.ts";
const oracle = "src/coordination/timestamps/timestamp-oracle.ts";
const store = "src/coordination/store/small-commands.ts";
const storeData = "src/coordination/store/store-data.ts";
const window = "src/coordination/timestamps/timestamp-window.ts";

const overlaps = {
  file: window,
  find: 'assert(after >= this.#upTo, "oracle/disjoint-reservations: no overlap", { after, upTo, before: this.#upTo });',
  replace: "",
};

export const oracleMutants: readonly Mutant[] = [
  {
    name: "timestamp-bound-lost-at-a-checkpoint",
    engine: "oracle",
    invariant: "oracle/disjoint-reservations",
    edits: [overlaps, { file: storeData, find: "timestampBound: this.timestampBound,", replace: "timestampBound: 0," }],
    why: "a replica that restarts, or gets a snapshot, issues timestamps that were issued before",
  },
  {
    name: "timestamp-bound-not-raised",
    engine: "oracle",
    invariant: "oracle/disjoint-reservations",
    edits: [overlaps, { file: store, find: "data.timestampBound = reservation.upTo;", replace: "" }],
    why: "each leader reserves from the clock alone, and clocks jump",
  },
  {
    name: "reservation-reaches-below-the-bound",
    engine: "oracle",
    invariant: "oracle/disjoint-reservations",
    edits: [
      overlaps,
      {
        file: window,
        find: "return { after: Math.max(bound, upTo - RESERVED_MAX_US), upTo };",
        replace: "return { after: Math.max(0, upTo - RESERVED_MAX_US), upTo };",
      },
    ],
    why: "two leaders' reservations overlap",
  },
  {
    name: "window-counts-requests",
    engine: "oracle",
    invariant: "oracle/issue-once",
    edits: [
      {
        file: window,
        find: "this.#last = last;\n    return first;",
        replace: "this.#last = first;\n    return first;",
      },
    ],
    why: "a request for several timestamps consumes only the first",
  },
  {
    name: "clock-sets-the-count-back",
    engine: "oracle",
    invariant: "oracle/issue-once",
    edits: [
      {
        file: window,
        find: "const first = Math.max(this.#last + 1, Math.min(Math.floor(wallUs), this.#clockMax));",
        replace: "const first = Math.max(1, Math.min(Math.floor(wallUs), this.#clockMax));",
      },
      {
        file: window,
        find: 'assert(first > this.#last, "oracle/issue-once: timestamps rise", { first, last: this.#last });',
        replace: "",
      },
    ],
    why: "a wall clock that jumps back, or stops briefly, repeats timestamps",
  },
  {
    name: "clock-drags-the-count-along",
    engine: "oracle",
    invariant: "oracle/paced-clock",
    edits: [
      {
        file: window,
        find: "const most = isFirst ? CLOCK_MAX_US + WINDOW_US : bound + RESERVED_MAX_US; // oracle/paced-clock",
        replace: "const most = isFirst || bound > 0 ? CLOCK_MAX_US + WINDOW_US : bound;",
      },
      {
        file: window,
        find: "this.#clockMax = Math.min(upTo - TAIL_US, this.#last + RESERVED_MAX_US); // oracle/paced-clock",
        replace: "this.#clockMax = upTo - TAIL_US;",
      },
    ],
    why: "one wrong clock moves all timestamps by an hour, and data with a retention of an hour is deleted",
  },
  {
    name: "window-outlives-its-leadership",
    engine: "oracle",
    invariant: "oracle/own-reservation",
    edits: [
      {
        file: oracle,
        find: '  #state: State = { type: "idle" };\n\n  constructor',
        replace: '  #state: State = { type: "idle" };\n  readonly #window = new TimestampWindow();\n\n  constructor',
      },
      {
        file: oracle,
        find: "const window = new TimestampWindow(); // oracle/own-reservation",
        replace: "const window = this.#window;",
      },
    ],
    why: "a leader that returns continues below what another one has issued meanwhile",
  },
  {
    name: "timestamps-reserved-in-memory-alone",
    engine: "oracle",
    invariant: "oracle/own-reservation",
    edits: [
      {
        file: oracle,
        find: "    state.isReserving = true;\n",
        replace:
          "    if (missing > 0 || upTo > 0) {\n      const after = Math.max(bound, upTo - 10_000_000);\n      if (state.window.take(1, 0) === undefined) state.window.add({ after, upTo });\n    }\n    state.isReserving = true;\n",
      },
      overlaps,
    ],
    why: "timestamps that are issued before the reservation is durable are issued again after a crash",
  },
  {
    name: "timestamps-without-a-proof-of-leadership",
    engine: "oracle",
    invariant: "oracle/leadership-proof",
    edits: [
      {
        file: oracle,
        find: "handle.whenReadable(proof, (error) => this.#confirmed(state, request, error), options);",
        replace:
          'handle.whenReadable(proof === "lease" || attemptMs > 0 ? "stale" : proof, (error) => this.#confirmed(state, request, error), options);',
      },
    ],
    why: "a leader that was replaced and does not know it still responds",
  },
  {
    name: "another-leaders-proof-counts",
    engine: "oracle",
    invariant: "oracle/leadership-proof",
    edits: [
      {
        file: oracle,
        find: "if (this.#state !== state || !this.#stillLeads(state)) return request.reject(notLeading());",
        replace:
          'if (state.window === undefined || this.#state.type === "closed") return request.reject(notLeading());',
      },
      {
        file: oracle,
        find: "    state.waiting = served === state.waiting.length ? [] : state.waiting.slice(served);\n    if (!state.isReserving)",
        replace:
          "    state.waiting = served === state.waiting.length ? [] : state.waiting.slice(served);\n    if (!state.isReserving && this.#state === state)",
      },
      {
        file: requests,
        find: "if (!this.#inFlight.delete(attempt)) return; // oracle/own-share",
        replace: "this.#inFlight.delete(attempt);",
      },
    ],
    why: "a request that came to a leader already replaced is served from the old reservation, once the next one proves that it leads",
  },
  {
    name: "late-callers-ride-on-an-answer",
    engine: "oracle",
    invariant: "oracle/send-after-callers",
    edits: [
      {
        file: requests,
        find: "return oracle.take(count);",
        replace: "return oracle.take(Math.min(TIMESTAMPS_PER_REQUEST_MAX, count + 50));",
      },
      {
        file: requests,
        find: 'encodeLeaderCall({ type: "timestamps", count, term: handle.term })',
        replace:
          'encodeLeaderCall({ type: "timestamps", count: Math.min(TIMESTAMPS_PER_REQUEST_MAX, count + 50), term: handle.term })',
      },
      {
        file: requests,
        find: "for (const caller of attempt.callers) {\n      const own",
        replace:
          "for (const caller of [...attempt.callers, ...this.#waiting.filter((c) => c.count <= 1)]) {\n      const own",
      },
    ],
    why: "a caller that arrives after the proof of leadership gets a timestamp from before its call",
  },
  {
    name: "callers-share-their-timestamps",
    engine: "oracle",
    invariant: "oracle/own-share",
    edits: [{ file: requests, find: "next += caller.count;", replace: "next += 1;" }],
    why: "the ranges of two callers in one event-loop iteration overlap",
  },
  {
    name: "any-caller-proves-the-oracle",
    engine: "oracle",
    invariant: "oracle/leadership-proof",
    edits: [
      {
        file: "src/consensus/raft/linearizable-reads.ts",
        find: " && hasQuorum(voters, (voter) => voter === id || voter === peer)",
        replace: "",
      },
    ],
    why: "of five nodes, a deposed leader and one follower continue to issue timestamps",
  },
];
