/** The items of tables, views and sequences. */
import { childrenOf, inheritableChecks, parentsOf, parentsWith } from "../catalog/inheritance.ts";
import {
  type Column,
  type Constraint,
  type Index,
  type Policy,
  type Sequence,
  type Table,
  type View,
} from "../catalog/relation.ts";
import type { Trigger } from "../catalog/trigger.ts";
import { partitionBoundText, partitionKeyText } from "../definitions/partition-definitions.ts";
import { viewText } from "../definitions/query-text.ts";
import { qualifiedName } from "../definitions/sql-names.ts";
import { constraintText, indexText } from "../definitions/table-definitions.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { statisticsDefinition } from "../system/extended-statistics-rows.ts";
import { triggerText } from "../system/trigger-rows.ts";
import { isComposite } from "../values/record-type.ts";
import { baseTypeOf, requireType, type SqlType } from "../values/sql-type.ts";
import { commentOn, flag, type ItemPrinter, idOf, parametersOf, roleName, setting, shapeOf } from "./item-printer.ts";
import type { ItemId, SchemaItem } from "./schema-item.ts";

const BOOL = 16;

/** A table or view, as its parts name it. */
interface Holder<R = Table | View> {
  readonly p: ItemPrinter;
  readonly relation: R;
  readonly name: string;
  /** `ALTER TABLE name` */
  readonly alter: string;
  /** Set for a partition. */
  readonly attachment: ItemId | undefined;
}

const partIn = ({ relation: { oid } }: Holder, id: ItemId, name: string) => ({
  ...{ id, name, scope: idOf(oid), partOf: idOf(oid) },
  needs: new Set([idOf(oid)]),
});

/** −1 is the default. */
const targetOf = (target = -1): string | undefined => (target < 0 ? undefined : String(target));

export function* relationItems(p: ItemPrinter, relation: Table | View): Iterable<SchemaItem> {
  const name = p.name(relation);
  const table = relation.kind === "table" ? relation : undefined;
  const query = relation.kind === "view" ? relation.query : relation.materialized?.query;
  const keyword = table === undefined ? "VIEW" : query === undefined ? "TABLE" : "MATERIALIZED VIEW";
  const only = table !== undefined && childrenOf(p.catalog, table).length > 0 ? "ONLY " : "";
  const alter = `ALTER ${keyword} ${only}${name}`;
  const attachment = table?.partitionOf && idOf(relation.oid, "attachment");
  const holder = { p, relation, name, alter, attachment };
  const common = p.common(relation, keyword, name, "TABLE");
  const security = (isOn: boolean | undefined, on: string, off: string) =>
    flag(isOn, `${alter} ${on} ROW LEVEL SECURITY`, `${alter} ${off} ROW LEVEL SECURITY`);
  const settings = {
    ...common.settings,
    parameters: parametersOf(alter, relation.parameters),
    unlogged: flag(table?.isUnlogged, `${alter} SET UNLOGGED`, `${alter} SET LOGGED`),
    security: security(table?.hasRowSecurity, "ENABLE", "DISABLE"),
    forced: security(table?.forcesRowSecurity, "FORCE", "NO FORCE"),
  };
  if (query !== undefined) {
    const text = viewText(p.options, { query, columns: relation.columns }).replace(/;$/, "");
    const data = table?.materialized?.isPopulated === false ? "\n  WITH NO DATA" : "";
    const shape = shapeOf([keyword, query, relation.columns.map((column) => column.name)]);
    const create = () => [`CREATE ${keyword} ${name} AS\n${text}${data}`];
    yield { ...common, kind: "view", keyword, settings, definition: keyword + text, shape, create };
  } else if (table !== undefined) yield { ...common, ...tableParts({ ...holder, relation: table }), keyword, settings };
  for (const column of relation.columns) {
    const [own, ...others] = columnItems(holder, column, query === undefined);
    if (own !== undefined) yield* [amongHeirs(holder, "column", own), ...others];
  }
  for (const trigger of relation.triggers ?? [])
    if (trigger.inheritedFrom === undefined) yield triggerItem(holder, trigger);
  if (table !== undefined) yield* partsOfTable({ ...holder, relation: table });
}

