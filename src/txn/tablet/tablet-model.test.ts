/**
 * Random transactions of all levels on one tablet, with one-phase and two-phase commits. Reads wait, entries are late,
 * lost or of unknown outcome, and leaders are lost with their locks.
 *
 * Checked for every history, from the timestamps alone:
 * - A committed transaction's writes are all there, at its timestamp; a rejected one's are not (ledger/atomic,
 *   ledger/true-outcome).
 * - SERIALIZABLE: each read equals the state just before the transaction's own timestamp. So the order of timestamps is
 *   a serial order, and it agrees with real time.
 * - REPEATABLE READ: each read equals the state at the snapshot, although others wrote meanwhile.
 * - READ COMMITTED: each read equals the state at its statement.
 * - All levels: what was seen under a lock is unchanged at the commit, and absent keys were absent.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { LockedKey, TabletWork, TransactionId, Write } from "../tablet-protocol.ts";
import { TabletRig } from "../testing/tablet-rig.ts";

type Level = "serializable" | "repeatable-read" | "read-committed";
const levels: readonly Level[] = ["serializable", "serializable", "repeatable-read", "read-committed"];
const names = ["a", "b", "é", "猫"] as const;

interface Read {
  readonly at: Timestamp;
  readonly range: KeyRange;
  /** What was there, as key=value. */
  readonly rows: string;
}

type Fate = "committed" | "rejected" | "unknown";

type Phase =
  | { readonly type: "working" }
  | { readonly type: "waiting"; readonly id: number; readonly next: (response: never) => void }
  | { readonly type: "ended"; readonly fate: Fate };

interface Committed {
  readonly at: Timestamp;
  readonly writes: ReadonlyMap<string, string | undefined>;
}

class Client {
  readonly transaction: TransactionId;
  readonly level: Level;
  readonly snapshot: Timestamp;
  readonly reads: Read[] = [];
  readonly writes = new Map<string, Write>();
  readonly locks = new Map<string, LockedKey>();
  readonly absent = new Set<string>();
  phase: Phase = { type: "working" };
  attempt = 0;
  at: Timestamp = TIMESTAMP_ZERO;
  /** It has its timestamp and has not sent its commit, so others may commit first. */
  isReady = false;
  /** Steps that are left before it commits. */
  steps: number;
  readonly isPrepared: boolean;

  constructor(rig: TabletRig, prng: Prng) {
    this.transaction = rig.begin();
    this.snapshot = rig.now();
    this.level = prng.pick(levels);
    this.steps = 1 + prng.below(4);
    this.isPrepared = prng.below(2) === 0;
  }
}

class History {
  readonly rig = new TabletRig({ limits: { readSlotsMax: 256, readSpansMax: 2 } });
  readonly prng: Prng;
  readonly clients: Client[] = [];
  readonly fates: Record<Fate, number> = { committed: 0, rejected: 0, unknown: 0 };
  elections = 0;
  #values = 0;

  constructor(seed: number) {
    this.prng = new Prng(seed);
  }

  run(steps: number): void {
    for (let i = 0; i < steps; i++) this.#step();
    for (let round = 0; round < 60 && this.clients.some(({ phase }) => phase.type !== "ended"); round++) this.#finish();
    for (const client of this.clients) expect(client.phase.type).toBe("ended");
    this.rig.applyAll();
    this.#settleLeftovers();
    expect([...this.rig.tablet.rows("intent")]).toEqual([]);
    expect(this.rig.leader.status()).toEqual({ locks: 0, waiting: 0, inFlight: 0, abandoned: 0 });
    expect(this.rig.dump(this.rig.twin)).toBe(this.rig.dump());
  }

