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
 * recover/prepared-writes. A prepared write is kept unless the node's own tablets show that its transaction did not
 *     commit. In that case all writes of the transaction are discarded. Acknowledged writes thus survive if the node
 *     has them. The same holds for a provisional run, which cannot have committed unless it is sealed.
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
import { decodeIntent, type Intent, intentOn, recordOf } from "../../txn/tablet/transaction-records.ts";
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

const PAGE_ROWS = 128;

export class SurvivingKeyspace {
  readonly #tablets: readonly SurvivingState[];
  readonly #parts: readonly Part[];
  /** The prepared writes that are kept (recover/prepared-writes), in key order. */
  readonly #writes: readonly PreparedWrite[];
  readonly #runs: KeptRun[] = [];
  /** The outcome of each transaction that has prepared writes. */
  readonly #outcomes = new Map<string, boolean>();

  constructor(tablets: readonly SurvivingState[]) {
    this.#tablets = tablets;
    this.#parts = partsOf(tablets);
    const writes: PreparedWrite[] = [];
    for (const { state, within } of tablets) {
      for (const run of state.runs) if (rangesOverlap(run.span, within ?? EVERY_KEY)) this.#addRun(state, run);
      for (const [key, bytes] of state.rows("intent", within)) {
        const intent = decodeIntent(bytes);
        if (!this.#isKept(intent)) continue;
        writes.push({ key: key.slice(), version: { timestamp: intent.at, value: intent.stored?.slice() } });
      }
    }
    this.#writes = writes.sort((a, b) => compareBytes(a.key, b.key));
  }

  /** The key ranges of which the node has no tablet. */
  get missing(): readonly KeyRange[] {
    return missingRanges(this.#tablets);
  }

  /** The number of in-doubt transactions, by outcome. */
  get unfinished(): { readonly kept: number; readonly rolledBack: number } {
    const kept = [...this.#outcomes.values()].filter(Boolean).length;
    return { kept, rolledBack: this.#outcomes.size - kept };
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
    this.#outcomes.set(owner, isKept);
    if (isKept) this.#runs.push({ state, owner, at });
  }

  /** recover/prepared-writes. */
  #isKept(intent: Intent): boolean {
    const { transaction, attempt } = intent;
    const name = `${transaction} ${attempt}`;
    const known = this.#outcomes.get(name);
    if (known !== undefined) return known;
    const isKept = this.#wasCommitted(intent);
    this.#outcomes.set(name, isKept);
    return isKept;
  }

  /** Returns false if the transaction did not commit, or cannot have committed. */
  #wasCommitted({ transaction, attempt, at, anchor }: Intent): boolean {
    const records = this.#holding(anchor).flatMap((state) => recordOf(state, transaction)?.state ?? []);
    const isThis = (one: { readonly attempt: number; readonly at: Timestamp }): boolean =>
      one.attempt === attempt && one.at === at;
    const decided = records.find(({ type }) => type !== "staging");
    if (decided !== undefined) return decided.type === "committed" && isThis(decided);
    const staged = records.find((record) => record.type === "staging" && isThis(record));
    if (staged?.type !== "staging") return this.#isLost(anchor); // the decision may have been there
    return staged.keys.every((key) => this.#isPrepared(key, { transaction, attempt, at }));
  }

  /** Also true if the key's tablet is lost, or resolved the write so long ago that no trace remains. */
  #isPrepared(key: Uint8Array, write: { transaction: TransactionId; attempt: number; at: Timestamp }): boolean {
    const { transaction, attempt, at } = write;
    return (
      this.#isLost(key) ||
      this.#holding(key).some((state) => {
        const intent = intentOn(state, key);
        if (intent?.transaction === transaction && intent.attempt === attempt && intent.at === at) return true;
        return at <= state.horizon || state.get(key, at)?.timestamp === at;
      })
    );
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
