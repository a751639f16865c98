/**
 * How fast one tablet evaluates and applies transactions on one core: `node bench/txn-participant.ts [commits] [keys]`.
 * A leader and its replica use the store of a real node (with the engine in memory), without a network or a log:
 * encode, evaluate, apply, respond. Keys have 26 bytes, values 100. Rates are per second of this thread's CPU time.
 */

import { groupId, logIndex, sessionId, term } from "../src/base/ids.ts";
import { SLICE_UNITS } from "../src/base/slices.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../src/base/timestamp.ts";
import { nodeKernels } from "../src/host/node-kernels.ts";
import { EVERY_KEY, singleKeyRange } from "../src/keyspace/key-range.ts";
import { SharedEngine } from "../src/keyspace/shared-engine.ts";
import { TabletStore } from "../src/keyspace/tablet-store.ts";
import { EMPTY_READER, type Engine } from "../src/storage/engine/engine.ts";
import { TabletLeader } from "../src/txn/tablet/tablet-leader.ts";
import { TabletMachine } from "../src/txn/tablet/tablet-machine.ts";
import type { TabletRequest, TabletResponse, TabletWork, TransactionId } from "../src/txn/tablet-protocol.ts";
import { transactionId } from "../src/txn/transaction-id.ts";
import { defaultTxnLimits } from "../src/txn/txn-limits.ts";

const COMMITS = Number(process.argv[2] ?? 200_000);
const KEYS = Number(process.argv[3] ?? 10_000);

const clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  timer: () => ({ cancel: () => undefined }),
  afterIteration: (callback: () => void) => void setImmediate(callback),
  laterIteration: (callback: () => void) => void setImmediate(callback),
  sliceUnits: SLICE_UNITS,
};

/** There are no checkpoints here, so reads from the engine find nothing. */
const emptyEngine: Engine = {
  ...EMPTY_READER,
  write: async () => undefined,
  snapshot: () => ({ ...EMPTY_READER, close: () => undefined }),
  size: () => ({ fileBytes: 0, usedBytes: 0 }),
  reusableBytes: () => 0,
  close: async () => undefined,
};

const encoder = new TextEncoder();
const keys = Array.from({ length: KEYS }, (_, i) =>
  encoder.encode(`bench/table/row/${String((i * 7_919) % KEYS).padStart(10, "0")}`),
);
const keyOf = (i: number): Uint8Array => keys[i % KEYS] ?? new Uint8Array(0);
const value = new Uint8Array(100).fill(0x61);
const work: TabletWork = { writes: [], locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };

class Bench {
  readonly #machine: TabletMachine;
  readonly #leader: TabletLeader;
  #clock = 1;
  #id = 0;
  #applied = 0;

  constructor() {
    const share = new SharedEngine(emptyEngine);
    const store = new TabletStore({
      tablet: groupId(1),
      range: EVERY_KEY,
      sharedEngine: share,
      kernels: nodeKernels,
      clock,
    });
    const children = { isKnown: () => false, onDurable: () => undefined };
    this.#machine = new TabletMachine({ store, children });
    const latin1 = (bytes: Uint8Array): string => nodeKernels.latin1(bytes);
    const limits = defaultTxnLimits;
    this.#leader = new TabletLeader({ state: store, term: term(1), low: this.now(), limits, latin1 });
    this.#machine.listener = (command, result) => void this.#leader.step({ type: "applied", command, result });
  }

  now(): Timestamp {
    return timestamp(++this.#clock);
  }

  begin(): TransactionId {
    return transactionId({ start: this.now(), process: 1, counter: this.#clock % 1_000_000 });
  }

  call(request: TabletRequest): TabletResponse {
    const id = ++this.#id;
    let effects = this.#leader.step({ type: "request", id, request, nowMs: 0 });
    for (let [effect] = effects; effect !== undefined; [effect] = effects) {
      if (effect.type === "response") return effect.response;
      if (effect.type !== "propose") break;
      const index = logIndex(++this.#applied);
      const point = { index, term: term(1), session: sessionId(1), sequence: this.#applied };
      const result = this.#machine.apply(effect.command, point);
      effects = this.#leader.step({ type: "proposed", id, outcome: { type: "committed", result }, nowMs: 0 });
    }
    throw new Error("a request that waits in a bench of one client");
  }

  expect(type: TabletResponse["type"], request: TabletRequest): TabletResponse {
    const response = this.call(request);
    if (response.type !== type) throw new Error(`${request.type}: ${JSON.stringify(response)}`);
    return response;
  }
}

/** The CPU time of this thread in milliseconds, so that other work on the machine does not count. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

/** The tablet starts over after so many commits, as a checkpoint empties a node's memtable at 4 MiB. */
const ROUND = 25_000;

function measure(what: string, count: number, once: (bench: Bench, i: number) => void): void {
  let bestMs = Number.POSITIVE_INFINITY;
  let total = 0;
  for (let done = -ROUND; done < count; done += ROUND) {
    const bench = new Bench();
    const startMs = cpuMs();
    for (let i = 0; i < ROUND; i++) once(bench, i);
    const tookMs = cpuMs() - startMs;
    if (done < 0) continue; // warm-up
    bestMs = Math.min(bestMs, tookMs);
    total += tookMs;
  }
  const rates = [count / total, ROUND / bestMs].map((perMs) => Math.round(perMs * 1_000).toLocaleString("en"));
  process.stdout.write(`${what.padEnd(52)} ${rates[0]}/s, best round ${rates[1]}/s\n`);
}

const writeOf = (i: number) => ({ key: keyOf(i), value, strength: "update" as const });
const commit = (bench: Bench, more: Partial<TabletWork>): void => {
  const transaction = bench.begin();
  bench.expect("yes", { type: "one-phase-commit", transaction, at: bench.now(), work: { ...work, ...more } });
};

measure("commit alone, 1 write", COMMITS, (bench, i) => commit(bench, { writes: [writeOf(i)] }));
measure("commit alone, 1 write read before (serializable)", COMMITS, (bench, i) =>
  commit(bench, { writes: [writeOf(i)], reads: [singleKeyRange(keyOf(i))], snapshot: bench.now() }),
);
measure("lock, then commit alone with 1 write", COMMITS, (bench, i) => {
  const transaction = bench.begin();
  const lock = { type: "lock", transaction, key: keyOf(i), strength: "update", waitMs: 0 } as const;
  const response = bench.expect("locked", lock);
  const locks = [
    { key: keyOf(i), strength: "update" as const, seen: response.type === "locked" ? response.seen : TIMESTAMP_ZERO },
  ];
  const at = bench.now();
  bench.expect("yes", { type: "one-phase-commit", transaction, at, work: { ...work, writes: [writeOf(i)], locks } });
});
measure("prepare, decide, resolve, 1 write", COMMITS / 2, (bench, i) => {
  const transaction = bench.begin();
  const [anchor, at, attempt] = [keyOf(i), bench.now(), 1];
  bench.expect("yes", { type: "prepare", transaction, attempt, at, anchor, work: { ...work, writes: [writeOf(i)] } });
  const decision = { type: "committed", attempt, at } as const;
  bench.expect("decided", { type: "decide", transaction, anchor, decision, ifAttempt: undefined });
  bench.expect("done", { type: "resolve", transaction, decision, keys: [anchor] });
});
measure("read of 1 key, 40 % of them after a commit of it", COMMITS, (bench, i) => {
  if (i < KEYS) commit(bench, { writes: [writeOf(i)] });
  bench.expect("values", { type: "read", at: bench.now(), keys: [keyOf(i)], transaction: undefined });
});
