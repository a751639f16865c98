/**
 * CREATE TRIGGER.
 * Source  PostgreSQL 15, CreateTriggerFiringOn() in src/backend/commands/trigger.c, for the rules and the messages.
 */
import type { CreateTrigStmt, Node, RangeVar } from "@pgsql/types";
import { descendantsOf } from "../catalog/partitions.ts";
import { type Oid, type Table, TEMPORARY_SCHEMA, type View } from "../catalog/relation.ts";
import { inputTypesOf, TRIGGER_TYPE } from "../catalog/routine.ts";
import { builtinTriggerFunctions, type Trigger, triggerBits } from "../catalog/trigger.ts";
import { bindTriggerCondition } from "../dml/trigger-condition.ts";
import { some } from "../query/bound/expression.ts";
import { SqlError } from "../sql-error.ts";
import { namesOf, nodesOf } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { dropOverridden } from "./partitions/inherited-triggers.ts";

type Shape = Pick<Trigger, "timing" | "level" | "operations">;

export async function createTrigger(ddl: DdlContext, statement: CreateTrigStmt): Promise<string> {
  const { trigname: name = "", timing: bits, events = 0, whenClause, constrrel } = statement;
  const shape: Shape = {
    timing: bits === triggerBits.BEFORE ? "BEFORE" : bits === triggerBits["INSTEAD OF"] ? "INSTEAD OF" : "AFTER",
    level: statement.row === true ? "ROW" : "STATEMENT",
    operations: (["INSERT", "DELETE", "UPDATE", "TRUNCATE"] as const).filter((it) => (events & triggerBits[it]) !== 0),
  };
  const relation = relationFor(ddl, statement.relation, shape);
  const referenced = constrrel && ddl.table(constrrel);
  ddl.authority.require(relation, "t");
  if (referenced !== undefined) ddl.authority.require(referenced, "t");
  if (relation.kind === "table" && shape.level === "ROW")
    for (const partition of descendantsOf(ddl.change.catalog, relation)) ddl.authority.require(partition, "t");
  checkShape(shape, statement);
  const tables = transitionNames(relation, shape, statement);
  if (whenClause !== undefined) checkCondition(ddl, relation, shape, whenClause);
  const routine = triggerFunctionNamed(ddl, namesOf(statement.funcname));
  const old = replaced(relation, statement);
  const isDeferrable = statement.deferrable === true;
  const constraint = {
    isDeferrable,
    isInitiallyDeferred: statement.initdeferred === true,
    referenced: referenced?.oid,
  };
  const trigger: Trigger = {
    ...old,
    ...shape,
    ...tables,
    oid: old?.oid ?? ddl.change.newOid(),
    name,
    routine,
    arguments: namesOf(statement.args),
    columns: columnNumbers(relation, namesOf(statement.columns)),
    condition: whenClause && ddl.stored(whenClause),
    enabled: "origin",
    constraint: statement.isconstraint === true ? { ...constraint, oid: ddl.change.newOid() } : undefined,
  };
  if (relation.kind === "table") await ddl.change.blockWriters(relation.rows);
  ddl.change.put({ ...relation, triggers: [...(relation.triggers ?? []).filter((it) => it !== old), trigger] });
  if (statement.replace === true && relation.kind === "table" && shape.level === "ROW")
    dropOverridden(ddl, relation, name);
  return "CREATE TRIGGER";
}

function relationFor(ddl: DdlContext, range: RangeVar | undefined, { timing, level, operations }: Shape): Table | View {
  const relation = ddl.find(range);
  if (relation === undefined) throw ddl.missing({ ...range, location: -1 });
  if (relation.kind === "sequence" || (relation.kind === "table" && relation.materialized !== undefined)) {
    throw new SqlError("42809", `relation "${relation.name}" cannot have triggers`, {
      detail: `This operation is not supported for ${relation.kind === "table" ? "materialized views" : "sequences"}.`,
    });
  }
  const reject = (what: string): SqlError => wrongKind(relation, `cannot have ${what} triggers`);
  if (relation.kind === "table" && timing === "INSTEAD OF") throw reject("INSTEAD OF");
  if (relation.kind === "view" && timing !== "INSTEAD OF" && level === "ROW") throw reject("row-level BEFORE or AFTER");
  if (relation.kind === "view" && operations.includes("TRUNCATE")) throw reject("TRUNCATE");
  return relation;
}

const wrongKind = ({ kind, name }: Table | View, problem: string): SqlError =>
  new SqlError("42809", `"${name}" is a ${kind}`, { detail: `${kind === "table" ? "Tables" : "Views"} ${problem}.` });

function checkShape({ timing, level, operations }: Shape, { whenClause, columns }: CreateTrigStmt): void {
  if (level === "ROW" && operations.includes("TRUNCATE"))
    throw new SqlError("0A000", "TRUNCATE FOR EACH ROW triggers are not supported");
  if (timing !== "INSTEAD OF") return;
  if (level !== "ROW") throw new SqlError("0A000", "INSTEAD OF triggers must be FOR EACH ROW");
  if (whenClause !== undefined) throw new SqlError("0A000", "INSTEAD OF triggers cannot have WHEN conditions");
  if (columns !== undefined) throw new SqlError("0A000", "INSTEAD OF triggers cannot have column lists");
}

