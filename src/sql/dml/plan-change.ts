/** Plans of INSERT, UPDATE, DELETE and MERGE, for a statement of its own and for one in WITH. */

import type { DeleteStmt, InsertStmt, Node, UpdateStmt } from "@pgsql/types";
import { assert } from "../../base/assert.ts";
import { childrenOf } from "../catalog/inheritance.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import type { Table } from "../catalog/relation.ts";
import { andThen } from "../maybe-promise.ts";
import { checkNames } from "../query/bind/qualified-names.ts";
import { withinChargedSteps } from "../query/bound/planning-steps.ts";
import { ChangeBinding } from "../query/change-rows.ts";
import { parameterTypesOf } from "../query/plan-query.ts";
import type { ChangePlan, ChangePlanner, PlanContext, PointProgram, QueryPlan } from "../query/query-plan.ts";
import { stopProgram } from "../storage/point-reads.ts";
import { as } from "../syntax/node-tag.ts";
import type { MoreRows, ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlType } from "../values/sql-type.ts";
import { AffectedRows } from "./affected-rows.ts";
import { changing } from "./change-execution.ts";
import { ChangedRows } from "./changed-rows.ts";
import { planDelete } from "./plan-delete.ts";
import { planInsert } from "./plan-insert.ts";
import { planMerge } from "./plan-merge.ts";
import { planUpdate } from "./plan-update.ts";
import type { PlannedChange } from "./planned-change.ts";

export interface StatementChange extends PlannedChange {
  readonly verb: "INSERT 0" | "UPDATE" | "DELETE" | "MERGE";
  readonly parameterTypes: readonly SqlType[];
  /** As in `QueryPlan`. */
  readonly reads: QueryPlan["reads"];
  readonly targets: QueryPlan["targets"];
  /** The relations that it may change besides its own table: with WITH or a locking clause, all that it reads. */
  readonly written: QueryPlan["reads"];
}

export const isChange = (node: Node): boolean =>
  "InsertStmt" in node || "UpdateStmt" in node || "DeleteStmt" in node || "MergeStmt" in node;

export const planChange = (statement: ParsedStatement, context: PlanContext): StatementChange =>
  withinChargedSteps(context.environment.budget, () => planWithinSteps(statement, context));

function planWithinSteps({ node, text, more }: ParsedStatement, context: PlanContext): StatementChange {
  const outer = { ...context, changes: changesInWith(text) };
  const change = new ChangeBinding(outer, text, statementOf(node));
  const planned = planNode(node, change, outer);
  const verb = verbOf(node);
  const run = more === undefined ? planned.run : withMoreRows(planned, more, { node, text, context: outer });
  const reads = [...change.binding.reads];
  const hasChanges = statementOf(node).withClause?.ctes?.some((cte) =>
    isChange(as(cte, "CommonTableExpr")?.ctequery ?? cte),
  );
  const written = hasChanges === true || change.binding.locksRows ? reads : [];
  const targets = [...change.binding.targets];
  let point = more === undefined ? planned.point : undefined;
  // A program computes all rows of a CTE, also those that nothing reads.
  if (statementOf(node).withClause !== undefined)
    point = change.binding.hasSideEffects ? undefined : asOnlyChange(planned.table, point);
  return { ...planned, run, point, verb, parameterTypes: parameterTypesOf(change.binding), reads, targets, written };
}

/** changed-rows/once: a program stops if two parts of its statement may change the same rows. */
function asOnlyChange(table: Table, program: PointProgram | undefined): PointProgram | undefined {
  if (program === undefined || (table.partitioning ?? table.partitionOf ?? table.inherits) !== undefined)
    return undefined;
  return (execution, rows) => {
    const { work } = changing(execution);
    if (work.targets?.includes(table.oid) === true) stopProgram();
    work.addTarget(table);
    return program(execution, rows);
  };
}

/** By how many rows each changed row grows the table. An upsert counts as an insert. */
export const growthOf = (verb: StatementChange["verb"]): number =>
  verb === "INSERT 0" ? 1 : verb === "DELETE" ? -1 : 0;

const verbOf = (node: Node): StatementChange["verb"] =>
  "InsertStmt" in node ? "INSERT 0" : "UpdateStmt" in node ? "UPDATE" : "DeleteStmt" in node ? "DELETE" : "MERGE";

