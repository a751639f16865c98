/**
 * A cluster of tablets and gateways in one thread, run from a seed: the real state machines of this directory, with a
 * simulated network that delays, reorders, loses and duplicates messages, and simulated logs that commit late or lose
 * entries with their leader.
 * Owns    time, the oracle, messages, elections, splits, merges, crashes. Everything else is done by the real state
 *         machines.
 *
 * txn-world/deterministic. The same seed gives the same run.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes.ts";
import { Heap } from "../../base/heap.ts";
import { Prng } from "../../base/prng.ts";
import { TIMESTAMP_MAX, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { containsKey, EVERY_KEY } from "../../keyspace/key-range.ts";
import { declareMerge } from "../../keyspace/tablet-map.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import type { DeadlockMessage } from "../deadlock.ts";
import { defaultTransactionOptions, type TransactionOptions } from "../gateway/transaction.ts";
import { decodeIntent, metadataOf, recordsOf, setMetadata } from "../tablet/transaction-records.ts";
import { type Faults, noFaults } from "./faults.ts";
import { Ledger } from "./ledger.ts";
import { WorldCollector } from "./world-collector.ts";
import { WorldDirectory } from "./world-directory.ts";
import { type GatewayPoint, type GatewayWorld, WorldGateway } from "./world-gateway.ts";
import { type DeclaredMerge, type TabletPoint, type TabletWorld, TICK_MS, WorldTablet } from "./world-tablet.ts";

export interface WorldOptions {
  readonly seed: number;
  /** The first keys of all tablets but the first. */
  readonly splits: readonly string[];
  readonly gateways: number;
  readonly faults?: Faults;
  readonly transaction?: Partial<TransactionOptions>;
  /** Called at each message of a gateway, and at each log entry before and after it is applied. */
  readonly at?: (point: CrashPoint) => void;
  readonly hasRecovery?: boolean;
  /** ledger/own-writes: no value is written twice. */
  readonly hasUniqueValues?: boolean;
  /** How long old versions can be read. Records are deleted a little later. Default: unlimited. */
  readonly historyMs?: number;
  /**
   * The time without a heartbeat after which recovery ends its transactions. Default 600: longer than a gateway waits
   * for a response.
   */
  readonly heartbeatTimeoutMs?: number;
}

export type CrashPoint = GatewayPoint | TabletPoint;

interface Timed {
  readonly atMs: number;
  readonly order: number;
  readonly run: () => void;
}

export class TxnWorld implements TabletWorld, GatewayWorld {
  readonly ledger = new Ledger();
  readonly directory: WorldDirectory;
  readonly tablets: WorldTablet[] = [];
  readonly gateways: WorldGateway[] = [];
  readonly options: WorldOptions;
  readonly prng: Prng;
  faults: Faults;
  nowMs = 0;
  readonly transactionOptions: TransactionOptions;
  readonly at: (point: CrashPoint) => void;
  readonly merges = new Map<WorldTablet, DeclaredMerge>();
  readonly merged = { done: 0, aborted: 0 };
  /** All transactions began after it. */
  readonly startedAt: Timestamp;
  #last = 0;
  #order = 0;
  #processes = 0;
  readonly #events = new Heap<Timed>((a, b) => (a.atMs === b.atMs ? a.order < b.order : a.atMs < b.atMs));
  #ticks = 0;

  constructor(options: WorldOptions) {
    this.options = options;
    this.prng = new Prng(options.seed);
    this.faults = options.faults ?? noFaults;
    this.at = options.at ?? (() => {});
    this.transactionOptions = { ...defaultTransactionOptions, lockMs: 1_000, ...options.transaction };
    this.startedAt = this.oracle();
    this.directory = new WorldDirectory(this, options.splits);
    for (const { tablet, range, epoch } of this.directory.descriptors) {
      const state = new NaiveTablet(range);
      setMetadata(state, { ...metadataOf(state), epoch });
      this.tablets.push(new WorldTablet(this, tablet, state));
    }
    for (const tablet of this.tablets) tablet.elect();
    for (let i = 0; i < options.gateways; i++) this.gateways.push(new WorldGateway(this));
    this.#tick();
    if (options.historyMs !== undefined) new WorldCollector(this, options.historyMs);
  }

  nextProcess(): number {
    return ++this.#processes;
  }

