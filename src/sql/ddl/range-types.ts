/** CREATE TYPE … AS RANGE. The constructors are derived from the type (`query/bind/resolution.ts`), and not stored. */

import type { CreateRangeStmt, Node } from "@pgsql/types";
import { builtins } from "../catalog/builtin-names.ts";
import { withDeclaredCollation } from "../catalog/collations.ts";
import { defaultClassOf } from "../catalog/operator-classes.ts";
import type { Oid } from "../catalog/relation.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { orderedType } from "../query/bind/collations.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { hasLocaleOrder } from "../values/collation.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { collationOf } from "./storage-options.ts";
import { newType } from "./types.ts";

const OPTIONS = ["subtype", "subtype_opclass", "collation", "canonical", "subtype_diff", "multirange_type_name"];

const nameNodes = (node: Node | undefined): readonly Node[] | undefined =>
  node && (as(node, "TypeName")?.names ?? as(node, "List")?.items ?? [node]);

/** Only GiST indexes would call it, so it is only recorded. */
function differenceFunction(ddl: DdlContext, names: readonly string[], subtype: SqlType): Oid {
  const name = names.at(-1) ?? "";
  const signature = `${subtype.oid} ${subtype.oid}`;
  const { catalog } = ddl.change;
  const path = names.length > 1 ? names.slice(-2, -1) : ddl.path;
  const found =
    builtins("functions")
      .byName.get(name)
      ?.find(({ detail }) => detail === signature) ??
    catalog
      .routines(name)
      .find((it) => path.includes(ddl.schemaName(it.schema)) && inputTypesOf(it).join(" ") === signature);
  if (found !== undefined && "routineKind" in found) ddl.authority.require(found, "X");
  if (found !== undefined) return found.oid;
  throw new SqlError("42883", `function ${name}(${subtype.sqlName}, ${subtype.sqlName}) does not exist`);
}

export function createRange(ddl: DdlContext, { typeName, params }: CreateRangeStmt): string {
  const identity = newType(ddl, namesOf(typeName));
  const options = new Map<string, Node | undefined>();
  for (const { defname = "", arg } of nodesOf(params, "DefElem")) {
    if (!OPTIONS.includes(defname)) throw new SqlError("42601", `type attribute "${defname}" not recognized`);
    if (options.has(defname)) throw new SqlError("42601", "conflicting or redundant options");
    options.set(defname, arg);
  }
  const namesFor = (option: string): readonly string[] => namesOf(nameNodes(options.get(option)));
  if (!options.has("subtype")) throw new SqlError("42601", 'type attribute "subtype" is required');
  const { type: subtype } = ddl.type(as(options.get("subtype"), "TypeName"));
  if ((subtype.element ?? subtype).kind === "pseudo")
    throw new SqlError("42804", `range subtype cannot be ${subtype.sqlName}`);
  const operatorClass = defaultClassOf("btree", subtype);
  if (operatorClass === undefined)
    throw new SqlError("42704", `data type ${subtype.sqlName} has no default operator class for access method "btree"`);
  if ((namesFor("subtype_opclass").at(-1) ?? operatorClass.name) !== operatorClass.name)
    throw notSupported("a range type with an operator class other than the default");
  if (options.has("canonical")) throw notSupported("a range type with a canonical function");
  const collation = collationOf(ddl, nameNodes(options.get("collation")), subtype);
  if (hasLocaleOrder(orderedType(ddl.binding(), withDeclaredCollation(ddl.change.catalog, subtype, collation))))
    throw notSupported("a range type with the order of a locale", { hint: 'Use COLLATION = "C".' });
  const difference = options.has("subtype_diff")
    ? differenceFunction(ddl, namesFor("subtype_diff"), subtype)
    : undefined;
  const { name, schema } = identity;
  const implied = name.includes("range") ? name.replace("range", "multirange") : `${name}_multirange`;
  const given = namesFor("multirange_type_name");
  const multirange = newType(ddl, given.length > 0 ? given : [ddl.schemaName(schema), implied]);
  if (multirange.schema === schema && multirange.name === name)
    throw new SqlError("42710", `type "${name}" already exists`);
  const range = { subtype: subtype.oid, collation, difference, multirange: multirange.oid };
  ddl.change.put({ ...multirange, kind: "multirange", rangeType: identity.oid }, { ...identity, kind: "range", range });
  return "CREATE TYPE";
}
