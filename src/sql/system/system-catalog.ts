/**
 * `pg_catalog` and `information_schema`: finds their relations and functions for the binder, and their rows for a scan.
 * Nothing is built before a statement needs it.
 *
 * system/verified-version. A statement reads system rows and calls system functions only after it has verified that
 *     its catalog version is the one at its snapshot. Otherwise it would miss a table that another node has just
 *     created, because it may read no stored row that reveals the newer version.
 */

import type { Catalog } from "../catalog/catalog.ts";
import { CatalogVersion } from "../catalog/catalog-version.ts";
import { findSystemRelation, type SystemRelation, systemRelation } from "../catalog/system-relations.ts";
import { althingFunctions } from "../execution/althing-functions.ts";
import type { SessionExecution, SystemServices } from "../execution/session-context.ts";
import { sessionFunctions } from "../execution/session-functions.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { ALTHING_SCHEMA } from "../query/bind/althing-calls.ts";
import { stepsSpent, workSince } from "../query/bound/planning-steps.ts";
import type { SessionFunction, VirtualTable } from "../query/query-plan.ts";
import { functionPart } from "./function-rows.ts";
import { IndexedRows, joined, VersionRows } from "./row-cache.ts";
import { sagaView } from "./saga-views.ts";
import type { SystemCall, SystemFunction, SystemPart, SystemRow } from "./system-part.ts";
import { parts as featureParts } from "./system-parts.ts";
import { SystemTable, typeOfColumn } from "./system-table.ts";

const parts: readonly SystemPart[] = [
  ...featureParts,
  functionPart(() => [...systemCatalog.functions.values()].flat()),
];

let builtinRows: VersionRows | undefined;
/** system/rows-of-version */
const versions = new WeakMap<Catalog, VersionRows>();

function rowsOf(catalog: Catalog): VersionRows {
  let rows = versions.get(catalog);
  if (rows !== undefined) return rows;
  builtinRows ??= new VersionRows(parts, new CatalogVersion(0, new Map()));
  rows = new VersionRows(parts, catalog, builtinRows);
  versions.set(catalog, rows);
  return rows;
}

const liveIndexes = new WeakMap<Iterable<SystemRow>, IndexedRows>();

class StatementRows implements SystemCall {
  readonly execution: SessionExecution;
  readonly catalog: Catalog;
  readonly #rows: VersionRows;
  readonly #segments = new Map<string, MaybePromise<readonly IndexedRows[]>>();

  constructor(execution: SessionExecution) {
    this.execution = execution;
    this.catalog = execution.catalog;
    this.#rows = rowsOf(execution.catalog);
  }

  readonly where: SystemCall["where"] = (relation, column, value) => this.#rows.where(relation, column, value);
  readonly first: SystemCall["first"] = (relation, column, value) => this.#rows.first(relation, column, value);

  all(relation: string): MaybePromise<readonly SystemRow[]> {
    return andThen(this.segments(relation), (segments) => joined(segments.map(({ rows }) => rows)));
  }

  lookUp(relation: string, column: string, value: number): MaybePromise<readonly SystemRow[]> {
    return andThen(this.segments(relation), (segments) =>
      segments.flatMap((it) => it.where(column, value, null) ?? []),
    );
  }

  segments(relation: string): MaybePromise<readonly IndexedRows[]> {
    let segments = this.#segments.get(relation);
    if (segments !== undefined) return segments;
    const cached = this.#rows.segments(relation);
    segments = parts.some(({ liveRows }) => liveRows?.[relation] !== undefined)
      ? this.#withLive(relation, cached)
      : cached;
    this.#segments.set(relation, segments);
    return segments;
  }

  async #withLive(relation: string, cached: readonly IndexedRows[]): Promise<readonly IndexedRows[]> {
    const segments = [...cached];
    for (const { liveRows } of parts) {
      const rows = await liveRows?.[relation]?.(this);
      if (rows === undefined) continue;
      segments.push(liveIndexes.getOrInsertComputed(rows, () => new IndexedRows([...rows])));
    }
    this.#segments.set(relation, segments);
    return segments;
  }
}

const statements = new WeakMap<SessionExecution, StatementRows>();

export function callOf(execution: SessionExecution): StatementRows {
  return statements.getOrInsertComputed(execution, () => new StatementRows(execution));
}

/** system/verified-version */
const verified = (execution: SessionExecution): MaybePromise<StatementRows> =>
  andThen(execution.checked.check(), () => callOf(execution));

