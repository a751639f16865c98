/**
 * The cost of a transaction at its gateway: `node bench/gateway.ts [transactions] [concurrent] [name]`. The tablets are
 * fakes that accept everything immediately, and the timestamp oracle is a counter, so only the gateway is measured.
 * Keys have 26 bytes, values 100. Rates are per second of this thread's CPU time. `node --cpu-prof bench/gateway.ts
 * 300000 64 "commit, 1 write"` shows where the time goes.
 */
import { type Timestamp, timestamp } from "../src/base/timestamp.ts";
import { openDatabase } from "../src/database/database.ts";
import { byteValues } from "../src/database/value-codec.ts";
import { NodeClock } from "../src/host/node-clock.ts";
import { Gateway } from "../src/txn/gateway/gateway.ts";
import type { Routing, TabletLink, TabletLocation } from "../src/txn/tablet-link.ts";
import type { TabletRequest, TabletResponse } from "../src/txn/tablet-protocol.ts";

const TRANSACTIONS = Number(process.argv[2] ?? 200_000);
const CONCURRENT = Number(process.argv[3] ?? 64);
const ONLY = process.argv[4];

const encoder = new TextEncoder();
const SPLIT = encoder.encode("bench/table/row/5");
const low: TabletLocation = { tablet: "1", range: { from: new Uint8Array(0), to: SPLIT } };
const high: TabletLocation = { tablet: "2", range: { from: SPLIT, to: undefined } };

/** Delivers all responses of one event-loop iteration together, like the responses in one read from a connection. */
class InstantLink implements TabletLink {
  readonly routing: Routing = {
    at: (key) => ((key[16] ?? 0) >= 0x35 ? high : low),
    below: (end) => (end === undefined || (end[16] ?? 0) > 0x35 ? high : low),
  };
  #answers: { readonly done: (response: TabletResponse) => void; readonly response: TabletResponse }[] = [];
  #last = 1;

  take(count: number): Promise<Timestamp> {
    const first = this.#last + 1;
    this.#last += count;
    return Promise.resolve(timestamp(first));
  }

  send(
    _key: Uint8Array,
    request: TabletRequest,
    _timeoutMs: number,
    done: (response: TabletResponse) => void,
  ): () => void {
    if (this.#answers.length === 0) setImmediate(() => this.#flush());
    this.#answers.push({ done, response: answerTo(request) });
    return nothing;
  }

  notify(): void {}

  #flush(): void {
    const responses = this.#answers;
    this.#answers = [];
    for (const { done, response } of responses) done(response);
  }
}

const nothing = (): void => undefined;
const found = { timestamp: timestamp(1), value: new Uint8Array(100).fill(0x61) };

function answerTo(request: TabletRequest): TabletResponse {
  switch (request.type) {
    case "read":
      return { type: "values", values: request.keys.map(() => found) };
    case "decide":
      return { type: "decided", decision: request.decision };
    case "resolve":
    case "heartbeat":
      return { type: "done" };
    default:
      return { type: "yes" };
  }
}

/** The CPU time of this thread in milliseconds, so that other work on the machine does not count. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

const link = new InstantLink();
const clock = new NodeClock();
const gateway = new Gateway({ process: 1, link, timestamps: link, clock });
const random = {
  unit: Math.random,
  below: (bound: number) => Math.floor(Math.random() * bound),
  bytes: () => found.value,
};
const db = openDatabase(gateway, { clock, random }).withValues(byteValues);

const names = Array.from(
  { length: 10_000 },
  (_, i) => `bench/table/row/${String((i * 7_919) % 10_000).padStart(4, "0")}000000`,
);
const keys = names.map((name) => encoder.encode(name));
const nameOf = (i: number): string => names[i % names.length] ?? "";
const keyOf = (i: number): Uint8Array => keys[i % keys.length] ?? SPLIT;
const { value } = found;

async function measure(what: string, once: (i: number) => Promise<unknown>): Promise<void> {
  if (ONLY !== undefined && ONLY !== what) return;
  const round = async (count: number): Promise<number> => {
    let next = 0;
    const startMs = cpuMs();
    const client = async (): Promise<void> => {
      while (next < count) await once(next++);
    };
    await Promise.all(Array.from({ length: CONCURRENT }, client));
    return (cpuMs() - startMs) / count;
  };
  await round(TRANSACTIONS / 4); // warm-up
  const took: number[] = [];
  for (let i = 0; i < 5; i++) took.push(await round(TRANSACTIONS / 5));
  const perMs = (ms: number): string => Math.round(1_000 / ms).toLocaleString("en");
  const average = took.reduce((a, b) => a + b, 0) / took.length;
  process.stdout.write(`${what.padEnd(44)} ${perMs(average)}/s, best round ${perMs(Math.min(...took))}/s\n`);
}

const level = { level: "serializable" } as const;
await measure("commit, 1 write", (i) => gateway.begin(level).commit([{ key: keyOf(i), value }]));
await measure("commit, 2 writes in 2 tablets", (i) =>
  gateway.begin(level).commit([
    { key: keyOf(i), value },
    { key: keyOf(i + 1), value },
  ]),
);
await measure("read, then commit of 1 write", async (i) => {
  const transaction = gateway.begin(level);
  await transaction.run([], { type: "read", keys: [keyOf(i)] });
  await transaction.commit([{ key: keyOf(i), value }]);
});
await measure("db.put", (i) => db.put(nameOf(i), value));
await measure("db.get", (i) => db.get(nameOf(i)));
await measure("db.transaction, put", (i) => db.transaction((tx) => tx.put(nameOf(i), value)));
await measure("db.transaction, get and put", (i) =>
  db.transaction(async (tx) => {
    await tx.get(nameOf(i));
    tx.put(nameOf(i), value);
  }),
);
await gateway.close();
