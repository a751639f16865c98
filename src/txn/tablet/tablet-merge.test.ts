/**
 * Merging two tablets, at the level of their logs. Several replicas must agree on every result: over real stores, over
 * a store that is restored from snapshots, and over plain maps. Meanwhile steps are repeated or late, transactions run,
 * horizons rise, and a node crashes. Then each rejection in isolation.
 */
// @slow
import { describe, expect, test } from "vitest";
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { type GroupId, groupId, logIndex, sessionId, term } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { defaultLimits } from "../../config/limits.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { containsKey, EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { Decision, TransactionId, Write } from "../tablet-protocol.ts";
import { latin1, TabletRig, writeOf } from "../testing/tablet-rig.ts";
import { startOf, transactionId } from "../transaction-id.ts";
import { defaultTxnLimits } from "../txn-limits.ts";
import { leftMergeOf, rightMergeOf } from "./merge-records.ts";
import { type MergeStep, nextMergeStep } from "./merge-steps.ts";
import { Participant } from "./participant.ts";
import type { TabletCommand, TabletResult } from "./tablet-command.ts";
import { decodeCommand, encodeCommand, encodeResult } from "./tablet-command-codec.ts";
import { type MergeReport, TabletMachine } from "./tablet-machine.ts";
import { decodeIntent, metadataOf, recordsOf, rejectedAttempt } from "./transaction-records.ts";

const ports = { kernels: nodeKernels, clock: new ManualClock() };
const point = (index: number) => ({ index: logIndex(index), term: term(1), session: sessionId(1), sequence: index });
const names = ["a", "b", "c", "m", "n", "o"];
const [LEFT, RIGHT] = [groupId(1), groupId(2)];

const from = (key: string): KeyRange => ({ from: utf8(key), to: undefined });

/** A tablet: its log and its replicas. */
class Tablet {
  readonly id: GroupId;
  readonly log: Uint8Array[] = [];
  readonly results: string[] = [];
  /** A replica on the node that crashes. It shares its engine with the other tablet. */
  machine: TabletMachine | undefined;
  store: TabletStore | undefined;
  readonly naive: NaiveTablet;
  readonly plain: Participant;

  constructor(id: GroupId, naive: NaiveTablet) {
    this.id = id;
    this.naive = naive;
    this.plain = new Participant({ state: naive, split: () => assert(false, "it is not split here") });
  }

  open(share: SharedEngine, range: KeyRange): void {
    this.store = new TabletStore({ tablet: this.id, range, sharedEngine: share, ...ports });
    const children = { isKnown: () => false, onDurable: () => undefined };
    this.machine = new TabletMachine({ store: this.store, children });
  }

  apply(command: TabletCommand<Write>): TabletResult {
    const bytes = encodeCommand(command);
    const index = this.log.push(bytes);
    const result = this.plain.apply(decodeCommand(bytes), term(1));
    const encoded = Buffer.from(encodeResult(result)).toString("hex");
    this.results.push(encoded);
    this.#check(this.machine?.apply(bytes, point(index)), encoded, command);
    return result;
  }

  /** Log entries after the last checkpoint. */
  async replay(): Promise<void> {
    const { machine } = this;
    assert(machine !== undefined, "it is open");
    const meta = await machine.durable.load();
    for (let at = meta === undefined ? 0 : Number(Buffer.from(meta).toString()); at < this.log.length; at++) {
      const bytes = this.log[at] ?? new Uint8Array(0);
      this.#check(machine.apply(bytes, point(at + 1)), this.results[at], decodeCommand(bytes));
    }
  }

  #check(result: TabletResult | undefined, expected: string | undefined, command: unknown): void {
    if (result !== undefined)
      expect([command, Buffer.from(encodeResult(result)).toString("hex")]).toEqual([command, expected]);
  }

  checkpoint(): Promise<void> | undefined {
    return this.machine?.durable.checkpoint(utf8(String(this.log.length)));
  }

  report(): MergeReport {
    const report = this.machine?.query({ type: "merge" });
    assert(report?.type === "merge", "a report on merges");
    return report;
  }

  get holds(): boolean {
    return rightMergeOf(this.naive).type !== "retired";
  }
}

interface Running {
  readonly id: TransactionId;
  readonly keys: readonly string[];
  readonly at: Timestamp;
  readonly isStaged: boolean;
  readonly prepared: Set<string>;
}

