/** The items of databases, schemas, types, routines and the other objects that are no relations. */

import { ownedDatabase } from "../catalog/acl.ts";
import { builtins } from "../catalog/builtin-names.ts";
import type { SqlDatabase } from "../catalog/catalog-store.ts";
import { DEFAULT_COLLATION } from "../catalog/collations.ts";
import type { EventTrigger } from "../catalog/event-trigger.ts";
import type { Publication } from "../catalog/publication.ts";
import {
  type CatalogObject,
  type DomainDefinition,
  namesOfColumns,
  type Oid,
  type SearchObject,
  type UserOperator,
  type UserType,
} from "../catalog/relation.ts";
import type { Routine, SupportFunction } from "../catalog/routine.ts";
import { searchObjectOf } from "../catalog/text-search.ts";
import { signatureOf } from "../definitions/routine-definitions.ts";
import { collationName, functionName, qualifiedName, stringLiteral } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { functionArguments, functionResult } from "../system/function-rows.ts";
import { routineDefinition, settingText } from "../system/routine-rows.ts";
import { numberIn, textIn } from "../system/row-values.ts";
import { commentOn, flag, idOf, type ItemPrinter, setting, shapeOf } from "./item-printer.ts";
import { relationItems, sequenceItems } from "./relation-items.ts";
import type { SchemaItem } from "./schema-item.ts";

const defined = (definition: string) => ({ definition, create: () => [definition] });

export function databaseItem(p: ItemPrinter, database: SqlDatabase): SchemaItem {
  const name = quoteIdentifier(database.name);
  const common = p.common({ ...database, ...ownedDatabase(database), oid: 0 }, "DATABASE", name);
  const values = Object.fromEntries(database.settings ?? []);
  const statement = (value: string | undefined, key: string): string =>
    `ALTER DATABASE ${name} ${value === undefined ? `RESET ${quoteIdentifier(key)}` : settingText(key, value)}`;
  const settings = { ...common.settings, settings: { values, statement } };
  return { ...common, kind: "database", settings, defaultAcls: database.defaultAcls, definition: "", create: () => [] };
}

export function itemsOf(p: ItemPrinter, object: CatalogObject): Iterable<SchemaItem> {
  switch (object.kind) {
    case "table":
    case "view":
      return relationItems(p, object);
    case "sequence":
      return sequenceItems(p, object);
    case "schema": {
      const name = quoteIdentifier(object.name);
      const renameFrom = (old: string): string => `ALTER SCHEMA ${quoteIdentifier(old)} RENAME TO ${name}`;
      const own = { kind: "schema", definition: "", shape: "", defaultAcls: object.defaultAcls, renameFrom } as const;
      return [{ ...p.common(object, "SCHEMA", name), ...own, create: () => [`CREATE SCHEMA ${name}`] }];
    }
    case "extension": {
      const name = quoteIdentifier(object.name);
      const schema = quoteIdentifier(p.catalog.schemaOf(object.schema)?.name ?? "pg_catalog");
      const common = {
        ...p.common(object, "EXTENSION", name),
        scope: undefined,
        settings: {},
        shape: `${object.schema}`,
      };
      const alter = () => [`ALTER EXTENSION ${name} SET SCHEMA ${schema}`];
      return [{ ...common, kind: "extension", ...defined(`CREATE EXTENSION ${name} SCHEMA ${schema}`), alter }];
    }
    case "collation": {
      if (object.oid === DEFAULT_COLLATION) return []; // no statement changes it
      const { provider, locale, ctype = locale, isNondeterministic } = object;
      const locales =
        ctype === locale
          ? `locale = ${stringLiteral(locale)}`
          : `lc_collate = ${stringLiteral(locale)}, lc_ctype = ${stringLiteral(ctype)}`;
      const definition = `(provider = ${provider}, ${locales}${isNondeterministic === true ? ", deterministic = false" : ""})`;
      const create = () => [`CREATE COLLATION ${p.name(object)} ${definition}`];
      const own = { kind: "collation", keyword: "COLLATION", definition, shape: definition, create } as const;
      return [{ ...p.common(object, "COLLATION", p.name(object)), ...own }];
    }
    case "enum":
    case "composite":
    case "range":
      return [typeItem(p, object)];
    case "domain":
      return object.domain === undefined ? [] : domainItems(p, object, object.domain);
    case "routine":
      return [routineItem(p, object)];
    case "search-configuration":
    case "search-dictionary":
      return [searchItem(p, object)];
    case "publication":
      return [publicationItem(p, object)];
    case "operator":
      return object.routine === 0 ? [] : [operatorItem(p, object)]; // another operator creates a shell
    case "event-trigger":
      return [eventTriggerItem(p, object)];
    case "multirange": // its range type creates it
    case "subscriber":
      return [];
  }
}

