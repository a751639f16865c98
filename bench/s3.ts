/**
 * What a request of S3 costs in one process, without sockets, the log and consensus: `node bench/s3.ts [keys] [seconds]
 * [measure]`. Requests are read, checked and handled as on a node; their rows lie in a tablet over LMDB. 21 PUTs and
 * GETs of 1 KiB are under way at a time, and `keys` are listed, 1,000 a page. Times are CPU time of this thread, so
 * other work on the machine counts little: the median and the best of all rounds.
 */

import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { memoryAccess } from "../src/access/testing/memory-access.ts";
import { groupId, term } from "../src/base/ids.ts";
import { type Timestamp, timestamp } from "../src/base/timestamp.ts";
import { openDatabase } from "../src/database/database.ts";
import { jsonValues } from "../src/database/value-codec.ts";
import { openObjectStore } from "../src/fs/objects/database-object-store.ts";
import { MemoryContents } from "../src/fs/testing/memory-contents.ts";
import { LmdbEngine } from "../src/host/lmdb/lmdb-engine.ts";
import { NodeClock } from "../src/host/node-clock.ts";
import { nodeKernels } from "../src/host/node-kernels.ts";
import { EVERY_KEY } from "../src/keyspace/key-range.ts";
import { SharedEngine } from "../src/keyspace/shared-engine.ts";
import { TabletStore } from "../src/keyspace/tablet-store.ts";
import { noopObserver } from "../src/ports/observer.ts";
import { S3Http } from "../src/protocols/s3/s3-http.ts";
import { readShortRequest } from "../src/protocols/s3/short-request.ts";
import { testBudget } from "../src/protocols/testing/test-budget.ts";
import { Gateway } from "../src/txn/gateway/gateway.ts";
import { TabletLeader } from "../src/txn/tablet/tablet-leader.ts";
import type { Routing, TabletLink } from "../src/txn/tablet-link.ts";
import type { TabletRequest, TabletResponse } from "../src/txn/tablet-protocol.ts";
import { tabletRequest, tabletResponse } from "../src/txn/tablet-wire.ts";
import { defaultTxnLimits } from "../src/txn/txn-limits.ts";
import { contentOf, keyOf } from "./lib/s3-jobs.ts";
import { EMPTY_SHA256, S3Signer, sha256Hex } from "./lib/s3-signer.ts";

const KEYS = Number(process.argv[2] ?? 20_000);
const SECONDS = Number(process.argv[3] ?? 5);
/**
 * Only measures with this in their names, for example `GET`, are repeated. The others run once, because they fill the
 * store.
 */
const ONLY = process.argv[4] ?? "";
const CLIENTS = 21;
const OBJECTS = 2_100;
const ROUNDS_MIN = 4;

const clock = new NodeClock();
const folder = mkdtempSync(join(tmpdir(), "althing-bench-"));
const engine = await LmdbEngine.open(folder);
const store = new TabletStore({
  tablet: groupId(1_000),
  range: EVERY_KEY,
  sharedEngine: new SharedEngine(engine),
  kernels: nodeKernels,
  clock,
});

/**
 * A tablet whose log takes everything immediately. Requests and responses go through their encodings, as between nodes.
 */
