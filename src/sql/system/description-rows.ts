/** `pg_description`, and the functions that read it. */
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid } from "../catalog/relation.ts";
import { classOid } from "./object-ids.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

/** No row for an object without a comment. `table`: the system table that lists the object. */
export const descriptionRows = (
  table: string,
  { oid, comment }: { readonly oid: Oid; readonly comment?: string | undefined },
  column = 0,
): readonly SystemRow[] =>
  comment === undefined ? [] : [{ objoid: oid, classoid: classOid(table), objsubid: column, description: comment }];

const TABLES: Readonly<Record<string, string>> = {
  schema: "pg_namespace",
  table: "pg_class",
  view: "pg_class",
  sequence: "pg_class",
  enum: "pg_type",
  composite: "pg_type",
  domain: "pg_type",
  range: "pg_type",
  multirange: "pg_type",
};

function* commentRows(catalog: Catalog): Iterable<SystemRow> {
  for (const object of objectsOf(catalog)) {
    const table = TABLES[object.kind];
    if (table !== undefined) yield* descriptionRows(table, object);
    if (object.kind !== "table" && object.kind !== "view") continue;
    for (const { number, comment } of object.columns)
      yield* descriptionRows("pg_class", { ...object, comment }, number);
    if (object.kind !== "table") continue;
    for (const index of object.indexes) yield* descriptionRows("pg_class", index);
    for (const constraint of object.constraints) yield* descriptionRows("pg_constraint", constraint);
  }
}

function describe(call: SystemCall, oid: Oid, column: number, table?: string): string | undefined {
  const rows = call.where("pg_description", "objoid", oid);
  const found = rows.find(
    ({ objsubid, classoid }) => objsubid === column && (table === undefined || classoid === classOid(table)),
  );
  return found?.["description"] as string | undefined; // the type of the column
}

export const descriptionPart: SystemPart = {
  rows: { pg_description: commentRows },
  functions: [
    systemFunction("obj_description(oid, name) text", (call, oid: Oid, table: string) => describe(call, oid, 0, table)),
    systemFunction("obj_description(oid) text", (call, oid: Oid) => describe(call, oid, 0)),
    systemFunction("col_description(oid, int4) text", (call, oid: Oid, column: number) =>
      describe(call, oid, column, "pg_class"),
    ),
    systemFunction("shobj_description(oid, name) text", async (call, oid: Oid, table: string) => {
      const rows = await call.all("pg_shdescription");
      const found = rows.find(({ objoid, classoid }) => objoid === oid && classoid === classOid(table));
      return found?.["description"] as string | undefined; // the type of the column
    }),
  ],
};
