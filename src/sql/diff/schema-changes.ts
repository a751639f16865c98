/**
 * The statements that turn one schema into another.
 *
 * schema-diff/keeps-rows. A table or a stored column that both schemas have is altered. It is dropped only if no
 *     statement can change it: for another partition key, or another generation expression.
 * schema-diff/no-cascade. Whatever needs a dropped item or a column with a new type is dropped by a statement of its
 *     own, and created again. So the statements list everything that they remove.
 *
 * The order: drops; renames; creations and changes; the drops of schemas, and of the types that columns had until then;
 * privileges. Each step follows the dependencies.
 */
import { defaultAcl, withOwner } from "../catalog/acl.ts";
import { initialAcl } from "../ddl/privileges/default-privileges.ts";
import { qualifiedName } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { SchemaItems } from "./describe-schema.ts";
import type { Matches } from "./item-matches.ts";
import { defaultChanges, grantChanges } from "./privilege-changes.ts";
import { areRelatedTypes } from "./relation-items.ts";
import type { ItemId, SchemaItem } from "./schema-item.ts";

type Kind = SchemaItem["kind"];

/** These follow their column to a related type. */
const ADAPTING: readonly Kind[] = ["constraint", "foreign-key", "index", "statistics"];
/** These may in turn need the table of a part that needs them. */
const CYCLIC: readonly Kind[] = ["routine", "view", "constraint", "index"];

/** `creator`: the role that executes the statements. */
export function schemaChanges(
  from: SchemaItems,
  to: SchemaItems,
  matches: Matches,
  creator: string,
): readonly string[] {
  return new SchemaChanges(from, to, matches).statements(creator);
}

class SchemaChanges {
  readonly #from: SchemaItems;
  readonly #to: SchemaItems;
  readonly #matches: Matches;
  /** Of `from`. */
  readonly #dropped = new Set<SchemaItem>();
  readonly #altered = new Map<SchemaItem, readonly string[]>();
  /** The item of `from` that each item of `to` continues. The others are created. */
  readonly #kept = new Map<SchemaItem, SchemaItem>();

