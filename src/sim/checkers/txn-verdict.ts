/**
 * Builds a readable verdict from the edges and the direct findings: the names of the anomalies, the levels that remain
 * possible, and for each anomaly a short example with the reason for every step.
 */
import { checkChoice } from "../../base/known-options.ts";
import { addToList } from "../../base/maps.ts";
import {
  type AnomalyName,
  anomalyNames,
  anomalyText,
  forbids,
  type Level,
  levels,
  strongestPossibleLevel,
} from "./anomalies.ts";
import { type Cycle, type CycleEdge, findCycles } from "./cycles.ts";
import { type EdgeList, PROCESS, REALTIME, RW, WR, WW } from "./dependency-graph.ts";
import { eachRealTimePair, eachSessionPair } from "./time-order.ts";
import { type AppendOp, type RegisterOp, type Transaction, type TxnValue, transactionText } from "./transaction.ts";

export interface AnomalyExample {
  /** Indexes of transactions in the history, in the order of the explanation. */
  readonly transactions: readonly number[];
  /** Empty if the anomaly is not a cycle. */
  readonly cycle: Cycle;
  /** The human-readable explanation. */
  readonly text: string;
}

export interface Anomaly {
  readonly name: AnomalyName;
  /** The first few examples. Each is the shortest one of its kind nearby. */
  readonly examples: readonly AnomalyExample[];
}

export type TxnVerdict =
  | {
      /** No anomaly that `level` forbids was found; `anomalies` are those that it allows. */
      readonly type: "ok";
      readonly level: Level;
      readonly anomalies: readonly Anomaly[];
      readonly transactions: number;
    }
  | {
      readonly type: "violation";
      readonly level: Level;
      readonly anomalies: readonly Anomaly[];
      /** The strongest level that the findings do not rule out; undefined: they rule out all. */
      readonly strongestPossible: Level | undefined;
      readonly transactions: number;
    }
  | {
      /** The search was interrupted before it had found anything that `level` forbids. */
      readonly type: "unknown";
      readonly level: Level;
      readonly anomalies: readonly Anomaly[];
      readonly unsearched: readonly AnomalyName[];
      readonly transactions: number;
    };

export interface TxnCheckOptions {
  /** The level that the store promises. Only anomalies that it forbids are searched. Default strict-serializable. */
  readonly level?: Level;
  /** The maximum number of edges to visit for one kind of cycle. Default 30 million, a few seconds. */
  readonly maxWork?: number;
}

const WORK_MAX = 30_000_000;
const EXAMPLES_MAX = 3;

/** Collects findings that are not cycles. */
export class DirectAnomalies<Op extends AppendOp | RegisterOp> {
  readonly #examples = new Map<AnomalyName, AnomalyExample[]>();
  readonly #transactions: readonly Transaction<Op>[];

  constructor(transactions: readonly Transaction<Op>[]) {
    this.#transactions = transactions;
  }

