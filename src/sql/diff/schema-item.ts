/**
 * A schema as a list of items, each of which one statement creates or drops: a table, a column, a default, an index, ….
 * All names in their statements are qualified.
 */
import type { Acl, AclKind, DefaultAcl } from "../catalog/acl.ts";
import type { UserType } from "../catalog/relation.ts";
import type { SqlType } from "../values/sql-type.ts";

/** An OID, optionally followed by a column's number and a word. Branches have equal ids for what they share. */
export type ItemId = string;

/** In the order of creation, unless their dependencies need another. */
export const itemKinds = [
  "database",
  "schema",
  "extension",
  "collation",
  "dictionary",
  "configuration",
  "type",
  "sequence",
  "routine",
  "operator",
  "table",
  "column",
  "default",
  "identity",
  "ownership",
  "constraint",
  "index",
  "attachment",
  "foreign-key",
  "view",
  "statistics",
  "option",
  "trigger",
  "policy",
  "publication",
  "event-trigger",
] as const;

export interface SchemaItem {
  readonly id: ItemId;
  readonly kind: (typeof itemKinds)[number];
  /** With `scope` and `kind`, it identifies the item in another schema. */
  readonly name: string;
  /** Its schema, or the object that it is a part of. */
  readonly scope?: ItemId | undefined;
  /** It is unchanged if this text is. */
  readonly definition: string;
  /** The same without the names of other items, so that their renames do not count. */
  readonly shape?: string;
  /** An item with the same id and another name was renamed if it shares one of these. Default: `shape`. */
  readonly marks?: readonly string[];
  /** It cannot exist without these. */
  readonly needs: Set<ItemId>;
  /** It is created after these, and dropped before them. */
  readonly after?: readonly ItemId[];
  /** It is dropped together with this item. */
  readonly partOf?: ItemId | undefined;
  /** If that item is created too, its statement includes this one. `clauses`: those of the items in this one. */
  readonly inline?: { readonly into: ItemId; text(clauses: readonly string[]): string } | undefined;
  /** While this attachment stays, the partitioned table passes the item's changes on. */
  readonly inheritedBy?: ItemId | undefined;
  create(clauses: readonly string[]): readonly string[];
  readonly drop: string | undefined;
  /** Turns `from` into this item. Undefined: it must be dropped and created. */
  alter?(from: SchemaItem): readonly string[] | undefined;
  /** For an object of a schema that can be renamed and moved, as in `ALTER TABLE`. */
  readonly keyword?: string;
  /** For a part that can be renamed. Undefined: the rename of another item does it. */
  renameFrom?(name: string): string | undefined;
  /** Properties with statements of their own, such as its comment. */
  readonly settings?: Readonly<Record<string, Setting | undefined>>;
  readonly grants?: Grants | undefined;
  readonly defaultAcls?: readonly DefaultAcl[] | undefined;
  /** The roles that its statements name. */
  readonly roles?: readonly string[];
  /** What `alter` compares. */
  readonly type?: SqlType;
  readonly labels?: UserType["labels"];
  readonly parts?: ReadonlyMap<string, string>;
}

export interface Setting {
  /** By name. One that has its default is absent or undefined. */
  readonly values: Readonly<Record<string, string | undefined>>;
  /** The statement that creates the item includes it. */
  readonly isInline?: boolean;
  /** Without a value, it restores the default. */
  statement(value: string | undefined, name: string): string;
}

export interface Grants {
  readonly kind: AclKind;
  /** As it follows `ON`. */
  readonly target: string;
  readonly column?: string;
  readonly owner: string;
  readonly acl: Acl;
}
