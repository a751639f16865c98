/**
 * How fast one tablet with three replicas handles transactions and reads: `node bench/tablet-server.ts [seconds]
 * [callers] [what]`. The three nodes share this thread. Their logs and network are in memory, and their tablets in
 * LMDB, so only computation is measured, including that of the callers. Requests and responses are encoded and decoded
 * as between real nodes. Keys have 26 bytes, values 100. Rates are per second of this thread's CPU time; `--cpu-prof`
 * shows where it goes.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { type GroupId, groupId } from "../src/base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../src/base/timestamp.ts";
import { nodeDefaults } from "../src/config/node-config.ts";
import type { Configuration } from "../src/consensus/contract/configuration.ts";
import { LmdbEngine } from "../src/host/lmdb/lmdb-engine.ts";
import { MemoryDisk } from "../src/host/memory-disk.ts";
import { NodeClock } from "../src/host/node-clock.ts";
import { nodeKernels } from "../src/host/node-kernels.ts";
import { NodeRandom } from "../src/host/node-random.ts";
import { EVERY_KEY } from "../src/keyspace/key-range.ts";
import { SharedEngine } from "../src/keyspace/shared-engine.ts";
import { TabletStore } from "../src/keyspace/tablet-store.ts";
import { NodeRuntime } from "../src/node/node-runtime.ts";
import { noopObserver } from "../src/ports/observer.ts";
import type { Ports } from "../src/ports/ports.ts";
import { TabletMachine } from "../src/txn/tablet/tablet-machine.ts";
import { TabletServer } from "../src/txn/tablet/tablet-server.ts";
import type { TabletLink } from "../src/txn/tablet-link.ts";
import type { TabletRequest, TabletResponse, TabletWork, TransactionId } from "../src/txn/tablet-protocol.ts";
import { tabletRequest, tabletResponse } from "../src/txn/tablet-wire.ts";
import { transactionId } from "../src/txn/transaction-id.ts";
import { MemoryNetwork } from "./lib/memory-ports.ts";

const SECONDS = Number(process.argv[2] ?? 3);
const CALLERS = Number(process.argv[3] ?? 64);
/** The beginning of a name below. Default: all. */
const ONLY = process.argv[4] ?? "";
const ROUNDS = 3;
const KEYS = 10_000;
const ADDRESSES = ["n1:1", "n2:1", "n3:1"];
const TABLET: GroupId = groupId(1_000);

let lastTimestamp = 0;
const now = (): Timestamp => timestamp(++lastTimestamp);

/** This benchmark has no other tablets. */
const noLink: TabletLink = {
  routing: { at: () => ({ tablet: "all", range: EVERY_KEY }), below: () => ({ tablet: "all", range: EVERY_KEY }) },
  send: (_key, _request, _timeoutMs, done) => {
    queueMicrotask(() => done({ type: "unavailable", why: "one tablet is all there is" }));
    return () => undefined;
  },
  notify: () => undefined,
};

interface Node {
  readonly ports: Ports;
  readonly engine: LmdbEngine;
  readonly runtime: NodeRuntime;
}

const network = new MemoryNetwork();

async function openNode(id: number, folder: string): Promise<Node> {
  const [clock, disk, random] = [new NodeClock(), new MemoryDisk(), new NodeRandom()];
  const ports: Ports = { clock, disk, random, network, kernels: nodeKernels, observer: noopObserver };
  const initialMembers = ADDRESSES.map((address, i) => ({ id: i + 1, name: `n${i + 1}`, address, clientUrls: [] }));
  const own = { id, name: `n${id}`, peerListen: ADDRESSES[id - 1] ?? "", clientUrls: [], initialMembers };
  const runtime = await NodeRuntime.open(ports, { ...nodeDefaults, ...own });
  return { ports, runtime, engine: await LmdbEngine.open(join(folder, `n${id}`)) };
}

async function openTablet({ ports, runtime, engine }: Node, bootstrap: Configuration): Promise<TabletServer> {
  const { clock, kernels, observer } = ports;
  const share = new SharedEngine(engine);
  const store = new TabletStore({ tablet: TABLET, range: EVERY_KEY, sharedEngine: share, kernels, clock });
  const machine = new TabletMachine({ store, children: { isKnown: () => false, onDurable: () => undefined } });
  const group = await runtime.host.open(TABLET, { machine, bootstrap });
  const timestamps = { next: async () => now() };
  return new TabletServer({ tablet: TABLET, group, machine, timestamps, link: noLink, clock, kernels, observer });
}

const encoder = new TextEncoder();
const keys = Array.from({ length: KEYS }, (_, i) =>
  encoder.encode(`bench/table/row/${String((i * 7_919) % KEYS).padStart(10, "0")}`),
);
const keyOf = (i: number): Uint8Array => keys[i % KEYS] ?? new Uint8Array(0);
const value = new Uint8Array(100).fill(0x61);
let begun = 0;
const begin = (): TransactionId => transactionId({ start: now(), process: 1, counter: ++begun % 2 ** 24 });

