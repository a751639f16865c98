/**
 * The locks that a change of the catalog needs. They are derived from the two versions, whichever statement made them.
 * Source  PostgreSQL's documentation, table 13.3, for the strengths.
 *
 *     60 00000000 · fffffff6 · database · name of the lock       never has a value
 *
 * object-locks/commute. Two changes whose locks do not conflict can be applied in either order with the same result,
 *     and neither invalidates what the other has checked.
 *
 *     The change                                       Lock                    Strength
 *     changes or drops an object                       the object              update
 *     changes only its privileges or comments          the object              no-key-update
 *     adds a partition, or removes one                 all its ancestors       update
 *     adds a parent with INHERIT                       all its ancestors       update
 *     stores an OID, or SQL that may name an object    that object, its types  key-share
 *     gives a name in a schema                         the name                update
 *                                                      its mention             table-share
 *     stores SQL without bindings                      its mentions            key-share
 *     changes an extension, a slot, or a publication   the whole catalog       update; other changes take key-share,
 *     of all tables or of a schema                                             unless they change only privileges
 *
 * Without the mentions: T1 creates a view that reads `t`, with the search path `a, b`, and finds `b.t`. T2 creates
 * `a.t`, and finds no view that it would have to bind. After both commits the view would read `a.t`.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { combineStrengths } from "../../txn/lock-strength.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { usedOids } from "./bindings.ts";
import type { Catalog, ObjectChange } from "./catalog.ts";
import { holderOf } from "./catalog-indexes.ts";
import { isSameObject, objectKey } from "./catalog-store.ts";
import { FIRST_OID, partsOf } from "./descriptor-parts.ts";
import { forebearsOf } from "./inheritance.ts";
import { mentionedBy, mentionOf, mentionsIn, namesOf, type SchemaName } from "./name-mentions.ts";
import { ancestorsOf } from "./partitions.ts";
import type { CatalogObject, Oid } from "./relation.ts";

const OBJECT_LOCKS = 0xffff_fff6;
const WHOLE_CATALOG = "catalog";
/** A literal can have a word of any length. Locks that have the same beginning only cause a wait. */
const NAME_LENGTH_MAX = 140;

export const objectLockKey = (database: Oid, name: string): Uint8Array =>
  concatBytes([objectKey(OBJECT_LOCKS, database), utf8(name)]);

export const lockNameOf = (oid: Oid): string => `object ${oid}`;

export class ObjectLocks {
  /** By the name of the lock. */
  readonly strengths: Map<string, LockStrength> = new Map();
  readonly #used = new Set<CatalogObject>();

  /** `written`: an object that is stored again without a change would still overwrite a concurrent one. */
  static of(before: Catalog, after: Catalog, written: Iterable<Oid> = []): ObjectLocks {
    const locks = new ObjectLocks();
    for (const oid of written) if (before.objectOf(oid) !== undefined) locks.#add(lockNameOf(oid), "no-key-update");
    const changes = after.changesSince(before);
    for (const change of changes) if (!isSameObject(...change)) locks.#addChange(change, before, after);
    // No other transaction can find a new object before the commit.
    for (const [old, now] of changes)
      if (old === undefined && now !== undefined) locks.strengths.delete(lockNameOf(now.oid));
    return locks;
  }

  /** For a statement that reads the rows of a table (`key-share`), or is about to change it (`update`). */
  static onObject(catalog: Catalog, object: CatalogObject, strength: LockStrength): ObjectLocks {
    const locks = new ObjectLocks();
    locks.#add(lockNameOf(object.oid), strength);
    locks.#addUse(catalog, object);
    return locks;
  }

