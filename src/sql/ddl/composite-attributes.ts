/** The attributes of composite types, as a kind of object (`object-kind.ts`). */
import type { CollationId, Oid, UserType } from "../catalog/relation.ts";
import { dependsOnCollation, type ObjectKind, visibleName } from "./object-kind.ts";
import { checkRowTypeUnused } from "./row-type-uses.ts";

interface Attribute {
  readonly oid: Oid;
  /** The position, from 1. */
  readonly column: number;
  readonly holder: UserType;
  readonly name: string;
  readonly type: Oid;
  readonly collation?: CollationId | undefined;
}

export const attributeKind: ObjectKind<Attribute> = {
  catalog: "pg_class",
  within: (holder) =>
    holder.kind === "composite"
      ? (holder.fields ?? []).map((field, i) => ({ ...field, oid: holder.oid, column: i + 1, holder }))
      : [],
  describe: ({ holder, name }, context) => `column ${name} of composite type ${visibleName(context, holder)}`,
  dependencies: ({ type, collation }) => [{ oid: type }, ...dependsOnCollation(collation)],
  remove(ddl, { oid, name }, dropped) {
    const type = ddl.change.catalog.objectOf(oid);
    if (type?.kind !== "composite") return;
    checkRowTypeUnused(ddl, type, { ignored: dropped });
    ddl.change.put({ ...type, fields: (type.fields ?? []).filter((field) => field.name !== name) });
  },
};