class Life {
  readonly prng: Prng;
  readonly engine = new MapEngine(nodeKernels);
  share = new SharedEngine(this.engine);
  readonly left = new Tablet(LEFT, new NaiveTablet({ from: utf8(""), to: utf8("m") }));
  readonly right = new Tablet(RIGHT, new NaiveTablet({ from: utf8("m"), to: undefined }));
  readonly running: Running[] = [];
  readonly decided = new Map<TransactionId, Decision>();
  readonly late: { readonly tablet: Tablet; readonly command: TabletCommand<Write> }[] = [];
  shouldProceed = false;
  /** The left tablet's epoch in the directory. */
  declared = { epoch: 1, right: RIGHT };
  /** Versions that the left tablet has taken over. */
  carried = 0;
  #clock = 1_000;

  constructor(seed: number) {
    this.prng = new Prng(seed);
  }

  /** Both come from one tablet, so they share a storage id. */
  async begin(): Promise<void> {
    const parent = new TabletStore({ tablet: LEFT, range: EVERY_KEY, sharedEngine: this.share, ...ports });
    const split = { tablet: RIGHT, at: utf8("m"), meta: utf8("0"), isKnown: false, onDurable: () => undefined };
    parent.split({ ...split, side: () => "parent" });
    await parent.durable.checkpoint(utf8("0"));
    this.left.open(this.share, EVERY_KEY);
    this.right.open(this.share, EVERY_KEY);
    await this.left.replay();
    await this.right.replay();
  }

  now(): Timestamp {
    return timestamp(++this.#clock);
  }

  tabletOf(key: string): Tablet {
    return containsKey(this.left.naive.range, utf8(key)) ? this.left : this.right;
  }

  async step(): Promise<void> {
    const { prng } = this;
    const dice = prng.below(100);
    if (dice < 41) this.#transact();
    else if (dice < 45) this.resolve();
    else if (dice < 50) {
      const horizon = timestamp(this.#clock - 20 - prng.below(20));
      const forget = prng.chance(0.3) ? TIMESTAMP_ZERO : this.#oldest();
      for (const tablet of prng.chance(0.5) ? [this.left, this.right] : [prng.pick([this.left, this.right])])
        tablet.apply({ type: "collect", horizon, forget });
    } else if (dice < 80) this.merge();
    else if (dice < 86) this.#again();
    else if (dice < 88) this.shouldProceed = !this.shouldProceed;
    else if (dice < 95) await prng.pick([this.left, this.right]).checkpoint();
    else if (dice < 97) await this.crash();
    else if ((await this.left.store?.gcStep()) === true) await this.share.gcStep();
  }

  /** Transactions that began before it have no intents, and never will. */
  #oldest(): Timestamp {
    const states = [this.left.naive, this.right.naive];
    const intents = states.flatMap((state) =>
      [...state.rows("intent")].map(([, bytes]) => decodeIntent(bytes).transaction),
    );
    const begun = [...intents, ...this.running.map(({ id }) => id)].map(startOf);
    return timestamp(Math.min(...begun, ...states.map(({ horizon }) => horizon)));
  }

  // Transactions, with the requests of gateways and recovery

  #transact(): void {
    const { prng, running } = this;
    if (running.length < 5 && prng.chance(0.5)) {
      const id = transactionId({ start: this.now(), process: 1, counter: this.#clock });
      const keys = names.filter(() => prng.chance(0.4));
      if (keys.length > 0) running.push({ id, keys, at: this.now(), isStaged: prng.chance(0.5), prepared: new Set() });
      return;
    }
    const one = running[prng.below(running.length)];
    if (one === undefined) return;
    const rest = one.keys.filter((key) => !one.prepared.has(key));
    if (rest.length > 0 && prng.chance(0.85)) this.#prepare(one, rest);
    else this.#decide(one);
  }

  /** Aborts transactions that are not prepared everywhere. If the anchor's tablet is sealed, that happens later. */
  #decide(one: Running): void {
    const { running } = this;
    const [first] = one.keys;
    assert(first !== undefined, "it writes something");
    const isReady = one.keys.every((key) => one.prepared.has(key));
    const decision = isReady
      ? ({ type: "committed", attempt: 1, at: one.at } as const)
      : ({ type: "aborted" } as const);
    const result = this.tabletOf(first).apply({
      type: "decide",
      transaction: one.id,
      anchor: utf8(first),
      decision,
      ifAttempt: undefined,
    });
    if (result.type === "rejected") return;
    running.splice(running.indexOf(one), 1);
    if (result.type !== "decided") return;
    this.decided.set(one.id, result.decision);
  }

  #prepare(one: Running, rest: readonly string[]): void {
    const tablet = this.tabletOf(rest[0] ?? "");
    const keys = rest.filter((key) => this.tabletOf(key) === tablet);
    const [first] = one.keys;
    const writes = keys.map((key) => writeOf(key, this.prng.chance(0.2) ? undefined : `${key}${one.at}`));
    const isAnchor = first !== undefined && keys.includes(first);
    const result = tablet.apply({
      type: "prepare",
      term: term(1),
      transaction: one.id,
      attempt: 1,
      at: one.at,
      anchor: utf8(first ?? ""),
      staged: one.isStaged && isAnchor ? one.keys.map(utf8) : undefined,
      work: { writes, locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO },
    });
    if (result.type === "yes") for (const key of keys) one.prepared.add(key);
    else if (result.type === "rejected") return;
    else if (this.prng.chance(0.2)) this.#forbid(one);
    else this.#decide(one);
  }

