/** Executes materialized and recursive CTEs. */
import { stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { Cte, Variable, WithChange } from "../bound/bound-tree.ts";
import { measureChange } from "./change-operator.ts";
import type { Execution } from "../query-plan.ts";
import { KeySet } from "./key-set.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  emptyCursor,
  fromGenerator,
  fromRows,
  havePointForms,
  type Operator,
  type OperatorInfo,
  open,
  type PointRows,
  spendAtOnce,
} from "./operator.ts";
import { RowFormat, rowFormat } from "./row-file.ts";
import { keyEncoder } from "./row-map.ts";
import { pick } from "./row-sets.ts";
import { RowStore } from "./row-store.ts";
import { type Runtime, runtimeOf } from "./runtime.ts";

/** The rows of one CTE in one execution. They are computed lazily, only as far as they are read. */
class SharedRows {
  readonly rows: RowStore;
  #source: AsyncGenerator<Batch, void> | undefined;
  #next: Promise<boolean> | undefined;

  constructor(rows: RowStore, source: AsyncGenerator<Batch, void> | undefined) {
    this.rows = rows;
    this.#source = source;
  }

  /** Whether there are more rows than before. After an error every reader that gets this far fails with it. */
  fetchMore(): Promise<boolean> {
    this.#next ??= this.#read().then((hasMore) => {
      this.#next = undefined;
      return hasMore;
    });
    return this.#next;
  }

  async #read(): Promise<boolean> {
    if (this.#source === undefined) return false;
    const { done, value } = await this.#source.next();
    if (done === true) {
      this.#source = undefined;
      return false;
    }
    await this.rows.add(value);
    return true;
  }

  async close(): Promise<void> {
    await this.#source?.return();
    this.#source = undefined;
    await this.rows.close();
  }
}

export interface SharedQuery {
  readonly cte: Cte;
  readonly operator: Operator;
  /**
   * The rows are kept until the execution ends, because reopening the query cannot change them. They may be only partly
   * computed, so every CTE that the query reads must stay open as long as the query has readers.
   */
  readonly isKept: (() => boolean) | undefined;
}

/** The owner of a runtime's kept rows. They are found by CTE, because a subquery may be planned several times. */
const keptRows = {};

/** Data-modifying CTEs and RETURNING have their own plans and runtimes. They find the statement's CTE rows here. */
const statementRows = new WeakMap<Execution, Map<Cte, SharedRows>>();

export interface SharedChange extends WithChange {
  /** Its line in EXPLAIN. */
  readonly operator: Operator;
}

/** Wraps a query in its CTEs. It may be reopened with other outer values, so the CTEs restart unless they are kept. */
export function withShared(
  input: Operator,
  queries: readonly SharedQuery[],
  { changes, isStatementLevel }: { readonly changes: readonly SharedChange[]; readonly isStatementLevel: boolean },
  info: OperatorInfo,
): Operator {
  const isSimple = changes.length === 0;
  const publish = (runtime: Runtime, cte: Cte, rows: SharedRows): SharedRows => {
    runtime.forget(cte);
    const { execution } = runtime;
    if (isStatementLevel)
      statementRows.set(execution, (statementRows.get(execution) ?? new Map<Cte, SharedRows>()).set(cte, rows));
    return runtime.stateOf(cte, () => rows);
  };
  const begin = (runtime: Runtime): (() => Promise<void>) => {
    const shared: SharedRows[] = [];
    for (const { cte, operator, isKept } of queries) {
      const keeps = runtime.hasEnd && isKept?.() === true;
      const kept = keeps ? runtime.stateOf(keptRows, () => new Map<Cte, SharedRows>()) : undefined;
      let rows = kept?.get(cte);
      if (rows === undefined) {
        runtime.invalidate(cte);
        const store = new RowStore(runtime, () => rowFormat(operator, runtime));
        rows = runtime.register(new SharedRows(store, batchesOf(operator, runtime)));
        if (kept === undefined) shared.push(rows);
        else kept.set(cte, rows);
      }
      publish(runtime, cte, rows);
    }
    return async () => {
      for (const rows of shared) await runtime.close(rows);
    };
  };
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const end = begin(runtime);
    const changed: SharedRows[] = [];
    try {
      // every data-modifying CTE runs to completion, however much of it the query reads
      for (const { cte, plan, operator } of changes) {
        const types = (plan.columns ?? []).map(({ type }) => type);
        const store = new RowStore(runtime, () => new RowFormat(types, runtime.environment.types));
        const rows = new SharedRows(store, undefined);
        changed.push(rows);
        await measureChange(operator, runtime.execution, () =>
          plan.run(runtime.execution, (batch) => store.add(batch)),
        );
        publish(runtime, cte, rows);
      }
      yield* batchesOf(input, runtime);
    } finally {
      await end();
      for (const rows of changed) await rows.close();
    }
  }
  return {
    variables: input.variables,
    info,
    point: pointWithShared(input, queries, changes),
    open: (runtime) => {
      if (!isSimple) return fromGenerator(run(runtime));
      const end = begin(runtime);
      const cursor = open(input, runtime);
      return {
        next: () => cursor.next(),
        close: async () => {
          await cursor.close();
          await end();
        },
      };
    },
  };
}

/** The CTEs of one runtime in a point program. */
type PointCtes = Map<Cte, PointCte>;

interface PointCte {
  readonly rows: SqlRow[];
  /** The query, until its first reader runs it. That reader decides how many rows are computed, and so locked. */
  unread: ((take: (row: SqlRow) => boolean) => void) | undefined;
  isWhole: boolean;
}

const pointCtes = {};
const pointCtesOf = (runtime: Runtime): PointCtes => runtime.stateOf<PointCtes>(pointCtes, () => new Map());