function tableParts({ p, relation: table, name }: Holder<Table>) {
  const key = partitionKeyText(p.options, table);
  const partitioning = key === undefined ? "" : ` PARTITION BY ${key}`;
  return {
    kind: "table",
    definition: `${partitioning} ${table.partitioning?.key.map(({ type }) => p.type(type)).join()}`,
    shape: shapeOf([table.partitioning]),
    // A rename leaves the names of the indexes, which derive from the table's.
    marks: [table.columns.map((column) => column.name).join(), ...table.indexes.map((index) => index.name)],
    create: (columns: readonly string[]) => [
      `CREATE TABLE ${name} (${columns.map((column) => `\n    ${column}`).join(",")}\n)${partitioning}`,
    ],
  } as const;
}

const partsOfBoth = (parent: Table, child: Table): readonly ItemId[] =>
  [parent, child].flatMap(({ oid, columns, indexes, constraints }) => [
    ...columns.map(({ number }) => idOf(oid, number)),
    ...[...indexes, ...constraints].map((it) => idOf(it.oid)),
  ]);

/**
 * An heir adds a column or check before its parents, and drops it after them, so that these statements merge with it or
 * leave it. Only renames and changes of types are passed on.
 */
function amongHeirs({ p, relation, alter }: Holder, part: "column" | "check", item: SchemaItem): SchemaItem {
  if (relation.kind !== "table") return item;
  const idsIn = (table: Table): readonly ItemId[] =>
    part === "column"
      ? table.columns.flatMap(({ name, number }) => (name === item.name ? idOf(table.oid, number) : []))
      : inheritableChecks(table).flatMap(({ name, oid }) => (name === item.name ? idOf(oid) : []));
  const [below, isInherited] = [
    childrenOf(p.catalog, relation).flatMap(idsIn),
    parentsWith(p.catalog, relation, part, item.name).length > 0,
  ];
  if (idsIn(relation).length === 0 || (below.length === 0 && !isInherited)) return item;
  const withHeirs = (statement: string): string => statement.replace(alter, () => `ALTER TABLE ${p.name(relation)}`);
  return {
    ...item,
    after: below,
    create: (clauses) => item.create(clauses).map(withHeirs),
    alter: (from) => {
      const statements = item.alter?.(from)?.map(withHeirs);
      return statements && isInherited && part === "column" ? [] : statements;
    },
    renameFrom: (old) => (isInherited ? undefined : withHeirs(item.renameFrom?.(old) ?? "")),
  };
}

