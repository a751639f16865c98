/**
 * The definition of a table from a backup, for a catalog that has changed since or belongs to another database. The
 * table comes with its partitions, indexes and own sequences. Everything else that it needs is found by name.
 *
 * restored-table/same-encoding. A type of the backup is replaced only by one that reads its stored values the same way,
 *     and accepts all of them.
 * restored-table/same-keys. Index entries and partitions are restored as they are, so the functions, types,
 *     collations and text search objects that have computed them must be unchanged.
 * restored-table/same-references. Each name in an expression or a policy resolves to the counterpart of its object in
 *     the backup. Otherwise any role could create `upper(varchar)`, and decide what `USING (upper(v) = 'Y')` admits.
 * restored-table/no-outside-keys. Foreign keys to other tables are left out, because those tables have changed.
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { FIRST_OID } from "../catalog/catalog-store.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { findCollation } from "../catalog/collations.ts";
import { childrenOf } from "../catalog/inheritance.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import type { CatalogObject, Column, Oid, Sequence, StoredExpression, Table } from "../catalog/relation.ts";
import type { Trigger } from "../catalog/trigger.ts";
import { withBindings } from "../ddl/keep-bindings.ts";
import { uniqueName } from "../ddl/object-names.ts";
import { record, withoutBindings } from "../ddl/stored-bindings.ts";
import { mapStoredSql, type SqlOwner, storedSqlOf } from "../ddl/stored-sql.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { type KeyFunction, type KeyObjects, keyObjects } from "./key-functions.ts";
import { type CatalogTable, usedObjects } from "./used-objects.ts";

/** The fields of a table or sequence that define an OID, and those that refer to such an OID. */
const OWN_OIDS = /^(oid|rowType|rowArrayType)$/;
const REFERENCES =
  /^(index|parent|parentIndex|inheritedFrom|sequence|table|clusteredIndex|replicaIdentity|referenced)$/;

export interface TableParts {
  /** The table first. */
  readonly objects: readonly (Table | Sequence)[];
  readonly warnings: readonly string[];
}

/** What is restored with a table, as it is in the backup. Unfinished schema changes are left out. */
export function partsOfTable(old: CatalogVersion, table: Table): TableParts {
  const { partitionOf: _, inherits, ...root } = table;
  const tables = [root, ...descendantsOf(old, table).filter(({ oid }) => oid !== table.oid)];
  const oids = new Set(tables.map(({ oid }) => oid));
  const warnings: string[] = [];
  if (inherits !== undefined || childrenOf(old, table).length > 0)
    warnings.push(`Table "${table.name}" was restored with its own rows only, without its parents and heirs`);
  const finished = ({ announced, ...it }: Table): Table => {
    const indexes = it.indexes.filter(({ state }) => state === "public");
    const constraints = it.constraints.filter((constraint) => {
      if (announced?.constraints.includes(constraint.oid) === true) return false;
      if ("index" in constraint) return indexes.some(({ oid }) => oid === constraint.index);
      // restored-table/no-outside-keys
      if (constraint.type !== "foreign-key" || oids.has(constraint.parent)) return true;
      const parent = old.tableOf(constraint.parent)?.name ?? "";
      if (it.oid === table.oid || constraint.inheritedFrom === undefined)
        warnings.push(`The foreign key "${constraint.name}" to table "${parent}" was not restored`);
      return false;
    });
    return { ...it, indexes, constraints };
  };
  const sequences = [...old.objects()].filter(
    (it): it is Sequence => it.kind === "sequence" && oids.has(it.ownedBy?.table ?? 0),
  );
  return { objects: [...tables.map(finished), ...sequences], warnings };
}

/**
 * sql-copy/no-side-effects, for a table beside its original: its triggers would change the tables, files and sagas
 * that belong to the rows of the original. Built-in trigger functions change only their own row.
 */
