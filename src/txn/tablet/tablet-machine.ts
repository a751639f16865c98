/**
 * A tablet as the state machine of a consensus group: the participant, over a store that keeps its own state on disk.
 * Owns    the connection between the group's log and the participant; local queries about transactions.
 * Source  Schneider 1990: replicas that apply the same commands in the same order.
 * Leaves  storage to `keyspace/`, and requests to `tablet-leader.ts`, which is notified of every applied command
 *         through `listener`.
 */
import type { GroupId } from "../../base/ids.ts";
import { ROW_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { ApplyPoint, Codec, DurableState, MachineSnapshot, StateMachine } from "../../group/state-machine.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { TabletSplit } from "../../keyspace/tablet-split.ts";
import type { MergeableTablet, TabletState } from "../../keyspace/tablet-state.ts";
import type { Checksums } from "../runs/run-rows.ts";
import type { Attempt, RecordState, TransactionId } from "../tablet-protocol.ts";
import { type LeftMerge, leftMergeOf, type RightMerge, rightMergeOf } from "./merge-records.ts";
import { Participant, type SplitPlan } from "./participant.ts";
import type { MergeId, TabletCommand, TabletResult } from "./tablet-command.ts";
import { decodeCommand, decodeResult, encodeResult, isCheckedCommit } from "./tablet-command-codec.ts";
import { decodeIntent, metadataOf, recordOf, recordsOf, sideOf } from "./transaction-records.ts";
import { rowsOfWork } from "./validation.ts";

/** A tablet's store: `keyspace/tablet-store.ts`. */
export interface TabletBackend extends MergeableTablet {
  snapshot(): MachineSnapshot;
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>;
  readonly durable: DurableState;
  /** True while a checkpoint is being written, and so much is unsaved that bulk writers should wait for it. */
  readonly isBehind?: boolean;
  split(child: TabletSplit): void;
  /** Runs `steps`; between them, readers see the state before the first. Absent: commands are not time-sliced. */
  asOneWrite?<T>(steps: Steps<T>): Steps<T>;
}

/** Opens the tablets that are split off on this node. */
export interface ChildHost {
  /** True if this node has a replica of it already, or had one and has destroyed it. */
  isKnown(tablet: GroupId): boolean;
  /** The new tablet is durable, and can be opened. */
  onDurable(tablet: GroupId): void;
}

export interface TabletMachineOptions {
  readonly store: TabletBackend;
  readonly children: ChildHost;
  readonly kernels?: Checksums;
  readonly repeatsChecks?: boolean | undefined;
}

/** Queries of this replica's applied state. */
export type TabletQuery =
  | { readonly type: "metadata" }
  /** Writes that are prepared and not resolved, in the order of keys from `from` on, at most `limit`. */
  | { readonly type: "intents"; readonly from: Uint8Array; readonly limit: number }
  | { readonly type: "record"; readonly transaction: TransactionId }
  /** Staged transactions without a decision, oldest first, at most `limit`. */
  | { readonly type: "staging"; readonly limit: number }
  /** The progress of a merge with a neighbour, for `merge-steps.ts`. */
  | { readonly type: "merge" }
  /** The content of a sealed tablet, from the byte at `offset` on, at most `bytesMax`. */
  | { readonly type: "content"; readonly merge: MergeId; readonly offset: number; readonly bytesMax: number };

export interface IntentReport {
  readonly key: Uint8Array;
  readonly transaction: TransactionId;
  readonly attempt: Attempt;
  readonly at: Timestamp;
  readonly anchor: Uint8Array;
}

export type TabletReport =
  | {
      readonly type: "metadata";
      readonly range: KeyRange;
      readonly epoch: number;
      readonly horizon: Timestamp;
      /** Records of transactions that began before this may be deleted. */
      readonly forgotten: Timestamp;
    }
  | { readonly type: "intents"; readonly intents: readonly IntentReport[] }
  | { readonly type: "record"; readonly state: RecordState }
  | { readonly type: "staging"; readonly transactions: readonly TransactionId[] }
  | MergeReport
  /** undefined: the tablet is not sealed for that merge, as far as this replica has applied the log. */
  | { readonly type: "content"; readonly bytes: Uint8Array | undefined };

export interface MergeReport {
  readonly type: "merge";
  readonly range: KeyRange;
  readonly epoch: number;
  readonly horizon: Timestamp;
  /** The merge with the right neighbour; undefined: there was none. */
  readonly left: LeftMerge | undefined;
  /** The merge into the left neighbour. */
  readonly right: RightMerge;
  /** Length of the whole content, while the tablet is sealed. */
  readonly contentBytes: number;
}

export class TabletMachine implements StateMachine<TabletResult, TabletQuery, TabletReport> {
  readonly #store: TabletBackend;
  readonly #participant: Participant;
  readonly durable: DurableState;
  readonly results: Codec<TabletResult> = { encode: encodeResult, decode: decodeResult };
  /** Called after each command is applied. Set by `TabletServer`. */
  listener: ((command: TabletCommand, result: TabletResult) => void) | undefined;
  /** Called while a `scrub` command is applied. */
  onScrub: ((check: number) => void) | undefined;
  /** The content of a sealed tablet, cached on first use. It does not change while the tablet is sealed. */
  #content: Uint8Array | undefined;
  /** See `pastChangedAt`. Undefined: nothing was applied since the state was loaded or replaced. */
  #pastChangedAt: number | undefined;

  constructor({ store, children, ...checks }: TabletMachineOptions) {
    this.#store = store;
    this.durable = store.durable;
    this.#participant = new Participant({
      state: store,
      ...checks,
      split: (plan) => splitStore(store, children, plan),
    });
  }

  get state(): TabletState {
    return this.#store;
  }

  get isBehind(): boolean {
    return this.#store.isBehind === true;
  }

  /** True if the left neighbour permanently owns the keys, so this replica may be deleted. */
  get isMerged(): boolean {
    return this.#participant.phase === "retired";
  }

  /**
   * No log entry after this index has changed a settled snapshot of the tablet, as a cleared range or a merge does.
   * `applied`: the group's last applied index.
   */
  pastChangedAt(applied: number): number {
    return this.#pastChangedAt ?? applied;
  }

  #decode(bytes: Uint8Array, index: number): TabletCommand {
    const command = decodeCommand(bytes);
    if (command.type === "clear-range" || command.type === "commit-merge") this.#pastChangedAt = index;
    else this.#pastChangedAt ??= index - 1;
    return command;
  }

  apply(bytes: Uint8Array, { term, index }: ApplyPoint): TabletResult {
    const command = this.#decode(bytes, index);
    return this.#applied(command, this.#participant.apply(command, term));
  }

  applyInSlices(bytes: Uint8Array, point: ApplyPoint, meter: SliceMeter): Steps<TabletResult> | undefined {
    return isCheckedCommit(bytes) ? undefined : this.#applySteps(bytes, point, meter);
  }

  *#applySteps(bytes: Uint8Array, { term, index }: ApplyPoint, meter: SliceMeter): Steps<TabletResult> {
    const [store, command] = [this.#store, this.#decode(bytes, index)];
    if (store.asOneWrite === undefined || rowsOf(command, store) * ROW_UNITS <= meter.units) {
      return this.#applied(command, this.#participant.apply(command, term));
    }
    return this.#applied(command, yield* store.asOneWrite(this.#participant.applyInSlices(command, term, meter)));
  }

  #applied(command: TabletCommand, result: TabletResult): TabletResult {
    if ("merge" in command) this.#content = undefined;
    if (command.type === "scrub") this.onScrub?.(command.check);
    this.listener?.(command, result);
    return result;
  }

  query(query: TabletQuery): TabletReport {
    const store = this.#store;
    switch (query.type) {
      case "metadata": {
        const { range, horizon } = store;
        const { epoch, forgotten } = metadataOf(store);
        return { type: "metadata", range, horizon, epoch, forgotten };
      }
      case "intents": {
        const intents: IntentReport[] = [];
        for (const [key, bytes] of store.rows("intent", { from: query.from, to: undefined })) {
          if (intents.length >= query.limit) break;
          const { transaction, attempt, at, anchor } = decodeIntent(bytes);
          intents.push({ key, transaction, attempt, at, anchor: anchor.slice() });
        }
        return { type: "intents", intents };
      }
      case "record":
        return { type: "record", state: recordOf(store, query.transaction)?.state ?? { type: "none" } };
      case "staging": {
        const transactions: TransactionId[] = [];
        for (const [transaction, { state }] of recordsOf(store)) {
          if (transactions.length >= query.limit) break;
          if (state.type === "staging") transactions.push(transaction);
        }
        return { type: "staging", transactions };
      }
      case "merge": {
        const { range, horizon } = store;
        const { epoch } = metadataOf(store);
        const [left, right] = [leftMergeOf(store), rightMergeOf(store)];
        const contentBytes = right.type === "sealed" ? this.#packed().length : 0;
        return { type: "merge", range, epoch, horizon, left, right, contentBytes };
      }
      case "content": {
        const { type, merge } = rightMergeOf(store);
        if (type !== "sealed" || merge !== query.merge) return { type: "content", bytes: undefined };
        return { type: "content", bytes: this.#packed().slice(query.offset, query.offset + query.bytesMax) };
      }
    }
  }

  #packed(): Uint8Array {
    this.#content ??= this.#store.pack();
    return this.#content;
  }

  snapshot(): MachineSnapshot {
    return this.#store.snapshot();
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await this.#store.restore(chunks);
    this.#content = undefined;
    this.#pastChangedAt = undefined;
    this.#participant.restored();
  }
}

/** The size of the offsets of a row in a segment. */
const FLUSHED_ROW_BYTES_MIN = 4;

/** How many keys a command may write or check; 0 for those that are never time-sliced. */
function rowsOf(command: TabletCommand, state: TabletState): number {
  if ("work" in command) return rowsOfWork(command.work);
  if (command.type === "flush") return command.segment.length / FLUSHED_ROW_BYTES_MIN;
  if (command.type === "resolve") return command.keys.length;
  const record = command.type === "decide" ? recordOf(state, command.transaction)?.state : undefined;
  return record?.type === "staging" ? record.keys.length : 0;
}

function splitStore(store: TabletBackend, children: ChildHost, { at, child, meta }: SplitPlan): void {
  const range: KeyRange = { from: at.slice(), to: store.range.to };
  store.split({
    at,
    tablet: child,
    meta,
    side: sideOf(range),
    isKnown: children.isKnown(child),
    onDurable: () => children.onDurable(child),
  });
}