function* partsOfTable(holder: Holder<Table>): Iterable<SchemaItem> {
  const { p, relation: table, name, alter, attachment } = holder;
  const itemOf = (index: Index): ItemId =>
    idOf(table.constraints.find((it) => "index" in it && it.index === index.oid)?.oid ?? index.oid);
  for (const constraint of table.constraints) yield amongHeirs(holder, "check", constraintItem(holder, constraint));
  for (const index of table.indexes)
    if (index.state === "public" && itemOf(index) === idOf(index.oid)) yield indexItem(holder, index);
  for (const policy of table.policies ?? []) yield policyItem(holder, policy);
  for (const statistics of table.extendedStatistics ?? []) {
    const [own, definition] = [p.name(statistics), statisticsDefinition(p.call, statistics.oid, true) ?? ""];
    const common = p.common({ ...statistics, kind: "statistics" }, "STATISTICS", own);
    const target = setting(targetOf(statistics.target), (n = "-1") => `ALTER STATISTICS ${own} SET STATISTICS ${n}`);
    const settings = { ...common.settings, target };
    yield { ...common, kind: "statistics", partOf: idOf(table.oid), settings, definition, create: () => [definition] };
  }
  const option = (word: string, set: string, reset: string, index?: Index): SchemaItem => {
    const definition = index === undefined ? set : `${set} ${quoteIdentifier(index.name)}`;
    const part = partIn(holder, idOf(table.oid, word), word);
    if (index !== undefined) part.needs.add(itemOf(index));
    return { ...part, kind: "option", definition, create: () => [`${alter} ${definition}`], drop: `${alter} ${reset}` };
  };
  const { replicaIdentity, clusteredIndex, partitionOf } = table;
  const identifying = table.indexes.find(({ oid }) => oid === replicaIdentity);
  if (identifying !== undefined || typeof replicaIdentity === "string") {
    const form = identifying === undefined ? String(replicaIdentity).toUpperCase() : "USING INDEX";
    yield option("replica", `REPLICA IDENTITY ${form}`, "REPLICA IDENTITY DEFAULT", identifying);
  }
  const clustered = table.indexes.find(({ oid }) => oid === clusteredIndex);
  if (clustered !== undefined) yield option("cluster", "CLUSTER ON", "SET WITHOUT CLUSTER", clustered);
  for (const inherited of parentsOf(p.catalog, table)) {
    const [clause, part] = [
      `INHERIT ${p.name(inherited)}`,
      partIn(holder, idOf(table.oid, "parent", inherited.oid), inherited.name),
    ];
    part.needs.add(idOf(inherited.oid));
    const statements = { create: () => [`${alter} ${clause}`], drop: `${alter} NO ${clause}` };
    yield { ...part, kind: "attachment", after: partsOfBoth(inherited, table), definition: "", ...statements };
  }
  const parent = p.catalog.tableOf(partitionOf?.parent ?? 0);
  if (parent === undefined || attachment === undefined) return;
  const definition = `ALTER TABLE ${p.name(parent)} ATTACH PARTITION ${name} ${partitionBoundText(p.options.plan, table)}`;
  const part = partIn(holder, attachment, "");
  part.needs.add(idOf(parent.oid));
  const after = partsOfBoth(parent, table);
  const drop = `ALTER TABLE ${p.name(parent)} DETACH PARTITION ${name}`;
  yield {
    ...part,
    kind: "attachment",
    after,
    definition,
    shape: shapeOf(partitionOf),
    create: () => [definition],
    drop,
  };
}

/** Whether indexes and constraints survive the change of a column from one type to the other. */
export const areRelatedTypes = (a: SqlType, b: SqlType): boolean =>
  a.schema === "pg_catalog" && b.schema === "pg_catalog" && a.category === b.category && "NSD".includes(a.category);

/** Empty if the assignment cast will do. Unlike an explicit one, it rejects a string that is too long. */
function conversion(column: string, from: SqlType, to: SqlType, target: string): string {
  const [source, base] = [baseTypeOf(from), baseTypeOf(to)];
  const isSame = source.oid === base.oid && base.schema === "pg_catalog";
  if (isSame || base.category === "S" || areRelatedTypes(source, base)) return "";
  if (isComposite(source) && isComposite(base)) {
    const old = new Set(source.fields.map(({ name }) => name));
    const values = base.fields.map(({ name }) =>
      old.has(name) ? `(${column}).${quoteIdentifier(name)}::text` : "NULL",
    );
    return ` USING CASE WHEN ${column}::text IS NOT NULL THEN ROW(${values.join(", ")})::${target} END`;
  }
  const isDirect = source.category === "S" || [source.category, base.category].sort().join("") === "BN";
  return ` USING ${column}${isDirect ? "" : "::text"}::${target}`;
}

