/**
 * CREATE and ALTER FUNCTION and PROCEDURE.
 * Source  PostgreSQL 15, their reference pages; src/backend/commands/functioncmds.c for the messages.
 */

import type { AlterFunctionStmt, CreateFunctionStmt, DefElem, Node, VariableSetStmt } from "@pgsql/types";
import { inputTypesOf, isInput, isOutput, type Routine, unknownLanguage } from "../../catalog/routine.ts";
import { signatureOf } from "../../definitions/routine-definitions.ts";
import { isChange } from "../../dml/plan-change.ts";
import { isPolymorphic } from "../../functions/common-type.ts";
import { quoteIdentifier } from "../../functions/quote.ts";
import { statementsOf } from "../../query/bind/routine-variables.ts";
import type { StarColumn } from "../../query/query-plan.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { textOfDefinition, textOfNode } from "../../syntax/deparse.ts";
import { as, nameOf, namesOf, nodesOf } from "../../syntax/node-tag.ts";
import { requireType } from "../../values/sql-type.ts";
import type { DdlContext } from "../ddl-context.ts";
import { extensionWithFunction, memberError } from "../extension-members.ts";
import { withNewBindings } from "../keep-bindings.ts";
import { keywordsOf } from "../object-kind.ts";
import { mapStoredSql } from "../stored-sql.ts";
import { withoutStars } from "../views.ts";
import { checkPolymorphism, invalidDefinition, signatureOfStatement } from "./parameters.ts";
import { findRoutine, routineIn } from "./routine-kind.ts";
import { planBodyStatement, validateRoutine } from "./validation.ts";

export const defaultAttributes = {
  volatility: "volatile",
  isStrict: false,
  isSecurityDefiner: false,
  settings: [],
  isLeakproof: false,
  parallel: "unsafe",
  cost: 100,
  rows: 0,
} as const;

export async function createRoutine(ddl: DdlContext, statement: CreateFunctionStmt): Promise<string> {
  const [name = "", schemaName] = namesOf(statement.funcname).toReversed();
  const schema = ddl.schemaFor(schemaName);
  const options = nodesOf(statement.options, "DefElem");
  checkOptions(ddl, options, statement.is_procedure === true);
  const body = bodyOf(ddl, options, statement.sql_body);
  const signature = signatureOfStatement(ddl, statement);
  const { types } = ddl.change.catalog;
  if (
    body.standardBody !== undefined &&
    signature.parameters.some(({ type }) => isPolymorphic(requireType(types, type).name))
  )
    throw invalidDefinition("SQL function with unquoted function body cannot have polymorphic arguments");
  checkPolymorphism(ddl, signature);
  const rows = signature.returnsSet ? 1000 : 0;
  const identity = { oid: 0, kind: "routine", schema: schema.oid, name, owner: ddl.user } as const;
  const described = withOptions(ddl, { ...identity, ...defaultAttributes, rows, ...signature, ...body }, options);
  // Before it exists, so that a call with its name is validated as one of another overload.
  const bound = mapStoredSql(described, (stored, owner) => withNewBindings(ddl, ddl.change.catalog, stored, owner));
  const routine = putRoutine(ddl, bound, statement.replace === true);
  await validateRoutine(ddl, routine);
  expandStars(ddl, routine);
  return `CREATE ${signature.routineKind.toUpperCase()}`;
}

/** As in a view, `*` in BEGIN ATOMIC does not include the columns that are added later. */
function expandStars(ddl: DdlContext, routine: Routine): void {
  const body = routine.standardBody;
  if (body?.form !== "atomic" || !body.statements.some((sql) => sql.includes("*"))) return;
  const statements = statementsOf(routine).map((statement) => {
    const stars = new Map<object, readonly StarColumn[]>();
    planBodyStatement({ ...ddl.plan, onStar: (star, found) => void stars.set(star, found) }, routine, statement);
    return textOfNode(withoutStars(statement.node, stars));
  });
  ddl.change.put({ ...routine, standardBody: { ...body, statements } });
}

/** Stores a new routine, or with OR REPLACE a new definition of an existing one. */
export function putRoutine(ddl: DdlContext, described: Routine, mayReplace: boolean): Routine {
  const old = routineIn(ddl, described);
  const names = [ddl.schemaName(described.schema), described.name];
  const extension = extensionWithFunction(ddl, names, inputTypesOf(described));
  if (extension !== undefined && mayReplace) throw memberError(extension, `function ${described.name}`);
  if ((old ?? extension) !== undefined && !mayReplace)
    throw new SqlError("42723", `function "${described.name}" already exists with same argument types`);
  if (old !== undefined) checkReplacement(ddl, old, described);
  const { standardBody: _, aggregate: __, ...kept } = old ?? described;
  const routine = { ...kept, ...described, oid: old?.oid ?? ddl.change.newOid(), owner: kept.owner };
  ddl.change.put(routine);
  return routine;
}

