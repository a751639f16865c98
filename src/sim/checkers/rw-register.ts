/**
 * Checks transactions that read and write single values, each of which is written only once. Unlike a list, a value
 * does not reveal its predecessor. So the version order comes only from `sources`, which the caller guarantees.
 * Source  Kingsbury & Alvaro 2020, section 5 (registers: what can be inferred from which assumption); Adya 1999,
 *         chapter 3.
 *
 * rw-register/no-guessed-order. The version order is never guessed. Without a source it stays unknown, and an anomaly
 *     that depends on it is not found. If the sources hold, every reported anomaly is real; but there may be more.
 * rw-register/indirect-edges. An edge may lead to a version that follows, but not directly. It then stands for a path
 *     of overwrites, and a cycle through it has the same name.
 */
import { checkKnownOptions } from "../../base/known-options.ts";
import { addToList } from "../../base/maps.ts";
import { EdgeList, RW, strongComponents, WR, WW } from "./dependency-graph.ts";
import { eachRealTimePair } from "./time-order.ts";
import { checkTransactions, type RegisterOp, type Transaction, type TxnValue } from "./transaction.ts";
import { buildVerdict, DirectAnomalies, type TxnCheckOptions, type TxnVerdict } from "./txn-verdict.ts";
import { findTookEffect, NO_WRITER, Versions } from "./versions.ts";

/** The state before every version of a key: the key does not exist. */
const NOTHING = -1;

/**
 * The sources for the order of versions. Two facts always hold: before the first write there was no value, and a
 * transaction's own writes are in its order.
 */
export interface VersionSources {
  /** If a transaction read a version and then wrote the key, it overwrote that version or a later one. Default true. */
  readonly writesFollowReads?: boolean;
  /** Each client sees and writes the versions of a key in their order. Default false. */
  readonly sequentialKeys?: boolean;
  /** Each single key is linearizable: its versions follow real time. Default false. */
  readonly linearizableKeys?: boolean;
}

interface ExternalRead {
  readonly transaction: number;
  readonly key: string;
  readonly saw: number;
}

/** The first and the last version of one key that a transaction read or wrote. */
interface Span {
  readonly transaction: number;
  readonly first: number;
  readonly last: number;
}

/** Checks an rw-register history. Ignores the reads of aborted and unknown transactions. */
export function checkRwRegister(
  transactions: readonly Transaction<RegisterOp>[],
  options: TxnCheckOptions & { readonly sources?: VersionSources } = {},
): TxnVerdict {
  checkKnownOptions("check the history", options, ["level", "maxWork", "sources"]);
  checkKnownOptions("check the history", options.sources, ["writesFollowReads", "sequentialKeys", "linearizableKeys"]);
  checkTransactions(transactions, "write");
  return new RwRegisterCheck(transactions, options.sources ?? {}).run(options);
}

class RwRegisterCheck {
  readonly #transactions: readonly Transaction<RegisterOp>[];
  readonly #sources: VersionSources;
  readonly #versions: Versions;
  readonly #direct: DirectAnomalies<RegisterOp>;
  readonly #edges = new EdgeList();
  readonly #reads: ExternalRead[] = [];
  readonly #spans = new Map<string, Span[]>();
  /** For each version: the versions that are known to follow it. */
  readonly #after = new Map<number, Set<number>>();
  #tookEffect: Uint8Array = new Uint8Array();

  constructor(transactions: readonly Transaction<RegisterOp>[], sources: VersionSources) {
    this.#transactions = transactions;
    this.#sources = sources;
    this.#direct = new DirectAnomalies(transactions);
    this.#versions = new Versions(transactions);
  }