export function withDisabledTriggers(old: CatalogVersion, { objects, warnings }: TableParts): TableParts {
  const names = new Set<string>();
  const disabled = (trigger: Trigger): Trigger => {
    if (trigger.enabled === "disabled" || old.objectOf(trigger.routine)?.kind !== "routine") return trigger;
    names.add(`"${trigger.name}"`);
    return { ...trigger, enabled: "disabled" };
  };
  const copies = objects.map((it) =>
    it.kind === "table" && it.triggers !== undefined ? { ...it, triggers: it.triggers.map(disabled) } : it,
  );
  const next = "If the copy replaces the original, run ALTER TABLE … ENABLE TRIGGER";
  const note = `Its triggers are disabled: ${[...names].join(", ")}. ${next}`;
  return { objects: copies, warnings: names.size === 0 ? warnings : [...warnings, note] };
}

export interface TableTarget {
  readonly old: CatalogVersion;
  readonly current: CatalogVersion;
  readonly name: string;
  readonly newOid: () => Oid;
  readonly context: (catalog: CatalogVersion) => PlanContext;
}

/** Returns the objects for `target.current`. Fails with ALREADY_EXISTS or REQUEST_INVALID. */
export function restoredTable({ objects }: TableParts, target: TableTarget): readonly CatalogObject[] {
  const { old, current } = target;
  const outside = new OutsideObjects(target);
  const names = newNames(objects, target, outside);
  const oids = new Map<number, Oid>();
  JSON.stringify(objects, (field, value: unknown) => {
    if (typeof value === "number" && OWN_OIDS.test(field) && !oids.has(value)) oids.set(value, target.newOid());
    return value;
  });
  const translate = (field: string, value: unknown): unknown => {
    if (typeof value !== "number") return value;
    if (OWN_OIDS.test(field) || REFERENCES.test(field)) return oids.get(value);
    if (field === "schema") return outside.schema(value);
    if (field === "type") return outside.type(value);
    if (field === "collation") return outside.collation(value);
    return field === "routine" ? outside.routine(value) : value;
  };
  const named = <T extends { readonly oid: Oid; readonly name: string }>(it: T, by: Oid = it.oid): T => ({
    ...it,
    name: names.get(by) ?? it.name,
  });
  const before = { context: target.context(old), names };
  const bound = objects.map((object) => {
    if (object.kind === "sequence") return named(object);
    const table = mapStoredSql(object, (stored, owner) => withBindings(before.context, stored, owner));
    const constraints = table.constraints.map((it) => ("index" in it ? named(it, it.index) : it));
    // Their names are unique in the schema, and they are only recorded.
    const { extendedStatistics: _, ...rest } = named(table);
    return { ...rest, indexes: table.indexes.map((it) => named(it)), constraints };
  });
  // Its SQL gets the names that it would have in the backup after these renames.
  const between = target.context(old.with(-1, bound));
  const renamed = bound.map((it) =>
    mapStoredSql(it, (stored, owner) =>
      outside.bound(titleOf(stored, owner), () => withoutBindings(between, stored, owner)),
    ),
  );
  const restored = JSON.parse(JSON.stringify(renamed), translate) as readonly CatalogObject[]; // the same descriptors
  const catalog = current.with(-1, restored);
  const context = target.context(catalog);
  const after = { context, names: new Map(restored.map(({ oid, name }) => [oid, name])) };
  for (const [i, table] of restored.entries()) {
    const original = objects[i];
    if (table.kind !== "table" || original?.kind !== "table") continue;
    const [was, now] = [
      { ...before, table: original },
      { ...after, table },
    ];
    checkReferences(was, now, outside);
    checkKeys(was, now, outside);
  }
  return restored;
}

const titleOf = ({ sql }: StoredExpression, { name }: SqlOwner): string =>
  name === undefined ? `expression ${sql}` : `policy "${name}"`;

/** restored-table/same-references */
function checkReferences(before: CatalogTable, after: CatalogTable, outside: OutsideObjects): void {
  const originals = storedSqlOf(before.table);
  for (const [i, text] of storedSqlOf(after.table).entries()) {
    const [what, { error }] = [titleOf(...text), record(after.context, ...text)];
    if (error !== undefined) throw outside.unusable(`its ${what} fails (${error.message})`);
    const [was, now] = [usedObjects(originals[i] ?? text, before), usedObjects(text, after)];
    // The text may now show casts that were implicit.
    const added = [...now].find(
      (it) => !was.has(it) && (!it.startsWith("type ") || text[0].sql === originals[i]?.[0].sql),
    );
    if (added !== undefined) {
      const next = "rename or drop that object, or restore the whole database under another name";
      throw outside.unusable(`its ${what} would now use the ${added}`, next);
    }
    const lost = [...was].find((it) => !now.has(it));
    if (lost !== undefined) throw outside.unusable(`its ${what} would no longer use the ${lost}`);
  }
}