function checkReplacement(ddl: DdlContext, old: Routine, next: Routine): void {
  ddl.requireCreate(old.schema);
  ddl.authority.requireOwner(old, "function");
  const { name, routineKind } = old;
  if (routineKind !== next.routineKind) {
    const detail = `"${name}" is ${routineKind === "aggregate" ? "an aggregate function" : `a ${routineKind}`}.`;
    throw new SqlError("42809", "cannot change routine kind", { detail });
  }
  const hint = `Use DROP ${routineKind.toUpperCase()} ${signatureOf(ddl.plan, old)} first.`;
  const fail = (message: string, detail?: string): SqlError => invalidDefinition(message, { detail, hint });
  const changedResult = "cannot change return type of existing function";
  if (old.resultType !== next.resultType || old.returnsSet !== next.returnsSet)
    throw fail(routineKind === "procedure" ? "cannot change whether a procedure has output parameters" : changedResult);
  const rowOf = ({ parameters }: Routine): string => {
    const outputs = parameters.filter(isOutput);
    return outputs.length > (routineKind === "procedure" ? 0 : 1)
      ? JSON.stringify(outputs.map((it) => [it.name, it.type]))
      : "";
  };
  if (rowOf(old) !== rowOf(next)) throw fail(changedResult, "Row type defined by OUT parameters is different.");
  const inputs = next.parameters.filter(isInput);
  for (const [i, before] of old.parameters.filter(isInput).entries()) {
    if (before.name !== "" && before.name !== inputs[i]?.name)
      throw fail(`cannot change name of input parameter "${before.name}"`);
    if (before.default !== undefined && inputs[i]?.default === undefined)
      throw fail("cannot remove parameter defaults from existing function");
  }
}

const procedureOptions = ["as", "language", "security", "set", "transform"];

function checkOptions(ddl: DdlContext, options: readonly DefElem[], isProcedure: boolean): void {
  const seen = new Set<string>();
  for (const { defname = "", location } of options) {
    if (isProcedure && !procedureOptions.includes(defname))
      throw ddl.error("42P13", "invalid attribute in procedure definition", location);
    if (defname !== "set" && seen.has(defname)) throw ddl.error("42601", "conflicting or redundant options", location);
    if (["window", "support", "transform"].includes(defname))
      throw notSupported(`a routine with ${defname.toUpperCase()}`);
    seen.add(defname);
  }
}

function bodyOf(
  ddl: DdlContext,
  options: readonly DefElem[],
  standard: Node | undefined,
): Pick<Routine, "language" | "source" | "standardBody"> {
  const named = options.find(({ defname }) => defname === "language");
  if (named === undefined && standard === undefined) throw invalidDefinition("no language specified");
  const language = named === undefined ? "sql" : nameOf(named.arg);
  if (language !== "sql" && language !== "plpgsql") throw unknownLanguage(language);
  const [source, other] = namesOf(as(options.find(({ defname }) => defname === "as")?.arg, "List")?.items);
  if (standard === undefined) {
    if (source === undefined) throw invalidDefinition("no function body specified");
    if (other !== undefined) throw invalidDefinition(`only one AS item needed for language "${language}"`);
    return { language, source };
  }
  if (source !== undefined) throw invalidDefinition("duplicate function body specified");
  if (language !== "sql") throw invalidDefinition("inline SQL function body only valid for language SQL");
  const searchPath = ddl.storedPath(JSON.stringify(standard));
  const value = as(standard, "ReturnStmt")?.returnval;
  if (value !== undefined)
    return {
      language,
      source: "",
      standardBody: { form: "return", searchPath, statements: [textOfDefinition(value)] },
    };
  let chars = 0;
  const statements = (as(as(standard, "List")?.items?.[0], "List")?.items ?? []).map((node) => {
    const text = atomicText(node, chars);
    chars += text.length;
    return text;
  });
  return { language, source: "", standardBody: { form: "atomic", searchPath, statements } };
}

