/** The names and definitions of user-defined routines as SQL text. */
import { builtins } from "../catalog/builtin-names.ts";
import type { Routine } from "../catalog/routine.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { visibleRoutines } from "../query/bind/routine-resolution.ts";
import { fullName, type NameContext, typeName } from "./sql-names.ts";

/** Whether the search path finds the routine by its name and input types. */
function isRoutineVisible(context: NameContext, routine: Routine): boolean {
  const key = inputTypesOf(routine).join(" ");
  if (
    builtins("functions")
      .byName.get(routine.name)
      ?.some(({ detail }) => detail === key) === true
  )
    return false;
  return visibleRoutines(context, [routine.name]).find((it) => inputTypesOf(it).join(" ") === key)?.oid === routine.oid;
}

/** `f(integer,text)`, as `regprocedure` prints it. */
export function signatureOf(context: NameContext, routine: Routine): string {
  const name = isRoutineVisible(context, routine) ? quoteIdentifier(routine.name) : fullName(context, routine);
  const types = inputTypesOf(routine).map((oid) => {
    const type = context.catalog.types.byOid(oid);
    return type === undefined ? "???" : type.schema === "pg_catalog" ? type.sqlName : typeName(context, type);
  });
  return `${name}(${types.join(",")})`;
}
