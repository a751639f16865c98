/**
 * A tablet of `txn-world.ts`: its state, its log and its leader. Entries are applied late, and the end of the log may
 * be lost with the leader.
 *
 * txn-world/log-order. The log keeps the order of proposals. When the leader changes, it loses at most its end.
 * txn-world/deposed-leader. A leader that was deposed and does not know it sees no later entry and appends none. It
 *     still serves requests that need no proof of leadership.
 */
import { type GroupId, term } from "../../base/ids.ts";
import { TIMESTAMP_MAX, type Timestamp } from "../../base/timestamp.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import { cancelMerge, completeMerge, completeSplit, declareSplit } from "../../keyspace/tablet-map.ts";
import type { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import { BLOCKED_MS, type DeadlockMessage } from "../deadlock.ts";
import type { GcThresholds, SettledKeys } from "../gc-safe-point.ts";
import { keyName, keyOfName } from "../key-name.ts";
import {
  defaultRecoveryQueueOptions,
  IntentSweeper,
  RecoveryQueue,
  type RecoveryQueueEffect,
} from "../recovery/recovery-queue.ts";
import type { LeaderEffect } from "../tablet/leader-events.ts";
import { leftMergeOf, type RightMerge, rightMergeOf } from "../tablet/merge-records.ts";
import { nextMergeStep } from "../tablet/merge-steps.ts";
import { Participant, type SplitPlan } from "../tablet/participant.ts";
import type { TabletCommand, TabletResult } from "../tablet/tablet-command.ts";
import { decodeCommand, encodeCommand } from "../tablet/tablet-command-codec.ts";
import { TabletLeader } from "../tablet/tablet-leader.ts";
import type { MergeReport } from "../tablet/tablet-machine.ts";
import { decodeIntent, metadataOf, sideOf } from "../tablet/transaction-records.ts";
import type { TabletRequest, TabletResponse, Write } from "../tablet-protocol.ts";
import { processOf } from "../transaction-id.ts";
import { defaultTxnLimits, LEADER_DISK_FULL } from "../txn-limits.ts";
import type { Faults } from "./faults.ts";
import type { Ledger } from "./ledger.ts";
import { CachedMap } from "./world-directory.ts";
import { type NetworkWorld, send } from "./world-network.ts";

/** So small that most scans and reads of several keys need several requests. */
const LIMITS = {
  ...defaultTxnLimits,
  scanBytesMax: 4,
  scanSkipsMax: 2,
  deletedRangesMax: 2,
  deletedKeysMin: 1,
  deletedAgeMicros: 0,
};

/** Time between two ticks. */
export const TICK_MS = 10;
const HEARTBEAT_TIMEOUT_MS = 600;
/** Scans for old intents within `HEARTBEAT_TIMEOUT_MS`. */
const SWEEPS = 6;
/** Maximum time for which a deposed leader keeps serving. */
const DEPOSED_MS = 1_500;
/** Longest time until the directory records that a change is done. */
const RECORDED_MS = 100;
/** Size of the parts in which a merge moves the content: small, so there are many. */
const PART_BYTES = 400;

/** A declared merge of two neighbours. */
export interface DeclaredMerge {
  readonly right: WorldTablet;
  /** The left tablet's epoch. */
  readonly epoch: number;
  shouldProceed: boolean;
}

export interface TabletPoint {
  readonly type: "write";
  readonly tablet: WorldTablet;
  readonly when: "proposed" | "applied";
}

/** The part of `txn-world.ts` that a tablet uses. */
export interface TabletWorld extends NetworkWorld {
  readonly tablets: WorldTablet[];
  readonly options: { readonly heartbeatTimeoutMs?: number; readonly hasRecovery?: boolean };
  readonly faults: Faults;
  readonly nowMs: number;
  readonly ledger: Ledger;
  readonly at: (point: TabletPoint) => void;
  /** The merges that the directory has, by their left tablets. */
  readonly merges: Map<WorldTablet, DeclaredMerge>;
  /** Counts how merges ended. */
  readonly merged: { done: number; aborted: number };
  oracle(): Timestamp;
  deliver(process: number, message: DeadlockMessage): void;
}

interface LogEntry {
  readonly id: number;
  readonly bytes: Uint8Array;
  /** undefined: the entry changes the tablet itself, and no caller waits for its outcome. */
  readonly proposer: TabletLeader | undefined;
  readonly term: number;
  isUnreported: boolean;
  /** Called with the result, even if the leader has changed. */
  readonly applied?: (result: TabletResult) => void;
}

export class WorldTablet {
  readonly world: TabletWorld;
  readonly tablet: GroupId;
  state: NaiveTablet;
  participant: Participant;
  leader: TabletLeader | undefined;
  /** Until then only entries that add no data are accepted. */
  fullUntilMs = 0;
  /** txn-world/deposed-leader */
  #deposed: TabletLeader | undefined;
  readonly recoveries: RecoveryQueue;
  readonly #sweeper: IntentSweeper;
  readonly #sweepTicks: number;
  /** The content of a sealed tablet, cached on first use. It does not change. */
  #content: Uint8Array | undefined;
  #term = 0;
  #log: LogEntry[] = [];
  #ids = 0;
  readonly #replies = new Map<number, (response: TabletResponse) => void>();

  constructor(world: TabletWorld, tablet: GroupId, state: NaiveTablet, firstTerm = 0) {
    this.world = world;
    this.tablet = tablet;
    this.state = state;
    this.#term = firstTerm;
    this.participant = this.#newParticipant();
    const routing = new CachedMap(world.directory);
    const { heartbeatTimeoutMs = HEARTBEAT_TIMEOUT_MS } = world.options;
    this.recoveries = new RecoveryQueue(routing, {
      ...defaultRecoveryQueueOptions,
      heartbeatTimeoutMs,
      retryMs: 20,
      retryMsMax: 200,
    });
    this.#sweeper = new IntentSweeper((heartbeatTimeoutMs * 2) / 3);
    this.#sweepTicks = Math.max(1, Math.round(heartbeatTimeoutMs / SWEEPS / TICK_MS));
    this.#recoveryMap = routing;
  }

  readonly #recoveryMap: CachedMap;

  #newParticipant(): Participant {
    return new Participant({ state: this.state, split: (plan) => this.#split(plan) });
  }

  /** The tablet's name in tablet maps. */
  get name(): string {
    return String(this.tablet);
  }

  get phase(): RightMerge["type"] {
    return this.participant.phase;
  }

  elect(): void {
    if (this.leader !== undefined) return;
    const next = ++this.#term;
    // The entries in the log are applied before the new leader serves. Its low-water mark is taken after that.
    for (const entry of this.#log.splice(0)) this.#apply(entry, entry.isUnreported);
    this.leader = new TabletLeader({
      state: this.state,
      term: term(next),
      low: this.world.oracle(),
      limits: { ...LIMITS, runTtlMs: 2 * (this.world.options.heartbeatTimeoutMs ?? HEARTBEAT_TIMEOUT_MS) },
      latin1: keyName,
    });
  }

  /** Loses the leader with its memory, and perhaps the end of its log. A new one is elected later. */
  loseLeader(keep = this.world.prng.unit()): void {
    const { leader, world } = this;
    if (leader === undefined) return;
    this.leader = undefined;
    const isCrash = world.prng.chance(0.5);
    const lost = this.#log.splice(Math.round(this.#log.length * keep));
    if (isCrash) this.#replies.clear();
    else if (world.prng.chance(world.faults.deposed)) this.#depose(leader);
    else this.#runEffects(leader, leader.step({ type: "stop" }));
    for (const entry of [...this.#log, ...lost]) {
      if (!entry.isUnreported) this.#ended(entry, { type: "unknown" });
      entry.isUnreported = true;
    }
    // Lost entries may still reach the log, through the new leader and in its term.
    const late = lost.filter(() => world.prng.chance(0.3));
    world.after(world.prng.between(20, 300), () => {
      this.elect();
      for (const entry of late) this.#appendLate(entry);
    });
  }

  /** txn-world/deposed-leader: the leader keeps the state as it is now. */
  #depose(leader: TabletLeader): void {
    this.#deposed = leader;
    this.state = this.state.copy();
    this.participant = this.#newParticipant();
    this.world.after(this.world.prng.between(50, DEPOSED_MS), () => {
      if (this.#deposed === leader) this.#deposed = undefined;
      this.#runEffects(leader, leader.step({ type: "stop" }));
    });
  }

  #appendLate(entry: LogEntry): void {
    const { world } = this;
    const append = (): void => {
      this.#log.push({ ...entry, term: this.#term, isUnreported: true });
      this.#schedule(1);
    };
    const { lateLogMs } = world.faults;
    if (lateLogMs === 0) append();
    else world.after(world.prng.unit() * lateLogMs, append);
  }

  receive(request: TabletRequest, reply: (response: TabletResponse) => void): (() => void) | undefined {
    const { prng } = this.world;
    const isDeposed = this.#deposed !== undefined && (this.leader === undefined || prng.chance(0.5));
    const leader = isDeposed ? this.#deposed : this.leader;
    if (leader === undefined || (isDeposed && needsProof(request))) {
      reply({ type: "unavailable", why: "no leader" });
      return undefined;
    }
    const id = ++this.#ids;
    this.#replies.set(id, (response) => {
      this.world.ledger.onResponse(request, response);
      reply(response);
    });
    this.#runEffects(leader, leader.step({ type: "request", id, request, nowMs: this.world.nowMs }));
    return () => {
      if (!this.#replies.delete(id) || (this.leader !== leader && this.#deposed !== leader)) return;
      this.#runEffects(leader, leader.step({ type: "cancel", id }));
    };
  }

  tick(ticks: number): void {
    const { leader, world } = this;
    const { nowMs } = world;
    this.#runRecovery(this.recoveries.step({ type: "tick", nowMs }));
    if (leader === undefined) return;
    this.#runEffects(leader, leader.step({ type: "tick", nowMs }));
    this.#merge();
    if (ticks % 5 === 0) {
      for (const { transaction, holders, name, isQueued } of leader.lockWaits(nowMs - BLOCKED_MS)) {
        const key = keyOfName(name);
        world.deliver(processOf(transaction), { type: "blocked", transaction, key, holders, isQueued });
      }
    }
    if (ticks % this.#sweepTicks === 0 && world.options.hasRecovery !== false) {
      const intents = [...this.state.rows("intent")].map(([key, bytes]) => ({ key, ...decodeIntent(bytes) }));
      for (const suspicion of this.#sweeper.sweep(intents, nowMs)) {
        this.#runRecovery(this.recoveries.step({ type: "suspect", suspicion, nowMs }));
      }
    }
  }

  splitSomewhere(): void {
    const keys = [...this.state.scan(EVERY_KEY, { at: TIMESTAMP_MAX })].map(([key]) => key);
    const at = keys[this.world.prng.below(Math.max(keys.length, 1))];
    if (at !== undefined) this.splitAt(at);
  }

  /** Not while a split or a merge of the tablet is declared. */
  splitAt(at: Uint8Array): void {
    const { world, tablet } = this;
    const { directory } = world;
    if (this.leader === undefined || this.#log.length > 0) return;
    if (!directory.update(declareSplit(directory, tablet, at))) return;
    const declared = directory.descriptorOf(tablet);
    if (declared?.change?.type !== "split") return;
    const { child } = declared.change;
    const command = { type: "split", at, child, epoch: declared.epoch + 1, meta: new Uint8Array(0) } as const;
    const result = this.participant.apply(command, term(this.#term));
    this.#runEffects(this.leader, this.leader.step({ type: "applied", command, result }));
    world.after(world.prng.unit() * RECORDED_MS, () => directory.update(completeSplit(directory, tablet)));
  }

  #split({ at, child: childId }: SplitPlan): void {
    const to = this.state.range.to;
    const rows = [...this.state.rows("record")];
    const child = this.state.split(at);
    const side = sideOf({ from: at, to });
    for (const [name, bytes] of rows) {
      const where = side("record", name, bytes);
      if (where === "child") this.state.setRow("record", name, undefined);
      if (where === "parent") child.setRow("record", name, undefined);
    }
    const { world } = this;
    const tablet = new WorldTablet(world, childId, child, this.#term);
    world.tablets.push(tablet);
    world.after(world.prng.between(1, 100), () => tablet.elect());
  }

  collect(thresholds: GcThresholds, onResponse: (response: SettledKeys) => void): void {
    this.#change({ type: "collect", ...thresholds }, (result) => {
      if (result.type === "collected") onResponse(result);
    });
  }

  // Merging

  /** Takes the next step of a merge from the states of both tablets. Earlier steps may still be in flight. */
  #merge(): void {
    const { world } = this;
    const declared = world.merges.get(this);
    if (declared === undefined) return;
    const { right, epoch } = declared;
    const requestReport = (done: (report: MergeReport) => void): void => {
      world.message(() => {
        const report = right.#mergeReport();
        world.message(() => done(report), true);
      }, true);
    };
    requestReport((report) => {
      if (this.leader === undefined || world.merges.get(this) !== declared) return;
      const step = nextMergeStep({
        declared: { epoch, right: right.tablet },
        left: this.#mergeReport(),
        right: report,
        shouldProceed: declared.shouldProceed,
        at: world.oracle(),
        limits: LIMITS,
      });
      switch (step.type) {
        case "to-left":
          return this.#change(step.command);
        case "to-right":
          return world.message(() => right.#change(step.command), true);
        case "transfer": {
          const { merge, offset } = step;
          const bytes = right.#packed().slice(offset, offset + PART_BYTES);
          return world.message(() => this.#change({ type: "merge-part", merge, offset, bytes }), true);
        }
        case "wait":
          return;
        case "ended":
          world.after(world.prng.unit() * RECORDED_MS, () => this.#endMerge(declared, step.isMerged));
      }
    });
  }

  #endMerge(declared: DeclaredMerge, isMerged: boolean): void {
    const { world, tablet } = this;
    const { directory } = world;
    if (world.merges.get(this) !== declared) return; // recorded before
    world.merges.delete(this);
    directory.update((isMerged ? completeMerge : cancelMerge)(directory, tablet));
    world.merged[isMerged ? "done" : "aborted"]++;
  }

  #mergeReport(): MergeReport {
    const { state } = this;
    const { range, horizon } = state;
    const { epoch } = metadataOf(state);
    const [left, right] = [leftMergeOf(state), rightMergeOf(state)];
    return {
      type: "merge",
      range,
      epoch,
      horizon,
      left,
      right,
      contentBytes: right.type === "sealed" ? this.#packed().length : 0,
    };
  }

  #packed(): Uint8Array {
    this.#content ??= this.state.pack();
    return this.#content;
  }

  #change(command: TabletCommand<Write>, applied: (result: TabletResult) => void = () => undefined): void {
    if (this.leader === undefined) return;
    const bytes = encodeCommand(command);
    this.#append({ id: 0, bytes, proposer: undefined, term: this.#term, isUnreported: true, applied });
  }

  #runEffects(leader: TabletLeader, effects: readonly LeaderEffect[]): void {
    const { world } = this;
    for (const effect of effects) {
      switch (effect.type) {
        case "response": {
          const reply = this.#replies.get(effect.id);
          this.#replies.delete(effect.id);
          reply?.(effect.response);
          break;
        }
        case "propose":
          this.#propose(leader, effect);
          break;
        case "suspect":
          if (world.options.hasRecovery !== false)
            this.#runRecovery(this.recoveries.step({ ...effect, nowMs: world.nowMs }));
          break;
        case "blocked":
          for (const { transaction, key, anchor } of effect.by) {
            if (anchor === undefined || world.options.hasRecovery === false) continue;
            const suspicion = { transaction, anchor: anchor.slice(), keys: [key] };
            this.#runRecovery(this.recoveries.step({ type: "suspect", suspicion, nowMs: world.nowMs }));
          }
          break;
      }
    }
  }

  #propose(proposer: TabletLeader, { id, command: bytes, isUrgent }: Extract<LeaderEffect, { type: "propose" }>): void {
    const { world } = this;
    const { unknownOutcome, fullLog } = world.faults;
    const entry: LogEntry = { id, bytes, proposer, term: this.#term, isUnreported: false };
    if (proposer !== this.leader || world.prng.chance(fullLog)) {
      world.after(0, () => this.#ended(entry, { type: "rejected", why: "too much is proposed" }));
      return;
    }
    if (!isUrgent && world.nowMs < this.fullUntilMs) {
      world.after(0, () => this.#ended(entry, { type: "rejected", why: LEADER_DISK_FULL }));
      return;
    }
    if (!this.#append(entry)) {
      world.after(0, () => this.#ended(entry, { type: "unknown" }));
      return;
    }
    if (world.prng.chance(unknownOutcome)) {
      entry.isUnreported = true;
      world.after(1, () => this.#ended(entry, { type: "unknown" }));
    }
  }

  /** Returns false if the leader was lost before the entry was in the log. */
  #append(entry: LogEntry): boolean {
    const { leader } = this;
    this.world.at({ type: "write", tablet: this, when: "proposed" });
    if (leader !== this.leader) return false;
    this.#log.push(entry);
    this.#schedule(1);
    return true;
  }

  #schedule(count: number): void {
    for (let i = 0; i < count; i++) {
      this.world.after(0.2 + this.world.prng.unit() * this.world.faults.logMs, () => {
        const entry = this.#log.shift();
        if (entry !== undefined) this.#apply(entry, entry.isUnreported);
      });
    }
  }

  #apply(entry: LogEntry, isUnreported: boolean): void {
    const command = decodeCommand(entry.bytes);
    const result = this.participant.apply(command, term(entry.term));
    if ("merge" in command) this.#content = undefined;
    this.world.ledger.applied(command, result, this.state);
    const { leader } = this;
    if (leader !== undefined) this.#runEffects(leader, leader.step({ type: "applied", command, result }));
    entry.applied?.(result);
    if (!isUnreported) this.#ended(entry, { type: "committed", result });
    this.world.at({ type: "write", tablet: this, when: "applied" });
  }

  #ended(
    { id, proposer }: LogEntry,
    outcome:
      | { readonly type: "committed"; readonly result: TabletResult }
      | { readonly type: "rejected"; readonly why: string }
      | { readonly type: "unknown" },
  ): void {
    if (proposer === undefined) return;
    this.#runEffects(proposer, proposer.step({ type: "proposed", id, outcome, nowMs: this.world.nowMs }));
  }

  #runRecovery(effects: readonly RecoveryQueueEffect[]): void {
    for (const effect of effects) {
      if (effect.type !== "send") continue;
      const { id } = effect;
      send(this.world, this.#recoveryMap, effect, (response) => {
        this.#runRecovery(this.recoveries.step({ type: "response", id, response, nowMs: this.world.nowMs }));
      });
    }
  }
}

const needsProof = ({ type }: TabletRequest): boolean =>
  type === "read" || type === "scan" || type === "scan-ranges" || type === "validate";