  run(options: TxnCheckOptions): TxnVerdict {
    for (const [index, { outcome }] of this.#transactions.entries()) {
      if (outcome === "committed") this.#collectReads(index);
    }
    const seen = this.#reads.map(({ saw }) => saw);
    this.#tookEffect = findTookEffect(this.#transactions, this.#versions, seen);
    for (const read of this.#reads) this.#checkRead(read);
    for (const [index, taken] of this.#tookEffect.entries()) if (taken === 1) this.#collectSpans(index);
    if (this.#sources.sequentialKeys === true) this.#orderBySessions();
    if (this.#sources.linearizableKeys === true) this.#orderByTime();
    this.#dropCyclicOrders();
    this.#findDirtyUpdates();
    this.#direct.findLostUpdates(({ key, value }) => `read ${key} = ${value ?? "nothing"} and then wrote it`);
    this.#connect();
    return buildVerdict(
      {
        transactions: this.#transactions,
        edges: this.#edges,
        isIn: (index) => this.#tookEffect[index] === 1,
        direct: this.#direct,
        why: (edge, reason) => {
          const key = this.#versions.keyOf(reason.after);
          const after = this.#versions.valueOf(reason.after);
          const before = this.#text(reason.before);
          if (edge.kind === WW) return `${key} = ${after} of T${edge.to} follows ${before} of T${edge.from}`;
          if (edge.kind === WR) return `T${edge.to} read ${key} = ${after}, which T${edge.from} wrote`;
          return `T${edge.from} read ${key} = ${before}, which ${after} of T${edge.to} follows`;
        },
      },
      options,
    );
  }

  #text(version: number): string {
    return version === NOTHING ? "nothing" : `${this.#versions.valueOf(version)}`;
  }

  #versionOf(key: string, value: TxnValue | undefined): number {
    return value === undefined ? NOTHING : this.#versions.of(key, value);
  }

  #collectReads(index: number): void {
    const expected = new Map<string, { readonly value: TxnValue | undefined; readonly isOwn: boolean }>();
    for (const operation of this.#transactions[index]?.operations ?? []) {
      const { key, value } = operation;
      const before = expected.get(key);
      if (operation.type === "read") {
        if (before !== undefined && before.value !== value) {
          const why = `T${index} expected ${key} to be ${before.value ?? "nothing"} and read ${value ?? "nothing"}`;
          this.#direct.add("internal", [index], why);
        }
        if (before?.isOwn !== true) this.#reads.push({ transaction: index, key, saw: this.#versionOf(key, value) });
      }
      expected.set(key, { value, isOwn: operation.type === "write" || before?.isOwn === true });
    }
  }

  #isIn(version: number): boolean {
    return this.#tookEffect[this.#versions.writerOf(version)] === 1;
  }