function typeItem(p: ItemPrinter, type: UserType): SchemaItem {
  const { labels, fields = [], range } = type;
  const name = p.name(type);
  const item = (definition: string, shape: string) => ({
    ...p.common(type, "TYPE", name),
    ...({ kind: "type", keyword: "TYPE", definition, shape } as const),
    create: () => [`CREATE TYPE ${name} AS ${definition}`],
  });
  if (labels !== undefined) {
    const sorted = labels.toSorted((a, b) => a.order - b.order);
    const marks = sorted.map(({ label }) => label);
    const definition = `ENUM (${marks.map(stringLiteral).join(", ")})`;
    return { ...item(definition, definition), marks, labels: sorted, alter: (from) => enumChanges(name, from, sorted) };
  }
  if (range !== undefined) {
    const { subtype, multirange, collation, difference } = range;
    const routine = p.catalog.objectOf(difference ?? 0);
    const options = [
      `subtype = ${p.type(subtype)}`,
      `multirange_type_name = ${p.type(multirange)}`,
      ...(collation === undefined ? [] : [`collation = ${collationName(p.options.plan, collation)}`]),
      ...(routine?.kind === "routine" ? [`subtype_diff = ${p.name(routine)}`] : []),
    ];
    return item(`RANGE (${options.join(", ")})`, shapeOf(range));
  }
  const parts = new Map(fields.map((it) => [quoteIdentifier(it.name), p.type(it.type, it.typmod, it.collation)]));
  const listed = (all: Iterable<readonly [string, string]>): readonly string[] => [...all].map((it) => it.join(" "));
  // The type of a column can only get further attributes.
  const alter = ({ parts: before }: SchemaItem): readonly string[] | undefined =>
    before === undefined || listed(before).some((field, i) => field !== listed(parts)[i])
      ? undefined
      : listed(parts)
          .slice(before.size)
          .map((field) => `ALTER TYPE ${name} ADD ATTRIBUTE ${field}`);
  return { ...item(`(${listed(parts).join(", ")})`, JSON.stringify(fields)), parts, alter };
}

/** Undefined: a label was removed or moved, which needs a new type. */
function enumChanges(
  name: string,
  { labels: before }: SchemaItem,
  after: NonNullable<UserType["labels"]>,
): readonly string[] | undefined {
  if (before === undefined) return undefined;
  const has = (labels: typeof after, label: string): boolean => labels.some((it) => it.label === label);
  const statements: string[] = [];
  const kept = before.map(({ label, order }) => {
    const renamed = has(after, label) ? undefined : after.find((it) => it.order === order && !has(before, it.label));
    if (renamed !== undefined)
      statements.push(`RENAME VALUE ${stringLiteral(label)} TO ${stringLiteral(renamed.label)}`);
    return renamed?.label ?? label;
  });
  let next = 0;
  for (const { label } of after) {
    const following = kept[next];
    if (label === following) next++;
    else if (kept.includes(label)) return undefined;
    else
      statements.push(
        `ADD VALUE ${stringLiteral(label)}${following === undefined ? "" : ` BEFORE ${stringLiteral(following)}`}`,
      );
  }
  return next < kept.length ? undefined : statements.map((it) => `ALTER TYPE ${name} ${it}`);
}

