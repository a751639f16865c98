/** Functions, procedures and aggregates as a kind of object (`../object-kind.ts`). */

import type { Node, ObjectWithArgs, TypeName } from "@pgsql/types";
import { inputTypesOf, type Routine } from "../../catalog/routine.ts";
import { signatureOf } from "../../definitions/routine-definitions.ts";
import { kindOfFunction } from "../../functions/function-resolution.ts";
import { signatureType } from "../../query/bind/declared-types.ts";
import { visibleRoutines } from "../../query/bind/routine-resolution.ts";
import { hasState, SqlError } from "../../sql-error.ts";
import { as, namesOf, nodesOf } from "../../syntax/node-tag.ts";
import type { SqlType } from "../../values/sql-type.ts";
import { type DdlContext, isSystemSchema } from "../ddl-context.ts";
import { extensionWithFunction, memberError } from "../extension-members.ts";
import { dependsOn, keywordsOf, type NamedKind, type ObjectKind, visibleName } from "../object-kind.ts";
import { sqlDependencies } from "../stored-bindings.ts";

export const routineKind: ObjectKind<Routine> & NamedKind<Routine> = {
  catalog: "pg_proc",
  within: (holder) => (holder.kind === "routine" ? [holder] : []),
  describe: (routine, context) => `function ${signatureOf(context, routine)}`,
  dependencies: (routine, context) => [
    ...dependsOn(routine.schema, routine.resultType, ...routine.parameters.map(({ type }) => type)),
    ...dependsOn(
      ...[routine.aggregate?.transition.oid, routine.aggregate?.final?.oid].filter((oid) => oid !== undefined),
    ),
    ...sqlDependencies(context, routine),
  ],
  find(ddl, name, { objectType, command, isOptional }) {
    const found = findRoutine(ddl, as(name, "ObjectWithArgs") ?? {}, objectType, isOptional);
    if (found instanceof SqlError) checkNoMember(ddl, as(name, "ObjectWithArgs") ?? {}, command === "drop");
    if (
      found instanceof SqlError ||
      found.routineKind !== "aggregate" ||
      objectType !== "OBJECT_FUNCTION" ||
      command !== "drop"
    )
      return found;
    throw new SqlError("42809", `"${found.name}" is an aggregate function`, {
      hint: "Use DROP AGGREGATE to drop aggregate functions.",
    });
  },
  put: (ddl, routine) => ddl.change.put(routine),
  rename: (ddl, routine, name) => move(ddl, { ...routine, name }),
  setSchema: (ddl, routine, schema) => (schema === routine.schema ? undefined : move(ddl, { ...routine, schema })),
};

function checkNoMember(ddl: DdlContext, object: ObjectWithArgs, isDrop: boolean): void {
  const names = namesOf(object.objname);
  const types = typesOf(ddl, nodesOf(object.objargs, "TypeName"));
  if (types instanceof SqlError) return;
  const oids = object.args_unspecified === true ? undefined : types.map(({ oid }) => oid);
  const extension = extensionWithFunction(ddl, names, oids);
  if (extension === undefined) return;
  const name = visibleName(ddl.plan, { ...extension.object, name: names.at(-1) ?? "" });
  throw memberError(extension, `function ${name}(${types.map(({ sqlName }) => sqlName).join()})`, isDrop);
}

/** The routine with the same schema, name and input types. */
export function routineIn(ddl: DdlContext, like: Routine): Routine | undefined {
  const key = inputTypesOf(like).join();
  return ddl.change.catalog
    .routines(like.name)
    .find((it) => it.schema === like.schema && inputTypesOf(it).join() === key);
}

function move(ddl: DdlContext, routine: Routine): void {
  if (routineIn(ddl, routine) !== undefined) {
    const types = inputTypesOf(routine).map((oid) => ddl.change.catalog.types.byOid(oid)?.sqlName);
    const message = `function ${routine.name}(${types.join(", ")}) already exists in schema "${ddl.schemaName(routine.schema)}"`;
    throw new SqlError("42723", message);
  }
  ddl.change.put(routine);
}

const writtenType = ({ names, arrayBounds }: TypeName): string =>
  namesOf(names).join(".") + (arrayBounds === undefined ? "" : "[]");

