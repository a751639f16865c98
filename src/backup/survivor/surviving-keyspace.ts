/**
 * Merges the tablets of one stopped node into one value per key, and reports the key ranges that have no tablet there.
 * Source  Gray & Lamport 2006, section 4 (what an observer may conclude about an in-doubt transaction).
 *
 * The logs of the node's tablets may end at different times. Two tablets may therefore hold the same key, if one has
 * applied a split or merge and the other has not. A transaction may also have reached only some of them.
 *
 * recover/newest-version-wins. The newest version of a key wins, whichever tablet has it. If a tablet has no value for
 *     the key, the key did not exist at that tablet's GC horizon, because a deletion at or below the horizon leaves no
 *     tombstone.
 * recover/prepared-writes. A prepared write is kept if the node's own tablets show that its transaction has committed,
 *     or if the tablet that would show it is lost. Otherwise all writes of the transaction are discarded. The same
 *     holds for a provisional run, which cannot have committed unless it is sealed.
 * recover/forgotten-records. A lagging tablet can have an intent whose record was garbage collected. The versions of
 *     the transaction's other keys then show the outcome, unless they were overwritten or deleted. In that case it is
 *     reported as unknown: the writes are kept if a STAGING record remains, and are discarded otherwise.
 * recover/resolved-elsewhere. An intent is ignored if another tablet with its key has a horizon at or above it. That
 *     tablet has resolved the intent (participant/horizon-below), and holds the result.
 *
 * Example of recover/newest-version-wins. Tablet 1000 was merged into 999 an hour ago, but its replica here has not
 * applied the merge. Since then the key "m" was deleted, and the tombstone was garbage collected.
 *   1000  has "m" with a version of 9:00
 *   999   has no "m", and its horizon is 9:50
 * So "m" was deleted. If only versions were compared, the old value would reappear.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import type { GroupId } from "../../base/ids.ts";
import { TIMESTAMP_MAX, type Timestamp, timestamp } from "../../base/timestamp.ts";
import {
  compareEnds,
  containsKey,
  containsRange,
  EVERY_KEY,
  type KeyRange,
  rangesOverlap,
  successor,
} from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import type { ProvisionalRun } from "../../keyspace/runs/provisional-run.ts";
import type { TabletState, Version } from "../../keyspace/tablet-state.ts";
import { anchorOf, isSealed, ownerOf } from "../../txn/runs/run-records.ts";
import { lastWrite } from "../../txn/runs/run-rows.ts";
import { valueOf } from "../../txn/tablet/stored-value.ts";
import { decodeIntent, type Intent, intentOn, metadataOf, recordOf } from "../../txn/tablet/transaction-records.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import { startOf } from "../../txn/transaction-id.ts";
import type { KeyspaceRow } from "../keyspace-rows.ts";

export interface SurvivingState {
  readonly tablet: GroupId;
  /** `range` may overlap with that of another tablet. */
  readonly state: TabletState;
  /** The state is outdated, and only these keys are read. Default: all of them. */
  readonly within?: KeyRange;
}

const rangeOf = ({ state, within }: SurvivingState): KeyRange => within ?? state.range;

/** A key range, and the tablets that cover all of it. */
interface Part {
  readonly range: KeyRange;
  readonly states: readonly TabletState[];
}

interface PreparedWrite {
  readonly key: Uint8Array;
  readonly version: Version;
}

/** A provisional run that is kept. `at` undefined: its decision is lost. */
interface KeptRun {
  readonly state: TabletState;
  readonly owner: TransactionId;
  readonly at: Timestamp | undefined;
}

/** The intents of one attempt of a transaction. They have the same timestamp and anchor. */
interface PreparedAttempt {
  readonly intent: Intent;
  readonly writes: PreparedWrite[];
}

interface Outcome {
  readonly isKept: boolean;
  /** The evidence is in a lost tablet, or was garbage collected. */
  readonly isUnknown: boolean;
}

const PAGE_ROWS = 128;

export class SurvivingKeyspace {
  readonly #tablets: readonly SurvivingState[];
  readonly #parts: readonly Part[];
  /** The prepared writes that are kept (recover/prepared-writes), in key order. */
  readonly #writes: readonly PreparedWrite[];
  readonly #runs: KeptRun[] = [];
  /** The outcome of each transaction that has prepared writes. */
  readonly #outcomes = new Map<string, Outcome>();