  #checkRead({ transaction, key, saw }: ExternalRead): void {
    if (saw === NOTHING) return;
    const writer = this.#versions.writerOf(saw);
    const value = this.#text(saw);
    if (writer === NO_WRITER) {
      this.#direct.add(
        "garbage-read",
        [transaction],
        `T${transaction} read ${key} = ${value}, which no transaction wrote`,
      );
    } else if (writer === transaction) {
      this.#direct.add("internal", [transaction], `T${transaction} read ${key} = ${value} before it wrote it`);
    } else if (this.#transactions[writer]?.outcome === "aborted") {
      const why = `T${transaction} committed and read ${key} = ${value}, which T${writer} wrote and then aborted`;
      this.#direct.add("G1a", [transaction, writer], why);
    } else if (!this.#versions.isFinal(saw)) {
      const why = `T${transaction} read ${key} = ${value}, which T${writer} itself replaced`;
      this.#direct.add("G1b", [transaction, writer], why);
    }
  }

  /** Collects the order of one transaction's own writes, and of the versions that it read before them. */
  #collectSpans(index: number): void {
    const transaction = this.#transactions[index];
    const current = new Map<string, { readonly first: number; readonly last: number }>();
    for (const operation of transaction?.operations ?? []) {
      if (operation.type === "read" && transaction?.outcome !== "committed") continue;
      const { key } = operation;
      const version = this.#versionOf(key, operation.value);
      const span = current.get(key);
      if (operation.type === "read") {
        if (span === undefined) current.set(key, { first: version, last: version });
        continue;
      }
      const isOwn = span !== undefined && this.#versions.writerOf(span.last) === index;
      if (span !== undefined && (isOwn || this.#sources.writesFollowReads !== false)) this.#order(span.last, version);
      const first = span === undefined || (!isOwn && this.#sources.writesFollowReads === false) ? version : span.first;
      current.set(key, { first, last: version });
    }
    for (const [key, { first, last }] of current) {
      const spans = this.#spans.get(key);
      const span = { transaction: index, first, last };
      if (spans === undefined) this.#spans.set(key, [span]);
      else spans.push(span);
    }
  }

  #order(before: number, after: number): void {
    if (before === NOTHING || after === NOTHING || before === after) return;
    const known = this.#after.get(before);
    if (known === undefined) this.#after.set(before, new Set([after]));
    else known.add(after);
  }

  #orderBySessions(): void {
    for (const spans of this.#spans.values()) {
      const lastOf = new Map<number, number>();
      const byBegin = spans.toSorted((a, b) => this.#begin(a.transaction) - this.#begin(b.transaction));
      for (const { transaction, first, last } of byBegin) {
        const process = this.#transactions[transaction]?.process ?? 0;
        const before = lastOf.get(process);
        if (before !== undefined) this.#orderOrBreak(before, first, transaction);
        if (this.#transactions[transaction]?.outcome === "committed") lastOf.set(process, last);
      }
    }
  }

  #orderByTime(): void {
    for (const spans of this.#spans.values()) {
      const parts = spans.flatMap(({ transaction }) => this.#transactions[transaction] ?? []);
      eachRealTimePair(
        parts,
        () => true,
        (a, b) => {
          const [before, after] = [spans[a], spans[b]];
          if (before !== undefined && after !== undefined) {
            this.#orderOrBreak(before.last, after.first, after.transaction);
          }
        },
      );
    }
  }

  /** Like `#order`, but a missing value after a value is itself a cycle. */
  #orderOrBreak(before: number, after: number, transaction: number): void {
    if (before === NOTHING || after !== NOTHING) {
      this.#order(before, after);
      return;
    }
    const writer = this.#versions.writerOf(before);
    const why = `T${transaction} found nothing in ${this.#versions.keyOf(before)}, after ${this.#text(before)} had been there`;
    this.#direct.add("cyclic-versions", [writer, transaction], why);
  }

  #begin(transaction: number): number {
    return this.#transactions[transaction]?.begin ?? 0;
  }

  /** A cyclic order is reported, and its key is then left without any order. */
  #dropCyclicOrders(): void {
    const list = new EdgeList();
    for (const [before, all] of this.#after) for (const after of all) list.add(before, after, WW);
    const dropped = new Set<string>();
    for (const component of strongComponents(list.graph(this.#versions.count), WW)) {
      const key = this.#versions.keyOf(component[0] ?? 0);
      if (dropped.has(key)) continue;
      dropped.add(key);
      const members = new Set(component);
      const steps = component.flatMap((before) =>
        [...(this.#after.get(before) ?? [])].filter((after) => members.has(after)).map((after) => [before, after]),
      );
      const why = `of ${key}: ${steps
        .slice(0, 8)
        .map(([a, b]) => `${this.#text(a ?? NOTHING)} before ${this.#text(b ?? NOTHING)}`)
        .join(", ")}`;
      const writers = component.slice(0, 8).map((version) => this.#versions.writerOf(version));
      this.#direct.add("cyclic-versions", writers, why);
    }
    if (dropped.size === 0) return;
    for (const before of [...this.#after.keys()]) {
      if (dropped.has(this.#versions.keyOf(before))) this.#after.delete(before);
    }
  }

  #findDirtyUpdates(): void {
    for (const [before, all] of this.#after) {
      const dirty = this.#versions.writerOf(before);
      if (this.#transactions[dirty]?.outcome !== "aborted") continue;
      for (const after of all) {
        if (!this.#isIn(after)) continue;
        const clean = this.#versions.writerOf(after);
        const key = this.#versions.keyOf(after);
        const why = `T${clean} wrote ${key} = ${this.#text(after)} over ${this.#text(before)} of T${dirty}, which aborted`;
        this.#direct.add("dirty-update", [dirty, clean], why);
      }
    }
  }

  #connect(): void {
    const versions = this.#versions;
    const follows = new Set<number>();
    for (const [before, all] of this.#after) {
      if (!this.#isIn(before)) continue;
      for (const after of all) {
        follows.add(after);
        if (this.#isIn(after)) this.#edges.add(versions.writerOf(before), versions.writerOf(after), WW, before, after);
      }
    }
    const first = new Map<string, number[]>();
    for (let id = 0; id < versions.count; id++) {
      if (follows.has(id)) continue; // a transaction that saw no value missed this version through the ones before it
      addToList(first, versions.keyOf(id), id);
    }
    for (const { transaction, key, saw } of this.#reads) {
      if (saw !== NOTHING && this.#isIn(saw)) this.#edges.add(versions.writerOf(saw), transaction, WR, saw, saw);
      for (const next of (saw === NOTHING ? first.get(key) : this.#after.get(saw)) ?? []) {
        if (this.#isIn(next)) this.#edges.add(transaction, versions.writerOf(next), RW, saw, next);
      }
    }
  }
}