/** Returns the error for a missing routine. `isOptional`: for IF EXISTS, whose notice has the types as written. */
export function findRoutine(
  ddl: DdlContext,
  object: ObjectWithArgs,
  objectType: string,
  isOptional: boolean,
): Routine | SqlError {
  const names = namesOf(object.objname);
  const [written, schema, noun] = [names.join("."), names.at(-2), keywordsOf(objectType).toLowerCase()];
  const { catalog } = ddl.change;
  if (schema !== undefined && catalog.schema(schema) === undefined && !isSystemSchema(schema))
    return new SqlError("3F000", `schema "${schema}" does not exist`);
  const visible = visibleRoutines({ catalog, searchPath: ddl.path }, names);
  const given = nodesOf(object.objargs, "TypeName");
  const missing = (list: string): SqlError =>
    new SqlError(
      "42883",
      `${noun === "routine" && !isOptional ? "function" : noun} ${written}(${list}) does not exist`,
    );
  if (object.args_unspecified === true)
    return (
      onlyRoutine(visible, written, noun) ??
      (isOptional
        ? missing("")
        : new SqlError(
            "42883",
            `could not find ${noun === "aggregate" ? "an" : "a"} ${noun === "routine" ? "function" : noun} named "${written}"`,
          ))
    );
  const types = typesOf(ddl, given);
  if (types instanceof SqlError) return types;
  const list =
    noun === "aggregate" && types.length === 0 && !isOptional ? "*" : types.map(({ sqlName }) => sqlName).join(", ");
  const [found, other] = withTypes(visible, types, noun !== "function" && hasNoModes(object.objfuncargs));
  if (other !== undefined) throw new SqlError("42725", `${noun} name "${written}" is not unique`);
  if (
    found === undefined &&
    visible.length === 0 &&
    !isOptional &&
    (schema ?? "pg_catalog") === "pg_catalog" &&
    kindOfFunction(names.at(-1) ?? "") !== undefined
  )
    throw new SqlError("0A000", `cannot change the built-in function ${written}`);
  if (found === undefined) return missing(isOptional ? given.map(writtenType).join(",") : list);
  if (isOfKind(found, noun)) return found;
  throw new SqlError(
    "42809",
    noun === "aggregate" ? `function ${written}(${list}) is not an aggregate` : `${written}(${list}) is not a ${noun}`,
  );
}

const isOfKind = ({ routineKind: kind }: Routine, noun: string): boolean =>
  noun === "routine" || noun === kind || (noun === "function" && kind === "aggregate");

const hasNoModes = (parameters: readonly Node[] | undefined): boolean =>
  nodesOf(parameters, "FunctionParameter").every(({ mode }) => mode === "FUNC_PARAM_DEFAULT");

/** `mayListOutputs`: the standard's way to name a procedure lists all its parameters. */
function withTypes(
  routines: readonly Routine[],
  types: readonly SqlType[],
  mayListOutputs: boolean,
): readonly Routine[] {
  const key = types.map(({ oid }) => oid).join();
  const listsAll = (it: Routine): boolean =>
    it.routineKind === "procedure" && it.parameters.map(({ type }) => type).join() === key;
  const byInputs = routines.find((it) => inputTypesOf(it).join() === key);
  const byAll = mayListOutputs ? routines.find((it) => listsAll(it) && inputTypesOf(it).join() !== key) : undefined;
  return [byInputs, byAll].filter((it) => it !== undefined);
}

function typesOf(ddl: DdlContext, names: readonly TypeName[]): readonly SqlType[] | SqlError {
  try {
    return names.map((name) => signatureType(ddl.binding(), name));
  } catch (error) {
    if (!hasState(error, "42704", "3F000")) throw error;
    return new SqlError(error.sqlState, error.message);
  }
}

function onlyRoutine(visible: readonly Routine[], name: string, noun: string): Routine | undefined {
  const candidates = visible.filter((it) => isOfKind(it, noun));
  if (new Set(candidates.map((it) => inputTypesOf(it).join())).size <= 1) return candidates[0];
  throw new SqlError("42725", `${noun} name "${name}" is not unique`, {
    hint: `Specify the argument list to select the ${noun} unambiguously.`,
  });
}
