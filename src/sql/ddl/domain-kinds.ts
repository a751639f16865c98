/** Domains and their constraints as kinds of objects (`object-kind.ts`). */
import type { Node } from "@pgsql/types";
import { type Domain, isDomain, valueTable } from "../catalog/domains.ts";
import type { DomainCheck, DomainDefinition, Oid } from "../catalog/relation.ts";
import { findType } from "../query/bind/type-names.ts";
import { SqlError } from "../sql-error.ts";
import { as, nameOf, namesOf } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import type { NamedKind, ObjectKind } from "./object-kind.ts";
import { dependenciesOf } from "./stored-bindings.ts";

/** Returns the error if the type is missing. */
export function findDomain(ddl: DdlContext, names: readonly string[], isQuoted = false): Domain | SqlError {
  const [name = "", schema] = names.toReversed();
  if (schema !== undefined) ddl.authority.requireUsage(ddl.change.catalog, schema);
  const type = findType(ddl.binding(), schema, name);
  if (type === undefined) return new SqlError("42704", `type "${names.join(".")}" does not exist`);
  const found = ddl.change.catalog.objectOf(type.oid);
  if (isDomain(found)) return found;
  throw new SqlError("42809", `${isQuoted ? `"${names.join(".")}"` : type.sqlName} is not a domain`);
}

export function putDomain(ddl: DdlContext, type: Domain, changes: Partial<DomainDefinition>): Domain {
  const changed = { ...type, domain: { ...type.domain, ...changes } };
  ddl.change.put(changed);
  return changed;
}

const namesIn = (node: Node | undefined): readonly string[] =>
  namesOf(as(node, "TypeName")?.names ?? as(node, "List")?.items);

function checkNameFree(ddl: DdlContext, schema: Oid, name: string, where = ""): void {
  if (ddl.change.catalog.types.byName(name, ddl.schemaName(schema)) !== undefined)
    throw new SqlError("42710", `type "${name}" already exists${where}`);
}

export const domainKind: NamedKind<Domain> = {
  find: (ddl, name, { command }) => findDomain(ddl, namesIn(name), command !== "alter"),
  put: (ddl, type) => ddl.change.put(type),
  rename(ddl, type, name) {
    checkNameFree(ddl, type.schema, name);
    ddl.change.put({ ...type, name });
  },
  setSchema(ddl, type, schema) {
    if (schema !== type.schema) checkNameFree(ddl, schema, type.name, ` in schema "${ddl.schemaName(schema)}"`);
    ddl.change.put({ ...type, schema });
  },
};

/** A constraint with its domain, whose owner it has. */
type OwnedCheck = DomainCheck & { readonly holder: Domain; readonly owner: string };

const checksOf = (holder: Domain): readonly OwnedCheck[] =>
  holder.domain.checks.map((check) => ({ ...check, holder, owner: holder.owner }));

function putCheck(ddl: DdlContext, { holder, owner: _, ...check }: OwnedCheck): void {
  putDomain(ddl, holder, { checks: holder.domain.checks.map((it) => (it.oid === check.oid ? check : it)) });
}

export const domainCheckKind: ObjectKind<OwnedCheck> & NamedKind<OwnedCheck> = {
  catalog: "pg_constraint",
  within: (holder) => (isDomain(holder) ? checksOf(holder) : []),
  describe: ({ name }) => `constraint ${name}`,
  dependencies: ({ holder, expression }, context) => [
    { oid: holder.oid, type: "auto" },
    ...dependenciesOf(context, expression, { table: valueTable(holder) }),
  ],
  remove(ddl, { oid, holder }) {
    const type = ddl.change.catalog.objectOf(holder.oid);
    if (isDomain(type)) putDomain(ddl, type, { checks: type.domain.checks.filter((it) => it.oid !== oid) });
  },
  find(ddl, node) {
    // COMMENT names the domain with a TypeName, and RENAME with strings.
    const items = as(node, "List")?.items ?? [];
    const name = nameOf(items.at(-1));
    const type = findDomain(
      ddl,
      as(items[0], "TypeName") === undefined ? namesOf(items.slice(0, -1)) : namesIn(items[0]),
    );
    if (type instanceof SqlError) return type;
    const found = checksOf(type).find((check) => check.name === name);
    return found ?? new SqlError("42704", `constraint "${name}" for domain ${type.name} does not exist`);
  },
  put: putCheck,
  rename(ddl, check, name) {
    if (check.holder.domain.checks.some((it) => it.name === name))
      throw new SqlError("42710", `constraint "${name}" for domain ${check.holder.name} already exists`);
    putCheck(ddl, { ...check, name });
  },
};
