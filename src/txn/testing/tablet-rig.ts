/**
 * One tablet with a simulated log, for tests of the tablet's side: a leader, and two replicas that apply the same
 * entries and are compared. The test decides when each entry is applied, or that it is lost, has an unknown outcome, or
 * comes in another term. Besides the assertions of the modules, it asserts:
 *
 * tablet-rig/one-response. Every request has one response.
 * tablet-rig/same-result. Replicas that apply the same entry have the same result.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { type Term, term } from "../../base/ids.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import type { LeaderEffect, LeaderEvent } from "../tablet/leader-events.ts";
import { Participant } from "../tablet/participant.ts";
import type { TabletCommand, TabletResult } from "../tablet/tablet-command.ts";
import { decodeCommand, decodeResult, encodeCommand, encodeResult } from "../tablet/tablet-command-codec.ts";
import { TabletLeader } from "../tablet/tablet-leader.ts";
import type {
  LockStrength,
  TabletRequest,
  TabletResponse,
  TabletWork,
  TransactionId,
  Write,
} from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import { defaultTxnLimits, type TxnLimits } from "../txn-limits.ts";

export const latin1 = (bytes: Uint8Array): string => {
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return text;
};

interface Proposal {
  readonly id: number;
  readonly command: Uint8Array;
  readonly term: Term;
  readonly leader: TabletLeader;
  /** Its outcome was reported as unknown. */
  isAbandoned: boolean;
}

export const NO_WORK: TabletWork = { writes: [], locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };

export const writeOf = (key: string, value: string | undefined, strength: Write["strength"] = "update"): Write => ({
  key: utf8(key),
  value: value === undefined ? undefined : utf8(value),
  strength,
});

export const lockOf = (
  key: string,
  seen: Timestamp,
  strength: LockStrength = "update",
): TabletWork["locks"][number] => ({ key: utf8(key), strength, seen });

export class TabletRig {
  readonly tablet: NaiveTablet;
  readonly twin: NaiveTablet;
  readonly #replicas: readonly Participant[];
  readonly #limits: TxnLimits;
  leader: TabletLeader;
  log: Proposal[] = [];
  readonly responses = new Map<number, TabletResponse>();
  readonly suspects: TransactionId[] = [];
  readonly blocked = new Map<number, Extract<LeaderEffect, { readonly type: "blocked" }>>();
  /** The new tablets after splits, for both replicas. */
  readonly children: NaiveTablet[][] = [];
  nowMs = 1_000;
  #clock = 100;
  #term = 1;
  #ids = 0;
  #transactions = 0;