  /** Forbids the transaction, because recovery has found a part missing. */
  #forbid({ id, keys, at }: Running): void {
    for (const key of keys) {
      this.tabletOf(key).apply({ type: "forbid", transaction: id, attempt: 1, at, keys: [utf8(key)] });
    }
  }

  /** Does what recovery does: old intents would delay the merge. */
  settle(): void {
    for (const one of [...this.running]) this.#decide(one);
    this.resolve();
  }

  resolve(): void {
    for (const [key, bytes] of [this.left, this.right].flatMap(({ naive }) => [...naive.rows("intent")])) {
      const { transaction } = decodeIntent(bytes);
      const decision = this.decided.get(transaction);
      if (decision !== undefined) {
        this.tabletOf(latin1(key)).apply({ type: "resolve", transaction, decision, keys: [key] });
      }
    }
  }

  // Merging

  merge(): MergeStep {
    const { left, right } = this;
    const step = nextMergeStep({
      declared: this.declared,
      left: left.report(),
      right: right.report(),
      shouldProceed: this.shouldProceed,
      at: this.now(),
      limits: { mergeBytesMax: 100_000 },
    });
    if (step.type === "to-left") this.#send(left, step.command);
    else if (step.type === "to-right") this.#send(right, step.command);
    else if (step.type === "transfer") {
      const { merge, offset } = step;
      const bytesMax = this.prng.between(1, 300);
      const report = right.machine?.query({ type: "content", merge, offset, bytesMax });
      assert(report?.type === "content" && report.bytes !== undefined, "a sealed tablet tells what it holds");
      this.#send(left, { type: "merge-part", merge, offset, bytes: report.bytes.slice() });
    } else if (step.type === "ended") {
      // A merge that was called off is declared again.
      if (!step.isMerged) this.declared = { epoch: this.declared.epoch + 1, right: RIGHT };
      expect(step.isMerged).toBe(!right.holds);
    }
    return step;
  }

  #send(tablet: Tablet, command: TabletCommand<Write>): void {
    this.late.push({ tablet, command });
    if (this.prng.chance(0.1)) return; // it arrives later, or never
    const before = command.type === "commit-merge" ? this.#union() : undefined;
    const count = [...this.right.naive.versions(this.right.naive.range)].length;
    const result = tablet.apply(command);
    if (before === undefined || result.type !== "done") return;
    expect(this.#contentOf([this.left])).toEqual(before);
    this.carried += count;
  }

  /** Repeats an earlier step. */
  #again(): void {
    const step = this.late[this.prng.below(this.late.length)];
    if (step === undefined) return;
    const { tablet, command } = step;
    const wasMerged = !this.right.holds;
    tablet.apply(command);
    if (wasMerged) expect(this.right.holds).toBe(false);
  }

  #union(): unknown {
    return this.right.holds && leftMergeOf(this.left.naive)?.type === "open"
      ? this.#contentOf([this.left, this.right])
      : undefined;
  }

  /** Everything that must not be lost, in whichever tablet it is. */
  #contentOf(tablets: readonly Tablet[]): unknown {
    const states: readonly NaiveTablet[] = tablets.map(({ naive }) => naive);
    const transactions = [...this.decided.keys(), ...this.running.map(({ id }) => id)].sort();
    return {
      horizon: states.map(({ horizon }) => horizon)[0],
      versions: states.flatMap((state) => [...state.versions(state.range)]),
      intents: states.flatMap((state) => [...state.rows("intent")].map(([key, bytes]) => [key, decodeIntent(bytes)])),
      records: new Map(states.flatMap((state) => [...recordsOf(state)])),
      rejections: transactions.map((id) => Math.max(...states.map((state) => rejectedAttempt(state, id)))),
      forgotten: Math.max(...states.map((state) => metadataOf(state).forgotten)),
    };
  }

  async crash(): Promise<void> {
    this.share = new SharedEngine(this.engine);
    for (const tablet of [this.left, this.right]) {
      if (tablet.store === undefined) continue;
      tablet.open(this.share, EVERY_KEY);
      await tablet.replay();
    }
  }

  check(): void {
    const [left, right] = [leftMergeOf(this.left.naive), rightMergeOf(this.right.naive)];
    // tablet-merge/left-decides: a left tablet that has grown never shrinks, and the right one serves only while the
    // left one has not grown.
    const hasGrown = this.left.naive.range.to === undefined;
    if (hasGrown) expect([left?.type, right.type]).toEqual(["committed", expect.stringMatching(/sealed|retired/)]);
    else expect(right.type).not.toBe("retired");
    for (const { naive } of [this.left, this.right]) {
      for (const [, bytes] of naive.rows("intent")) expect(decodeIntent(bytes).at).toBeGreaterThan(naive.horizon);
    }
    // tablet-merge/atomic-parts: parts exist only while the merge is undecided.
    const parts = [...this.left.naive.rows("record")].filter(([name]) => name[0] === 3);
    if (left?.type !== "open") expect(parts).toEqual([]);
  }
}