function* domainItems(p: ItemPrinter, type: UserType, domain: DomainDefinition): Iterable<SchemaItem> {
  const { base, typmod, collation } = domain;
  const name = p.name(type);
  const [alter, common] = [`ALTER DOMAIN ${name}`, p.common(type, "DOMAIN", name)];
  const definition = p.type(base, typmod, collation);
  const notNull = flag(domain.isNotNull, `${alter} SET NOT NULL`, `${alter} DROP NOT NULL`);
  yield {
    ...{ ...common, kind: "type", keyword: "DOMAIN", settings: { ...common.settings, notNull } },
    ...{
      definition,
      shape: shapeOf([base, typmod, collation]),
      create: () => [`CREATE DOMAIN ${name} AS ${definition}`],
    },
  };
  const part = () => ({ scope: common.id, partOf: common.id, needs: new Set([common.id]) });
  if (domain.default !== undefined) {
    const set = defined(`${alter} SET DEFAULT ${p.expression(domain.default, { type: base })}`);
    const own = { id: idOf(type.oid, "default"), kind: "default", name: "", shape: shapeOf(domain.default) } as const;
    yield { ...part(), ...own, ...set, drop: `${alter} DROP DEFAULT` };
  }
  for (const check of domain.checks) {
    const constraint = `CONSTRAINT ${quoteIdentifier(check.name)}`;
    const condition = `CHECK (${p.expression(check.expression, { value: base })})${check.isValidated ? "" : " NOT VALID"}`;
    yield {
      ...{ ...part(), id: idOf(check.oid), kind: "constraint", name: check.name, shape: shapeOf(check) },
      ...{ ...defined(`${alter} ADD ${constraint} ${condition}`), drop: `${alter} DROP ${constraint}` },
      settings: { comment: commentOn(`${constraint} ON DOMAIN ${name}`, check) },
    };
  }
}

function routineItem(p: ItemPrinter, routine: Routine): SchemaItem {
  const { call, options } = p;
  const { oid, aggregate } = routine;
  const row = call.first("pg_proc", "oid", oid) ?? {};
  const identity = functionArguments(call, row, true);
  const signature = `${p.name(routine)}(${aggregate !== undefined && identity === "" ? "*" : identity})`;
  const keyword = routine.routineKind.toUpperCase();
  const common = p.common(routine, keyword, signature, "ROUTINE");
  const name = signatureOf(options.plan, routine).slice(p.name({ ...routine, name: "x" }).length - 1);
  if (aggregate === undefined) {
    const head = [keyword, functionArguments(call, row, false), functionResult(call, row)].join(" ");
    const own = defined((routineDefinition(call, oid) ?? "").trimEnd());
    const alter = ({ parts }: SchemaItem) => (parts?.get("head") === head ? own.create() : undefined);
    return { ...common, kind: "routine", name, parts: new Map([["head", head]]), ...own, alter };
  }
  const { transition, final, hasFinalExtra, stateType, initialState } = aggregate;
  const support = (it: SupportFunction): string => {
    const own = p.catalog.objectOf(it.oid ?? 0);
    return own?.kind === "routine" ? p.name(own) : functionName(options.plan, it.name, []);
  };
  const parts = [
    `SFUNC = ${support(transition)}, STYPE = ${p.type(stateType)}`,
    ...(final === undefined ? [] : [`FINALFUNC = ${support(final)}`]),
    ...(hasFinalExtra ? ["FINALFUNC_EXTRA"] : []),
    ...(initialState === undefined ? [] : [`INITCOND = ${stringLiteral(initialState)}`]),
  ];
  return { ...common, kind: "routine", name, ...defined(`CREATE AGGREGATE ${signature} (${parts.join(", ")})`) };
}

function searchItem(p: ItemPrinter, object: SearchObject): SchemaItem {
  const name = p.name(object);
  const nameOf = (oid: Oid): string => {
    const found = searchObjectOf(p.catalog, oid);
    return qualifiedName([p.catalog.schemaOf(found?.schema ?? 0)?.name ?? "pg_catalog", found?.name ?? ""]);
  };
  if (object.kind === "search-dictionary") {
    const { template } = object.definition;
    const extension = [...p.catalog.objects()].find((it) => it.kind === "extension" && it.name === template);
    const options = Object.entries(object.options).map(([key, value]) => `, ${key} = ${stringLiteral(value)}`);
    const [keyword, from] = ["TEXT SEARCH DICTIONARY", extension?.kind === "extension" ? p.name(extension) : template];
    const create = defined(`CREATE ${keyword} ${name} (TEMPLATE = ${from}${options.join("")})`);
    return { ...p.common(object, keyword, name), kind: "dictionary", ...create };
  }
  const keyword = "TEXT SEARCH CONFIGURATION";
  const mappings = Object.entries(object.mappings).flatMap(([token, dictionaries]) =>
    dictionaries.length === 0
      ? []
      : `ALTER ${keyword} ${name} ADD MAPPING FOR ${token} WITH ${dictionaries.map(nameOf).join(", ")}`,
  );
  const statements = [`CREATE ${keyword} ${name} (PARSER = pg_catalog."default")`, ...mappings.toSorted()];
  const own = { kind: "configuration", definition: statements.join(), create: () => statements } as const;
  return { ...p.common(object, keyword, name), ...own };
}