  /** `why` refers to transactions as T and their index. Only the first few findings of each name are kept. */
  add(name: AnomalyName, transactions: readonly number[], why: string): void {
    const examples = this.#examples.getOrInsertComputed(name, () => []);
    if (examples.length >= EXAMPLES_MAX) return;
    const known = [...new Set(transactions)].filter((index) => index in this.#transactions);
    const text = [...known.map((index) => line(this.#transactions, index)), `  ${why}`].join("\n");
    examples.push({ transactions: known, cycle: [], text });
  }

  /** Finds pairs that read the same version of a key and then wrote the key. `describe` says what both did. */
  findLostUpdates(describe: (read: Extract<Op, { type: "read" }>) => string): void {
    const updaterOf = new Map<string, number>();
    for (const [index, { outcome, operations }] of this.#transactions.entries()) {
      if (outcome !== "committed") continue;
      for (const [key, [first, ...later]] of Map.groupBy(operations, (operation) => operation.key)) {
        if (first?.type !== "read" || later.every(({ type }) => type === "read")) continue;
        const read = first as Extract<Op, { type: "read" }>; // narrowing does not apply to a type parameter
        const version = JSON.stringify([key, lastValueOf(read) ?? null]);
        const other = updaterOf.get(version);
        updaterOf.set(version, index);
        if (other !== undefined)
          this.add("lost-update", [other, index], `T${other} and T${index} both ${describe(read)}`);
      }
    }
  }

  get found(): ReadonlyMap<AnomalyName, readonly AnomalyExample[]> {
    return this.#examples;
  }
}

const lastValueOf = (read: AppendOp | RegisterOp): TxnValue | undefined =>
  "list" in read ? read.list.at(-1) : read.value;

export interface VerdictInput {
  readonly transactions: readonly Transaction<AppendOp | RegisterOp>[];
  /** The ww, wr and rw edges. This module adds session and real-time edges. */
  readonly edges: EdgeList;
  /** Returns true for transactions that certainly took effect. */
  readonly isIn: (index: number) => boolean;
  readonly direct: Pick<DirectAnomalies<never>, "found">;
  /** Explains in words why a ww, wr or rw edge holds. */
  readonly why: (edge: CycleEdge, reason: { readonly before: number; readonly after: number }) => string;
}

export function buildVerdict(input: VerdictInput, options: TxnCheckOptions): TxnVerdict {
  const { transactions, edges, isIn, direct } = input;
  checkChoice("check the history", "level", options.level, levels);
  const level = options.level ?? "strict-serializable";
  if (level === "strict-serializable") {
    eachSessionPair(transactions, isIn, (before, after) => edges.add(before, after, PROCESS));
    eachRealTimePair(transactions, isIn, (before, after) => edges.add(before, after, REALTIME));
  }
  const { found, unsearched } = findCycles(edges.graph(transactions.length), {
    includes: (name) => forbids(level, name),
    maxWork: options.maxWork ?? WORK_MAX,
    examplesMax: EXAMPLES_MAX,
  });
  const examples = new Map<AnomalyName, AnomalyExample[]>();
  for (const [name, some] of direct.found) examples.set(name, [...some]);
  for (const { name, cycle } of found) {
    addToList(examples, name, { transactions: cycle.map((edge) => edge.from), cycle, text: cycleText(input, cycle) });
  }
  const anomalies = anomalyNames.flatMap((name): readonly Anomaly[] => {
    const some = examples.get(name);
    return some === undefined ? [] : [{ name, examples: some }];
  });
  const base = { level, anomalies, transactions: transactions.length };
  if (anomalies.some(({ name }) => forbids(level, name))) {
    return { ...base, type: "violation", strongestPossible: strongestPossibleLevel(anomalies.map(({ name }) => name)) };
  }
  return unsearched.length > 0 ? { ...base, type: "unknown", unsearched } : { ...base, type: "ok" };
}

function line(transactions: readonly Transaction<AppendOp | RegisterOp>[], index: number): string {
  const transaction = transactions[index];
  return `  T${index}  ${transaction === undefined ? "?" : transactionText(transaction)}`;
}

function cycleText({ transactions, edges, why }: VerdictInput, cycle: Cycle): string {
  const path = [...cycle.map((edge) => edge.from), cycle[0]?.from].map((index) => `T${index}`).join(" → ");
  const lines = [...new Set(cycle.map((edge) => edge.from))].map((index) => line(transactions, index));
  const reasons = cycle.map((edge) => {
    const arrow = `  T${edge.from} → T${edge.to}  (${kindNames[edge.kind]})`;
    if (edge.kind === PROCESS) return `${arrow}  the same client began T${edge.to} after T${edge.from} had ended`;
    if (edge.kind === REALTIME) {
      const [end, begin] = [transactions[edge.from]?.end, transactions[edge.to]?.begin];
      return `${arrow}  T${edge.from} had ended (${end}) before T${edge.to} began (${begin})`;
    }
    const reason = edges.reason(edge.from, edge.to, edge.kind);
    return `${arrow}  ${reason === undefined ? "" : why(edge, reason)}`;
  });
  return [`  ${path}`, ...lines, ...reasons].join("\n");
}

const kindNames = {
  [WW]: "ww, overwrites",
  [WR]: "wr, was seen",
  [RW]: "rw, anti-dependency",
  [PROCESS]: "session",
  [REALTIME]: "real time",
} as const;

/** The verdict as text: the strongest level that remains, and one paragraph per anomaly, most severe first. */
export function verdictText(verdict: TxnVerdict): string {
  const { level, transactions, anomalies } = verdict;
  const parts = anomalies.map(({ name, examples }) => {
    const first = examples[0];
    return `${name}: ${anomalyText(name)}\n${first?.text ?? ""}`;
  });
  switch (verdict.type) {
    case "ok":
      return [`${transactions} transactions keep ${level}`, ...parts].join("\n\n");
    case "violation":
      return [`Not ${level}; at most ${verdict.strongestPossible ?? "nothing"} is left`, ...parts].join("\n\n");
    case "unknown":
      return [`Undecided: the search was not finished for ${verdict.unsearched.join(", ")}`, ...parts].join("\n\n");
  }
}