/** Runs the statement with the first rows and then with the rest, planning each batch just before it runs. */
function withMoreRows(
  first: PlannedChange,
  more: MoreRows,
  { node, text, context }: { readonly node: Node; readonly text: string; readonly context: PlanContext },
): PlannedChange["run"] {
  const insert = as(node, "InsertStmt");
  const select = as(insert?.selectStmt, "SelectStmt");
  assert(insert !== undefined && select !== undefined, "only the rows of an INSERT come in chunks");
  return async (execution, emit) => {
    let count = await first.run(execution, emit);
    for (let part = 0; part < more.count; part++) {
      const valuesLists = [...more.lists(part)];
      const statement = { ...insert, selectStmt: { SelectStmt: { ...select, valuesLists } } };
      checkNames({ node: { InsertStmt: statement }, text }, context.database);
      const planned = planInsert(statement, new ChangeBinding(context, text, statement), context);
      count += await counted(planned, 1)(execution, emit);
    }
    return count;
  };
}

const statementOf = (node: Node): InsertStmt | UpdateStmt | DeleteStmt =>
  as(node, "InsertStmt") ?? as(node, "UpdateStmt") ?? as(node, "DeleteStmt") ?? as(node, "MergeStmt") ?? {};

function planNode(node: Node, change: ChangeBinding, context: PlanContext): PlannedChange {
  const { targets } = change.binding;
  const inCtes = targets.size;
  const planned = planWithoutCtes(node, change, context);
  const own = counted(planned, growthOf(verbOf(node)));
  const run = change.within(own);
  const { views } = change;
  // As in PostgreSQL, the target is locked before the tables of subqueries with FOR UPDATE.
  const inSubqueries = [...targets].slice(inCtes);
  for (const target of inSubqueries) targets.delete(target);
  for (const target of [...views, ...(change.instead === undefined ? [planned.table] : []), ...inSubqueries])
    targets.add(target);
  if (views.length === 0) return { ...planned, run, point: run === own ? planned.point : undefined };
  return {
    ...planned,
    byKey: undefined,
    point: undefined,
    run: async (execution, emit) => {
      for (const view of views) await changing(execution).session.lockView(view);
      return await run(execution, emit);
    },
  };
}

/** WITH CHECK OPTION produces empty rows if there is no RETURNING. */
const ignoreRows = (): undefined => undefined;

function counted({ run, table, columns }: PlannedChange, growth: number): PlannedChange["run"] {
  return (execution, emit) => {
    const { session, work } = changing(execution);
    work.addTarget(table);
    return andThen(run(execution, columns === undefined ? ignoreRows : emit), (count) => {
      session.countChanges(table, count, growth * count);
      return count;
    });
  };
}

function planWithoutCtes(node: Node, change: ChangeBinding, context: PlanContext): PlannedChange {
  if ("InsertStmt" in node) return planInsert(node.InsertStmt, change, context);
  if ("UpdateStmt" in node) return planUpdate(node.UpdateStmt, change, context);
  if ("DeleteStmt" in node) return planDelete(node.DeleteStmt, change, context);
  assert("MergeStmt" in node, "a change is one of four statements");
  return planMerge(node.MergeStmt, change, context);
}

/** A partition shares its rows with the partitioned tables above it. All parents and heirs have the root 0. */
function rootOf(catalog: PlanContext["catalog"], oid: number): number {
  const table = catalog.tableOf(oid);
  if (table !== undefined && (table.inherits !== undefined || childrenOf(catalog, table).length > 0)) return 0;
  return (table && ancestorsOf(catalog, table).at(-1)?.oid) ?? oid;
}

/** `WITH gone AS (DELETE … RETURNING *) SELECT …` */
export function changesInWith(text: string): ChangePlanner {
  return {
    plan: (statement, binding): ChangePlan => {
      const node = statement as Node; // a parser node, by contract
      const { binding: inner } = binding as { readonly binding: { readonly context: PlanContext } };
      const change = new ChangeBinding(inner.context, text, statementOf(node), binding);
      const { columns, description, run, table, point } = planNode(node, change, inner.context);
      const [program, growth] = [asOnlyChange(table, point), growthOf(verbOf(node))];
      const { updatedTables } = change.binding;
      const { catalog } = inner.context;
      return {
        columns,
        description,
        point:
          program &&
          ((execution, rows) => {
            const count = program(execution, rows);
            changing(execution).session.countChanges(table, count, growth * count);
            return count;
          }),
        run: (execution, emit) => {
          // changed-rows/once. The binding is complete only after planning.
          const { work, statement } = changing(execution);
          if (change.binding.hasUpsert) work.affected ??= new AffectedRows();
          const roots = new Set(updatedTables.map((oid) => rootOf(catalog, oid)));
          if (roots.size === updatedTables.length) return run(execution, emit);
          return (work.changedRows ??= new ChangedRows(statement.large)).record(() => run(execution, emit));
        },
      };
    },
  };
}
