/**
 * Object identifier types: `'users'::regclass`, `'lower(text)'::regprocedure`, and their text output.
 * Source  regclassin(), regclassout() and related functions in src/backend/utils/adt/regproc.c of PostgreSQL 15.
 */

import { oidOfRole } from "../../access/role-oids.ts";
import type { SchemaUsage } from "../catalog/authority.ts";
import { type Builtin, type BuiltinKind, builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { tableOfIndex } from "../catalog/catalog-indexes.ts";
import { FIRST_OID } from "../catalog/catalog-store.ts";
import { builtinCollationName, DEFAULT_COLLATION, findCollation, oidOfCollation } from "../catalog/collations.ts";
import { constructorOf, objectOidOf, relationOid } from "../catalog/derived-oids.ts";
import { builtinOfMember, extensionOfMember, extensionViews, visibleExtensions } from "../catalog/extensions.ts";
import { detailOf, visibleOperators } from "../catalog/operators.ts";
import { partitionTreeOf } from "../catalog/partitions.ts";
import type { CatalogObject, SearchObject } from "../catalog/relation.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { findSystemRelation, systemRelationOf, systemRowTypes, withSystemSchema } from "../catalog/system-relations.ts";
import { findSearchObject, ownSearchObjects, searchObjectOf } from "../catalog/text-search.ts";
import { signatureOf } from "../definitions/routine-definitions.ts";
import { operatorSignature } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { checkName } from "../query/bind/qualified-names.ts";
import { visibleRoutines } from "../query/bind/routine-resolution.ts";
import { SqlError } from "../sql-error.ts";
import { schemasOf } from "../state/setting-values.ts";
import { namesOf } from "../syntax/node-tag.ts";
import { parseTypeName } from "../syntax/stored-text.ts";
import type { CatalogNames, NamedKind, PartitionMember } from "../values/value-environment.ts";

const listOf: Readonly<Record<Exclude<NamedKind, "regrole">, BuiltinKind>> = {
  regclass: "relations",
  regtype: "types",
  regnamespace: "schemas",
  regproc: "functions",
  regprocedure: "functions",
  regoper: "operators",
  regoperator: "operators",
  regconfig: "configurations",
  regdictionary: "dictionaries",
  regcollation: "collations",
};

/** Enough for a signature with 100 qualified types. Names are parsed on the main thread. */
const TEXT_LENGTH_MAX = 16 * 1024;

export class SessionNames implements CatalogNames {
  readonly #catalog: Catalog | undefined;
  readonly #path: readonly string[];
  readonly #users: () => readonly string[];
  /** undefined: the database in a name is ignored. */
  readonly #database: string | undefined;
  readonly #authority: (() => SchemaUsage) | undefined;
  /** The authority needs USAGE on the schema of a name. False for the names of stored SQL. */
  readonly #checksUsage: boolean;

  constructor(
    catalog: Catalog | undefined,
    path: readonly string[],
    users: () => readonly string[],
    database?: string,
    authority?: () => SchemaUsage,
    checksUsage = true,
  ) {
    this.#catalog = catalog;
    this.#path = path;
    this.#users = users;
    this.#database = database;
    this.#authority = authority;
    this.#checksUsage = checksUsage;
  }

  /** Stored SQL may name the database from which this one was copied. */
  withPath(path: readonly string[], checksDatabase = false, checksUsage = false): CatalogNames {
    const database = checksDatabase ? this.#database : undefined;
    return new SessionNames(this.#catalog, path, this.#users, database, this.#authority, checksUsage);
  }

  withCatalog(catalog: Catalog): CatalogNames {
    return new SessionNames(catalog, this.#path, this.#users, this.#database, this.#authority, this.#checksUsage);
  }

  textOf(kind: NamedKind, oid: number): string | undefined {
    if (kind === "regrole") return quotedIfAny(this.#roles().find((name) => oidOfRole(name) === oid));
    const own = this.#ownText(kind, oid);
    if (own !== undefined) return own;
    const { byOid, byName } = builtins(listOf[kind]);
    const found = byOid.get(oid);
    if (found === undefined) return this.#memberText(kind, oid) ?? this.#constructorText(kind, oid);
    if (kind === "regtype") return found.detail;
    const name = listOf[kind] === "operators" ? found.name : quoteIdentifier(found.name);
    if (kind !== "regprocedure" && kind !== "regoperator")
      return byName.get(found.name)?.length === 1 ? name : `pg_catalog.${name}`;
    return name + this.#argumentsText(found);
  }

  #argumentsText({ detail }: Pick<Builtin, "detail">): string {
    const types = (detail.match(/\d+/g) ?? []).map((type) => this.textOf("regtype", Number(type)) ?? "NONE");
    return `(${types.join(",")})`;
  }

  #constructorText(kind: NamedKind, oid: number): string | undefined {
    const found = this.#catalog && kind.startsWith("regproc") ? constructorOf(this.#catalog, oid) : undefined;
    if (found === undefined) return undefined;
    if (kind === "regproc") return this.#withSchema(found.type, false); // its name is overloaded
    return `${this.textOf("regtype", found.type.oid)}${this.#argumentsText({ detail: found.argumentTypes.join(" ") })}`;
  }

  /** For a view, function or operator of an extension. */
  #memberText(kind: Exclude<NamedKind, "regrole">, oid: number): string | undefined {
    const catalog = this.#catalog;
    const extension = catalog && extensionOfMember(catalog, oid);
    if (catalog === undefined || extension === undefined) return undefined;
    const { contents, schemaName, object } = extension;
    if (kind === "regclass" && contents.view?.oid === oid) {
      const { name } = contents.view;
      return this.#withSchema({ ...object, name }, this.#relationOid(name, undefined) === oid);
    }
    const definition = contents.functionOf(oid);
    const found =
      definition && this.#membersNamed(listOf[kind], definition.name, schemaName).find((it) => it.oid === oid);
    if (found === undefined) return undefined;
    const hasArguments = kind === "regprocedure" || kind === "regoperator";
    const visible = this.#builtinsNamed(listOf[kind], found.name, undefined);
    const [first, second] = visible.filter(({ detail }) => !hasArguments || detail === found.detail);
    const schema =
      first?.oid === oid && (hasArguments || second === undefined) ? "" : `${quoteIdentifier(schemaName)}.`;
    const name = listOf[kind] === "operators" ? found.name : quoteIdentifier(found.name);
    return schema + name + (hasArguments ? this.#argumentsText(found) : "");
  }

  #routinesNamed(kind: BuiltinKind, name: string, schema: string | undefined): readonly Builtin[] {
    const catalog = this.#catalog;
    if (catalog !== undefined && kind === "operators")
      return visibleOperators(catalog, this.#path, name, schema).map((it) => ({
        oid: it.oid,
        name,
        detail: detailOf(it),
      }));
    if (catalog === undefined || kind !== "functions") return [];
    const routines = visibleRoutines(
      { catalog, searchPath: this.#path },
      schema === undefined ? [name] : [schema, name],
    );
    const found = routines.map((routine) => ({ oid: routine.oid, name, detail: inputTypesOf(routine).join(" ") }));
    // A routine hides those with the same argument types later in the path.
    return found.filter(({ detail }, i) => found.findIndex((it) => it.detail === detail) === i);
  }

  #membersNamed(kind: BuiltinKind, name: string, schema: string | undefined): readonly Builtin[] {
    const catalog = this.#catalog;
    if (catalog === undefined || kind !== (/^\w/.test(name) ? "functions" : "operators")) return [];
    return visibleExtensions(catalog, this.#path, schema).flatMap(({ contents }) =>
      contents.named(name).map((definition) => builtinOfMember(catalog, definition)),
    );
  }

  partitionTree(oid: number): readonly PartitionMember[] {
    return this.#catalog === undefined ? [] : partitionTreeOf(this.#catalog, oid);
  }

  searchObjectOf(oid: number): SearchObject | undefined {
    return this.#catalog && searchObjectOf(this.#catalog, oid);
  }

  #searchOid(kind: "regconfig" | "regdictionary", name: string, schema?: string): number | undefined {
    const own = kind === "regconfig" ? "search-configuration" : "search-dictionary";
    return this.#catalog && findSearchObject(this.#catalog, own, { name, schema }, this.#path)?.oid;
  }

  #collationOid(name: string, schema?: string): number | undefined {
    const found =
      this.#catalog && findCollation(this.#catalog, schema === undefined ? [name] : [schema, name], this.#path);
    return found === undefined ? undefined : oidOfCollation(found);
  }

  oidOf(kind: NamedKind, text: string): number | undefined {
    if (text.length > TEXT_LENGTH_MAX)
      throw new SqlError("42622", `the name of an object can have at most ${TEXT_LENGTH_MAX} characters`);
    if (kind === "regtype") return this.#typeOid(text);
    if (kind === "regprocedure" || kind === "regoperator") return this.#signatureOid(listOf[kind], text);
    const { name, schema } = qualified(text, kind === "regclass" ? "relation" : "other", this.#database);
    if (schema !== undefined && (kind === "regrole" || kind === "regnamespace")) throw invalidName();
    if (kind === "regrole") return this.#roles().includes(name) ? oidOfRole(name) : undefined;
    const [catalog, authority] = [this.#catalog, this.#checksUsage ? this.#authority?.() : undefined];
    if (catalog !== undefined && authority !== undefined) {
      if (schema !== undefined) authority.requireUsage(catalog, schema);
      return this.withPath(authority.usablePath(catalog, this.#path)).oidOf(kind, text);
    }
    const search = kind === "regconfig" || kind === "regdictionary" ? this.#searchOid(kind, name, schema) : undefined;
    const own = kind === "regnamespace" ? this.#catalog?.schema(name)?.oid : search;
    const relation = kind === "regclass" ? this.#relationOid(name, schema) : undefined;
    const found = own ?? relation ?? (kind === "regcollation" ? this.#collationOid(name, schema) : undefined);
    if (found !== undefined) return found;
    const [first, second] = this.#builtinsNamed(listOf[kind], name, schema);
    if (second === undefined) return first?.oid;
    throw new SqlError(
      "42725",
      `more than one ${kind === "regoper" ? `operator named ${text}` : `function named "${text}"`}`,
    );
  }

  #roles(): readonly string[] {
    const owners = Array.from(this.#catalog?.objects() ?? [], ({ owner }) => owner);
    return [...this.#users(), ...owners];
  }

  #builtinsNamed(kind: BuiltinKind, name: string, schema: string | undefined): readonly Builtin[] {
    const members = [...this.#membersNamed(kind, name, schema), ...this.#routinesNamed(kind, name, schema)];
    if (schema === undefined || schema === "pg_catalog")
      return [...(builtins(kind).byName.get(name) ?? []), ...members];
    return members;
  }

  #relationOid(name: string, schema: string | undefined): number | undefined {
    const where = schema === undefined ? withSystemSchema(this.#path) : [schema];
    const catalog = this.#catalog;
    const ownIn = (schemas: readonly string[]): number | undefined => {
      if (catalog === undefined) return undefined;
      for (const each of schemas) {
        const relation = catalog.relation(name, [each]) ?? catalog.index(name, [each])?.index;
        if (relation !== undefined) return relation.oid;
        const type = catalog.userType(name, [each]);
        if (type?.kind === "composite") return relationOid(catalog, type.oid);
      }
      return undefined;
    };
    const found = findSystemRelation(name, where, (each) => ownIn([each]) !== undefined)?.oid ?? ownIn(where);
    const views = found !== undefined || catalog === undefined ? [] : extensionViews(catalog);
    return found ?? views.find((view) => view.name === name && where.includes(view.schema))?.oid;
  }

  /** Uses the SQL parser, so names such as `character varying(3)[]` work too. */
  #typeOid(text: string): number | undefined {
    const typeName = parseTypeName(text);
    checkName({ parts: namesOf(typeName.names), kind: "other" }, this.#database);
    const [name = "", schema] = namesOf(typeName.names).toReversed();
    const isArray = typeName.arrayBounds !== undefined;
    const [builtin] = this.#builtinsNamed("types", isArray ? `_${name}` : name, schema);
    if (builtin !== undefined) return builtin.oid;
    for (const each of schema === undefined ? this.#path : [schema]) {
      const type = this.#catalog?.types.byName(name, each);
      if (type !== undefined) return isArray ? type.arrayOid : type.oid;
    }
    return undefined;
  }

  /** `lower(text)`, `-(NONE, integer)`. */
  #signatureOid(kind: BuiltinKind, text: string): number | undefined {
    const open = text.indexOf("(");
    if (open < 0) throw new SqlError("22P02", "expected a left parenthesis");
    const rest = text.slice(open + 1).trim();
    if (!rest.endsWith(")")) throw new SqlError("22P02", "expected a right parenthesis");
    const types = (rest.slice(0, -1).match(/(?:"[^"]*"|\([^()]*\)|[^,"(])+/g) ?? []).map((part) => {
      const oid = kind === "operators" && /^none$/i.test(part.trim()) ? 0 : this.#typeOid(part);
      if (oid === undefined) throw new SqlError("42704", `type "${part.trim()}" does not exist`);
      return oid;
    });
    const { name, schema } = qualified(text.slice(0, open), "other", this.#database);
    return this.#builtinsNamed(kind, name, schema).find(({ detail }) => detail === types.join(" "))?.oid;
  }

  /** The text output for a user-defined object. */
  #ownText(kind: NamedKind, oid: number): string | undefined {
    const catalog = this.#catalog;
    const object = catalog?.objectOf(kind === "regclass" ? objectOidOf(catalog, oid) : oid);
    if (kind === "regnamespace") return quotedIfAny(object?.kind === "schema" ? object.name : undefined);
    if (object?.kind === "routine" && catalog !== undefined && kind.startsWith("regproc")) {
      if (kind === "regprocedure") return signatureOf({ catalog, searchPath: this.#path }, object);
      const [first, second] = this.#builtinsNamed("functions", object.name, undefined);
      return this.#withSchema(object, first?.oid === oid && second === undefined);
    }
    if (object?.kind === "operator" && catalog !== undefined && kind.startsWith("regoper")) {
      if (kind === "regoperator") return operatorSignature({ catalog, searchPath: this.#path }, object);
      const [first, second] = this.#builtinsNamed("operators", object.name, undefined);
      const schema = quoteIdentifier(catalog.schemaOf(object.schema)?.name ?? "");
      return first?.oid === oid && second === undefined ? object.name : `${schema}.${object.name}`;
    }
    if (kind === "regtype") {
      if (object?.kind === "view") return this.#ownText("regclass", oid); // its row type
      const type = catalog?.types.byOid(oid);
      const relation = type === undefined ? systemRowTypes().get(oid) : undefined;
      if (relation !== undefined) return this.#ownText("regclass", relation.oid);
      if (type === undefined || type.schema === "pg_catalog") return type?.sqlName;
      const element = type.kind === "array" ? type.element : undefined;
      const { name, schema } = element ?? type;
      const first = ["pg_catalog", ...this.#path].find((each) => catalog?.types.byName(name, each) !== undefined);
      const names = first === schema ? [name] : [schema, name];
      return names.map(quoteIdentifier).join(".") + (element === undefined ? "" : "[]");
    }
    if (kind === "regconfig" || kind === "regdictionary") {
      const found = catalog && ownSearchObjects(catalog).find((it) => it.oid === oid);
      return found && this.#withSchema(found, this.#searchOid(kind, found.name) === oid);
    }
    if (kind === "regcollation") {
      if (object?.kind !== "collation" || oid === DEFAULT_COLLATION) return quotedIfAny(builtinCollationName(oid));
      return this.#withSchema(object, this.#collationOid(object.name) === oid);
    }
    if (kind !== "regclass") return undefined;
    if (catalog !== undefined && object?.kind === "composite")
      return this.#withSchema(object, this.#relationOid(object.name, undefined) === relationOid(catalog, object.oid));
    if (object?.kind === "table" || object?.kind === "view" || object?.kind === "sequence")
      return this.#withSchema(object, this.#relationOid(object.name, undefined) === oid);
    const system = oid < FIRST_OID ? systemRelationOf(oid) : undefined;
    if (system !== undefined)
      return this.#relationOid(system.name, undefined) === oid ? system.name : `${system.schema}.${system.name}`;
    const table = catalog && tableOfIndex(catalog, oid);
    const index = table && { ...table, name: table.indexes.find((it) => it.oid === oid)?.name ?? "" };
    return index && this.#withSchema(index, this.#relationOid(index.name, undefined) === oid);
  }

  #withSchema({ schema, name }: Exclude<CatalogObject, { readonly kind: "schema" }>, isVisible: boolean): string {
    const names = isVisible ? [name] : [this.#catalog?.objectOf(schema)?.name ?? "", name];
    return names.map(quoteIdentifier).join(".");
  }
}

const quotedIfAny = (name: string | undefined): string | undefined =>
  name === undefined ? undefined : quoteIdentifier(name);

const invalidName = (): SqlError => new SqlError("42602", "invalid name syntax");

function qualified(
  text: string,
  kind: "relation" | "other",
  database: string | undefined,
): { readonly name: string; readonly schema: string | undefined } {
  const parts = (text.match(/(?:"[^"]*"|[^".])+/g) ?? []).map((part) => schemasOf(part));
  const [name, schema] = parts.flat().toReversed();
  if (name === undefined || parts.some(({ length }) => length !== 1)) throw invalidName();
  checkName({ parts: parts.flat(), kind }, database);
  return { name, schema };
}
