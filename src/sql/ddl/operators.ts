/**
 * CREATE and ALTER OPERATOR, and operators as a kind of object (`object-kind.ts`).
 * Source  PostgreSQL 15, their reference pages.
 */
import type { AlterOperatorStmt, DefElem, DefineStmt, Node } from "@pgsql/types";
import { builtins } from "../catalog/builtin-names.ts";
import { builtinOfMember, visibleExtensions } from "../catalog/extensions.ts";
import { detailOf, operandsOf, visibleOperators } from "../catalog/operators.ts";
import type { Oid, UserOperator } from "../catalog/relation.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { operatorSignature } from "../definitions/sql-names.ts";
import { operatorText } from "../functions/function-resolution.ts";
import { signatureType } from "../query/bind/declared-types.ts";
import { variableOf } from "../query/bound/expression.ts";
import { visibleRoutines } from "../query/bind/routine-resolution.ts";
import { supportCall } from "../query/bind/user-aggregates.ts";
import { hasState, notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { booleanOption } from "../syntax/option-value.ts";
import { boolType } from "../values/number-types.ts";
import { requireType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { extensionWithFunction } from "./extension-members.ts";
import { dependsOn, type NamedKind, type ObjectKind } from "./object-kind.ts";

type Operands = Pick<UserOperator, "left" | "right">;

const invalid = (message: string): SqlError => new SqlError("42P13", message);

const namesIn = (node: Node | undefined): readonly string[] =>
  namesOf(as(node, "List")?.items ?? as(node, "TypeName")?.names ?? (node && [node]));

const operandType = (ddl: DdlContext, node: Node | undefined): Oid =>
  node !== undefined && "TypeName" in node ? signatureType(ddl.binding(), node.TypeName).oid : 0;

/** The OID of the operator with exactly these operands, which may be built in. */
function lookUp(ddl: DdlContext, names: readonly string[], operands: Operands): Oid | undefined {
  const [name = "", schema] = names.toReversed();
  const { catalog } = ddl.change;
  const own = visibleOperators(catalog, ddl.pathFor(schema), name, schema);
  const members = visibleExtensions(catalog, ddl.path, schema).flatMap(({ contents }) => contents.named(name));
  return [
    ...own.map((it) => ({ oid: it.oid, detail: detailOf(it) })),
    ...((schema ?? "pg_catalog") === "pg_catalog" ? (builtins("operators").byName.get(name) ?? []) : []),
    ...members.map((it) => builtinOfMember(catalog, it)),
  ].find(({ detail }) => detail === detailOf(operands))?.oid;
}

function functionOf(
  ddl: DdlContext,
  names: readonly string[],
  operands: Operands,
): Pick<UserOperator, "routine" | "resultType"> {
  const [binding, oids] = [ddl.binding(), operandsOf(operands)];
  const [name = "", schema = "pg_catalog"] = names.toReversed();
  const types = oids.map((oid) => requireType(binding.catalog.types, oid));
  const text = `${names.join(".")}(${types.map(({ sqlName }) => sqlName).join(", ")})`;
  ddl.pathFor(names.at(-2));
  const routine = visibleRoutines(binding, names).find((it) => inputTypesOf(it).join() === oids.join());
  if (routine !== undefined) {
    if (routine.routineKind !== "function") throw new SqlError("42809", `${text} is not a function`);
    if (routine.returnsSet) throw notSupported("an operator that returns a set");
    ddl.authority.require(routine, "X");
    return { routine: routine.oid, resultType: routine.resultType };
  }
  const known = schema === "pg_catalog" ? builtins("functions").byName.get(name) : undefined;
  const builtin = known?.find(({ detail }) => detail === oids.join(" "));
  if (builtin === undefined && extensionWithFunction(ddl, names, oids) === undefined)
    throw new SqlError("42883", `function ${text} does not exist`);
  if (builtin === undefined || types.some(({ kind }) => kind === "pseudo"))
    throw notSupported(`an operator for ${text}`, { hint: "Call it from an SQL function, and use that." });
  const args = types.map((type) => variableOf(binding.variable("", type)));
  return { routine: builtin.oid, resultType: supportCall(binding, { name }, args).expression.dataType.oid };
}

function estimatorOf({ arg }: DefElem): string | undefined {
  const name = namesIn(arg).at(-1);
  if (name === undefined || (name.endsWith("sel") && builtins("functions").byName.has(name))) return name;
  throw new SqlError("42883", `selectivity function ${name} does not exist`);
}

/** The commutator or the negator. If it does not exist, it becomes a shell. */
function linked(ddl: DdlContext, operator: UserOperator, link: "commutator" | "negator", node: Node | undefined): Oid {
  const names = namesIn(node);
  const [name = "", schemaName] = names.toReversed();
  const { left, right } = link === "negator" ? operator : { left: operator.right, right: operator.left };
  const oid = lookUp(ddl, names, { left, right }) ?? ddl.change.newOid();
  if (oid === operator.oid && link === "negator") throw invalid("operator cannot be its own negator");
  const other = ddl.change.catalog.objectOf(oid);
  if (other?.kind === "operator") {
    if (oid === operator.oid || ddl.change.catalog.objectOf(other[link] ?? 0) !== undefined) return oid;
    if (ddl.authority.owns(other)) ddl.change.put({ ...other, [link]: operator.oid });
  } else if (lookUp(ddl, names, { left, right }) === undefined) {
    const schema = ddl.schemaFor(schemaName).oid;
    const shell = { oid, kind: "operator", schema, name, owner: ddl.user, routine: 0, resultType: 0 } as const;
    ddl.change.put({ ...shell, left, right, [link]: operator.oid });
  }
  return oid;
}

const HINTS: Readonly<Record<string, string>> = {
  commutator: "have commutators",
  negator: "have negators",
  restrict: "have restriction selectivity",
  join: "have join selectivity",
  merges: "merge join",
  hashes: "hash",
};

/** Stores the operator with the options that describe it to PostgreSQL's planner. */
function putWithHints(ddl: DdlContext, given: UserOperator, options: readonly DefElem[]): void {
  let operator = given;
  ddl.change.put(operator); // it may be its own commutator
  for (const option of options) {
    const { defname: name = "", arg } = option;
    if (operator.left === 0 && name !== "negator" && name !== "restrict")
      throw invalid(`only binary operators can ${HINTS[name]}`);
    if (operator.resultType !== boolType.oid && name !== "commutator")
      throw invalid(`only boolean operators can ${HINTS[name]}`);
    if (name === "commutator" || name === "negator")
      operator = { ...operator, [name]: linked(ddl, operator, name, arg) };
    else if (name === "restrict" || name === "join") operator = { ...operator, [name]: estimatorOf(option) };
    else operator = { ...operator, [name]: booleanOption(name, arg) };
  }
  ddl.change.put(operator);
}

const isHint = ({ defname = "" }: DefElem): boolean => Object.hasOwn(HINTS, defname);

export function createOperator(ddl: DdlContext, { defnames, definition }: DefineStmt): string {
  ddl.change.store.requireSqlObjects("CREATE OPERATOR");
  const [name = "", schemaName] = namesOf(defnames).toReversed();
  const schema = ddl.schemaFor(schemaName);
  const options = nodesOf(definition, "DefElem");
  for (const { defname = "" } of options.filter((it) => !isHint(it))) {
    if (!/^(leftarg|rightarg|function|procedure)$/.test(defname))
      ddl.warn("42601", `operator attribute "${defname}" not recognized`);
  }
  const option = (...names: readonly string[]): Node | undefined =>
    options.findLast(({ defname = "" }) => names.includes(defname))?.arg;
  const routine = option("function", "procedure");
  if (routine === undefined) throw invalid("operator function must be specified");
  const operands = { left: operandType(ddl, option("leftarg")), right: operandType(ddl, option("rightarg")) };
  if (operands.right === 0)
    throw invalid(`operator ${operands.left === 0 ? "argument types" : "right argument type"} must be specified`);
  const call = functionOf(ddl, namesIn(routine), operands);
  const known = lookUp(ddl, [schema.name, name], operands);
  const found = ddl.change.catalog.objectOf(known ?? 0);
  const shell = found?.kind === "operator" && found.routine === 0 ? found : undefined;
  if (known !== undefined && shell === undefined) throw new SqlError("42723", `operator ${name} already exists`);
  const own = { oid: shell?.oid ?? ddl.change.newOid(), kind: "operator", schema: schema.oid, name } as const;
  putWithHints(ddl, { owner: shell?.owner ?? ddl.user, ...own, ...operands, ...call }, options.filter(isHint));
  return "CREATE OPERATOR";
}

export function alterOperator(ddl: DdlContext, { opername = {}, options }: AlterOperatorStmt): string {
  const use = { objectType: "OBJECT_OPERATOR", command: "alter", isOptional: false } as const;
  const operator = operatorKind.find(ddl, { ObjectWithArgs: opername }, use);
  if (operator instanceof SqlError) throw operator;
  const hints = nodesOf(options, "DefElem");
  const { defname } = hints.find((it) => !isHint(it)) ?? {};
  if (defname !== undefined) {
    const problem = /^(leftarg|rightarg|function|procedure)$/.test(defname) ? "cannot be changed" : "not recognized";
    throw new SqlError("42601", `operator attribute "${defname}" ${problem}`);
  }
  putWithHints(ddl, operator, hints);
  return "ALTER OPERATOR";
}

export const operatorKind: ObjectKind<UserOperator> & NamedKind<UserOperator> = {
  catalog: "pg_operator",
  within: (holder) => (holder.kind === "operator" ? [holder] : []),
  describe: (operator, context) => `operator ${operatorSignature(context, operator)}`,
  dependencies: ({ schema, left, right, resultType, routine }) => dependsOn(schema, left, right, resultType, routine),
  find(ddl, node, { isOptional }) {
    const { objname, objargs: [left, right] = [] } = as(node, "ObjectWithArgs") ?? {};
    const names = namesOf(objname);
    let operands: Operands;
    try {
      operands = { left: operandType(ddl, left), right: operandType(ddl, right) };
    } catch (error) {
      if (!hasState(error, "42704", "3F000")) throw error;
      return new SqlError(error.sqlState, error.message);
    }
    if (operands.right === 0) throw new SqlError("42601", "postfix operators are not supported");
    const [oid, { catalog }] = [lookUp(ddl, names, operands), ddl.change];
    const found = catalog.objectOf(oid ?? 0);
    if (found?.kind === "operator") return found;
    const types = operandsOf(operands).map((type) => requireType(catalog.types, type));
    const text = operatorText(names.join("."), types);
    if (oid !== undefined) throw new SqlError("0A000", `cannot change the built-in operator ${text}`);
    return new SqlError(
      "42883",
      isOptional ? `operator ${names.join(".")} does not exist` : `operator does not exist: ${text}`,
    );
  },
  put: (ddl, operator) => ddl.change.put(operator),
  setSchema(ddl, operator, schema) {
    if (schema === operator.schema) return;
    if (lookUp(ddl, [ddl.schemaName(schema), operator.name], operator) !== undefined)
      throw new SqlError("42723", `operator ${operator.name} already exists in schema "${ddl.schemaName(schema)}"`);
    ddl.change.put({ ...operator, schema });
  },
};
