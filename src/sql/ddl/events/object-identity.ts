/**
 * The type and the qualified name of an object, as the functions of event triggers report them.
 * Source  PostgreSQL 15, section 9.26.6 of its documentation (pg_identify_object, pg_identify_object_as_address).
 */
import { nounOf } from "../../catalog/authority.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import type { Oid } from "../../catalog/relation.ts";
import { inputTypesOf } from "../../catalog/routine.ts";
import { qualifiedName } from "../../definitions/sql-names.ts";
import { quoteIdentifier } from "../../functions/quote.ts";
import type { PlanContext } from "../../query/query-plan.ts";
import type { GraphObject } from "../dependency-graph.ts";

export interface ObjectIdentity {
  readonly type: string;
  readonly schema?: string | undefined;
  /** Set if it identifies the object within its schema. */
  readonly name?: string | undefined;
  readonly identity: string;
  readonly addressNames: readonly string[];
  readonly addressArguments?: readonly string[];
}

/** Qualified, unless the SQL standard has keywords for it. */
function typeIdentity(catalog: Catalog, oid: Oid): string {
  const type = catalog.types.byOid(oid);
  if (type === undefined) return "NONE";
  if (type.kind === "array" && type.element !== undefined) return `${typeIdentity(catalog, type.element.oid)}[]`;
  const isKeyword = /^(bit|bool|bpchar|float[48]|int[248]|interval|numeric|time(stamp)?(tz)?|varbit|varchar)$/;
  return type.schema === "pg_catalog" && isKeyword.test(type.name)
    ? type.sqlName
    : qualifiedName([type.schema, type.name]);
}

export function identify(context: PlanContext, { kind, object, holder }: GraphObject): ObjectIdentity {
  const { catalog } = context;
  const schemaName = (oid: Oid): string | undefined =>
    oid === 0 ? undefined : (catalog.schemaOf(oid)?.name ?? "pg_catalog");
  const schema = holder.kind === "schema" || holder.kind === "extension" ? undefined : schemaName(holder.schema);
  const whole = (type: string, name: string, within = schema): ObjectIdentity => {
    const addressNames = within === undefined ? [name] : [within, name];
    return { type, schema: within, name, identity: qualifiedName(addressNames), addressNames };
  };
  const own = whole(nounOf(holder), holder.name);
  const part = (type: string, parts: readonly { readonly oid: Oid; readonly name: string }[] = []): ObjectIdentity => {
    const name = parts.find(({ oid }) => oid === object.oid)?.name ?? "";
    const identity = `${quoteIdentifier(name)} on ${own.identity}`;
    return { type, schema, identity, addressNames: [...own.addressNames, name] };
  };
  if (object.column !== undefined) {
    const name =
      "columns" in holder
        ? holder.columns.find(({ number }) => number === object.column)?.name
        : holder.kind === "composite"
          ? holder.fields?.[object.column - 1]?.name
          : undefined;
    const addressNames = [...own.addressNames, name ?? ""];
    const identity = qualifiedName(addressNames);
    if (kind.catalog === "pg_attrdef")
      return { type: "default value", schema, identity: `for ${identity}`, addressNames };
    return {
      type: `${holder.kind === "composite" ? "composite type" : own.type} column`,
      schema,
      identity,
      addressNames,
    };
  }
  if (kind.catalog === "pg_type") {
    const identity = typeIdentity(catalog, object.oid);
    return { type: "type", schema, name: catalog.types.byOid(object.oid)?.name, identity, addressNames: [identity] };
  }
  if (holder.kind === "routine") {
    const addressArguments = inputTypesOf(holder).map((oid) => typeIdentity(catalog, oid));
    return { ...own, name: undefined, identity: `${own.identity}(${addressArguments.join()})`, addressArguments };
  }
  if (holder.kind === "operator") {
    const addressArguments = [holder.left, holder.right].map((oid) => typeIdentity(catalog, oid));
    const identity = `${quoteIdentifier(schema ?? "")}.${holder.name}(${addressArguments.join()})`;
    return { ...own, name: undefined, identity, addressArguments: addressArguments.filter((it) => it !== "NONE") };
  }
  if (object.oid === holder.oid) return own;
  if (holder.kind === "domain") {
    const check = part("domain constraint", holder.domain?.checks);
    return { ...check, addressNames: [own.identity], addressArguments: check.addressNames.slice(-1) };
  }
  if (kind.catalog === "pg_trigger" && "triggers" in holder) return part("trigger", holder.triggers);
  if (holder.kind === "table") {
    if (kind.catalog === "pg_constraint") return part("table constraint", holder.constraints);
    if (kind.catalog === "pg_policy") return part("policy", holder.policies);
    const statistics = holder.extendedStatistics?.find(({ oid }) => oid === object.oid);
    if (statistics !== undefined) return whole("statistics object", statistics.name, schemaName(statistics.schema));
    return whole("index", holder.indexes.find(({ oid }) => oid === object.oid)?.name ?? "");
  }
  // A member of a publication or of an extension.
  const identity = kind.describe(object, { ...context, searchPath: [] }).replace(/^(publication of )?\w+ /, "");
  return { type: memberTypes[kind.catalog] ?? "function", identity, addressNames: [identity] };
}

const memberTypes: Readonly<Record<string, string>> = {
  pg_publication_rel: "publication relation",
  pg_publication_namespace: "publication namespace",
  pg_operator: "operator",
  pg_class: "view",
  pg_ts_dict: "text search dictionary",
};