  #step(): void {
    const { rig, prng, clients } = this;
    rig.nowMs += 1;
    const open = clients.filter(({ phase }) => phase.type === "working");
    const dice = prng.below(100);
    if (dice < 25) rig.applyNext();
    else if (dice < 27) this.#elect();
    else if (dice < 29 && rig.log.length > 0) this.#disturb();
    else if (dice < 40 && clients.filter(({ phase }) => phase.type !== "ended").length < 5) {
      clients.push(new Client(rig, prng));
    } else if (open.length > 0) this.#act(prng.pick(open));
    this.#collectAnswers();
  }

  #finish(): void {
    this.rig.applyAll();
    this.#collectAnswers();
    for (const client of this.clients) {
      client.steps = 0;
      if (client.phase.type === "working") this.#act(client);
      // Waiting transactions may form a cycle: here every one that waits for a lock is aborted.
      const { phase, transaction } = client;
      if (
        phase.type === "waiting" &&
        this.rig.leader.lockWaits(this.rig.nowMs).some((edge) => edge.transaction === transaction)
      )
        this.#end(client, "rejected");
    }
    this.#settleLeftovers();
    this.#collectAnswers();
  }

  #elect(): void {
    this.elections++;
    const isBound = this.prng.below(2) === 0;
    // Entries that the old leader did not bring into the log: known to be lost, or of unknown outcome.
    while (this.rig.log.length > 0 && this.prng.below(2) === 0) {
      const at = this.rig.log.findLastIndex(({ isAbandoned }) => !isAbandoned);
      if (at < 0) break;
      this.rig.lose(at, { isInLog: isBound });
    }
    this.rig.elect();
  }

  #disturb(): void {
    const { rig, prng } = this;
    const at = prng.below(rig.log.length);
    const proposal = rig.log[at];
    if (proposal === undefined || proposal.isAbandoned) return;
    if (prng.below(3) > 0) rig.lose(at, { isInLog: prng.below(2) === 0 });
    else if (at === 0) {
      if (prng.below(2) === 0) rig.reject();
      else rig.forward();
    }
  }

  #collectAnswers(): void {
    for (let isSettled = false; !isSettled;) {
      isSettled = true;
      for (const client of this.clients) {
        const { phase } = client;
        if (phase.type !== "waiting") continue;
        const response = this.rig.response(phase.id);
        if (response === undefined) continue;
        client.phase = { type: "working" };
        isSettled = false;
        phase.next(response as never); // each asks for what it gets
      }
    }
  }

  #wait(client: Client, id: number, next: (response: NonNullable<ReturnType<TabletRig["response"]>>) => void): void {
    client.phase = { type: "waiting", id, next };
  }

  #act(client: Client): void {
    const { prng } = this;
    if (client.isReady) return this.#ask(client);
    if (client.steps-- <= 0) return this.#commit(client);
    const name = prng.pick(names);
    switch (prng.below(5)) {
      case 0:
        return this.#read(client, singleKeyRange(utf8(name)));
      case 1:
        return this.#read(client, { from: utf8(name), to: prng.below(2) === 0 ? undefined : utf8("猫") });
      case 2:
        return this.#write(client, name); // without reading it
      case 3:
        if (client.locks.has(name)) return;
        client.absent.add(name);
        return this.#write(client, name);
      default:
        return this.#lock(client, name);
    }
  }

  #read(client: Client, range: KeyRange): void {
    const { rig } = this;
    const at = client.level === "read-committed" ? rig.now() : client.snapshot;
    const scan = { type: "scan", at, range, limit: 100, reverse: false, transaction: client.transaction } as const;
    this.#wait(client, rig.send(scan), (response) => {
      if (response.type !== "rows") return this.#end(client, "rejected");
      const rows = response.rows.map(([key, { value }]) => `${fromUtf8(key)}=${fromUtf8(value)}`).join(" ");
      client.reads.push({ at, range, rows });
    });
  }

  #write(client: Client, name: string): void {
    const isDeleted = this.prng.below(5) === 0;
    const value = isDeleted ? undefined : utf8(`é${++this.#values}`);
    client.writes.set(name, { key: utf8(name), value, strength: "update" });
  }

  #lock(client: Client, name: string): void {
    const strength = this.prng.pick(["share", "update", "update"] as const);
    const before = client.locks.get(name);
    const id = this.rig.lock(client.transaction, name, strength, this.prng.below(4) === 0 ? 0 : 1_000_000);
    this.#wait(client, id, (response) => {
      if (response.type !== "locked") return this.#end(client, "rejected");
      const isOld = client.level !== "read-committed" && response.seen > client.snapshot;
      const isOther = before !== undefined && before.seen !== response.seen;
      if (isOld || isOther) return this.#end(client, "rejected");
      const isStronger = strength === "update" || before === undefined;
      if (isStronger) client.locks.set(name, { key: utf8(name), strength, seen: response.seen });
      if (strength === "update") this.#write(client, name);
    });
  }

  #work(client: Client): TabletWork {
    const sorted = <T>(map: ReadonlyMap<string, T>): T[] => [...map].sort(byName).map(([, value]) => value);
    const reads = client.level === "serializable" ? client.reads.map(({ range }) => range) : [];
    const { snapshot } = client;
    const absent = [...client.absent].map(utf8);
    return { writes: sorted(client.writes), locks: sorted(client.locks), absent, reads, snapshot };
  }

  #commit(client: Client): void {
    client.at = this.rig.now();
    client.attempt++;
    client.isReady = true;
  }

  #ask(client: Client): void {
    const { rig } = this;
    const { transaction, at, attempt } = client;
    client.isReady = false;
    const work = this.#work(client);
    const isDone = (response: { readonly type: string }): void => {
      if (response.type === "write-too-old" && attempt < 6) return this.#commit(client);
      this.#end(client, response.type === "yes" ? "committed" : response.type === "unknown" ? "unknown" : "rejected");
    };
    if (work.writes.length === 0) {
      return this.#wait(client, rig.send({ type: "validate", transaction, at, work }), isDone);
    }
    if (!client.isPrepared) {
      return this.#wait(client, rig.send({ type: "one-phase-commit", transaction, at, work }), isDone);
    }
    const anchor = work.writes[0]?.key ?? new Uint8Array(0);
    const request = { type: "prepare", transaction, attempt, at, anchor, work } as const;
    this.#wait(client, rig.send(request), (response) => {
      if (response.type === "write-too-old" && attempt < 6) return this.#commit(client);
      this.#decide(client, response.type === "yes");
    });
  }

  #decide(client: Client, isYes: boolean): void {
    const { rig } = this;
    const { transaction, attempt, at } = client;
    const anchor = [...client.writes.keys()].sort()[0] ?? "";
    const decision = isYes ? ({ type: "committed", attempt, at } as const) : ({ type: "aborted" } as const);
    const decide = { type: "decide", transaction, anchor: utf8(anchor), decision, ifAttempt: undefined } as const;
    this.#wait(client, rig.send(decide), (response) => {
      if (response.type !== "decided") return this.#decide(client, isYes); // it is decided, or this decides it
      const keys = [...client.writes.keys()].map(utf8);
      rig.send({ type: "resolve", transaction, decision: response.decision, keys });
      this.#end(client, response.decision.type === "committed" ? "committed" : "rejected");
    });
  }

  #end(client: Client, fate: Fate): void {
    client.phase = { type: "ended", fate };
    this.fates[fate]++;
    this.rig.send({ type: "unlock", transaction: client.transaction, keys: names.map(utf8) });
  }

  /** Does what recovery does: resolves intents by what their anchor says. */
  #settleLeftovers(): void {
    const { rig } = this;
    for (const client of this.clients) {
      const { transaction } = client;
      if (client.phase.type !== "ended") continue;
      const anchor = utf8([...client.writes.keys()].sort()[0] ?? "");
      const decide = { type: "decide", transaction, anchor, decision: { type: "aborted" }, ifAttempt: 0 } as const;
      if (
        ![...rig.tablet.rows("intent")].some(([, bytes]) => Buffer.from(bytes).toString("hex").startsWith(transaction))
      )
        continue;
      const response = rig.call(decide);
      assert(response.type === "decided", "it is decided in the end", response);
      rig.call({ type: "resolve", transaction, decision: response.decision, keys: names.map(utf8) });
    }
    rig.call({ type: "resolve", transaction: rig.begin(), decision: { type: "aborted" }, keys: [] }); // the fence
  }

  check(): void {
    const committed: (Committed & { readonly client: Client })[] = [];
    for (const client of this.clients) {
      assert(client.phase.type === "ended", "every client ends");
      const { fate } = client.phase;
      const stood = this.#standsAt(client);
      if (fate === "committed" && client.writes.size > 0) expect(stood).toBe(true);
      if (fate === "rejected") expect(stood).toBe(false);
      const writes = new Map([...client.writes].map(([name, { value }]) => [name, value && fromUtf8(value)] as const));
      if (stood || (fate === "committed" && client.writes.size === 0))
        committed.push({ at: client.at, writes, client });
    }
    committed.sort((a, b) => a.at - b.at);
    for (const { client, at } of committed) {
      for (const read of client.reads) {
        const asOf = client.level === "serializable" ? timestamp(at - 1) : read.at;
        expect([client.level, read.rows]).toEqual([client.level, stateAt(committed, asOf, read.range)]);
      }
      for (const [name, { seen }] of client.locks) {
        expect(newestBefore(committed, name, at)).toBe(seen);
      }
      for (const name of client.absent) {
        expect(stateAt(committed, timestamp(at - 1), singleKeyRange(utf8(name)))).toBe("");
      }
    }
    // Transactions that did not commit have read nothing wrong either.
    for (const client of this.clients) {
      for (const { at, range, rows } of client.reads) expect(rows).toBe(stateAt(committed, at, range));
    }
  }

  /** All its writes are there, at its timestamp, and nowhere else. */
  #standsAt({ writes, at }: Client): boolean {
    const there = [...writes.keys()].filter((name) => this.rig.tablet.get(utf8(name), at)?.timestamp === at);
    expect([0, writes.size]).toContain(there.length);
    return there.length > 0;
  }
}