/** restored-table/same-keys */
function checkKeys(before: CatalogTable, after: CatalogTable, outside: OutsideObjects): void {
  const [was, now] = [keyObjects(before.context, before.table), keyObjects(after.context, after.table)];
  for (const type of was.types) outside.type(type);
  const onlyIn = (a: KeyObjects, b: KeyObjects): KeyFunction | undefined =>
    a.functions.find(
      ({ what, definition }) => !b.functions.some((it) => it.what === what && it.definition === definition),
    );
  const changed = onlyIn(was, now) ?? onlyIn(now, was);
  if (changed !== undefined)
    throw outside.unusable(`the ${changed.what} has changed, and an index or a partition key uses it`);
}

/** The table gets the requested name. Its parts follow that name, and avoid the names in use. */
function newNames(
  objects: TableParts["objects"],
  { current, name }: TableTarget,
  outside: OutsideObjects,
): ReadonlyMap<Oid, string> {
  const names = new Map<Oid, string>();
  const used = new Set<string>();
  const oldName = objects[0]?.name ?? "";
  for (const object of objects) {
    const path = [current.schemaOf(outside.schema(object.schema))?.name ?? ""];
    const isTaken = (it: string): boolean =>
      used.has(it) ||
      (current.relation(it, path) ?? current.index(it, path) ?? current.userType(it, path)) !== undefined;
    for (const part of [object, ...(object.kind === "table" ? object.indexes : [])]) {
      let chosen = part.name;
      if (part === objects[0]) {
        if (isTaken(name)) throw nameTaken(`"${path[0] ?? ""}.${name}"`);
        chosen = name;
      } else if (name !== oldName && chosen.startsWith(`${oldName}_`) && utf8(chosen).length - oldName.length < 32)
        chosen = uniqueName(name, "", chosen.slice(oldName.length + 1), isTaken);
      else if (isTaken(chosen)) chosen = uniqueName(chosen, "", "restored", isTaken);
      names.set(part.oid, chosen);
      used.add(chosen);
    }
  }
  return names;
}

export const nameTaken = (name: string): AlthingError =>
  new AlthingError("ALREADY_EXISTS", `Cannot restore ${name}: the name is in use; nothing was changed`, {
    details: { next: "restore it under another name with --new-name, or rename or drop the existing one" },
  });

/** Finds the objects of the backup in the current catalog. Methods fail with REQUEST_INVALID. */
class OutsideObjects {
  readonly #target: TableTarget;

  constructor(target: TableTarget) {
    this.#target = target;
  }

  unusable(
    reason: string,
    next = "create what it needs, or restore the whole database under another name",
  ): AlthingError {
    const message = `Cannot restore table "${this.#target.name}": ${reason}; nothing was changed`;
    return new AlthingError("REQUEST_INVALID", message, { details: { next } });
  }

  /** Runs `bind` for the part `what` of the table. */
  bound<T>(what: string, bind: () => T): T {
    try {
      return bind();
    } catch (error) {
      throw error instanceof SqlError ? this.unusable(`its ${what} fails (${error.message})`) : error;
    }
  }

