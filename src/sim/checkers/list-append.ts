/**
 * Checks transactions that append to lists and read them. A list shows the order of its appends, so a single long read
 * reveals nearly all dependencies between transactions. They need not be guessed.
 * Source  Kingsbury & Alvaro 2020, "Elle: inferring isolation anomalies from experimental observations", sections 3–6;
 *         Adya 1999, chapter 3.
 *
 * list-append/longest-read. The longest read gives the order of a key's versions. Every other read must be a prefix of
 *     it.
 * list-append/unknown-if-seen. A transaction with an unknown outcome counts as committed if and only if a committed
 *     transaction saw one of its values.
 * list-append/unread-last. A committed append that appears in no read comes after all appends that do. An edge to it
 *     may stand for a path of several overwrites, which gives a cycle the same name.
 *
 * Example: T1 reads x as [1, 2, 3], T2 reads x as [1, 2]. So the order is 1, 2, 3, and T2 must come before the
 * transaction that appended 3. If T3 had read [2], no order would fit: this is `incompatible-order`.
 */
import { checkKnownOptions } from "../../base/known-options.ts";
import { addToList } from "../../base/maps.ts";
import { type EdgeKind, EdgeList, RW, WR, WW } from "./dependency-graph.ts";
import { type AppendOp, checkTransactions, type Transaction, type TxnValue } from "./transaction.ts";
import { buildVerdict, DirectAnomalies, type TxnCheckOptions, type TxnVerdict } from "./txn-verdict.ts";
import { findTookEffect, NO_WRITER, Versions } from "./versions.ts";

/** The state before every version of a key: the empty list. */
const EMPTY = -1;

/** A read of what others wrote, without the transaction's own appends at the end. */
interface ExternalRead {
  readonly transaction: number;
  readonly key: string;
  /** The last version that it saw, or EMPTY. */
  readonly saw: number;
  /** Everything that it saw, including its own appends. */
  readonly list: readonly TxnValue[];
}

/** Checks a list-append history in nearly linear time. Ignores the reads of aborted and unknown transactions. */
export function checkListAppend(
  transactions: readonly Transaction<AppendOp>[],
  options: TxnCheckOptions = {},
): TxnVerdict {
  checkKnownOptions("check the history", options, ["level", "maxWork"]);
  checkTransactions(transactions, "append");
  return new ListAppendCheck(transactions).run(options);
}

class ListAppendCheck {
  readonly #transactions: readonly Transaction<AppendOp>[];
  readonly #versions: Versions;
  readonly #direct: DirectAnomalies<AppendOp>;
  readonly #edges = new EdgeList();
  readonly #reads: ExternalRead[] = [];
  readonly #longest = new Map<string, ExternalRead>();
  /** Reads that are not a prefix of the longest one. */
  readonly #disagrees = new Set<readonly TxnValue[]>();
  /** For the longest read of a key: the position of the first value of an aborted transaction. */
  readonly #firstAborted = new Map<string, number>();
  /** list-append/longest-read, as versions. If a read contains a version twice, only its first position counts. */
  readonly #orders = new Map<string, readonly number[]>();
  /** For each version, the next one in its key's order. */
  readonly #next = new Map<number, number>();
  /** Committed versions that appear in no read, by key. */
  readonly #unseen = new Map<string, number[]>();
  readonly #isSeen = new Set<number>();
  #tookEffect: Uint8Array = new Uint8Array();

  constructor(transactions: readonly Transaction<AppendOp>[]) {
    this.#transactions = transactions;
    this.#direct = new DirectAnomalies(transactions);
    this.#versions = new Versions(transactions);
  }

  run(options: TxnCheckOptions): TxnVerdict {
    for (const [index, { outcome }] of this.#transactions.entries()) {
      if (outcome === "committed") this.#collectReads(index);
    }
    this.#orderKeys();
    this.#tookEffect = findTookEffect(this.#transactions, this.#versions, this.#isSeen); // list-append/unknown-if-seen
    this.#findUnseen();
    for (const read of this.#reads) this.#checkRead(read);
    this.#findTornAppends();
    this.#findDirtyUpdates();
    this.#direct.findLostUpdates(({ key, list }) => `read ${key} as ${text(list)} and then appended to it`);
    this.#connectWrites();
    for (const read of this.#reads) this.#connectRead(read);
    return buildVerdict(
      {
        transactions: this.#transactions,
        edges: this.#edges,
        isIn: (index) => this.#tookEffect[index] === 1,
        direct: this.#direct,
        why: ({ from, to, kind }, reason) => this.#explain(from, to, kind, reason),
      },
      options,
    );
  }

  /** Splits each read into others' values and own appends, and finds reads that contradict their transaction. */
  #collectReads(index: number): void {
    const { operations } = this.#transactions[index] as Transaction<AppendOp>; // an index from the caller's own loop
    for (const [at, operation] of operations.entries()) {
      if (operation.type !== "read") continue;
      const { key, list } = operation;
      const own: TxnValue[] = [];
      let before: readonly TxnValue[] | undefined; // the list that this read must return after an earlier one
      for (const earlier of operations.slice(0, at)) {
        if (earlier.key !== key) continue;
        if (earlier.type === "read") before = earlier.list;
        else {
          own.push(earlier.value);
          before = before === undefined ? undefined : [...before, earlier.value];
        }
      }
      const others = list.slice(0, Math.max(0, list.length - own.length));
      if (before !== undefined && !isSame(before, list)) {
        this.#direct.add("internal", [index], `T${index} expected ${key} to be ${text(before)} and read ${text(list)}`);
      }
      if (!isSame(own, list.slice(others.length))) {
        if (before === undefined) {
          this.#direct.add("internal", [index], `T${index} had appended ${text(own)} to ${key} and read ${text(list)}`);
        }
        continue; // it is unclear which part of the list others wrote
      }
      this.#reads.push({ transaction: index, key, saw: this.#versionOf(key, others.at(-1)), list });
    }
  }

  #versionOf(key: string, value: TxnValue | undefined): number {
    return value === undefined ? EMPTY : this.#versions.of(key, value);
  }