/** `isStored`: it is not a column of a view, which its query defines. */
function* columnItems(
  holder: Holder,
  column: Column | View["columns"][number],
  isStored: boolean,
): Iterable<SchemaItem> {
  const { p, relation, alter } = holder;
  const { isNotNull = false, generated, statisticsTarget, storageMode, parameters }: Partial<Column> = column;
  const [id, name] = [idOf(relation.oid, column.number), quoteIdentifier(column.name)];
  const alterColumn = `${alter} ALTER COLUMN ${name}`;
  const [type, declared] = [
    requireType(p.catalog.types, column.type),
    p.type(column.type, column.typmod, column.collation),
  ];
  const expression = generated && p.expression(generated, { table: relation, type: column.type });
  const generation = expression === undefined ? [] : [`GENERATED ALWAYS AS (${expression}) STORED`];
  const text = (clauses: readonly string[]): string =>
    [name, declared, ...generation, ...clauses, ...(isNotNull ? ["NOT NULL"] : [])].join(" ");
  const acl = column.acl ?? [];
  const parent = relation.kind === "table" ? p.catalog.tableOf(relation.partitionOf?.parent ?? 0) : undefined;
  const inherited = parent?.columns.find((it) => it.name === column.name);
  yield {
    ...partIn(holder, id, column.name),
    ...{ kind: "column", type, inheritedBy: holder.attachment },
    ...(parent && inherited && { after: [idOf(parent.oid, inherited.number)] }),
    definition: isStored ? [declared, ...generation].join(" ") : "",
    shape: shapeOf([column.type, column.typmod, column.collation, generated]),
    parts: new Map(Object.entries({ declared, ...(expression !== undefined && { expression }) })),
    inline: { into: idOf(relation.oid), text },
    create: (clauses) => [`${alter} ADD COLUMN ${text(clauses)}`],
    drop: isStored ? `${alter} DROP COLUMN ${name}` : undefined,
    renameFrom: (old) => `${alter} RENAME COLUMN ${quoteIdentifier(old)} TO ${name}`,
    alter: ({ type: from = type, parts }) => {
      if (expression !== undefined || !isStored) return undefined;
      const using = conversion(name, from, type, p.type(column.type));
      const guess = using === "" ? "" : " /* this conversion is a guess: check it */";
      const retype = `${alterColumn} TYPE ${declared}${using}${guess}`;
      if (parts?.has("expression") !== true) return [retype];
      return [`${alterColumn} DROP EXPRESSION`, ...(parts.get("declared") === declared ? [] : [retype])];
    },
    settings: {
      notNull: { ...flag(isNotNull, `${alterColumn} SET NOT NULL`, `${alterColumn} DROP NOT NULL`), isInline: true },
      comment: commentOn(`COLUMN ${holder.name}.${name}`, column),
      statistics: setting(targetOf(statisticsTarget), (n = "-1") => `${alterColumn} SET STATISTICS ${n}`),
      storage: setting(
        storageMode,
        (mode = type.length < 0 ? "extended" : "plain") => `${alterColumn} SET STORAGE ${mode}`,
      ),
      parameters: parametersOf(alterColumn, parameters),
    },
    grants: { kind: "column", target: `TABLE ${holder.name}`, column: name, owner: relation.owner, acl },
    roles: acl.map(({ grantee }) => grantee),
  };
  if (column.default === undefined) return;
  const definition = `DEFAULT ${p.expression(column.default, { type: column.type })}`;
  // Each partition has its own.
  const own = isStored ? `ALTER TABLE ONLY ${holder.name} ALTER COLUMN ${name}` : alterColumn;
  const set = [`${own} SET ${definition}`];
  yield {
    ...{ id: idOf(relation.oid, column.number, "default"), kind: "default", name: "", scope: id, partOf: id },
    ...{ needs: new Set([id]), definition, shape: shapeOf(column.default), create: () => set, alter: () => set },
    inline: isStored ? { into: id, text: () => definition } : undefined,
    drop: `${own} DROP DEFAULT`,
  };
}