const workOf = (i: number): TabletWork => {
  const writes = [{ key: keyOf(i), value, strength: "update" as const }];
  return { writes, locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
};

/** What a caller does repeatedly. Each step gets the response to the step before. */
type Story = (i: number) => Generator<TabletRequest, void, TabletResponse>;

const stories: Readonly<Record<string, Story>> = {
  *"commit alone, 1 write"(i) {
    expectType("yes", yield { type: "one-phase-commit", transaction: begin(), at: now(), work: workOf(i) });
  },
  *"lock, then commit alone"(i) {
    const [transaction, key] = [begin(), keyOf(i)];
    const locked = yield { type: "lock", transaction, key, strength: "update", waitMs: 1_000 };
    if (locked.type !== "locked") throw new Error(`lock: ${JSON.stringify(locked)}`);
    const work = { ...workOf(i), locks: [{ key, strength: "update" as const, seen: locked.seen }] };
    expectType("yes", yield { type: "one-phase-commit", transaction, at: now(), work });
  },
  *"prepare, decide, resolve"(i) {
    const [transaction, anchor, at, attempt] = [begin(), keyOf(i), now(), 1];
    expectType("yes", yield { type: "prepare", transaction, attempt, at, anchor, work: workOf(i) });
    const decision = { type: "committed", attempt, at } as const;
    expectType("decided", yield { type: "decide", transaction, anchor, decision, ifAttempt: undefined });
    expectType("done", yield { type: "resolve", transaction, decision, keys: [anchor] });
  },
  *"read of 1 key"(i) {
    expectType("values", yield { type: "read", at: now(), keys: [keyOf(i)], transaction: undefined });
  },
};

function expectType(type: TabletResponse["type"], response: TabletResponse): void {
  if (response.type !== type) throw new Error(`instead of ${type}: ${JSON.stringify(response)}`);
}

/** How often all callers complete the story within the next `forMs` of this thread's CPU time. */
function load(server: TabletServer, story: Story, forMs: number): Promise<number> {
  const endMs = cpuMs() + forMs;
  let next = 0;
  let count = 0;
  let left = CALLERS;
  let isOver = false;
  return new Promise((done) => {
    const again = (): void => {
      if (next % 256 === 0) isOver ||= cpuMs() >= endMs;
      if (isOver) {
        if (--left === 0) done(count);
        return;
      }
      const steps = story(next++);
      const go = (step: IteratorResult<TabletRequest, void>): void => {
        if (step.done === true) {
          count++;
          return again();
        }
        server.handle(tabletRequest.decode(tabletRequest.encode(step.value)), 5_000, (response) => {
          go(steps.next(tabletResponse.decode(tabletResponse.encode(response))));
        });
      };
      go(steps.next());
    };
    for (let i = 0; i < CALLERS; i++) again();
  });
}

/** A new leader rejects timestamps that are older than its leadership. */
function takesWrites(server: TabletServer): Promise<boolean> {
  const request = { type: "one-phase-commit", transaction: begin(), at: now(), work: workOf(0) } as const;
  return new Promise((done) => void server.handle(request, 5_000, ({ type }) => done(type === "yes")));
}

/** The CPU time of this thread in milliseconds, so that other work on the machine does not count. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

/** The nodes' own timers do not keep a process alive. */
const awake = setInterval(() => undefined, 1_000);
const folder = mkdtempSync(join(tmpdir(), "althing-bench-"));
const nodes = await Promise.all(ADDRESSES.map((_, i) => openNode(i + 1, folder)));
const members = nodes.map(({ runtime: { nodeId: id, identity } }, i) => {
  const address = ADDRESSES[i] ?? "";
  const { incarnation } = identity;
  return { id, incarnation, role: "voter" as const, promote: false, name: `n${id}`, address, clientUrls: [] };
});
const servers = await Promise.all(nodes.map((node) => openTablet(node, { members, outgoing: [] })));
let leader: TabletServer | undefined;
while (leader === undefined || !(await takesWrites(leader))) {
  await wait(20);
  leader = servers.find((server, i) => server.leader === nodes[i]?.runtime.nodeId);
}
for (let round = 0; round <= ROUNDS; round++) {
  for (const [name, story] of Object.entries(stories)) {
    if (!name.startsWith(ONLY)) continue;
    const startMs = cpuMs();
    const count = await load(leader, story, round === 0 ? 1_000 : SECONDS * 1_000);
    if (round === 0) continue; // warm-up
    const rate = Math.round(count / ((cpuMs() - startMs) / 1_000));
    process.stdout.write(`${name.padEnd(28)} ${rate.toLocaleString("en").padStart(8)}/s\n`);
  }
}
for (const server of servers) server.close();
await Promise.all(nodes.map(({ runtime }) => runtime.close()));
await Promise.all(nodes.map(({ engine }) => engine.close()));
rmSync(folder, { recursive: true, force: true });
clearInterval(awake);
