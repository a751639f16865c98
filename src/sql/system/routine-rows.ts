/** User-defined rows of `pg_proc` and `pg_aggregate`, and their definitions. */

import { oidOfRole } from "../../access/role-oids.ts";
import { builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid } from "../catalog/relation.ts";
import { inputTypesOf, type Routine, type SupportFunction } from "../catalog/routine.ts";
import { planBodyStatement } from "../ddl/routines/validation.ts";
import { standardBodyText } from "../definitions/routine-bodies.ts";
import { fullName, stringLiteral } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { SqlError } from "../sql-error.ts";
import { schemasOf } from "../state/setting-values.ts";
import { aclCell } from "./acl-text.ts";
import { definitionOptions } from "./definition-functions.ts";
import { descriptionRows } from "./description-rows.ts";
import { functionArguments, functionResult } from "./function-rows.ts";
import { LANGUAGES } from "./language-rows.ts";
import { nodeTree } from "./node-tree.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

const routinesOf = (catalog: Catalog): readonly Routine[] => objectsOf(catalog).filter((it) => it.kind === "routine");

const MODES = { in: "i", out: "o", inout: "b", variadic: "v", table: "t" } as const;
/** The elements of `anyarray` and `anycompatiblearray`. */
const POLYMORPHIC_ELEMENTS: Readonly<Record<Oid, Oid>> = { 2277: 2283, 5078: 5077 };

function procRow(catalog: Catalog, routine: Routine): SystemRow {
  const { parameters, settings, standardBody, routineKind } = routine;
  const hasModes = parameters.some(({ mode }) => mode !== "in");
  const variadic = parameters.find(({ mode }) => mode === "variadic")?.type ?? 0;
  const defaults = parameters.flatMap((parameter) => parameter.default ?? []);
  return {
    oid: routine.oid,
    proname: routine.name,
    pronamespace: routine.schema,
    proowner: oidOfRole(routine.owner),
    prolang: LANGUAGES[routine.language],
    procost: routine.cost,
    prorows: routine.rows,
    provariadic: POLYMORPHIC_ELEMENTS[variadic] ?? catalog.types.byOid(variadic)?.element?.oid,
    prokind: routineKind.charAt(0),
    prosecdef: routine.isSecurityDefiner,
    proleakproof: routine.isLeakproof,
    proisstrict: routine.isStrict,
    proretset: routine.returnsSet,
    provolatile: routine.volatility.charAt(0),
    proparallel: routine.parallel.charAt(0),
    pronargs: inputTypesOf(routine).length,
    pronargdefaults: defaults.length,
    prorettype: routine.resultType,
    proargtypes: inputTypesOf(routine),
    proallargtypes: hasModes ? parameters.map(({ type }) => type) : undefined,
    proargmodes: hasModes ? parameters.map(({ mode }) => MODES[mode]) : undefined,
    proargnames: parameters.some(({ name }) => name !== "") ? parameters.map(({ name }) => name) : undefined,
    proargdefaults: defaults.length === 0 ? undefined : nodeTree({ expressions: defaults }),
    prosrc: routine.source,
    prosqlbody: standardBody && nodeTree({ text: standardBody.statements.join("; ") }),
    proacl: aclCell(routine.acl),
    proconfig: settings.length === 0 ? undefined : settings.map(([name, value]) => `${name}=${value}`),
  };
}

/** A built-in function is stored by its name, so its OID is that of the overload that fits best. */
export function supportOid(support: SupportFunction | undefined, types: readonly Oid[]): Oid | undefined {
  if (support === undefined || support.oid !== undefined) return support?.oid;
  const all = builtins("functions").byName.get(support.name) ?? [];
  const hasCount = all.filter(({ detail }) => detail.split(" ").length === types.length);
  return (all.find(({ detail }) => detail === types.join(" ")) ?? hasCount[0])?.oid;
}

function aggregateRows(routine: Routine): readonly SystemRow[] {
  if (routine.aggregate === undefined) return [];
  const { transition, final, hasFinalExtra, stateType, initialState } = routine.aggregate;
  const types = [stateType, ...inputTypesOf(routine)];
  return [
    {
      aggfnoid: routine.oid,
      aggkind: "n",
      aggtransfn: supportOid(transition, types),
      aggfinalfn: supportOid(final, hasFinalExtra ? types : [stateType]),
      aggfinalextra: hasFinalExtra,
      aggfinalmodify: "r",
      aggmfinalmodify: "r",
      aggtranstype: stateType,
      agginitval: initialState,
    },
  ];
}

export function routineOf({ catalog }: SystemCall, oid: Oid): Routine | undefined {
  const object = catalog.objectOf(oid);
  return object?.kind === "routine" ? object : undefined;
}

export function settingText(name: string, value: string): string {
  const items = name === "search_path" ? (value === '""' ? [""] : schemasOf(value)) : [value];
  return `SET ${quoteIdentifier(name)} TO ${items.map(stringLiteral).join(", ")}`;
}

function attributesText(routine: Routine): string {
  const words = [
    routine.volatility !== "volatile" && routine.volatility.toUpperCase(),
    routine.parallel !== "unsafe" && `PARALLEL ${routine.parallel.toUpperCase()}`,
    routine.isStrict && "STRICT",
    routine.isSecurityDefiner && "SECURITY DEFINER",
    routine.isLeakproof && "LEAKPROOF",
    routine.cost !== 100 && `COST ${routine.cost}`,
    routine.rows > 0 && routine.rows !== 1000 && `ROWS ${routine.rows}`,
  ].filter((word) => word !== false);
  const settings = routine.settings.map(([name, value]) => ` ${settingText(name, value)}\n`);
  return (words.length === 0 ? "" : ` ${words.join(" ")}\n`) + settings.join("");
}

export function routineDefinition(call: SystemCall, oid: Oid): string | undefined {
  const [routine, row] = [routineOf(call, oid), call.first("pg_proc", "oid", oid)];
  if (routine === undefined || row === undefined) return undefined;
  const { routineKind, source, name } = routine;
  if (routineKind === "aggregate") throw new SqlError("42809", `"${name}" is an aggregate function`);
  const options = definitionOptions(call.execution);
  const result = functionResult(call, row);
  let quote = `$${routineKind}`;
  while (source.includes(quote)) quote += "x";
  return [
    `CREATE OR REPLACE ${routineKind.toUpperCase()} ${fullName(options.plan, routine)}(${functionArguments(call, row, false)})\n`,
    result === undefined ? "" : ` RETURNS ${result}\n`,
    ` LANGUAGE ${routine.language}\n${attributesText(routine)}`,
    `${standardBodyText(options, routine, planBodyStatement) ?? `AS ${quote}$${source}${quote}$`}\n`,
  ].join("");
}

export const routinePart: SystemPart = {
  rows: {
    pg_proc: (catalog) => routinesOf(catalog).map((routine) => procRow(catalog, routine)),
    pg_aggregate: (catalog) => routinesOf(catalog).flatMap(aggregateRows),
    pg_description: (catalog) => routinesOf(catalog).flatMap((routine) => descriptionRows("pg_proc", routine)),
  },
  functions: [
    systemFunction("pg_get_functiondef(oid) text", routineDefinition),
    systemFunction("pg_get_function_sqlbody(oid) text", (call, oid: Oid) => {
      const routine = routineOf(call, oid);
      return routine && standardBodyText(definitionOptions(call.execution), routine, planBodyStatement);
    }),
  ],
};