describe("Merging", () => {
  test("loses nothing when commands are repeated, late or lost, and when replicas restart at any point", async () => {
    const seen = { merged: 0, calledOff: 0, carried: 0 };
    for (let seed = 1; seed <= 25; seed++) {
      const life = new Life(seed);
      await life.begin();
      for (let i = 0; i < 250; i++) {
        await life.step();
        life.check();
        if (leftMergeOf(life.left.naive)?.type === "aborted") seen.calledOff++;
      }
      life.shouldProceed = true;
      for (let i = 0; i < 2_000 && life.right.holds; i++) {
        life.merge();
        life.settle();
        life.check();
        if (i % 100 === 99)
          for (const tablet of [life.left, life.right])
            tablet.apply({ type: "collect", horizon: life.now(), forget: TIMESTAMP_ZERO });
      }
      expect([seed, life.right.holds]).toEqual([seed, false]);
      seen.merged++;
      seen.carried += life.carried;
      life.resolve();
      // What the right tablet left on this node is deleted, and nothing else with it.
      const { left, right } = life;
      await left.checkpoint();
      await right.store?.destroy();
      right.store = undefined;
      while (await life.share.gcStep());
      while ((await left.store?.gcStep()) === true);
      await life.crash();
      expect(Buffer.from(left.store?.pack() ?? []).equals(Buffer.from(left.naive.pack()))).toBe(true);
      // A replica that is restored from a snapshot is equal.
      const other = new TabletStore({
        tablet: LEFT,
        range: EVERY_KEY,
        sharedEngine: new SharedEngine(new MapEngine(nodeKernels)),
        ...ports,
      });
      const snapshot = left.store?.snapshot();
      if (snapshot !== undefined) await other.restore(snapshot.chunks());
      snapshot?.close();
      expect(await other.digest()).toEqual(await left.store?.digest());
    }
    expect(seen.merged).toBe(25);
    expect(seen.calledOff).toBeGreaterThan(25);
    expect(seen.carried).toBeGreaterThan(25);
  }, 120_000);

  const seal = (merge: number, more: { readonly horizon?: number; readonly bytesMax?: number } = {}) => ({
    type: "seal" as const,
    merge: timestamp(merge),
    from: utf8("m"),
    horizon: timestamp(more.horizon ?? 0),
    bytesMax: more.bytesMax ?? 10_000,
  });

  test("a tablet over the size limit is not sealed, and stays rejected for that merge", () => {
    const rig = new TabletRig({ range: from("m") });
    rig.commit(rig.begin(), { writes: [writeOf("m", "x".repeat(100))] });
    rig.applyAll();
    expect(rig.execute(seal(1, { bytesMax: 99 }))).toEqual({ type: "rejected", why: "too-large" });
    expect(rig.value("m", rig.now())).toBe("x".repeat(100));
    expect(rig.execute(seal(1))).toEqual({ type: "rejected", why: "obsolete" });
    expect(rig.execute(seal(2))).toEqual({ type: "done" });
    expect(rig.execute({ ...seal(3), from: utf8("n") })).toEqual({ type: "rejected", why: "busy" });
  });

  test("both horizons become equal before the seal, unless an older intent prevents it", () => {
    const rig = new TabletRig({ range: from("m") });
    const transaction = rig.begin();
    const at = rig.now();
    rig.prepare(transaction, { writes: [writeOf("m", "1")] }, { at });
    rig.applyAll();
    expect(rig.execute(seal(1, { horizon: at }))).toEqual({ type: "rejected", why: "horizon" });
    expect(rig.tablet.horizon).toBe(at - 1);
    expect(rig.execute(seal(2, { horizon: at - 2 }))).toEqual({ type: "rejected", why: "horizon" });
    expect(rig.execute(seal(3, { horizon: at - 1 }))).toEqual({ type: "done" });
  });

  test("while the merge is undecided the left tablet is not split and keeps its horizon; with a missing part it is called off", () => {
    const rig = new TabletRig({ range: { from: utf8(""), to: utf8("m") } });
    const open = { type: "open-merge", merge: rig.now(), right: RIGHT, epoch: 2, horizon: TIMESTAMP_ZERO } as const;
    const { merge } = open;
    expect(rig.execute(open)).toEqual({ type: "done" });
    expect(rig.execute({ ...open, merge: rig.now() })).toEqual({ type: "rejected", why: "busy" });
    const split = { type: "split", at: utf8("c"), child: groupId(9), epoch: 2, meta: utf8("") } as const;
    expect(rig.execute(split)).toEqual({ type: "rejected", why: "busy" });
    const collect = { type: "collect", horizon: rig.now(), forget: TIMESTAMP_ZERO } as const;
    expect(rig.execute(collect)).toMatchObject({ type: "collected", settled: 0 });
    const part = { type: "merge-part", merge, offset: 0, bytes: utf8("half of it") } as const;
    expect(rig.execute({ ...part, offset: 5 })).toEqual({ type: "rejected", why: "incomplete" });
    expect([rig.execute(part), rig.execute(part)]).toEqual([{ type: "done" }, { type: "done" }]);
    expect(leftMergeOf(rig.tablet)).toMatchObject({ type: "open", received: 10 });
    const grow = { type: "commit-merge", merge, read: rig.now() } as const;
    expect(rig.execute(grow)).toEqual({ type: "rejected", why: "incomplete" });
    expect(rig.execute(grow)).toEqual({ type: "rejected", why: "obsolete" });
    expect(leftMergeOf(rig.tablet)).toEqual({ type: "aborted", merge, right: RIGHT, isNotified: false });
    expect(rig.execute({ ...open, merge: rig.now() })).toEqual({ type: "rejected", why: "obsolete" }); // same declaration
    const next = { ...open, epoch: 3 };
    // Right must know first
    expect(rig.execute({ ...next, merge: rig.now() })).toEqual({ type: "rejected", why: "busy" });
    expect(rig.execute({ type: "end-merge", merge })).toEqual({ type: "done" });
    expect(rig.execute(open)).toEqual({ type: "rejected", why: "obsolete" });
    expect(rig.execute(collect)).toMatchObject({ type: "collected", settled: collect.horizon });
    expect(rig.execute(split)).toEqual({ type: "wrong-tablet", range: rig.tablet.range, epoch: 2 });
    expect(rig.execute({ ...split, epoch: 3 })).toEqual({ type: "done" });
  });

  test("a merge that was never opened can be called off, and then cannot be opened any more", () => {
    const rig = new TabletRig({ range: { from: utf8(""), to: utf8("m") } });
    const [early, merge] = [rig.now(), rig.now()];
    const callOff = { type: "abort-merge", merge, right: RIGHT, epoch: 2 } as const;
    expect([rig.execute(callOff), rig.execute(callOff)]).toEqual([{ type: "done" }, { type: "done" }]);
    const open = { type: "open-merge", merge: early, right: RIGHT, epoch: 2, horizon: TIMESTAMP_ZERO } as const;
    for (const at of [early, merge, rig.now()]) {
      expect(rig.execute({ ...open, merge: at })).toEqual({ type: "rejected", why: "obsolete" });
    }
    expect(metadataOf(rig.tablet).epoch).toBe(2);
  });

  test("a leader with an old declaration does not leave the neighbour of a later merge sealed", () => {
    // The merge with RIGHT was cancelled. Then the left tablet was split at "f", and is being merged with that half.
    const tabletOf = (id: GroupId, range: KeyRange): Tablet => {
      const tablet = new Tablet(id, new NaiveTablet(range));
      tablet.open(new SharedEngine(new MapEngine(nodeKernels)), range);
      return tablet;
    };
    const left = tabletOf(LEFT, { from: utf8(""), to: utf8("f") });
    const [near, far] = [tabletOf(groupId(3), { from: utf8("f"), to: utf8("m") }), tabletOf(RIGHT, from("m"))];
    let now = 0;
    const lead = (right: Tablet, epoch: number, steps: number, shouldProceed: boolean): void => {
      for (let i = 0; i < steps; i++) {
        const step = nextMergeStep({
          ...{ declared: { epoch, right: right.id }, left: left.report(), right: right.report() },
          ...{ shouldProceed, at: timestamp(++now), limits: defaultTxnLimits },
        });
        if (step.type === "to-left") left.apply(step.command);
        if (step.type === "to-right") right.apply(step.command);
      }
    };
    lead(far, 1, 5, false);
    lead(near, 2, 2, true);
    expect(near.report().right.type).toBe("sealed");
    lead(far, 1, 5, true); // the directory on the next leader's node lags
    lead(near, 2, 5, false);
    expect(left.report().left).toMatchObject({ type: "aborted", right: near.id, isNotified: true });
    expect(near.report().right.type).toBe("open");
  });

  test("a replica that is restored from a snapshot is sealed like the others", async () => {
    const [source, copy] = [new Tablet(RIGHT, new NaiveTablet(from("m"))), new Tablet(RIGHT, new NaiveTablet())];
    for (const tablet of [source, copy]) tablet.open(new SharedEngine(new MapEngine(nodeKernels)), from("m"));
    source.apply(seal(1));
    const snapshot = source.machine?.snapshot();
    assert(snapshot !== undefined && copy.machine !== undefined, "both are open");
    await copy.machine.restore(snapshot.chunks());
    snapshot.close();
    const content = { type: "content", merge: timestamp(1), offset: 0, bytesMax: 10_000 } as const;
    expect(copy.machine.query(content)).toEqual(source.machine?.query(content));
    const forbid = {
      type: "forbid",
      transaction: transactionId({ start: timestamp(1), process: 1, counter: 1 }),
    } as const;
    const bytes = encodeCommand({ ...forbid, attempt: 1, at: timestamp(2), keys: [utf8("m")] });
    expect(copy.machine.apply(bytes, point(1))).toEqual({ type: "rejected", why: "sealed" });
    expect([copy.machine.isMerged, copy.machine.query({ ...content, merge: timestamp(2) })]).toEqual([
      false,
      { type: "content", bytes: undefined },
    ]);
  });

  test("a part fits into one log entry", () => {
    expect(defaultTxnLimits.mergePartBytes).toBeLessThan(defaultLimits.requestBytesMax);
  });
});