  #add(whole: string, strength: LockStrength): void {
    const name = whole.slice(0, NAME_LENGTH_MAX).toWellFormed();
    this.strengths.set(name, combineStrengths(this.strengths.get(name) ?? strength, strength));
  }

  #addChange([old, now]: ObjectChange, before: Catalog, after: Catalog): void {
    const isOnlyPrivileges = old !== undefined && now !== undefined && hasSameDefinition(old, now);
    if (old !== undefined) this.#add(lockNameOf(old.oid), isOnlyPrivileges ? "no-key-update" : "update");
    if (isOnlyPrivileges) return;
    this.#add(WHOLE_CATALOG, [old, now].some(affectsAnyObject) ? "update" : "key-share");
    const [was, is] = [old, now].map((it) => (it?.kind === "table" ? JSON.stringify(it.partitionOf) : undefined));
    if (was !== is) {
      if (old?.kind === "table") for (const { oid } of ancestorsOf(before, old)) this.#add(lockNameOf(oid), "update");
      if (now?.kind === "table") for (const { oid } of ancestorsOf(after, now)) this.#add(lockNameOf(oid), "update");
    }
    if (now === undefined) return;
    if (now.kind === "table" && now.inherits?.join() !== (old?.kind === "table" ? old.inherits?.join() : undefined))
      for (const { oid } of forebearsOf(after, now)) this.#add(lockNameOf(oid), "update");
    this.#addNames(after, old, now);
    this.#addUse(after, now);
    const { defined, referenced, texts } = partsOf(now);
    const own = new Set(defined);
    for (const oid of referenced) if (!own.has(oid)) this.#addUse(after, holderOf(after, oid));
    // A statement that changes what the older texts name finds this object, and locks it.
    const known = new Set(old && partsOf(old).texts.map((text) => JSON.stringify(text)));
    for (const text of texts) {
      if (known.has(JSON.stringify(text))) continue;
      for (const oid of usedOids(text.bindings)) this.#addUse(after, holderOf(after, oid));
      if (text.bindings !== undefined) continue;
      for (const name of text.searchPath) this.#addUse(after, after.schema(name));
      for (const mention of mentionsIn(text)) {
        if (mention === "" || mention.includes(".")) this.#add(`mention ${mention}`, "key-share");
        for (const object of mentionedBy(after, mention)) this.#addUse(after, object);
      }
    }
  }

  #addNames(after: Catalog, old: CatalogObject | undefined, now: CatalogObject): void {
    const namesIn = (it: CatalogObject): readonly SchemaName[] =>
      it.kind === "schema" ? [{ schema: 0, name: it.name }] : namesOf(it);
    const lockOf = ({ schema, name }: SchemaName): string => `name ${schema} ${name}`;
    // Another signature of a routine, or a changed result, is resolved like a new one.
    const known = new Set(old && old.kind !== "routine" ? namesIn(old).map(lockOf) : []);
    for (const named of namesIn(now)) {
      if (known.has(lockOf(named))) continue;
      this.#add(lockOf(named), "update");
      const schema = after.schemaOf(named.schema);
      if (schema !== undefined) this.#add(`mention ${mentionOf(schema.name, named.name)}`, "table-share");
    }
  }

  /** SQL can also use the columns and labels of the types that the object is made of, without naming them. */
  #addUse(catalog: Catalog, object: CatalogObject | undefined): void {
    const stack = [object];
    while (stack.length > 0) {
      const next = stack.pop();
      if (next === undefined || this.#used.has(next)) continue;
      this.#used.add(next);
      this.#add(lockNameOf(next.oid), "key-share");
      if (next.kind === "table" || next.kind === "view") {
        for (const { type } of next.columns) if (type >= FIRST_OID) stack.push(holderOf(catalog, type));
      } else if (next.kind !== "sequence")
        for (const oid of partsOf(next).referenced) stack.push(holderOf(catalog, oid));
    }
  }
}

const definitionOf = (object: CatalogObject): string =>
  JSON.stringify(object, (field, value: unknown) => (/^(acl|defaultAcls|comment)$/.test(field) ? undefined : value));

const partCountOf = (it: CatalogObject): number =>
  it.kind === "table" ? it.columns.length + it.indexes.length + it.constraints.length : 0;

/** Most changes of a table add or drop a part, which shows without a pass over its descriptor. */
const hasSameDefinition = (a: CatalogObject, b: CatalogObject): boolean =>
  partCountOf(a) === partCountOf(b) && definitionOf(a) === definitionOf(b);

/** These apply to objects that they do not name, including those that a concurrent transaction creates. */
function affectsAnyObject(object: CatalogObject | undefined): boolean {
  if (object?.kind === "publication") return object.isAllTables || object.members.some(({ type }) => type === "schema");
  return object?.kind === "extension" || (object?.kind === "subscriber" && object.table === undefined);
}