  #found<T>(found: T | undefined, what: string): T {
    if (found === undefined) throw this.unusable(`the ${what} does not exist`);
    return found;
  }

  schema(oid: Oid): Oid {
    const name = this.#target.old.schemaOf(oid)?.name ?? "";
    return this.#found(this.#target.current.schema(name), `schema "${name}"`).oid;
  }

  collation(oid: Oid): unknown {
    const { old, current } = this.#target;
    const before = old.objectOf(oid);
    if (before?.kind !== "collation") return oid;
    const name = [old.schemaOf(before.schema)?.name ?? "", before.name];
    const what = `collation "${name.join(".")}"`;
    const id = this.#found(findCollation(current, name, []), what);
    const now = typeof id === "number" ? current.objectOf(id) : undefined;
    // restored-table/same-keys
    if (
      now?.kind === "collation" &&
      (now.provider !== before.provider ||
        now.locale !== before.locale ||
        now.isNondeterministic !== before.isNondeterministic)
    )
      throw this.unusable(`the ${what} has changed`);
    return id;
  }

  /** The function of a trigger, which has no parameters. */
  routine(oid: Oid): Oid {
    const before = this.#target.old.objectOf(oid);
    if (before?.kind !== "routine") return oid;
    const schema = this.schema(before.schema);
    const found = this.#target.current
      .routines(before.name)
      .find((it) => it.schema === schema && it.parameters.length === 0 && it.resultType === before.resultType);
    return this.#found(found, `trigger function "${before.name}"`).oid;
  }

  /** restored-table/same-encoding */
  type(oid: Oid): Oid {
    const { old, current } = this.#target;
    const before = old.types.byOid(oid);
    if (before === undefined || before === current.types.byOid(oid)) return oid;
    const what = `type "${before.schema}.${before.name}"`;
    if (before.element?.arrayOid === oid)
      return this.#found(current.types.byOid(this.type(before.element.oid)), what).arrayOid;
    const now = this.#found(current.types.byName(before.name, before.schema), what);
    if (!this.#isCompatible(oid, now.oid)) throw this.unusable(`the ${what} has changed`);
    return now.oid;
  }

  #isCompatible(oldOid: Oid, newOid: Oid): boolean {
    const [before, now] = [definitionOf(this.#target.old, oldOid), definitionOf(this.#target.current, newOid)];
    if (before === undefined || now === undefined) return before === now && (oldOid === newOid || oldOid >= FIRST_OID);
    const isSame = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);
    if (before.kind === "enum" && now.kind === "enum")
      return (before.labels ?? []).every((label) => now.labels?.some((it) => isSame(it, label)) === true);
    if (before.kind === "domain" && now.kind === "domain" && before.domain !== undefined && now.domain !== undefined) {
      const [a, b] = [before.domain, now.domain];
      const wasChecked = (sql: string): boolean => a.checks.some((it) => it.isValidated && it.expression.sql === sql);
      const accepts = b.checks.every((it) => !it.isValidated || wasChecked(it.expression.sql));
      const isSameType = this.type(a.base) === b.base && a.typmod === b.typmod && this.#isSameCollation(a, b);
      return isSameType && (a.isNotNull || !b.isNotNull) && accepts;
    }
    if (before.kind === "range" && now.kind === "range")
      return this.type(before.range?.subtype ?? 0) === now.range?.subtype;
    if (before.kind === "multirange" && now.kind === "multirange")
      return this.type(before.rangeType ?? 0) === now.rangeType;
    const [a, b] = [fieldsOf(before), fieldsOf(now)];
    return a !== undefined && a.length === b?.length && a.every((field, i) => this.#isSameField(field, b[i]));
  }

  /** A stored record contains the OIDs of its fields' types, and its values by position. */
  #isSameField(before: Field, now: Field | undefined): boolean {
    if (before.name !== now?.name || before.type !== now.type || this.type(before.type) !== now.type) return false;
    return (now.typmod === before.typmod || now.typmod === -1) && this.#isSameCollation(before, now);
  }

  /** restored-table/same-keys */
  #isSameCollation({ collation }: Collated, now: Collated): boolean {
    return (typeof collation === "number" ? this.collation(collation) : collation) === now.collation;
  }
}

/** Undefined for the types of extensions. */
const definitionOf = (catalog: CatalogVersion, type: Oid): CatalogObject | undefined =>
  catalog.objectOf(type) ?? [...catalog.objects()].find((it) => "rowType" in it && it.rowType === type);

type Field = Pick<Column, "name" | "type" | "typmod" | "collation">;
type Collated = Pick<Column, "collation">;

const fieldsOf = (object: CatalogObject): readonly Field[] | undefined =>
  "columns" in object ? object.columns : object.kind === "composite" ? object.fields : undefined;