  oracle(): Timestamp {
    this.#last = Math.max(this.#last + 1, Math.floor(1_000_000 + this.nowMs * 1_000));
    return timestamp(this.#last);
  }

  tabletAt(key: Uint8Array): WorldTablet {
    const tablet = this.holders().find(({ state }) => containsKey(state.range, key));
    assert(tablet !== undefined, "every key is in a tablet");
    return tablet;
  }

  /**
   * The tablets that hold keys now. One that was merged into its neighbour is left out, even if it does not know that
   * yet.
   */
  holders(): readonly WorldTablet[] {
    return this.tablets.filter(({ phase, state }) => {
      if (phase === "open") return true;
      const { from } = state.range;
      return (
        phase === "sealed" &&
        !this.tablets.some((other) => other.phase === "open" && containsKey(other.state.range, from))
      );
    });
  }

  /** Starts a merge of a tablet with its right neighbour, unless another change of one of them is declared. */
  declareMerge(left: WorldTablet): void {
    const { to } = left.state.range;
    if (to === undefined) return;
    const { directory } = this;
    const right = this.tabletAt(to);
    if (!directory.update(declareMerge(directory, left.tablet, right.tablet))) return;
    const { epoch } = metadataOf(left.state);
    this.merges.set(left, { right, epoch, shouldProceed: true });
  }

  after(delayMs: number, run: () => void): void {
    this.#events.push({ atMs: this.nowMs + delayMs, order: this.#order++, run });
  }

  /** Delivers a message later, twice, or never. */
  message(deliver: () => void, canDuplicate: boolean): void {
    const { loss, repeat } = this.faults;
    if (this.prng.chance(loss)) return;
    this.after(this.#delay(), deliver);
    if (canDuplicate && this.prng.chance(repeat)) this.after(this.#delay() + this.prng.below(50), deliver);
  }

  #delay(): number {
    const { delayMs, stall, stallMs } = this.faults;
    return 0.1 + this.prng.unit() * delayMs + (this.prng.chance(stall) ? this.prng.unit() * stallMs : 0);
  }

  run(untilMs: number, isDone: () => boolean = () => false): void {
    for (;;) {
      const next = this.#events.peek();
      if (next === undefined || next.atMs > untilMs || isDone()) break;
      this.#events.pop();
      this.nowMs = next.atMs;
      next.run();
    }
    if (!isDone()) this.nowMs = Math.max(this.nowMs, untilMs);
  }

  #tick(): void {
    this.#ticks++;
    for (const gateway of this.gateways) gateway.tick();
    for (const tablet of [...this.tablets]) tablet.tick(this.#ticks);
    if (this.#ticks % 10 === 0) this.#injectFaults();
    this.after(TICK_MS, () => this.#tick());
  }

  #injectFaults(): void {
    const { leaderLoss, gatewayLoss, gatewayPause, split, merge, abortMerge, fullDisk } = this.faults;
    if (fullDisk !== undefined && this.prng.chance(fullDisk))
      this.prng.pick(this.tablets).fullUntilMs = this.nowMs + this.prng.between(20, 1_500);
    if (this.prng.chance(leaderLoss)) this.prng.pick(this.tablets).loseLeader();
    if (this.prng.chance(gatewayLoss)) this.prng.pick(this.gateways).crash();
    if (this.prng.chance(gatewayPause)) this.prng.pick(this.gateways).pause(this.prng.between(100, 2_500));
    if (this.prng.chance(split) && this.tablets.length < 60) this.prng.pick(this.tablets).splitSomewhere();
    if (this.prng.chance(merge)) this.declareMerge(this.prng.pick(this.holders()));
    if (this.prng.chance(abortMerge)) for (const declared of this.merges.values()) declared.shouldProceed = false;
  }

  deliver(process: number, message: DeadlockMessage): void {
    this.message(() => {
      for (const gateway of this.gateways) if (gateway.process === process) gateway.detect(message);
    }, true);
  }

  /**
   * Ends all faults, gives the cluster time to clean up, and asserts that nothing is left and that all is consistent.
   */
  settle(boundMs = 15_000): void {
    this.faults = noFaults;
    const end = this.nowMs + boundMs;
    this.run(end, () => this.leftovers() === undefined);
    const left = this.leftovers();
    assert(left === undefined, "ledger/nothing-left: nothing is left after the time limit", left);
    this.ledger.compare((key) => this.tabletAt(key).state, this.#allVersions());
    const states = this.holders().map(({ state }) => state);
    this.ledger.compareReads(states.toSorted((a, b) => compareBytes(a.range.from, b.range.from)));
  }

  leftovers(): unknown {
    const changing = this.directory.descriptors.find(({ change }) => change !== undefined);
    if (changing !== undefined) return { tablet: changing.tablet, change: changing.change?.type };
    for (const { state, leader, name, recoveries } of this.holders()) {
      const [recovery] = recoveries.running();
      if (recovery !== undefined) return { name, recovery };
      const intent = [...state.rows("intent")][0];
      if (intent !== undefined) return { name, intent: decodeIntent(intent[1]).transaction };
      const [run] = state.runs;
      if (run !== undefined) return { name, run: run.owner };
      for (const [transaction, record] of recordsOf(state)) {
        if (record.state.type === "staging") return { name, transaction, record: "staging" };
      }
      if (leader === undefined) return { name, leader: "none" };
      const { locks, waiting, inFlight } = leader.status();
      if (locks + waiting + inFlight > 0) return { name, ...leader.status(), waits: leader.lockWaits(this.nowMs) };
    }
    for (const gateway of this.gateways) if (gateway.open > 0) return { process: gateway.process, open: gateway.open };
    return undefined;
  }

  *#allVersions(): Iterable<readonly [Uint8Array, Timestamp]> {
    for (const { state } of this.holders()) {
      for (let at: Timestamp = TIMESTAMP_MAX; ;) {
        // Newest versions first, until there are no older ones.
        let oldest: Timestamp | undefined;
        let newest: Timestamp | undefined;
        for (const [key, { timestamp: found }] of state.scan(EVERY_KEY, { at })) {
          yield [key, found];
          if (oldest === undefined || found < oldest) oldest = found;
          if (newest === undefined || found > newest) newest = found;
        }
        if (newest === undefined || newest <= state.horizon) break;
        at = timestamp(newest - 1);
      }
    }
  }
}
