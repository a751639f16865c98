/**
 * Checks the database in names such as `db.schema.name`. Name resolution uses only the schema and the name.
 * Source  PostgreSQL 15, DeconstructQualifiedName() and makeRangeVarFromNameList() in src/backend/catalog/namespace.c.
 *
 * The SQL that the catalog stores is not checked again, because a copy of the database has another name.
 */
import type { Node, RangeVar, TypeName } from "@pgsql/types";
import { SqlError } from "../../sql-error.ts";
import { as, namesOf } from "../../syntax/node-tag.ts";
import { type ParsedStatement, positionOf } from "../../syntax/parse-statement.ts";
import { asciiLower, trimSpaces } from "../../values/ascii.ts";

interface QualifiedName {
  readonly parts: readonly string[];
  readonly kind: "relation" | "column" | "other";
  readonly location?: number | undefined;
}

type Fields = Readonly<Record<string, unknown>>;

/** The fields whose lists of strings are the name of an object other than a relation. */
const nameFields: ReadonlySet<string> = new Set([
  ...["names", "typeName", "domainname", "funcname", "objname", "defnames", "collname", "collation", "opclass"],
  ...["name", "operName", "useOp", "cfgname", "dictname"],
]);
/** The fields that contain such lists. */
const listFields: ReadonlySet<string> = new Set(["object", "objects", "dicts", "exclusions"]);
const relationKinds = /^OBJECT_(TABLE|VIEW|MATVIEW|SEQUENCE|INDEX|FOREIGN_TABLE)$/;
/** Their names follow that of a relation. */
const partKinds = /^OBJECT_(COLUMN|TABCONSTRAINT|TRIGGER|POLICY|RULE)$/;
/** The types and functions whose string is the name of a relation, or of another object. */
const takesRelation = /^(regclass|nextval|currval|setval)$/;
const takesOther = /^reg(type|proc|procedure|config|dictionary|collation)$/;

function errorOf({ parts, kind }: QualifiedName, database: string): SqlError | undefined {
  const partsMax = kind === "column" ? 4 : 3;
  if (parts.length < partsMax || (parts.length === partsMax && parts[0] === database)) return undefined;
  const [text, isRelation] = [parts.join("."), kind === "relation"];
  return parts.length > partsMax
    ? new SqlError("42601", `improper ${isRelation ? "relation" : "qualified"} name (too many dotted names): ${text}`)
    : new SqlError("0A000", `cross-database references are not implemented: ${isRelation ? `"${text}"` : text}`);
}

/** Fails with 0A000 for a name in another database, and with 42601 for too many parts. */
export function checkName(name: QualifiedName, database: string | undefined): void {
  const error = database === undefined ? undefined : errorOf(name, database);
  if (error !== undefined) throw error;
}

/** `checkName` for every name in a statement. */
export function checkNames({ node, text }: ParsedStatement, database: string | undefined): void {
  if (database === undefined) return;
  for (const name of longNamesIn(node)) {
    const error = errorOf(name, database);
    if (error !== undefined) throw error.with({ position: positionOf(text, name.location ?? -1) });
  }
}

/** Whether `checkNames` passes. */
export const hasValidNames = ({ node }: ParsedStatement, database: string): boolean =>
  longNamesIn(node).every((name) => errorOf(name, database) === undefined);

/** Splits `"a b".c` into its parts. */
export function partsOfName(text: string): readonly string[] {
  const parts = text.match(/"(?:[^"]|"")*"|[^".]+/g) ?? [];
  return parts.map((part) =>
    part.startsWith('"') ? part.slice(1, -1).replaceAll('""', '"') : asciiLower(trimSpaces(part)),
  );
}

/** By parse tree. The sessions of all databases share a tree, so this cannot be the result of the check. */
const longNames = new WeakMap<Node, readonly QualifiedName[]>();