  constructor(tablets: readonly SurvivingState[]) {
    this.#tablets = tablets;
    this.#parts = partsOf(tablets);
    const attempts = new Map<string, PreparedAttempt>();
    for (const { state, within } of tablets) {
      for (const run of state.runs) if (rangesOverlap(run.span, within ?? EVERY_KEY)) this.#addRun(state, run);
      for (const [key, bytes] of state.rows("intent", within)) {
        const intent = decodeIntent(bytes);
        const name = `${intent.transaction} ${intent.attempt}`;
        const attempt = attempts.get(name) ?? { intent: { ...intent, anchor: intent.anchor.slice() }, writes: [] };
        attempts.set(name, attempt);
        attempt.writes.push({ key: key.slice(), version: { timestamp: intent.at, value: intent.stored?.slice() } });
      }
    }
    const writes = [...attempts].flatMap(([name, attempt]) => this.#keptWrites(name, attempt));
    this.#writes = writes.sort((a, b) => compareBytes(a.key, b.key));
  }

  /** The key ranges of which the node has no tablet. */
  get missing(): readonly KeyRange[] {
    return missingRanges(this.#tablets);
  }

  /** The number of in-doubt transactions, by outcome. */
  get unfinished(): { readonly kept: number; readonly rolledBack: number } {
    const kept = [...this.#outcomes.values()].filter(({ isKept }) => isKept).length;
    return { kept, rolledBack: this.#outcomes.size - kept };
  }

  /** The number of those whose outcome in the old cluster was lost or garbage collected. */
  get unknownOutcomes(): number {
    return [...this.#outcomes.values()].filter(({ isUnknown }) => isUnknown).length;
  }

  /** Every key with its value, in key order, in pages that are not empty. */
  *pages(): Generator<readonly KeyspaceRow[], void, undefined> {
    let page: KeyspaceRow[] = [];
    for (const row of this.#rows()) {
      page.push(row);
      if (page.length < PAGE_ROWS) continue;
      yield page;
      page = [];
    }
    if (page.length > 0) yield page;
  }

  *#rows(): Generator<KeyspaceRow, void, undefined> {
    let next = 0; // index in the prepared writes
    for (const { range, states } of this.#parts) {
      if (states.length === 0) continue;
      const heads = states.map((state) => new Head(state, range));
      const runs = this.#runs.flatMap((run) => (states.includes(run.state) ? [new RunHead(run, range)] : []));
      const cursors = [...heads, ...runs];
      for (;;) {
        const prepared = this.#writes[next];
        let key = prepared !== undefined && containsKey(range, prepared.key) ? prepared.key : undefined;
        for (const { row } of cursors) {
          if (row !== undefined && (key === undefined || compareBytes(row[0], key) < 0)) [key] = row;
        }
        if (key === undefined) break;
        let newest: Version | undefined;
        for (const head of heads) newest = newer(newest, head.take(key));
        for (const run of runs) {
          const version = run.take(key);
          if (version !== undefined) newest = newer(newest, version);
        }
        for (let write = this.#writes[next]; write !== undefined; write = this.#writes[++next]) {
          if (!equalBytes(write.key, key)) break;
          newest = newer(newest, write.version);
        }
        if (newest?.value !== undefined) yield { key, value: valueOf(newest.value) };
      }
    }
  }

  /** recover/prepared-writes. */
  #addRun(state: TabletState, run: ProvisionalRun): void {
    const owner = ownerOf(run);
    const anchor = anchorOf(run);
    const records = this.#holding(anchor).flatMap((one) => recordOf(one, owner)?.state ?? []);
    // A tablet that has not applied its split still has the record from before the decision.
    const record = records.find(({ type }) => type === "committed" || type === "aborted");
    const at = record?.type === "committed" ? record.at : undefined;
    const isKept = at !== undefined || (record?.type !== "aborted" && this.#isLost(anchor) && isSealed(run));
    const isUnknown = record === undefined && (this.#isLost(anchor) || this.#isForgotten(owner, anchor));
    this.#outcomes.set(owner, { isKept, isUnknown });
    if (isKept) this.#runs.push({ state, owner, at });
  }

  /** recover/prepared-writes. */
  #keptWrites(name: string, attempt: PreparedAttempt): readonly PreparedWrite[] {
    const { intent, writes } = attempt;
    const unresolved = writes.filter(({ key }) => !this.#isBelowHorizon(key, intent.at)); // recover/resolved-elsewhere
    if (unresolved.length === 0) return [];
    const outcome = this.#outcomeOf(attempt);
    this.#outcomes.set(name, outcome);
    return outcome.isKept ? unresolved : [];
  }

  #outcomeOf({ intent, writes }: PreparedAttempt): Outcome {
    const { transaction, attempt, at, anchor } = intent;
    const records = this.#holding(anchor).flatMap((state) => recordOf(state, transaction)?.state ?? []);
    const isThis = (one: { readonly attempt: number; readonly at: Timestamp }): boolean =>
      one.attempt === attempt && one.at === at;
    const decided = records.find(({ type }) => type !== "staging");
    if (decided !== undefined) return { isKept: decided.type === "committed" && isThis(decided), isUnknown: false };
    const staged = records.filter((record) => record.type === "staging").find(isThis);
    const shown = this.#shownByVersions(staged?.keys ?? [anchor, ...writes.map(({ key }) => key)], at);
    if (shown !== undefined) return { isKept: shown === "committed", isUnknown: false };
    if (staged === undefined) {
      const isLost = this.#isLost(anchor); // the decision may have been there
      return { isKept: isLost, isUnknown: isLost || this.#isForgotten(transaction, anchor) };
    }
    const absent = staged.keys.filter((key) => !this.#isPrepared(key, intent));
    const isKept = absent.every((key) => this.#isLost(key) || this.#isBelowHorizon(key, at));
    return { isKept, isUnknown: isKept && absent.length > 0 };
  }

  /** recover/forgotten-records. `keys` were written by the attempt with the timestamp `at`, which is unique. */
  #shownByVersions(keys: readonly Uint8Array[], at: Timestamp): "committed" | "aborted" | undefined {
    for (const key of keys) {
      for (const state of this.#holding(key)) {
        const version = state.get(key, at > state.horizon ? at : state.horizon);
        if (version?.timestamp === at) return "committed";
        if (version !== undefined && version.timestamp < at && at <= state.horizon) return "aborted";
      }
    }
    return undefined;
  }

  #isPrepared(key: Uint8Array, { transaction, attempt, at }: Intent): boolean {
    return this.#holding(key).some((state) => {
      const intent = intentOn(state, key);
      return intent?.transaction === transaction && intent.attempt === attempt && intent.at === at;
    });
  }

  #isBelowHorizon(key: Uint8Array, at: Timestamp): boolean {
    return this.#holding(key).some(({ horizon }) => at <= horizon);
  }

  #isForgotten(transaction: TransactionId, anchor: Uint8Array): boolean {
    return this.#holding(anchor).some((state) => startOf(transaction) < metadataOf(state).forgotten);
  }

  /** A state that is read only in part is outdated, so the absence of a record or an intent in it shows nothing. */
  #isLost(key: Uint8Array): boolean {
    return !this.#tablets.some(({ state, within }) => within === undefined && containsKey(state.range, key));
  }