const byName = ([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number =>
  a < b ? -1 : a > b ? 1 : 0;

function stateAt(committed: readonly Committed[], at: Timestamp, range: KeyRange): string {
  const state = new Map<string, string>();
  for (const each of committed) {
    if (each.at > at) continue;
    for (const [name, value] of each.writes) {
      if (value === undefined) state.delete(name);
      else state.set(name, value);
    }
  }
  const isIn = (name: string): boolean =>
    Buffer.compare(utf8(name), range.from) >= 0 && (range.to === undefined || Buffer.compare(utf8(name), range.to) < 0);
  return [...state]
    .filter(([name]) => isIn(name))
    .sort(byName)
    .map(([name, value]) => `${name}=${value}`)
    .join(" ");
}

function newestBefore(committed: readonly Committed[], name: string, at: Timestamp): number {
  return Math.max(0, ...committed.filter((each) => each.at < at && each.writes.has(name)).map((each) => each.at));
}

test("transactions of all levels keep their guarantees, whatever happens to the log and its leaders", async () => {
  const total = { committed: 0, rejected: 0, unknown: 0, elections: 0 };
  await fc.assert(
    fc.property(fc.integer(), (seed) => {
      const history = new History(seed);
      history.run(150);
      history.check();
      total.committed += history.fates.committed;
      total.rejected += history.fates.rejected;
      total.unknown += history.fates.unknown;
      total.elections += history.elections;
    }),
    { seed: 20, numRuns: Number(process.env["ALTHING_MODEL_RUNS"] ?? 60) },
  );
  expect(total.committed).toBeGreaterThan(200);
  expect(total.rejected).toBeGreaterThan(100);
  expect(total.unknown).toBeGreaterThan(10);
  expect(total.elections).toBeGreaterThan(50);
}, 600_000);