/** The names with more than two parts. Not recursive, because the parser allows more nesting than our stack. */
function longNamesIn(root: Node): readonly QualifiedName[] {
  const known = longNames.get(root);
  if (known !== undefined) return known;
  const found: QualifiedName[] = [];
  const open: object[] = [root];
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    if (Array.isArray(next)) {
      for (const item of next as readonly unknown[]) if (typeof item === "object" && item !== null) open.push(item);
      continue;
    }
    const fields = next as Fields;
    for (const field in fields) {
      const value = fields[field];
      if (field === "catalogname") found.push(nameOfRelation(fields));
      if (typeof value !== "object" || value === null || field === "A_Const" || field === "String") continue;
      const names = namesInField(fields, field, value);
      if (names !== undefined) for (const name of names) if (name.parts.length > 2) found.push(name);
      open.push(value);
    }
  }
  found.sort((a, b) => (a.location ?? 0) - (b.location ?? 0));
  longNames.set(root, found);
  return found;
}

function nameOfRelation({ catalogname = "", schemaname = "", relname = "", location }: RangeVar): QualifiedName {
  return { parts: [catalogname, schemaname, relname], kind: "relation", location };
}

/** `value` is the field of this name in `fields`. The parser guarantees the types. */
function namesInField(fields: Fields, field: string, value: object): readonly QualifiedName[] | undefined {
  const node = fields as Node;
  if ("TypeCast" in node) return nameInLiteral(node.TypeCast.typeName?.names, node.TypeCast.arg);
  if ("FuncCall" in node) return nameInLiteral(node.FuncCall.funcname, node.FuncCall.args?.[0]);
  if ("DefElem" in node) {
    const { defname, arg } = node.DefElem;
    if (defname === "owned_by") return [{ parts: namesOf(as(arg, "List")?.items).slice(0, -1), kind: "relation" }];
    return defname === "from" ? [{ parts: namesOf(as(arg, "List")?.items), kind: "other" }] : undefined;
  }
  if (listFields.has(field)) return namesOfObjects(fields, [value as Node | Node[]].flat());
  if (!Array.isArray(value) || value.length <= 2) return undefined;
  const { location, pct_type: isOfColumn }: TypeName = fields;
  if (field === "fields")
    return [{ parts: namesOf(value).map((part) => (part === "" ? "*" : part)), kind: "column", location }];
  if (isOfColumn === true) return [{ parts: namesOf(value).slice(0, -1), kind: "relation", location }];
  return nameFields.has(field) ? [{ parts: namesOf(value), kind: "other", location }] : undefined;
}

/** The name in `'db.s.t'::regclass` or `nextval('db.s.q')`. `SessionNames` checks strings that are computed. */
function nameInLiteral(
  names: readonly Node[] | undefined,
  argument: Node | undefined,
): readonly QualifiedName[] | undefined {
  const { sval, location } = as(argument, "A_Const") ?? {};
  if (sval?.sval === undefined) return undefined;
  const [name = "", schema = "pg_catalog"] = namesOf(names).toReversed();
  const kind = takesRelation.test(name) ? "relation" : takesOther.test(name) ? "other" : undefined;
  // Longer strings are no names, and an array has several.
  if (kind === undefined || schema !== "pg_catalog" || sval.sval.length > 1024 || /^\s*[{[]/.test(sval.sval))
    return undefined;
  const [beforeArguments = ""] = /^(?:"[^"]*"|[^"(])*/.exec(sval.sval) ?? [];
  return [{ parts: partsOfName(beforeArguments).filter((part) => part !== ""), kind, location }];
}

/** The objects of DROP, COMMENT, GRANT and similar statements. */
function namesOfObjects(statement: Fields, objects: readonly Node[]): readonly QualifiedName[] {
  const kind = String(
    statement["removeType"] ?? statement["objtype"] ?? statement["renameType"] ?? statement["objectType"],
  );
  return objects.map((object) => {
    const items = as(object, "List")?.items;
    const parts = namesOf(as(items?.[1], "List")?.items ?? items); // an item of EXCLUDE has a column and an operator
    if (partKinds.test(kind)) return { parts: parts.slice(0, -1), kind: "relation" };
    if (/^OBJECT_OP(CLASS|FAMILY)$/.test(kind)) return { parts: parts.slice(1), kind: "other" }; // after the method
    return { parts, kind: relationKinds.test(kind) ? "relation" : "other" };
  });
}