class OneTablet implements TabletLink {
  readonly routing: Routing = {
    at: () => ({ tablet: "1000", range: EVERY_KEY }),
    below: () => ({ tablet: "1000", range: EVERY_KEY }),
  };
  readonly #leader = new TabletLeader({
    state: store,
    term: term(1),
    low: timestamp(1),
    limits: defaultTxnLimits,
    latin1: (bytes) => nodeKernels.latin1(bytes),
  });
  #waiting: (() => void)[] = [];
  #requests = 0;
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
    done: (answer: TabletResponse) => void,
  ): () => void {
    const bytes = tabletRequest.encode(request);
    if (this.#waiting.length === 0) setImmediate(() => this.#flush());
    this.#waiting.push(() =>
      done(tabletResponse.decode(tabletResponse.encode(this.#answer(tabletRequest.decode(bytes))))),
    );
    return () => undefined;
  }

  notify(): void {}

  #flush(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const answer of waiting) answer();
  }

  #answer(request: TabletRequest): TabletResponse {
    if (request.type !== "one-phase-commit") {
      const event = { type: "request", id: ++this.#requests, request, nowMs: clock.monotonicMs() } as const;
      const [effect] = this.#leader.step(event);
      if (effect?.type !== "response")
        throw new Error(`Cannot measure: the tablet does not respond to ${request.type}`);
      return effect.response;
    }
    for (const { key, value } of request.work.writes) {
      store.putVersion(key, { timestamp: request.at, value: value === undefined ? undefined : storedOf(value) });
    }
    return { type: "yes" };
  }
}

/** The byte before the value is the strength of the write (`stored-value.ts`). */
function storedOf(value: Uint8Array): Uint8Array {
  const stored = new Uint8Array(value.length + 1);
  stored.set(value, 1);
  return stored;
}

const key = { id: "AKIDBENCH", secret: "a-secret-of-the-benchmark", user: "bench" };
const { users, authenticator } = memoryAccess({ guestAccess: "none" });
await users.create({ name: key.user, isAdmin: true, permissions: [] });
await users.createKey(key.user, key);
const random = {
  unit: Math.random,
  below: (bound: number) => Math.floor(Math.random() * bound),
  bytes: (length: number) => new Uint8Array(length),
};
const link = new OneTablet();
const socket = new Socket();
const http = new S3Http({
  budget: testBudget().budget,
  store: openObjectStore({
    features: { isActive: () => true },
    timeBounds: () => Promise.resolve({ earliestMs: Date.now(), latestMs: Date.now() }),
    database: openDatabase(new Gateway({ process: 1, link, timestamps: link, clock }), { clock, random }).withValues(
      jsonValues,
      "reserved",
    ),
    contents: new MemoryContents({ blobBytes: 2 ** 23, inlineMax: 4_096 }),
    clock,
    random,
    kernels: nodeKernels,
    observer: noopObserver,
    node: "1",
    requireSessions: () => Promise.resolve(),
    tuning: {},
  }),
  kernels: nodeKernels,
  authenticator,
  observer: { observe: (fact) => process.stderr.write(`${JSON.stringify(fact)}\n`) },
  trustHosts: false,
  region: "us-east-1",
});

const signer = new S3Signer(key);
function requestOf(method: "PUT" | "GET", path: string, query = {}, body: Buffer = Buffer.alloc(0)): Buffer {
  const payload = body.length === 0 ? EMPTY_SHA256 : sha256Hex(body);
  const head = signer.head({ method, host: "127.0.0.1:8080", path, query, bodyBytes: body.length, payload });
  return Buffer.concat([Buffer.from(head), body]);
}

/** Returns the text of the response, or "" for the bytes of an object. */
async function exchange(bytes: Buffer): Promise<string> {
  const request = readShortRequest(bytes);
  if (typeof request === "string") throw new Error(`Cannot measure: the request is ${request}`);
  let left = request.body.length === 0 ? undefined : request.body;
  const next = (): Promise<Uint8Array | undefined> => {
    const part = left;
    left = undefined;
    return Promise.resolve(part);
  };
  const { status, body = "" } = await http.handle({
    ...request,
    body: { next },
    address: "127.0.0.1",
    isEncrypted: false,
    socket,
  });
  if (status !== 200) throw new Error(`Cannot measure: ${request.method} ${request.url} returned ${status}`);
  if (typeof body === "string") return body;
  if (body instanceof Uint8Array) return "";
  let byteCount = 0;
  for await (const part of body.parts) byteCount += part.length;
  if (byteCount !== body.byteCount) throw new Error(`Cannot measure: ${byteCount} of ${body.byteCount} bytes came`);
  return "";
}

async function exchangeAll(requests: readonly Buffer[], clients: number): Promise<void> {
  const rest = requests.values();
  const client = async (): Promise<void> => {
    for (const request of rest) await exchange(request);
  };
  await Promise.all(Array.from({ length: clients }, client));
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

async function measure(
  what: string,
  unit: string,
  each: number,
  round: () => Promise<() => Promise<void>>,
): Promise<void> {
  const took: number[] = [];
  const isWanted = what.includes(ONLY);
  for (let left = SECONDS * 1_000; (isWanted && left > 0) || took.length < (isWanted ? ROUNDS_MIN : 1);) {
    const run = await round();
    const beganMs = cpuMs();
    await run();
    const ms = cpuMs() - beganMs;
    left -= ms;
    took.push(ms * each);
  }
  if (!isWanted) return;
  const counted = took.slice(took.length >> 2).sort((a, b) => a - b); // the first ones ran while code was being compiled
  const [median = 0, best = 0] = [counted[counted.length >> 1], counted[0]];
  process.stdout.write(`${what.padEnd(36)} ${median.toFixed(1)} ${unit}, at best ${best.toFixed(1)}\n`);
}

const alive = setInterval(() => undefined, 1_000); // the clock's timers do not keep the process
try {
  await exchange(requestOf("PUT", "/bench"));
  await exchange(requestOf("PUT", "/names"));
  const small = { prefix: "süß/", folderObjects: 1_000 };
  const perRequest = 1_000 / OBJECTS;
  let first = 0;
  await measure("PUT of 1 KiB", "µs", perRequest, async () => {
    const puts = Array.from({ length: OBJECTS }, (_, i) =>
      requestOf("PUT", `/bench/${keyOf(small, first + i)}`, {}, contentOf(i, 1_024)),
    );
    first += OBJECTS;
    return () => exchangeAll(puts, CLIENTS);
  });
  const gets = Array.from({ length: OBJECTS }, (_, i) => requestOf("GET", `/bench/${keyOf(small, i)}`));
  await measure("GET of 1 KiB", "µs", perRequest, async () => () => exchangeAll(gets, CLIENTS));

  const named = { prefix: "", folderObjects: Math.ceil(KEYS / 100) };
  const body = Buffer.from("0123456789aé猫");
  const fill = Array.from({ length: KEYS }, (_, i) => requestOf("PUT", `/names/${keyOf(named, i)}`, {}, body));
  await exchangeAll(fill, 256);
  await store.durable.checkpoint(new Uint8Array(8)); // from now on the keys are read from LMDB
  const page = (query: Readonly<Record<string, string>>): Promise<string> =>
    exchange(requestOf("GET", "/names", { "list-type": "2", ...query }));
  const digests = new Set<string>();
  await measure("a key of a full listing", "µs", 1_000 / KEYS, async () => async () => {
    let found = 0;
    let token: string | undefined;
    const digest = createHash("sha256");
    do {
      const text = await page(token === undefined ? {} : { "continuation-token": token });
      found += Number(/<KeyCount>(\d+)</.exec(text)?.[1]);
      token = /<NextContinuationToken>([^<]+)</.exec(text)?.[1];
      digest.update(text);
    } while (token !== undefined);
    digests.add(digest.digest("hex"));
    if (found !== KEYS || digests.size > 1) throw new Error(`Cannot measure: a listing has ${found} keys, or changes`);
  });
  // Ten at a time, because the clock of CPU time may have ticks of some milliseconds.
  const tenTimes = (query: Readonly<Record<string, string>>) => async () => async () => {
    for (let i = 0; i < 10; i++) await page(query);
  };
  await measure("the first 1,000 keys", "ms", 0.1, tenTimes({}));
  await measure("100 folders, by delimiter", "ms", 0.1, tenTimes({ delimiter: "/" }));
} finally {
  clearInterval(alive);
  await engine.close();
  rmSync(folder, { recursive: true, force: true });
}
process.exit(); // the lifecycle's timers keep running