  #orderKeys(): void {
    const longest = this.#longest;
    for (const read of this.#reads) {
      if (read.list.length > (longest.get(read.key)?.list.length ?? 0)) longest.set(read.key, read);
    }
    for (const { transaction, key, list } of longest.values()) {
      const ids = list.map((value) => this.#versions.of(key, value));
      const order = [...new Set(ids)];
      this.#orders.set(key, order);
      for (const [i, id] of order.entries()) {
        this.#isSeen.add(id);
        const after = order[i + 1];
        if (after !== undefined) this.#next.set(id, after);
        if (this.#versions.writerOf(id) === NO_WRITER) {
          const why = `T${transaction} read ${this.#versions.valueOf(id)} in ${key}, which no transaction appended`;
          this.#direct.add("garbage-read", [transaction], why);
        }
      }
      if (order.length < ids.length) {
        const twice = list.find((value, i) => list.indexOf(value) < i);
        this.#direct.add("duplicate-elements", [transaction], `T${transaction} read ${twice} twice in ${key}`);
      }
    }
    for (const read of this.#reads) this.#checkPrefix(read, longest.get(read.key));
  }

  /** list-append/longest-read. */
  #checkPrefix({ transaction, key, list }: ExternalRead, longest: ExternalRead | undefined): void {
    if (longest === undefined || isPrefix(list, longest.list)) return;
    this.#disagrees.add(list);
    const why = `T${transaction} read ${key} as ${text(list)}, T${longest.transaction} as ${text(longest.list)}`;
    this.#direct.add("incompatible-order", [transaction, longest.transaction], why);
    for (const value of list) {
      const id = this.#versions.of(key, value);
      this.#isSeen.add(id);
      if (this.#versions.writerOf(id) !== NO_WRITER) continue;
      this.#direct.add(
        "garbage-read",
        [transaction],
        `T${transaction} read ${value} in ${key}, which no transaction appended`,
      );
    }
    if (new Set(list).size < list.length) {
      this.#direct.add("duplicate-elements", [transaction], `T${transaction} read a value twice in ${key}`);
    }
  }

