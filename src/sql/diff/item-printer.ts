/** What the descriptions of all kinds of objects share: names, types, expressions and common properties. */
import { aclKindOf, aclOf, type Owned, PUBLIC } from "../catalog/acl.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { CollationId, Oid, StorageParameters, StoredExpression } from "../catalog/relation.ts";
import { type ExpressionScope, expressionText } from "../definitions/expression-text.ts";
import type { DefinitionOptions } from "../definitions/printer.ts";
import { collationName, fullName, stringLiteral, typeName } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { definitionOptions } from "../system/definition-functions.ts";
import type { SystemCall } from "../system/system-part.ts";
import { requireType } from "../values/sql-type.ts";
import type { ItemId, SchemaItem, Setting } from "./schema-item.ts";

export const idOf = (oid: Oid, ...parts: readonly (number | string)[]): ItemId => [oid, ...parts].join(".");

export const roleName = (role: string): string => (role === PUBLIC ? "PUBLIC" : quoteIdentifier(role));

/** Fields that name a descriptor, that have statements of their own, or that differ between equal definitions. */
const UNSHAPED: ReadonlySet<string> = new Set([
  ...["oid", "name", "schema", "owner", "ownerSerial", "acl", "comment", "bindings", "storage", "triggers", "enabled"],
]);

export const shapeOf = (descriptor: unknown): string =>
  JSON.stringify(descriptor, (key, value: unknown) => (UNSHAPED.has(key) ? undefined : value));

/** A setting with one value. */
export const setting = (value: string | undefined, statement: (value: string | undefined) => string): Setting => ({
  values: { value },
  statement,
});

export const flag = (isSet: boolean | undefined, set: string, reset: string): Setting =>
  setting(isSet === true ? "" : undefined, (value) => (value === undefined ? reset : set));

export const commentOn = (target: string, { comment }: { readonly comment?: string }): Setting =>
  setting(comment, (text) => `COMMENT ON ${target} IS ${text === undefined ? "NULL" : stringLiteral(text)}`);

export const parametersOf = (alter: string, values: StorageParameters = {}): Setting => ({
  values,
  statement: (value, name) =>
    value === undefined
      ? `${alter} RESET (${quoteIdentifier(name)})`
      : `${alter} SET (${quoteIdentifier(name)} = ${stringLiteral(value)})`,
});

type Common = Pick<SchemaItem, "id" | "name" | "scope" | "needs" | "drop" | "settings" | "grants" | "roles">;

/** Its session has an empty search path. */
export class ItemPrinter {
  readonly call: SystemCall;
  readonly catalog: Catalog;
  readonly options: DefinitionOptions;
  /** The role that executes the statements, and so owns what they create. */
  readonly creator: string;

  constructor(call: SystemCall, creator: string) {
    this.call = call;
    this.catalog = call.catalog;
    this.options = definitionOptions(call.execution);
    this.creator = creator;
  }

  name(object: { readonly schema: Oid; readonly name: string }): string {
    return fullName(this.options.plan, object);
  }

  type(oid: Oid, typmod = -1, collation?: CollationId): string {
    const text = typeName(this.options.plan, requireType(this.catalog.types, oid), typmod);
    return collation === undefined ? text : `${text} COLLATE ${collationName(this.options.plan, collation)}`;
  }

  expression(stored: StoredExpression, scope: ExpressionScope): string {
    return expressionText(this.options, stored, scope);
  }

  owner(target: string, { owner }: Pick<Owned, "owner">): Setting {
    const value = owner === this.creator || owner === "" ? undefined : owner;
    return setting(value, (role = this.creator) => `ALTER ${target} OWNER TO ${roleName(role)}`);
  }

  /** For an object with an owner. `granted`: its keyword in GRANT. */
  common(
    object: Owned & { readonly oid: Oid; readonly schema?: Oid; readonly comment?: string },
    keyword: string,
    name: string,
    granted: string = keyword,
  ): Common {
    const { oid, schema = 0, owner } = object;
    const [kind, acl, target] = [aclKindOf(object), aclOf(object), `${keyword} ${name}`];
    return {
      ...{ id: idOf(oid), name: object.name, scope: schema === 0 ? undefined : idOf(schema), needs: new Set() },
      drop: `DROP ${target}`,
      settings: { owner: this.owner(target, object), comment: commentOn(target, object) },
      grants: kind === undefined ? undefined : { kind, target: `${granted} ${name}`, owner, acl },
      roles: [owner, ...acl.map(({ grantee }) => grantee)],
    };
  }
}