function atomicText(node: Node, charsBefore: number): string {
  const value = as(node, "ReturnStmt")?.returnval;
  if (value !== undefined) return `SELECT ${textOfDefinition(value, charsBefore)}`;
  if ("SelectStmt" in node || isChange(node)) return textOfDefinition(node, charsBefore);
  const words = /^\w+( (TABLE|INDEX|VIEW))?/.exec(textOfDefinition(node))?.[0];
  throw new SqlError("0A000", `${words} is not yet supported in unquoted SQL function body`);
}

/** A session cannot hold more. */
const SETTINGS_MAX = 1_000;

const tooManySettings = (): SqlError => new SqlError("54000", `a routine can have at most ${SETTINGS_MAX} SET clauses`);

function withOptions(ddl: DdlContext, routine: Routine, options: readonly DefElem[]): Routine {
  if (options.filter(({ defname }) => defname === "set").length > SETTINGS_MAX) throw tooManySettings();
  return options.reduce((before, option) => ({ ...before, ...changeOf(ddl, before, option) }), routine);
}

function changeOf(ddl: DdlContext, routine: Routine, { defname, arg }: DefElem): Partial<Routine> {
  const isOn = as(arg, "Boolean")?.boolval === true;
  const number = Number(as(arg, "Float")?.fval ?? as(arg, "Integer")?.ival ?? 0);
  switch (defname) {
    case "volatility":
      return { volatility: nameOf(arg) as Routine["volatility"] }; // by the grammar
    case "strict":
      return { isStrict: isOn };
    case "security":
      return { isSecurityDefiner: isOn };
    case "leakproof":
      if (isOn) ddl.authority.requireAdministrator("only superuser can define a leakproof function");
      return { isLeakproof: isOn };
    case "cost":
    case "rows":
      if (number <= 0) throw new SqlError("22023", `${defname.toUpperCase()} must be positive`);
      if (defname === "rows" && !routine.returnsSet)
        throw new SqlError("22023", "ROWS is not applicable when function does not return a set");
      return { [defname]: number };
    case "parallel":
      return { parallel: parallelOf(nameOf(arg)) };
    case "set":
      return { settings: settingsAfter(ddl, routine.settings, as(arg, "VariableSetStmt") ?? {}) };
    default:
      return {};
  }
}

export function parallelOf(word: string): Routine["parallel"] {
  if (word === "safe" || word === "restricted" || word === "unsafe") return word;
  throw new SqlError("42601", 'parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE');
}

function settingsAfter(
  ddl: DdlContext,
  settings: Routine["settings"],
  { kind, name: written = "", args = [] }: VariableSetStmt,
): Routine["settings"] {
  if (kind === "VAR_RESET_ALL") return [];
  const name =
    ["TimeZone", "DateStyle", "IntervalStyle"].find((it) => it.toLowerCase() === written.toLowerCase()) ?? written;
  if (kind === "VAR_RESET" || kind === "VAR_SET_DEFAULT") return settings.filter(([other]) => other !== name);
  const items = nodesOf(args, "A_Const").map(
    ({ sval, ival, fval }) => sval?.sval ?? fval?.fval ?? (sval ? "" : String(ival?.ival ?? 0)),
  );
  if (kind === "VAR_SET_MULTI" || items.length < args.length || name.startsWith("transaction_"))
    throw notSupported(`this form of SET ${name} in a routine`);
  const value =
    kind === "VAR_SET_CURRENT"
      ? ddl.settings.get(name)
      : items.map((it) => (name === "search_path" ? quoteIdentifier(it) : it)).join(", ");
  ddl.settings.set(name, value, true); // only checks the value
  if (settings.some(([other]) => other === name))
    return settings.map((entry) => (entry[0] === name ? [name, value] : entry));
  if (settings.length >= SETTINGS_MAX) throw tooManySettings();
  return [...settings, [name, value]];
}

export function alterRoutine(
  ddl: DdlContext,
  { objtype = "OBJECT_FUNCTION", func = {}, actions }: AlterFunctionStmt,
): string {
  const routine = findRoutine(ddl, func, objtype, false);
  if (routine instanceof SqlError) throw routine;
  ddl.authority.requireOwner(routine, keywordsOf(objtype).toLowerCase());
  if (routine.routineKind === "aggregate") throw new SqlError("42809", `"${routine.name}" is an aggregate function`);
  const options = nodesOf(actions, "DefElem");
  checkOptions(ddl, options, routine.routineKind === "procedure");
  ddl.change.put(withOptions(ddl, routine, options));
  return `ALTER ${keywordsOf(objtype)}`;
}