  #isIn(version: number): boolean {
    return this.#tookEffect[this.#versions.writerOf(version)] === 1;
  }

  #isAborted(version: number): boolean {
    return this.#transactions[this.#versions.writerOf(version)]?.outcome === "aborted";
  }

  /** list-append/unread-last. */
  #findUnseen(): void {
    for (let id = 0; id < this.#versions.count; id++) {
      if (this.#isSeen.has(id) || !this.#isIn(id) || !this.#versions.isFinal(id)) continue;
      const key = this.#versions.keyOf(id);
      addToList(this.#unseen, key, id);
    }
  }

  #checkRead({ transaction, key, saw, list }: ExternalRead): void {
    const versions = this.#versions;
    const dirty = list[this.#abortedAt(key, list)];
    if (dirty !== undefined) {
      const writer = versions.writerOf(versions.of(key, dirty));
      const why = `T${transaction} committed and read ${dirty} in ${key}, which T${writer} appended and then aborted`;
      this.#direct.add("G1a", [transaction, writer], why);
    }
    if (saw === EMPTY) return;
    const writer = versions.writerOf(saw);
    if (writer === transaction) {
      const why = `T${transaction} read ${versions.valueOf(saw)} in ${key} before it appended it`;
      this.#direct.add("internal", [transaction], why);
    } else if (writer !== NO_WRITER && !versions.isFinal(saw)) {
      const why = `T${transaction} read ${key} up to ${versions.valueOf(saw)}, after which T${writer} appended more`;
      this.#direct.add("G1b", [transaction, writer], why);
    }
  }

  /** The position of the first value of an aborted transaction in a list; outside the list if there is none. */
  #abortedAt(key: string, list: readonly TxnValue[]): number {
    const isDirty = (value: TxnValue): boolean => this.#isAborted(this.#versions.of(key, value));
    if (this.#disagrees.has(list)) return list.findIndex(isDirty);
    const longest = this.#longest.get(key)?.list ?? list;
    return this.#firstAborted.getOrInsertComputed(key, () => longest.findIndex(isDirty));
  }

  /** A transaction's appends to a key must be in their order, and none may be missing before a visible one. */
  #findTornAppends(): void {
    const versions = this.#versions;
    for (const [key, order] of this.#orders) {
      const placed = new Set<number>();
      for (const id of order) {
        placed.add(id);
        const before = versions.ownBefore(id);
        if (before === undefined || placed.has(before) || !this.#isIn(id)) continue;
        const [first, second, writer] = [versions.valueOf(before), versions.valueOf(id), versions.writerOf(id)];
        const reader = this.#longest.get(key)?.transaction ?? writer;
        const why = `T${writer} appended ${first} to ${key} and then ${second}, T${reader} read ${second} without ${first} before it`;
        this.#direct.add("incompatible-order", [writer, reader], why);
      }
    }
  }

  #findDirtyUpdates(): void {
    for (const [key, order] of this.#orders) {
      let aborted: number | undefined;
      for (const id of order) {
        if (this.#isAborted(id)) aborted ??= id;
        else if (aborted !== undefined && this.#isIn(id)) {
          const [dirty, clean] = [this.#versions.writerOf(aborted), this.#versions.writerOf(id)];
          const [first, second] = [this.#versions.valueOf(aborted), this.#versions.valueOf(id)];
          const why = `T${clean} appended ${second} to ${key} after ${first} of T${dirty}, which aborted`;
          this.#direct.add("dirty-update", [dirty, clean], why);
          break;
        }
      }
    }
  }

  #connectWrites(): void {
    for (const order of this.#orders.values()) {
      let last: number | undefined;
      for (const id of order) {
        if (!this.#isIn(id)) continue;
        if (last !== undefined) this.#addEdge(last, id);
        last = id;
      }
      const key = order[0] === undefined ? undefined : this.#versions.keyOf(order[0]);
      if (last === undefined || key === undefined) continue;
      for (const id of this.#unseen.get(key) ?? []) this.#addEdge(last, id);
    }
  }

  #addEdge(before: number, after: number): void {
    this.#edges.add(this.#versions.writerOf(before), this.#versions.writerOf(after), WW, before, after);
  }

  #connectRead({ transaction, key, saw }: ExternalRead): void {
    const versions = this.#versions;
    if (saw !== EMPTY && this.#isIn(saw)) this.#edges.add(versions.writerOf(saw), transaction, WR, saw, saw);
    const order = this.#orders.get(key);
    let next = saw === EMPTY ? order?.[0] : this.#next.get(saw);
    // Otherwise it is unknown which version follows.
    const isPlaced = saw === EMPTY || next !== undefined || order?.at(-1) === saw;
    while (next !== undefined && !this.#isIn(next)) next = this.#next.get(next);
    if (next !== undefined) {
      this.#edges.add(transaction, versions.writerOf(next), RW, saw, next);
    } else if (isPlaced) {
      for (const id of this.#unseen.get(key) ?? []) this.#edges.add(transaction, versions.writerOf(id), RW, saw, id);
    }
  }

  #explain(
    from: number,
    to: number,
    kind: EdgeKind,
    reason: { readonly before: number; readonly after: number },
  ): string {
    const versions = this.#versions;
    const key = versions.keyOf(reason.after);
    const before = reason.before === EMPTY ? "empty" : `${versions.valueOf(reason.before)}`;
    const after = versions.valueOf(reason.after);
    if (kind === WW) return `in ${key}, ${after} of T${to} comes after ${before} of T${from}`;
    if (kind === WR) return `T${to} saw ${key} up to ${after}, which T${from} appended`;
    const seen = reason.before === EMPTY ? `${key} empty` : `${key} up to ${before}`;
    return `T${from} saw ${seen}, without the ${after} that T${to} appended`;
  }
}

function isSame(a: readonly TxnValue[], b: readonly TxnValue[]): boolean {
  return a.length === b.length && isPrefix(a, b);
}

function isPrefix(prefix: readonly TxnValue[], list: readonly TxnValue[]): boolean {
  for (let i = 0; i < prefix.length; i++) if (prefix[i] !== list[i]) return false;
  return prefix.length <= list.length;
}

/** Formats a list for a message; a long one is truncated at the front. */
function text(list: readonly TxnValue[]): string {
  return list.length <= 8 ? `[${list.join(", ")}]` : `[… ${list.slice(-8).join(", ")}]`;
}