/** REFERENCING. */
function transitionNames(
  relation: Table | View,
  shape: Shape,
  statement: CreateTrigStmt,
): Pick<Trigger, "oldTable" | "newTable"> {
  const names: { OLD?: string; NEW?: string } = {};
  for (const { name = "", isNew, isTable } of nodesOf(statement.transitionRels, "TriggerTransition")) {
    if (isTable !== true) {
      throw new SqlError("0A000", "ROW variable naming in the REFERENCING clause is not supported", {
        hint: "Use OLD TABLE or NEW TABLE for naming transition tables.",
      });
    }
    checkTransition(relation, shape, statement);
    const side = isNew === true ? "NEW" : "OLD";
    if (shape.operations.includes(side === "NEW" ? "DELETE" : "INSERT")) {
      const allowed = side === "NEW" ? "an INSERT" : "a DELETE";
      throw new SqlError("42P17", `${side} TABLE can only be specified for ${allowed} or UPDATE trigger`);
    }
    if (names[side] !== undefined) throw new SqlError("42P17", `${side} TABLE cannot be specified multiple times`);
    names[side] = name;
  }
  if (names.OLD !== undefined && names.OLD === names.NEW)
    throw new SqlError("42P17", "OLD TABLE name and NEW TABLE name cannot be the same");
  return { oldTable: names.OLD, newTable: names.NEW };
}

function checkTransition(relation: Table | View, shape: Shape, { columns }: CreateTrigStmt): void {
  const { timing, level, operations } = shape;
  if (relation.kind === "view") {
    throw new SqlError("42809", `"${relation.name}" is a view`, {
      detail: "Triggers on views cannot have transition tables.",
    });
  }
  if (level === "ROW" && relation.partitioning !== undefined) {
    throw new SqlError("0A000", `"${relation.name}" is a partitioned table`, {
      detail: "ROW triggers with transition tables are not supported on partitioned tables.",
    });
  }
  if (level === "ROW" && relation.partitionOf !== undefined)
    throw new SqlError("0A000", "ROW triggers with transition tables are not supported on partitions");
  if (timing !== "AFTER")
    throw new SqlError("42P17", "transition table name can only be specified for an AFTER trigger");
  if (operations.includes("TRUNCATE"))
    throw new SqlError("0A000", "TRUNCATE triggers with transition tables are not supported");
  const problem = operations.length > 1 ? "more than one event" : columns && "column lists";
  if (problem !== undefined)
    throw new SqlError("0A000", `transition tables cannot be specified for triggers with ${problem}`);
}

function checkCondition(ddl: DdlContext, relation: Table | View, shape: Shape, node: Node): void {
  const binding = ddl.binding();
  const { condition } = bindTriggerCondition(binding, relation, node);
  let wholeRow: number | undefined;
  some(condition, (e) => {
    if (e.type === "row") wholeRow = e.location;
    if (e.type !== "variable") return false;
    const { tableName, columnNumber, name } = e.variable;
    const reject = (who: string, what: string, detail?: string): SqlError =>
      binding.error("42P17", `${who} trigger's WHEN condition cannot reference ${what}`, e.location ?? wholeRow, {
        detail,
      });
    if (shape.level === "STATEMENT") throw reject("statement", "column values");
    if (tableName === "old" && shape.operations.includes("INSERT")) throw reject("INSERT", "OLD values");
    if (tableName === "new" && shape.operations.includes("DELETE")) throw reject("DELETE", "NEW values");
    const isGenerated = relation.columns.some((it) => it.number === columnNumber && "generated" in it);
    if (tableName === "new" && shape.timing === "BEFORE" && isGenerated)
      throw reject("BEFORE", "NEW generated columns", `Column "${name}" is a generated column.`);
    return false;
  });
}

export function triggerFunctionNamed(ddl: DdlContext, names: readonly string[], type: Oid = TRIGGER_TYPE): Oid {
  const { catalog } = ddl.change;
  const [name = "", schema] = names.toReversed();
  const path = schema === undefined ? ["pg_catalog", ...ddl.path.filter((it) => it !== TEMPORARY_SCHEMA)] : [schema];
  for (const candidate of path) {
    const builtin = [...builtinTriggerFunctions].find(([, own]) => own === name && candidate === "pg_catalog");
    if (builtin !== undefined && type === TRIGGER_TYPE) return builtin[0];
    const routine = catalog
      .routines(name)
      .find((it) => it.schema === catalog.schema(candidate)?.oid && inputTypesOf(it).length === 0);
    if (routine === undefined) continue;
    ddl.authority.require(routine, "X");
    if (routine.resultType === type) return routine.oid;
    throw new SqlError("42P17", `function ${names.join(".")} must return type ${catalog.types.byOid(type)?.name}`);
  }
  throw new SqlError("42883", `function ${names.join(".")}() does not exist`);
}

/** Returns the trigger that OR REPLACE replaces. Fails with 42710 if the name is taken otherwise. */
function replaced(
  relation: Table | View,
  { trigname = "", replace, isconstraint }: CreateTrigStmt,
): Trigger | undefined {
  const old = relation.triggers?.find(({ name }) => name === trigname);
  const reject = (problem: string, noun = "trigger"): SqlError =>
    new SqlError("42710", `${noun} "${trigname}" for relation "${relation.name}" ${problem}`);
  if (old !== undefined && replace !== true) throw reject("already exists");
  if (old?.inheritedFrom !== undefined) throw reject("is an internal or a child trigger");
  if (old?.constraint !== undefined) throw reject("is a constraint trigger");
  if (isconstraint === true && relation.kind === "table" && relation.constraints.some(({ name }) => name === trigname))
    throw reject("already exists", "constraint");
  return old;
}

function columnNumbers(relation: Table | View, names: readonly string[]): readonly number[] {
  return names.map((name, i) => {
    const column = relation.columns.find((it) => it.name === name);
    if (column === undefined)
      throw new SqlError("42703", `column "${name}" of relation "${relation.name}" does not exist`);
    if (names.indexOf(name) !== i) throw new SqlError("42701", `column "${name}" specified more than once`);
    return column.number;
  });
}
