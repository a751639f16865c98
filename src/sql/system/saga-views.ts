/**
 * The views `althing.runs`, `althing.steps` and `althing.saga_grants`.
 *
 * saga-views/one-snapshot. They read the journal at the statement's snapshot, so a join sees a row together with the
 *     run that its transaction has started.
 */

import { columnsOf } from "../catalog/system-relations.ts";
import type { RunViews, ViewRow } from "../contract/sql-sagas.ts";
import { warn } from "../execution/notices.ts";
import { sagaClientOf, sagasOf, throwAsSqlError } from "../execution/saga-writes.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { microsOfTimestamp } from "../execution/wall-micros.ts";
import type { Execution, StreamedTable, VirtualKey } from "../query/query-plan.ts";
import { hasState } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { typeOfColumn } from "./system-table.ts";

/** The last time with 15 digits. */
const TIME_MS_MAX = 10 ** 15;

/** A join looks up many runs, which share what `RunViews` has read about namespaces and workers. */
const statements = new WeakMap<Execution, RunViews>();

async function viewsOf(execution: SessionExecution): Promise<RunViews> {
  const { owner, reads } = execution;
  const sagas = await sagasOf(owner);
  // saga-views/one-snapshot
  return statements.getOrInsertComputed(execution, () =>
    sagas.views(sagaClientOf(owner), reads, (it) => warn(owner, "01000", it)),
  );
}

class SagaView implements StreamedTable {
  readonly oid = 0;
  readonly schema = "althing";
  readonly name: keyof RunViews;
  readonly columns: StreamedTable["columns"];
  /** The namespace, and the id of the run. */
  readonly keyColumns: readonly number[] = [0, 1];

  constructor(name: keyof RunViews, columns: string) {
    this.name = name;
    this.columns = columnsOf({ columns }).map((it) => ({
      name: it.name,
      type: typeOfColumn(it.type),
      isHidden: false,
    }));
  }

  async *scan(
    execution: Execution,
    keys: readonly VirtualKey[],
    positions: readonly number[],
  ): AsyncGenerator<readonly SqlRow[]> {
    if (keys.some(({ value }) => typeof value !== "string")) return;
    const [namespace, run] = this.keyColumns.map((key) => {
      const value = keys.find(({ column }) => column === key)?.value;
      return typeof value === "string" ? value : undefined;
    });
    const read = positions.flatMap((position) => this.columns[position] ?? []);
    const request = { namespace, run, columns: new Set(read.map(({ name }) => name)) };
    try {
      const views = await viewsOf(execution as SessionExecution); // the session creates every execution
      for await (const page of views[this.name](request))
        yield page.map((row) => read.map(({ name, type }) => valueOf(row[name], type, execution.environment)));
    } catch (error) {
      throwAsSqlError(error);
    }
  }
}

/** The journal is input. A value that its column cannot hold is null, so that one run does not fail the query. */
function valueOf(value: ViewRow[string], type: SqlType, environment: SqlEnvironment): SqlValue {
  if (typeof value === "number") {
    if (type.name === "text") return null;
    if (type.name !== "timestamptz") return value === (value | 0) ? value : null;
    return value >= 0 && value < TIME_MS_MAX ? microsOfTimestamp(Math.round(value * 1_000)) : null;
  }
  if (typeof value !== "string" || type.name === "timestamptz") return null;
  if (type.name === "text") return value.replaceAll("\0", "\ufffd").toWellFormed();
  // JSON.stringify escapes only NUL and lone surrogates in this way, and `jsonb` holds neither.
  const json = value.replace(/\\(?:u(?:0000|d[89a-f]..)|\\)/g, (found) => (found === "\\\\" ? found : "\ufffd"));
  try {
    return type.parse(json, -1, environment);
  } catch (error) {
    if (hasState(error, "22P02", "22P05", "22003", "54001")) return null;
    throw error;
  }
}

/** Like the ACLs of tables, these grants are visible to every role. */
const grantsView: StreamedTable = {
  oid: 0,
  schema: "althing",
  name: "saga_grants",
  columns: ["grantee", "saga"].map((name) => ({ name, type: typeOfColumn("text"), isHidden: false })),
  keyColumns: [],
  async *scan(execution, _, positions) {
    const { roles, database } = (execution as SessionExecution).owner; // the session creates every execution
    const rows = roles.catalog
      .list()
      .flatMap(({ name, sagaGrants = [] }) =>
        sagaGrants.flatMap((it) => (it.database === database.oid ? [[name, it.saga]] : [])),
      );
    yield rows.map((row) => positions.map((position) => row[position] ?? null));
  },
};

const views: readonly StreamedTable[] = [
  grantsView,
  new SagaView(
    "runs",
    `namespace text, id text, saga text, version int4, status text, note text, attributes jsonb, input jsonb,
     result jsonb, error jsonb, queue text, key text, priority int4, created_at timestamptz, start_at timestamptz,
     started_by text`,
  ),
  new SagaView(
    "steps",
    `namespace text, run text, position int4, path text, type text, state text, failures int4, reason text,
     compensation text, started_at timestamptz, ended_at timestamptz, due_at timestamptz`,
  ),
];

export const sagaView = (name: string): StreamedTable | undefined => views.find((view) => view.name === name);