  #holding(key: Uint8Array): readonly TabletState[] {
    return this.#tablets.flatMap((one) => (containsKey(rangeOf(one), key) ? one.state : []));
  }
}

/** recover/newest-version-wins. A deletion wins a tie, because it is the key's state at a tablet's horizon. */
function newer(a: Version | undefined, b: Version): Version {
  if (a === undefined || b.timestamp > a.timestamp) return b;
  return b.timestamp === a.timestamp && b.value === undefined ? b : a;
}

/** A cursor over one tablet's keys and their newest versions. */
class Head {
  readonly #state: TabletState;
  readonly #to: Uint8Array | undefined;
  #page: (readonly [key: Uint8Array, version: Version])[] = [];
  #at = 0;
  /** The first key of the next page. Undefined after the last page. */
  #from: Uint8Array | undefined;

  constructor(state: TabletState, { from, to }: KeyRange) {
    this.#state = state;
    this.#from = from;
    this.#to = to;
    this.#read();
  }

  /** The next key that has a value. */
  get row(): readonly [key: Uint8Array, version: Version] | undefined {
    return this.#page[this.#at];
  }

  /** Returns this tablet's version of `key`, which must not be above the cursor. */
  take(key: Uint8Array): Version {
    const { row } = this;
    if (row !== undefined && equalBytes(row[0], key)) {
      if (++this.#at === this.#page.length) this.#read();
      return row[1];
    }
    return this.#state.latest(key) ?? { timestamp: this.#state.horizon, value: undefined };
  }

  #read(): void {
    this.#at = 0;
    this.#page = [];
    if (this.#from === undefined) return;
    const range = { from: this.#from, to: this.#to };
    this.#page = [...this.#state.scan(range, { at: TIMESTAMP_MAX, limit: PAGE_ROWS })];
    const last = this.#page.at(-1);
    this.#from = last === undefined || this.#page.length < PAGE_ROWS ? undefined : successor(last[0]);
  }
}

/** A cursor over the last writes of a run. It reads pages, because a cursor of the run does not survive an `await`. */
class RunHead {
  readonly #run: KeptRun;
  /** The next rows, in reverse order. */
  #page: (readonly [key: Uint8Array, version: Version])[] = [];
  #rest: KeyRange | undefined;

  constructor(run: KeptRun, range: KeyRange) {
    this.#run = run;
    this.#rest = range;
  }

  get row(): readonly [key: Uint8Array, version: Version] | undefined {
    if (this.#page.length === 0 && this.#rest !== undefined) this.#read(this.#rest);
    return this.#page.at(-1);
  }

  /** Returns the run's write of `key`, which must not be above the cursor. */
  take(key: Uint8Array): Version | undefined {
    const { row } = this;
    return row !== undefined && equalBytes(row[0], key) ? this.#page.pop()?.[1] : undefined;
  }

  #read(range: KeyRange): void {
    const { state, owner, at } = this.#run;
    const cursor = state.runCursor(owner, range);
    for (; cursor.isValid && this.#page.length < PAGE_ROWS; cursor.next()) {
      const row = lastWrite(cursor);
      if (row === undefined) continue;
      const key = cursor.key();
      const value = row.kind === RowKind.put ? row.bytes.subarray(row.start, row.end) : undefined;
      // The run has held the key, so its write is newer than every version in its tablet.
      const after = Math.max(startOf(owner), state.horizon, state.latest(key)?.timestamp ?? 0);
      this.#page.push([key, { timestamp: at ?? timestamp(after + 1), value }]);
    }
    this.#page.reverse();
    this.#rest = cursor.isValid ? { from: cursor.key(), to: range.to } : undefined;
  }
}

/** The key ranges that none of the tablets covers. */
export function missingRanges(tablets: readonly SurvivingState[]): readonly KeyRange[] {
  return partsOf(tablets).flatMap(({ range, states }) => (states.length === 0 ? [range] : []));
}

/** Splits the keyspace at every tablet boundary. */
function partsOf(tablets: readonly SurvivingState[]): readonly Part[] {
  const cuts = tablets
    .map(rangeOf)
    .flatMap(({ from, to }) => (to === undefined ? [from] : [from, to]))
    .filter((cut) => cut.length > 0)
    .sort(compareBytes);
  const parts: Part[] = [];
  let { from } = EVERY_KEY;
  for (const to of [...cuts, undefined]) {
    if (to !== undefined && compareBytes(from, to) === 0) continue;
    const range = { from, to };
    parts.push({
      range,
      states: tablets.filter((one) => containsRange(rangeOf(one), range)).map(({ state }) => state),
    });
    if (to !== undefined) from = to;
  }
  return joined(parts);
}

/** Joins adjacent ranges without a tablet, so that a lost range is reported once. */
function joined(parts: readonly Part[]): readonly Part[] {
  const all: Part[] = [];
  for (const part of parts) {
    const last = all.at(-1);
    const isGap = part.states.length === 0 && last?.states.length === 0;
    if (isGap && compareEnds(last.range.to, part.range.from) === 0)
      all.splice(-1, 1, { ...part, range: { from: last.range.from, to: part.range.to } });
    else all.push(part);
  }
  return all;
}