function constraintItem(holder: Holder<Table>, constraint: Constraint): SchemaItem {
  const { p, relation: table, alter } = holder;
  const name = quoteIdentifier(constraint.name);
  const index = table.indexes.find(({ oid }) => "index" in constraint && oid === constraint.index);
  const definition = constraintText(p.options, table, constraint);
  const alterIndex = index && `ALTER INDEX ${p.name({ ...table, name: index.name })}`;
  return {
    ...partIn(holder, idOf(constraint.oid), constraint.name),
    kind: constraint.type === "foreign-key" ? "foreign-key" : "constraint",
    inheritedBy: constraint.inheritedFrom === undefined ? undefined : holder.attachment,
    ...{ definition, shape: shapeOf([constraint, index]) },
    create: () => [`${alter} ADD CONSTRAINT ${name} ${definition}`],
    drop: `${alter} DROP CONSTRAINT ${name}`,
    renameFrom: (old) => `${alter} RENAME CONSTRAINT ${quoteIdentifier(old)} TO ${name}`,
    alter: (from) =>
      from.definition === `${definition} NOT VALID` ? [`${alter} VALIDATE CONSTRAINT ${name}`] : undefined,
    settings: {
      comment: commentOn(`CONSTRAINT ${name} ON ${holder.name}`, constraint),
      indexComment: index && commentOn(`INDEX ${p.name({ ...table, name: index.name })}`, index),
      parameters: alterIndex === undefined ? undefined : parametersOf(alterIndex, index?.parameters),
    },
  };
}

function indexItem(holder: Holder<Table>, index: Index): SchemaItem {
  const { p, relation: table } = holder;
  const nameOf = (name: string): string => p.name({ ...table, name });
  const text = indexText(p.options, table, index);
  // Without ONLY, the partitions get their indexes too.
  const definition =
    index.isIncomplete === true ? text : text.replace(` ON ONLY ${holder.name} `, () => ` ON ${holder.name} `);
  const targets = index.key.flatMap(({ statisticsTarget = -1 }, i) =>
    statisticsTarget < 0 ? [] : `ALTER INDEX ${nameOf(index.name)} ALTER ${i + 1} SET STATISTICS ${statisticsTarget}`,
  );
  const statements = [definition, ...targets];
  return {
    ...partIn(holder, idOf(index.oid), index.name),
    inheritedBy: index.inheritedFrom === undefined ? undefined : holder.attachment,
    ...{ kind: "index", definition: statements.join("; "), shape: shapeOf(index), create: () => statements },
    drop: `DROP INDEX ${nameOf(index.name)}`,
    renameFrom: (old) => `ALTER INDEX ${nameOf(old)} RENAME TO ${quoteIdentifier(index.name)}`,
    settings: { comment: commentOn(`INDEX ${nameOf(index.name)}`, index) },
  };
}

const TRIGGER_STATES = { origin: undefined, replica: "ENABLE REPLICA", always: "ENABLE ALWAYS", disabled: "DISABLE" };

function triggerItem(holder: Holder, trigger: Trigger): SchemaItem {
  const name = quoteIdentifier(trigger.name);
  const definition = triggerText(holder.p.options, { relation: holder.relation, trigger });
  return {
    ...partIn(holder, idOf(trigger.oid), trigger.name),
    ...{ kind: "trigger", definition, shape: shapeOf(trigger), create: () => [definition] },
    drop: `DROP TRIGGER ${name} ON ${holder.name}`,
    settings: {
      comment: commentOn(`TRIGGER ${name} ON ${holder.name}`, trigger),
      state: setting(TRIGGER_STATES[trigger.enabled], (state = "ENABLE") => `${holder.alter} ${state} TRIGGER ${name}`),
    },
  };
}