function pointWithShared(
  { point }: Operator,
  queries: readonly SharedQuery[],
  changes: readonly SharedChange[],
): PointRows | undefined {
  const hasPrograms = changes.every(({ plan }) => plan.point !== undefined);
  if (point === undefined || !hasPrograms || !havePointForms(queries.map(({ operator }) => operator))) return undefined;
  return (runtime, take) => {
    const ctes = pointCtesOf(runtime);
    for (const { cte, operator, isKept } of queries) {
      if (ctes.has(cte) && isKept?.() === true) continue;
      runtime.invalidate(cte);
      const source = operator.point ?? stopProgram;
      ctes.set(cte, { rows: [], unread: (next) => source(runtime, next), isWhole: false });
    }
    for (const { cte, plan } of changes) {
      // Its plan has its own slots, so it needs its own runtime.
      const [execution, rows]: [Execution, SqlRow[]] = [{ ...runtime.execution }, []];
      runtimeOf(execution).stateOf(pointCtes, () => ctes);
      (plan.point ?? stopProgram)(execution, rows);
      ctes.set(cte, { rows, unread: undefined, isWhole: true });
    }
    point(runtime, take);
  };
}

export function sharedScan(cte: Cte, variables: readonly Variable[], info: OperatorInfo): Operator {
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const shared = runtime.stateOf(cte, (): SharedRows => {
      const rows = statementRows.get(runtime.execution)?.get(cte);
      if (rows !== undefined) return rows;
      throw new TypeError(`no operator evaluates the WITH query ${cte.name}`);
    });
    for (let at = 0; ;) {
      if (at >= shared.rows.count && !(await shared.fetchMore()) && at >= shared.rows.count) return;
      const batch = await shared.rows.from(at);
      at += batch.length;
      const pause = runtime.spend(batch.length);
      if (pause !== undefined) await pause;
      yield batch;
    }
  }
  const point: PointRows = (runtime, take) => {
    const shared = pointCtesOf(runtime).get(cte) ?? stopProgram();
    const { rows, unread } = shared;
    if (unread === undefined) {
      spendAtOnce(runtime, rows.length);
      for (const row of rows) if (!take(row)) return;
      if (!shared.isWhole) stopProgram(); // a point form cannot be resumed
      return;
    }
    let wantsMore = true;
    shared.unread = undefined;
    unread((row) => {
      rows.push(row);
      return (wantsMore = take(row));
    });
    shared.isWhole = wantsMore;
  };
  return { variables, info, point, open: (runtime) => fromGenerator(run(runtime)) };
}

/** Scans the rows of the previous iteration. */
export function workScan(cte: Cte, variables: readonly Variable[], info: OperatorInfo): Operator {
  return {
    variables,
    info,
    open: (runtime) => {
      const { rows } = runtime.stateOf<WorkTable>(cte, () => ({}));
      if (rows === undefined) return emptyCursor;
      const buffered = rows.count <= batchRows ? rows.inMemory : undefined;
      return buffered === undefined ? fromGenerator(rows.batches()) : fromRows(buffered);
    },
  };
}

interface WorkTable {
  rows?: RowStore;
}

export interface RecursiveSpec {
  readonly cte: Cte;
  readonly isAll: boolean;
  readonly start: Operator;
  readonly step: Operator;
  readonly startAt: readonly number[];
  readonly stepAt: readonly number[];
  readonly variables: readonly Variable[];
  readonly info: OperatorInfo;
}

/** Runs `step` over the rows of the previous iteration, until an iteration finds no new rows. */
export function recursiveUnion(spec: RecursiveSpec): Operator {
  const { cte, isAll, start, step, variables, info } = spec;
  const keyOf = keyEncoder(variables.map(({ type }) => type));
  const fromStart = pick(spec.startAt, start.variables.length);
  const fromStep = pick(spec.stepAt, step.variables.length);
  async function unseen(batch: Batch, seen: KeySet, runtime: Runtime): Promise<Batch> {
    const rows: SqlRow[] = [];
    for (const row of batch) {
      if (runtime.budget.isDue) await runtime.spend(0);
      runtime.chargeKey(row);
      const key = keyOf(row);
      const isSeen = seen.has(key);
      if (isSeen instanceof Promise ? await isSeen : isSeen) continue;
      rows.push(row);
      const added = seen.add(key);
      if (added !== undefined) await added;
    }
    return rows;
  }
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const seen = isAll ? undefined : new KeySet(runtime);
    const format = (): RowFormat => rowFormat(spec, runtime);
    let previous: RowStore | undefined;
    let current = new RowStore(runtime, format);
    try {
      for (let isStart = true; isStart || current.count > 0; isStart = false) {
        await previous?.close();
        [previous, current] = [current, new RowStore(runtime, format)];
        runtime.stateOf<WorkTable>(cte, () => ({})).rows = previous;
        runtime.invalidate(cte);
        for await (const batch of batchesOf(isStart ? start : step, runtime)) {
          const pause = runtime.spend(batch.length);
          if (pause !== undefined) await pause;
          const mapped = batch.map(isStart ? fromStart : fromStep);
          const rows = seen === undefined ? mapped : await unseen(mapped, seen, runtime);
          await current.add(rows);
          yield rows;
          // A copy of the query has the same work table, and may have run meanwhile.
          runtime.stateOf<WorkTable>(cte, () => ({})).rows = previous;
        }
      }
    } finally {
      for (const store of [seen, previous, current]) await store?.close();
      runtime.forget(cte);
    }
  }
  return { variables, info, open: (runtime) => fromGenerator(run(runtime)) };
}