describe("TabletLeader of a sealed tablet (tablet-leader/sealed)", () => {
  const sealed = { type: "unavailable", why: "the tablet is being merged into its neighbour" };

  test("rejects reads, locks, writes and waiting requests, and serves again if the merge is called off", () => {
    const rig = new TabletRig();
    const [holder, waiter, late] = [rig.begin(), rig.begin(), rig.begin()];
    rig.locked(holder, "a");
    const lock = rig.lock(waiter, "a");
    const inFlight = rig.prepare(rig.begin(), { writes: [writeOf("b", "1")] });
    const read = rig.read("b", rig.now());
    const at = rig.now();
    // The seal is applied before entries that were proposed earlier.
    const seal = { type: "seal", merge: rig.now(), from: utf8(""), horizon: TIMESTAMP_ZERO, bytesMax: 1_000 } as const;
    expect(rig.execute(seal)).toEqual({ type: "done" });
    expect([rig.response(lock), rig.response(read)]).toEqual([sealed, sealed]);
    rig.applyAll();
    expect(rig.response(inFlight)).toEqual(sealed);
    const asked = [
      rig.read("a", rig.now()),
      rig.lock(late, "c"),
      rig.commit(late, { writes: [writeOf("c", "1")] }, at),
      rig.prepare(late, { writes: [writeOf("c", "1")] }),
    ];
    expect(asked.map((id) => rig.response(id))).toEqual(asked.map(() => sealed));
    expect([rig.log.length, rig.leader.status()]).toEqual([0, { locks: 0, waiting: 0, inFlight: 0, abandoned: 0 }]);

    expect(rig.execute({ type: "unseal", merge: seal.merge })).toEqual({ type: "done" });
    expect(rig.value("a", rig.now())).toBeUndefined();
    // tablet-leader/stays-rejected: the rejected commit is not executed later.
    expect(rig.response(rig.commit(late, { writes: [writeOf("c", "1")] }, at))).toMatchObject({
      type: "write-too-old",
    });
  });

  test("returns `wrong-tablet` after it was retired", () => {
    const rig = new TabletRig();
    const merge = rig.now();
    rig.execute({ type: "seal", merge, from: utf8(""), horizon: TIMESTAMP_ZERO, bytesMax: 1_000 });
    rig.elect();
    expect(rig.response(rig.read("a", rig.now()))).toEqual(sealed);
    expect(rig.execute({ type: "retire", merge })).toEqual({ type: "done" });
    expect(rig.execute({ type: "unseal", merge })).toEqual({ type: "rejected", why: "obsolete" });
    expect(rig.response(rig.read("a", rig.now()))).toMatchObject({
      type: "wrong-tablet",
      range: { to: utf8("") },
      epoch: 2,
    });
  });
});