const tables = new WeakMap<SystemRelation, SystemTable>();

function tableOf(relation: SystemRelation): SystemTable {
  let table = tables.get(relation);
  if (table !== undefined) return table;
  const key = relation.schema === "information_schema" ? `information_schema.${relation.name}` : relation.name;
  const filters = parts.flatMap((part) => part.filters?.[key] ?? []);
  table = new SystemTable(relation, {
    segments: (execution) => andThen(verified(execution), (rows) => rows.segments(key)),
    isVisible:
      filters.length === 0 ? undefined : (row, execution) => filters.every((test) => test(row, callOf(execution))),
  });
  tables.set(relation, table);
  return table;
}

const KEYWORDS: SystemRelation = {
  oid: 0,
  kind: "view",
  schema: "pg_catalog",
  name: "pg_get_keywords",
  columns: "word text, catcode char, barelabel bool, catdesc text, baredesc text",
};

/** The set-returning functions without arguments that PostgreSQL's views are defined by, and these views. */
const FUNCTION_VIEWS: ReadonlyMap<string, string> = new Map([
  ["pg_show_all_settings()", "pg_settings"],
  ["pg_timezone_names()", "pg_timezone_names"],
  ["pg_timezone_abbrevs()", "pg_timezone_abbrevs"],
  ["pg_lock_status()", "pg_locks"],
  ["pg_prepared_statement()", "pg_prepared_statements"],
  ["pg_cursor()", "pg_cursors"],
]);

export const tableFunctionNames: readonly string[] = [
  KEYWORDS.name,
  ...[...FUNCTION_VIEWS.keys()].map((call) => call.replace("()", "")),
];

function findTable(catalog: Catalog, name: string, schemas: readonly string[]): VirtualTable | undefined {
  // The name is qualified: a search path has at least `pg_catalog`.
  if (schemas.length === 1 && schemas[0] === ALTHING_SCHEMA && catalog.relation(name, schemas) === undefined) {
    const view = sagaView(name);
    if (view !== undefined) return view;
  }
  if (name.endsWith("()") && schemas.includes("pg_catalog")) {
    const relation =
      name === "pg_get_keywords()" ? KEYWORDS : systemRelation("pg_catalog", FUNCTION_VIEWS.get(name) ?? "");
    if (relation !== undefined) return tableOf(relation);
  }
  const isTaken = (schema: string): boolean => catalog.relation(name, [schema]) !== undefined;
  const builtin = findSystemRelation(name, schemas, isTaken);
  if (builtin !== undefined) return tableOf(builtin);
  if (catalog.relation(name, schemas) !== undefined) return undefined;
  const added = parts.flatMap(({ relations }) => [...(relations?.(catalog) ?? [])]);
  const found = added.find((relation) => relation.name === name && schemas.includes(relation.schema));
  return found && tableOf(found);
}

function sessionFunctionOf(definition: SystemFunction): SessionFunction {
  const [, name = "", list = "", result = ""] = /^(\w+)\((.*)\) (.+)$/.exec(definition.signature) ?? [];
  return {
    name,
    argumentTypes: list === "" ? [] : list.split(", ").map(typeOfColumn),
    resultType: typeOfColumn(result),
    extension: definition.extension,
    isStrict: definition.isStrict ?? true,
    isNewer: definition.isNewer,
    hasSideEffects: definition.hasSideEffects ?? false,
    fields: definition.columns?.split(", ").map((column) => {
      const [field = "", type = ""] = column.split(" ");
      return { name: field, type: typeOfColumn(type), typmod: -1 };
    }),
    evaluate: (execution, ...args) =>
      // The cast is safe: the session creates every execution.
      andThen(verified(execution as SessionExecution), (call) => {
        const since = stepsSpent();
        const result = definition.evaluate(call, ...args);
        const work = workSince(since); // printing a definition binds it
        return andThen(result, (value) => {
          const { budget } = execution.environment;
          budget.spend(work);
          return andThen(budget.isDue ? execution.pause?.() : undefined, () => value ?? null);
        });
      }),
  };
}

let functions: SystemServices["functions"] | undefined;

export const systemCatalog: SystemServices = {
  findTable,
  get functions() {
    functions ??= Map.groupBy(
      [
        ...[...sessionFunctions.values()].flat(),
        ...althingFunctions,
        ...parts.flatMap((part) => part.functions ?? []).map(sessionFunctionOf),
      ],
      ({ name }) => name,
    );
    return functions;
  },
};