  constructor({ range = EVERY_KEY, limits = {} }: { range?: KeyRange; limits?: Partial<TxnLimits> } = {}) {
    this.#limits = { ...defaultTxnLimits, ...limits };
    this.tablet = new NaiveTablet(range);
    this.twin = new NaiveTablet(range);
    this.#replicas = [this.tablet, this.twin].map((state) => {
      const children: NaiveTablet[] = [];
      this.children.push(children);
      return new Participant({ state, split: ({ at }) => void children.push(state.split(at.slice())) });
    });
    this.leader = this.#newLeader(this.now());
  }

  /** A new timestamp of the oracle. */
  now(): Timestamp {
    return timestamp(++this.#clock);
  }

  begin(process = 1): TransactionId {
    return transactionId({ start: this.now(), process, counter: ++this.#transactions });
  }

  #newLeader(low: Timestamp): TabletLeader {
    return new TabletLeader({ state: this.tablet, term: term(this.#term), low, limits: this.#limits, latin1 });
  }

  /**
   * Starts another term. Entries of the old leader are applied before, unless the test has dropped them; the low-water
   * mark is taken after that.
   */
  elect(low: () => Timestamp = () => this.now()): void {
    this.step({ type: "stop" });
    this.applyAll();
    this.#term++;
    this.leader = this.#newLeader(low());
  }

  step(event: LeaderEvent, leader: TabletLeader = this.leader): void {
    for (const effect of leader.step(event)) {
      switch (effect.type) {
        case "response":
          assert(!this.responses.has(effect.id), "tablet-rig/one-response: each request gets one response", effect);
          this.responses.set(effect.id, effect.response);
          this.blocked.delete(effect.id);
          break;
        case "propose":
          assert(leader === this.leader, "a leader that stopped proposes nothing");
          this.blocked.delete(effect.id);
          this.log.push({ id: effect.id, command: effect.command, term: leader.term, leader, isAbandoned: false });
          break;
        case "blocked":
          this.blocked.set(effect.id, effect);
          break;
        case "suspect":
          this.suspects.push(effect.suspicion.transaction);
          break;
      }
    }
  }

  send(request: TabletRequest): number {
    const id = ++this.#ids;
    this.step({ type: "request", id, request, nowMs: this.nowMs });
    return id;
  }

  /** Sends a request, applies the log, and returns the response. */
  call(request: TabletRequest): TabletResponse {
    const id = this.send(request);
    this.applyAll();
    const response = this.responses.get(id);
    assert(response !== undefined, "a request that is not blocked gets a response", request);
    return response;
  }

  applyNext(): void {
    const proposal = this.log.shift();
    if (proposal === undefined) return;
    const result = this.apply(proposal.command, proposal.term);
    if (proposal.isAbandoned) return;
    const outcome = { type: "committed", result } as const;
    this.step({ type: "proposed", id: proposal.id, outcome, nowMs: this.nowMs }, proposal.leader);
  }

  applyAll(): void {
    while (this.log.length > 0) this.applyNext();
  }

  /** Applies an entry to both replicas and notifies the leader. */
  apply(bytes: Uint8Array, entryTerm: Term = this.leader.term): TabletResult {
    const [first, second] = this.#replicas.map((replica) => replica.apply(decodeCommand(bytes), entryTerm));
    assert(first !== undefined && second !== undefined, "two replicas");
    const encoded = encodeResult(first);
    assert(compareBytes(encoded, encodeResult(second)) === 0, "tablet-rig/same-result: replicas agree", {
      first,
      second,
    });
    const result = decodeResult(encoded);
    this.step({ type: "applied", command: decodeCommand(bytes), result });
    return result;
  }

  execute(command: TabletCommand<Write>): TabletResult {
    return this.apply(encodeCommand(command));
  }

  /** The next entry never reaches the log, and its proposer learns that. */
  reject(): void {
    const proposal = this.log.shift();
    assert(proposal !== undefined && !proposal.isAbandoned, "there is a proposal");
    const outcome = { type: "rejected", why: "no leader" } as const;
    this.step({ type: "proposed", id: proposal.id, outcome, nowMs: this.nowMs }, proposal.leader);
  }

  /** The outcome of a proposal is unknown. Its entry stays in the log, or is lost. */
  lose(at: number, { isInLog }: { readonly isInLog: boolean }): void {
    const proposal = this.log[at];
    assert(proposal !== undefined && !proposal.isAbandoned, "there is a proposal");
    if (!isInLog) this.log.splice(at, 1);
    proposal.isAbandoned = true;
    this.step({ type: "proposed", id: proposal.id, outcome: { type: "unknown" }, nowMs: this.nowMs }, proposal.leader);
  }

  /** The next entry reaches the log through another leader. */
  forward(): void {
    const [proposal] = this.log;
    assert(proposal !== undefined, "there is a proposal");
    this.log[0] = { ...proposal, term: term(proposal.term + 1) };
  }

  response(id: number): TabletResponse | undefined {
    return this.responses.get(id);
  }

  // Short forms

  lock(transaction: TransactionId, key: string, strength: LockStrength = "update", waitMs = 1_000): number {
    return this.send({ type: "lock", transaction, key: utf8(key), strength, waitMs });
  }

  /** Takes a lock and returns the version that it saw. Fails if the request has to wait. */
  locked(transaction: TransactionId, key: string, strength: LockStrength = "update"): Timestamp {
    const response = this.responses.get(this.lock(transaction, key, strength));
    assert(response?.type === "locked", "the lock is granted", response);
    return response.seen;
  }

  read(key: string, at: Timestamp, transaction?: TransactionId): number {
    return this.send({ type: "read", at, keys: [utf8(key)], transaction });
  }

  /** The value at `at`, as text. */
  value(key: string, at: Timestamp): string | undefined {
    const response = this.call({ type: "read", at, keys: [utf8(key)], transaction: undefined });
    assert(response.type === "values", "the read gets a response", response);
    const [value] = response.values;
    return value === undefined ? undefined : fromUtf8(value.value);
  }

  commit(transaction: TransactionId, work: Partial<TabletWork>, at: Timestamp = this.now()): number {
    return this.send({ type: "one-phase-commit", transaction, at, work: { ...NO_WORK, ...work } });
  }

  prepare(
    transaction: TransactionId,
    work: Partial<TabletWork>,
    { at = this.now(), attempt = 1, anchor = "a" }: { at?: Timestamp; attempt?: number; anchor?: string } = {},
  ): number {
    const request = { type: "prepare", transaction, attempt, at, anchor: utf8(anchor) } as const;
    return this.send({ ...request, work: { ...NO_WORK, ...work } });
  }

  /** Returns all replicated state as a string. Equal replicas give equal strings. */
  dump(state: NaiveTablet = this.tablet): string {
    const lines: string[] = [`horizon ${state.horizon}`];
    const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
    for (const space of ["intent", "record", "rejection"] as const) {
      for (const [key, bytes] of state.rows(space)) lines.push(`${space} ${hex(key)} ${hex(bytes)}`);
    }
    for (let at = Math.max(state.horizon, 1); at <= this.#clock; at++) {
      for (const [key, version] of state.scan(state.range, { at: timestamp(at) })) {
        if (version.timestamp === at)
          lines.push(`version ${hex(key)} ${at} ${hex(version.value ?? new Uint8Array(0))}`);
      }
    }
    for (const [key] of state.scan(state.range, { at: TIMESTAMP_MAX })) lines.push(`newest ${hex(key)}`);
    return lines.join("\n");
  }
}
