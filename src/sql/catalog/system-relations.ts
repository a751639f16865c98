/**
 * The tables and views of `pg_catalog` and `information_schema`, with the OIDs and columns of PostgreSQL 17. The list
 * is parsed on first use. `system/` computes their rows.
 */
import { builtins } from "./builtin-names.ts";
import type { Oid } from "./relation.ts";
import { informationSchema, pgCatalog } from "./system-list.ts";

export const PG_CATALOG: Oid = 11;
export const PG_TOAST: Oid = 99;
export const INFORMATION_SCHEMA: Oid = 13_207;

export interface SystemRelation {
  readonly oid: Oid;
  readonly kind: "table" | "view";
  readonly schema: string;
  readonly name: string;
  /** `oid oid!, relacl aclitem[]`: names and types. The exclamation mark stands for NOT NULL. */
  readonly columns: string;
}

export interface SystemColumn {
  readonly name: string;
  readonly type: string;
  readonly isNotNull: boolean;
}

interface Relations {
  readonly byOid: ReadonlyMap<Oid, SystemRelation>;
  /** By schema, then by name. */
  readonly byName: ReadonlyMap<string, ReadonlyMap<string, SystemRelation>>;
}

let parsed: Relations | undefined;

function relations(): Relations {
  if (parsed !== undefined) return parsed;
  const lists = Object.entries({ pg_catalog: pgCatalog, information_schema: informationSchema }).map(
    ([schema, text]) => {
      const list = Array.from(
        text.matchAll(/(\d+) ([rv]) (\w+),([^;]+);/g),
        ([, oid, kind, name = "", columns = ""]): SystemRelation => ({
          oid: Number(oid),
          kind: kind === "r" ? "table" : "view",
          schema,
          name,
          columns,
        }),
      );
      return [schema, list] as const;
    },
  );
  parsed = {
    byOid: new Map(lists.flatMap(([, list]) => list.map((it) => [it.oid, it] as const))),
    byName: new Map(lists.map(([schema, list]) => [schema, new Map(list.map((it) => [it.name, it]))])),
  };
  return parsed;
}

export const systemRelations = (): Iterable<SystemRelation> => relations().byOid.values();

export const systemRelationOf = (oid: Oid): SystemRelation | undefined => relations().byOid.get(oid);

/** PostgreSQL's row types of system relations also start here, except for a few with fixed OIDs. */
const FIRST_ROW_TYPE = 10_000;

let rowTypes: ReadonlyMap<Oid, SystemRelation> | undefined;

/** All system relations, by the OID of their row type. */
export const systemRowTypes = (): ReadonlyMap<Oid, SystemRelation> =>
  (rowTypes ??= new Map(
    Array.from(systemRelations(), (it, i) => [
      builtins("types").byName.get(it.name)?.[0]?.oid ?? FIRST_ROW_TYPE + i,
      it,
    ]),
  ));

export function systemRelation(schema: string, name: string): SystemRelation | undefined {
  const mayExist = schema === "information_schema" || (schema === "pg_catalog" && name.startsWith("pg_"));
  return mayExist ? relations().byName.get(schema)?.get(name) : undefined;
}

/** The schemas that are searched for a name, in order. `pg_catalog` precedes a path that does not list it. */
export const withSystemSchema = (path: readonly string[]): readonly string[] =>
  path.includes("pg_catalog") ? path : ["pg_catalog", ...path];

/** The system relation that a name refers to, unless a schema that is searched earlier has another one. */
export function findSystemRelation(
  name: string,
  schemas: readonly string[],
  isTaken: (schema: string) => boolean,
): SystemRelation | undefined {
  for (const [i, schema] of schemas.entries()) {
    const found = systemRelation(schema, name);
    if (found !== undefined) return schemas.slice(0, i).some(isTaken) ? undefined : found;
  }
  return undefined;
}

export const columnsOf = ({ columns }: Pick<SystemRelation, "columns">): readonly SystemColumn[] =>
  Array.from(columns.matchAll(/(\w+) ([\w[\]]+)(!?)/g), ([, name = "", type = "", mark]) => ({
    name,
    type,
    isNotNull: mark === "!",
  }));