test("lock-table/grant-number: a key that comes with a neighbour is never locked under a number that the neighbour has granted", () => {
  const rig = new TabletRig({ range: { from: utf8(""), to: utf8("m") } });
  const [neighbour, transaction, low] = [new TabletRig({ range: from("m") }), rig.begin(), rig.now()];
  neighbour.elect(() => rig.now());
  const grantOf = (tablet: TabletRig): number => {
    const response = tablet.response(tablet.lock(transaction, "n"));
    assert(response?.type === "locked", "the lock is free", response);
    return response.grant;
  };
  const lost = grantOf(neighbour);
  const merge = rig.now();
  rig.execute({ type: "open-merge", merge, right: RIGHT, epoch: 2, horizon: TIMESTAMP_ZERO });
  rig.execute({ type: "merge-part", merge, offset: 0, bytes: neighbour.tablet.pack() });
  expect(rig.execute({ type: "commit-merge", merge, read: rig.now() })).toEqual({ type: "done" });
  expect(grantOf(rig)).toBeGreaterThan(lost);
  rig.elect(() => low);
  expect(grantOf(rig)).toBeGreaterThan(lost);
});

test("tablet-leader/no-write-below-read: a leader with a low-water mark from before the merge knows up to when the new keys were read", () => {
  const rig = new TabletRig({ range: { from: utf8(""), to: utf8("m") } });
  const neighbour = new NaiveTablet(from("m"));
  const merge = rig.now();
  rig.execute({ type: "open-merge", merge, right: RIGHT, epoch: 2, horizon: TIMESTAMP_ZERO });
  rig.execute({ type: "merge-part", merge, offset: 0, bytes: neighbour.pack() });
  const writer = rig.begin();
  const [low, at] = [rig.now(), rig.now()];
  const read = rig.now();
  expect(rig.execute({ type: "commit-merge", merge, read })).toEqual({ type: "done" });
  expect(rig.response(rig.commit(writer, { writes: [writeOf("n", "1")] }, at))).toEqual({
    type: "write-too-old",
    after: read,
  });
  rig.elect(() => low);
  expect(rig.response(rig.commit(writer, { writes: [writeOf("n", "1")] }, at))).toEqual({
    type: "write-too-old",
    after: read,
  });
  rig.commit(writer, { writes: [writeOf("n", "1")] });
  rig.applyAll();
  expect(rig.value("n", rig.now())).toBe("1");
});
