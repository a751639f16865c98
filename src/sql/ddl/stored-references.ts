/**
 * Literals of the `reg` types in stored SQL, as in `pg_table_size('t')` or `'f'::regproc`. PostgreSQL stores the OID.
 *
 * stored-sql/same-references. Such a literal names the same object after a rename or a move, and after another object
 *     has taken its name. Otherwise the statement fails.
 */
import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { changedSince } from "../catalog/catalog-indexes.ts";
import type { Oid, StoredExpression } from "../catalog/relation.ts";
import type { Literal, PlanContext } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, replaceNode } from "../syntax/node-tag.ts";
import { namedTypes } from "../values/name-types.ts";
import { baseTypeOf } from "../values/sql-type.ts";
import type { SqlArray } from "../values/sql-value.ts";
import type { RewriteContext } from "./ddl-context.ts";
import { literalsOf, type SqlOwner } from "./stored-sql.ts";

/** The objects that a literal of a `reg` type, or of an array of one, names. */
export function referencesOf({ type, value }: Pick<Literal, "type" | "value">): readonly Oid[] {
  const { oid } = baseTypeOf(baseTypeOf(type).element ?? type);
  if (value === null || !namedTypes.some((it) => it.oid === oid)) return [];
  return typeof value === "number" ? [value] : (value as SqlArray).items.filter((it) => typeof it === "number");
}

/** A statement resolves these literals in the catalog that it began with. The result does so in `context.catalog`. */
export function withOwnNames(context: PlanContext): PlanContext {
  const { catalog, environment, searchPath } = context;
  const names = environment.names.withCatalog?.(catalog).withPath?.(searchPath) ?? environment.names;
  return { ...context, environment: { ...environment, names } };
}

/** A name as it occurs in any literal that contains it, whatever its quoting. */
const folded = (text: string): string => text.replaceAll(/["\\]/g, "").toLowerCase();

/** The old and new names of the objects that were created, renamed or moved. */
function changedNames(before: Catalog, after: Catalog): readonly string[] {
  return changedSince(before, after).flatMap((object) => {
    const old = before.objectOf(object.oid);
    const [was = [], is = []] = [old, object].map((it) => {
      const schema = it !== undefined && "schema" in it ? it.schema : 0;
      const named = it?.kind === "table" ? [it, ...it.indexes] : it === undefined ? [] : [it];
      return named.map(({ name }) => `${schema}.${name}`);
    });
    const changed = [...was.filter((it) => !is.includes(it)), ...is.filter((it) => !was.includes(it))];
    return changed.map((it) => folded(it.slice(it.indexOf(".") + 1)));
  });
}

/** Returns whether it changed the node. `path`: the search path that the text will have. */
type FollowReferences = (stored: StoredExpression, owner: SqlOwner, path: readonly string[]) => (node: Node) => boolean;

/** stored-sql/same-references. Fails with 0A000. */
export function followingReferences(ddl: RewriteContext, before: Catalog): FollowReferences {
  const { plan } = ddl;
  const after = plan.catalog;
  const changed = changedNames(before, after);
  const namesIn = (catalog: Catalog, searchPath: readonly string[]): PlanContext["environment"] =>
    withOwnNames({ ...plan, catalog, searchPath }).environment;
  const qualifying = namesIn(after, []);
  return (stored, owner, path) => {
    let literals: ReadonlyMap<number, Literal> | undefined;
    const bound = (catalog: Catalog) =>
      literalsOf({ ...plan, catalog, environment: namesIn(before, []) }, stored, owner);
    const isKept = ({ type, value }: Literal, text: string): boolean => {
      try {
        const now = type.parse(text, -1, namesIn(after, path));
        return String(referencesOf({ type, value: now })) === String(referencesOf({ type, value }));
      } catch (error) {
        if (!(error instanceof SqlError) || error.sqlState.startsWith("57")) throw error;
        return false;
      }
    };
    return (node) => {
      const { sval: constant, location = -1 } = as(node, "A_Const") ?? {};
      const text = constant?.sval;
      if (constant === undefined || text === undefined) return false;
      if (!changed.some((name) => folded(text).includes(name))) return false;
      literals ??= bound(before);
      if (literals.size === 0) literals = bound(after); // the calls of a renamed function have its new name already
      const literal = literals.get(location);
      if (literal === undefined || referencesOf(literal).length === 0 || isKept(literal, text)) return false;
      constant.sval = literal.type.textOf(literal.value, qualifying);
      if (isKept(literal, constant.sval)) return true;
      const signature =
        literal.type.name === "regproc" && qualifying.names.textOf("regprocedure", Number(literal.value));
      if (typeof signature !== "string")
        throw notSupported(`making the literal '${text}' in a stored definition ambiguous`).with({
          hint: "Nothing was changed. Drop that definition, and recreate it afterwards.",
        });
      // An overloaded function has no name as a regproc.
      replaceNode(node, castTo("regproc", castTo("regprocedure", { A_Const: { sval: { sval: signature } } })));
      return true;
    };
  };
}

function castTo(type: string, arg: Node): Node {
  const names = ["pg_catalog", type].map((sval) => ({ String: { sval } }));
  return { TypeCast: { arg, typeName: { names, typemod: -1 } } };
}