  constructor(from: SchemaItems, to: SchemaItems, matches: Matches) {
    this.#from = from;
    this.#to = to;
    this.#matches = matches;
    const dependents = Map.groupBy(
      [...from.values()].flatMap((item) => [...item.needs].map((id) => ({ id, item }))),
      ({ id }) => id,
    );
    const change = (item: SchemaItem, canAlter: boolean): void => {
      if (this.#dropped.has(item)) return;
      const other = matches.get(item.id);
      const statements = canAlter && other?.keyword === item.keyword ? other?.alter?.(item) : undefined;
      if (statements === undefined) this.#dropped.add(item);
      else this.#altered.set(item, statements);
      if (statements !== undefined && item.kind !== "column") return;
      // schema-diff/no-cascade
      const isRelated = item.type !== undefined && other?.type !== undefined && areRelatedTypes(item.type, other.type);
      for (const { item: dependent } of dependents.get(item.id) ?? []) {
        const { kind } = dependent;
        if (statements === undefined)
          change(dependent, kind === "column" && dependent.scope !== item.id && item.kind !== "column");
        else if (kind === "identity" || kind === "ownership" || (isRelated && ADAPTING.includes(kind))) continue;
        else change(dependent, false);
      }
    };
    for (const item of from.values()) if (!this.#isSame(item)) change(item, true);
    for (const item of from.values()) {
      const other = matches.get(item.id);
      if (other !== undefined && !this.#dropped.has(item)) this.#kept.set(other, item);
    }
  }

  #isSame(item: SchemaItem): boolean {
    const other = this.#matches.get(item.id);
    if (other === undefined) return false;
    if (other.definition === item.definition) return true;
    const isFollowed = (id: ItemId): boolean =>
      this.#matches.get(id)?.id === id || this.#from.get(id)?.kind === "schema";
    return (
      other.id === item.id &&
      item.shape !== undefined &&
      other.shape === item.shape &&
      [...item.needs].every(isFollowed)
    );
  }

  statements(creator: string): readonly string[] {
    const late = this.#droppedLate();
    const drops = this.#drops();
    const names = new Map<SchemaItem, string>();
    const all = [
      ...drops.filter((item) => !late.has(item)).flatMap((item) => item.drop ?? []),
      ...this.#renames(late, names),
      ...this.#creations(),
      ...drops.filter((item) => late.has(item)).flatMap((item) => names.get(item) ?? item.drop ?? []),
      ...this.#privileges(creator),
    ];
    // A body in quotes has no dependencies, so it may name what is created later.
    const hasBodies = [...this.#to.values()].some((it) => it.kind === "routine" && this.#isWritten(it));
    return hasBodies ? ["SET check_function_bodies = false", ...all] : all;
  }

  #isWritten(item: SchemaItem): boolean {
    const before = this.#kept.get(item);
    return before === undefined || this.#altered.has(before);
  }

  /** Schemas, and what altered items need until they are altered. */
  #droppedLate(): ReadonlySet<SchemaItem> {
    const late = new Set([...this.#dropped].filter(({ kind }) => kind === "schema"));
    const add = ({ needs }: SchemaItem): void => {
      for (const id of needs) {
        const needed = this.#from.get(id);
        if (needed === undefined || !this.#dropped.has(needed) || late.has(needed)) continue;
        late.add(needed);
        add(needed);
      }
    };
    for (const item of this.#altered.keys()) if (!this.#dropped.has(item)) add(item);
    return late;
  }

  /** The items that need a statement, each before what it needs. */
  #drops(): readonly SchemaItem[] {
    const from = this.#from;
    const rootOf = (item: SchemaItem): SchemaItem => {
      const outer = from.get(item.partOf ?? "");
      return outer === undefined ? item : rootOf(outer);
    };
    const hostOf = (item: SchemaItem): SchemaItem | undefined => {
      const host = from.get(item.partOf ?? "");
      if (host === undefined || !this.#dropped.has(host)) return undefined;
      const mayCycle = (needed: SchemaItem | undefined): boolean =>
        needed !== undefined &&
        this.#dropped.has(needed) &&
        CYCLIC.includes(needed.kind) &&
        rootOf(needed) !== rootOf(item);
      return item.kind !== "column" && [...item.needs].some((id) => mayCycle(from.get(id))) ? undefined : host;
    };
    const isInherited = ({ inheritedBy = "" }: SchemaItem): boolean => {
      const attachment = from.get(inheritedBy);
      return attachment !== undefined && (!this.#dropped.has(attachment) || hostOf(attachment) !== undefined);
    };
    const dropped = [...from.values()].filter((item) => this.#dropped.has(item));
    return inOrder(dropped, from, hostOf)
      .filter((item) => !isInherited(item))
      .toReversed();
  }

  /** Also creates the new schemas. Sets the statements that drop the `late` items under their names by then. */
  *#renames(late: ReadonlySet<SchemaItem>, drops: Map<SchemaItem, string>): Iterable<string> {
    const schemas = [...this.#to.values()].filter(({ kind }) => kind === "schema");
    for (const schema of schemas) yield* this.#kept.has(schema) ? this.#renameOfPart(schema) : schema.create([]);
    const schemaOf = ({ scope = "" }: SchemaItem): string =>
      (this.#matches.get(scope) ?? this.#from.get(scope))?.name ?? "";
    for (const item of late) {
      if (item.keyword === undefined) continue;
      // Its successor needs the name.
      const name = this.#matches.has(item.id) ? `${item.name.slice(0, 40)}_old_${item.id}` : item.name;
      if (name !== item.name)
        yield `ALTER ${item.keyword} ${qualifiedName([schemaOf(item), item.name])} RENAME TO ${quoteIdentifier(name)}`;
      drops.set(item, `DROP ${item.keyword} ${qualifiedName([schemaOf(item), name])}`);
    }
    // A table takes its sequences to another schema.
    const objects = [...this.#kept].filter(([item]) => item.keyword !== undefined);
    for (const [item, before] of objects.toSorted(
      ([a], [b]) => Number(a.partOf !== undefined) - Number(b.partOf !== undefined),
    )) {
      const schema = this.#to.get(item.scope ?? "")?.name ?? "";
      const alter = (place: string): string => `ALTER ${item.keyword} ${qualifiedName([place, before.name])}`;
      if (schemaOf(before) !== schema && before.partOf === undefined)
        yield `${alter(schemaOf(before))} SET SCHEMA ${quoteIdentifier(schema)}`;
      if (before.name !== item.name) yield `${alter(schema)} RENAME TO ${quoteIdentifier(item.name)}`;
    }
    for (const item of this.#kept.keys()) if (item.kind !== "schema") yield* this.#renameOfPart(item);
  }

  #renameOfPart(item: SchemaItem): readonly string[] {
    const { name } = this.#kept.get(item) ?? item;
    const isPassedOn = this.#isInherited(item) && item.kind === "column";
    return name === item.name || item.renameFrom === undefined || isPassedOn
      ? []
      : [item.renameFrom(name) ?? []].flat();
  }

  #isInherited({ inheritedBy = "" }: SchemaItem): boolean {
    const attachment = this.#to.get(inheritedBy);
    return attachment !== undefined && this.#kept.has(attachment);
  }

  *#creations(): Iterable<string> {
    const to = this.#to;
    const isNew = (item: SchemaItem | undefined): item is SchemaItem => item !== undefined && !this.#kept.has(item);
    const hostOf = (item: SchemaItem): SchemaItem | undefined => {
      const host = to.get(item.inline?.into ?? "");
      if (!isNew(item) || !isNew(host) || this.#isInherited(host)) return undefined;
      // The routine may need the new table. A new column of an old table needs its default for the existing rows.
      const mayCycle =
        item.kind === "default" &&
        hostOf(host) !== undefined &&
        [...item.needs].some((id) => to.get(id)?.kind === "routine");
      return mayCycle ? undefined : host;
    };
    const parts = Map.groupBy(to.values(), hostOf);
    const clausesOf = (item: SchemaItem): readonly string[] =>
      (parts.get(item) ?? []).map((part) => part.inline?.text(clausesOf(part)) ?? "");
    const settingsOf = (item: SchemaItem): readonly string[] => [
      ...settingChanges(this.#kept.get(item), item),
      ...(parts.get(item) ?? []).flatMap(settingsOf),
    ];
    for (const item of inOrder([...to.values()], to, hostOf)) {
      const before = this.#kept.get(item);
      if (item.kind !== "schema" && !this.#isInherited(item))
        yield* before === undefined ? item.create(clausesOf(item)) : (this.#altered.get(before) ?? []);
      yield* settingsOf(item);
    }
  }

  *#privileges(creator: string): Iterable<string> {
    const defaultsOf = (item: SchemaItem | undefined) => item && this.#kept.get(item)?.defaultAcls;
    const database = this.#to.values().find(({ kind }) => kind === "database");
    for (const item of this.#to.values()) {
      if (item.grants === undefined) continue;
      const { kind, owner } = item.grants;
      const initial = initialAcl(kind, creator, defaultsOf(database), defaultsOf(this.#to.get(item.scope ?? "")));
      const before = this.#kept.get(item)?.grants ?? { owner: creator, acl: initial ?? defaultAcl(kind, creator) };
      yield* grantChanges(withOwner(before, owner).acl, item.grants);
    }
    // Last, so that they do not apply to the objects above.
    for (const item of this.#to.values())
      if (item.kind === "schema" || item.kind === "database") yield* defaultChanges(defaultsOf(item), item);
  }
}

/** `before` is undefined for a new item. */
function* settingChanges(before: SchemaItem | undefined, { settings = {} }: SchemaItem): Iterable<string> {
  for (const [group, setting] of Object.entries(settings)) {
    if (setting === undefined || (before === undefined && setting.isInline === true)) continue;
    const old = before?.settings?.[group]?.values ?? {};
    for (const name of Object.keys({ ...old, ...setting.values }))
      if (old[name] !== setting.values[name]) yield setting.statement(setting.values[name], name);
  }
}

/** The items without a host, each after those of them that it or its parts need. A cycle is cut where it is found. */
function inOrder(
  items: readonly SchemaItem[],
  all: SchemaItems,
  hostOf: (item: SchemaItem) => SchemaItem | undefined,
): readonly SchemaItem[] {
  const outermost = (item: SchemaItem): SchemaItem => {
    const host = hostOf(item);
    return host === undefined ? item : outermost(host);
  };
  const groups = Map.groupBy(items, outermost);
  const included = new Set(items);
  const neededBy = (item: SchemaItem): Iterator<SchemaItem> =>
    (groups.get(item) ?? [])
      .flatMap(({ needs, after = [] }) => [...needs, ...after].flatMap((id) => all.get(id) ?? []))
      .flatMap((needed) => (included.has(needed) ? outermost(needed) : []))
      .values();
  const [order, seen] = [new Array<SchemaItem>(), new Set<SchemaItem>()];
  // It has its own stack, because views can be nested to any depth.
  const stack: { readonly item?: SchemaItem; readonly next: Iterator<SchemaItem> }[] = [
    { next: items.filter((item) => groups.has(item)).values() },
  ];
  for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
    const next = top.next.next();
    if (next.done === true) order.push(...[stack.pop()?.item ?? []].flat());
    else if (!seen.has(next.value)) {
      seen.add(next.value);
      stack.push({ item: next.value, next: neededBy(next.value) });
    }
  }
  return order;
}