function publicationItem(p: ItemPrinter, publication: Publication): SchemaItem {
  const name = quoteIdentifier(publication.name);
  const members = publication.members.map(({ type, target, columns }) => {
    const table = type === "table" ? p.catalog.tableOf(target) : undefined;
    if (table === undefined) return `TABLES IN SCHEMA ${quoteIdentifier(p.catalog.schemaOf(target)?.name ?? "")}`;
    const list = columns === undefined ? "" : ` (${namesOfColumns(table, columns).map(quoteIdentifier).join(", ")})`;
    return `TABLE ONLY ${p.name(table)}${list}`;
  });
  const tables = publication.isAllTables ? ["ALL TABLES"] : members.toSorted();
  const options = `publish = '${publication.actions.join(", ")}', publish_via_partition_root = ${publication.isViaRoot}`;
  const create = `CREATE PUBLICATION ${name}${tables.length === 0 ? "" : ` FOR ${tables.join(", ")}`} WITH (${options})`;
  const own = { kind: "publication", shape: shapeOf(publication), ...defined(create) } as const;
  return { ...p.common(publication, "PUBLICATION", name), ...own };
}

function eventTriggerItem(p: ItemPrinter, trigger: EventTrigger): SchemaItem {
  const { event, tags, enabled } = trigger;
  const name = quoteIdentifier(trigger.name);
  const routine = p.catalog.objectOf(trigger.routine) as Routine; // it depends on it
  const when = tags === undefined ? "" : ` WHEN TAG IN (${tags.map(stringLiteral).join(", ")})`;
  const create = `CREATE EVENT TRIGGER ${name} ON ${event}${when} EXECUTE FUNCTION ${p.name(routine)}()`;
  const common = p.common(trigger, "EVENT TRIGGER", name);
  const state = { origin: undefined, disabled: "DISABLE", replica: "ENABLE REPLICA", always: "ENABLE ALWAYS" }[enabled];
  const settings = {
    ...common.settings,
    enabled: setting(state, (it = "ENABLE") => `ALTER EVENT TRIGGER ${name} ${it}`),
  };
  return { ...common, kind: "event-trigger", shape: shapeOf(trigger), ...defined(create), settings };
}

function operatorItem(p: ItemPrinter, operator: UserOperator): SchemaItem {
  const { left, right, routine, restrict, join, hashes, merges } = operator;
  const nameOf = (oid: Oid | undefined): string | undefined => {
    const row = p.call.first("pg_operator", "oid", oid ?? 0);
    const schema = p.catalog.schemaOf(numberIn(row, "oprnamespace"))?.name ?? "pg_catalog";
    return row && `${quoteIdentifier(schema)}.${textIn(row, "oprname")}`;
  };
  const [commutator, negator] = [operator.commutator, operator.negator]
    .map(nameOf)
    .map((it) => (it === undefined ? undefined : `OPERATOR(${it})`));
  const own = p.catalog.objectOf(routine);
  const options = Object.entries({
    function: own?.kind === "routine" ? p.name(own) : `pg_catalog.${builtins("functions").byOid.get(routine)?.name}`,
    ...{ leftarg: left === 0 ? undefined : p.type(left), rightarg: p.type(right) },
    ...{ commutator, negator, restrict, join, hashes, merges },
  }).flatMap(([key, value]) => (value === undefined ? [] : `${key} = ${value}`));
  const [name, operands] = [nameOf(operator.oid), `(${left === 0 ? "NONE" : p.type(left)}, ${p.type(right)})`];
  const create = defined(`CREATE OPERATOR ${name} (${options.join(", ")})`);
  return {
    ...p.common(operator, "OPERATOR", `${name} ${operands}`),
    kind: "operator",
    name: operator.name + operands,
    ...create,
  };
}