function policyItem(holder: Holder<Table>, policy: Policy): SchemaItem {
  const { using, check, roles } = policy;
  const target = `POLICY ${quoteIdentifier(policy.name)} ON ${holder.name}`;
  const scope = { table: holder.relation, type: BOOL };
  const definition = [
    `CREATE ${target}${policy.isPermissive ? "" : " AS RESTRICTIVE"}`,
    `FOR ${policy.command.toUpperCase()} TO ${roles.map(roleName).join(", ")}`,
    ...(using === undefined ? [] : [`USING (${holder.p.expression(using, scope)})`]),
    ...(check === undefined ? [] : [`WITH CHECK (${holder.p.expression(check, scope)})`]),
  ].join(" ");
  return {
    ...partIn(holder, idOf(policy.oid), policy.name),
    ...{ kind: "policy", roles, definition, shape: shapeOf(policy), create: () => [definition] },
    ...{ drop: `DROP ${target}`, settings: { comment: commentOn(target, policy) } },
  };
}

export function* sequenceItems(p: ItemPrinter, sequence: Sequence): Generator<SchemaItem, void, void> {
  const { start, increment, min, max, cache, isCycled, ownedBy } = sequence;
  const name = p.name(sequence);
  const common = p.common(sequence, "SEQUENCE", name);
  const limits = `START WITH ${start} INCREMENT BY ${increment} MINVALUE ${min} MAXVALUE ${max} CACHE ${cache}`;
  const options = `${limits} ${isCycled ? "" : "NO "}CYCLE`;
  const definition = `AS ${p.type(sequence.type)} ${options}`;
  const table = p.catalog.tableOf(ownedBy?.table ?? 0);
  const column = table?.columns.find(({ number }) => number === ownedBy?.column);
  const alter = `ALTER SEQUENCE ${name}`;
  const item = {
    ...common,
    kind: "sequence",
    ...{ keyword: "SEQUENCE", definition, shape: definition },
    create: () => [`CREATE SEQUENCE ${name} ${definition}`],
    alter: () => [`${alter} ${definition}`],
  } as const;
  const unlogged = flag(sequence.isUnlogged, `${alter} SET UNLOGGED`, `${alter} SET LOGGED`);
  if (table === undefined || column === undefined) return yield { ...item, settings: { ...common.settings, unlogged } };
  // It has the schema and the owner of its table.
  const [partOf, settings] = [idOf(table.oid, column.number), { comment: common.settings?.["comment"] }];
  const owner = p.owner(`SEQUENCE ${name}`, sequence);
  const alterColumn = `ALTER TABLE ${p.name(table)} ALTER COLUMN ${quoteIdentifier(column.name)}`;
  if (column.identity !== undefined && column.sequence === sequence.oid) {
    const generated = (mode = "ALWAYS"): string => `GENERATED ${mode}`;
    const mode = column.identity === "always" ? undefined : "BY DEFAULT";
    const clause = `${generated(mode)} AS IDENTITY (SEQUENCE NAME ${name} ${options})`;
    return yield {
      ...{ ...item, kind: "identity", partOf, needs: new Set([partOf]), inline: { into: partOf, text: () => clause } },
      ...{ create: () => [`${alterColumn} ADD ${clause}`], drop: `${alterColumn} DROP IDENTITY` },
      settings: {
        ...settings,
        mode: { ...setting(mode, (it) => `${alterColumn} SET ${generated(it)}`), isInline: true },
      },
    };
  }
  const { value } = owner.values;
  const create = () => [...item.create(), ...(value === undefined ? [] : [owner.statement(value, "")])];
  yield { ...item, partOf, settings, create };
  const owned = `${alter} OWNED BY ${p.name(table)}.${qualifiedName([column.name])}`;
  yield {
    ...{ id: idOf(sequence.oid, "ownership"), kind: "ownership", name: "", scope: common.id, partOf: common.id },
    ...{ needs: new Set([common.id, partOf]), definition: owned, shape: "", create: () => [owned] },
    drop: `${alter} OWNED BY NONE`,
  };
}
