/**
 * CREATE SEQUENCE, ALTER SEQUENCE, and the sequences of serial and identity columns.
 * Source  PostgreSQL 15, init_params() in src/backend/commands/sequence.c, for the defaults and the messages.
 */
import type { AlterSeqStmt, CreateSeqStmt, Node } from "@pgsql/types";
import type { Column, Sequence, Table } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf, optionNamed } from "../syntax/node-tag.ts";
import { checkDistinctOptions } from "../syntax/option-value.ts";
import type { DdlContext } from "./ddl-context.ts";

/** int2, int4, int8. */
const ranges: ReadonlyMap<number, readonly [min: bigint, max: bigint]> = new Map([
  [21, [-(2n ** 15n), 2n ** 15n - 1n]],
  [23, [-(2n ** 31n), 2n ** 31n - 1n]],
  [20, [-(2n ** 63n), 2n ** 63n - 1n]],
]);

type SequenceParameters = Pick<Sequence, "type" | "start" | "increment" | "min" | "max" | "cache" | "isCycled">;

/** The parser has a `Float` for every number that is not a 32-bit integer. Fails with 22P02 or 22003. */
function numberOf(node: Node | undefined): bigint {
  const text = as(node, "Float")?.fval ?? String(as(node, "Integer")?.ival ?? 0);
  if (!/^-?\d+$/.test(text)) throw new SqlError("22P02", `invalid input syntax for type bigint: "${text}"`);
  const value = BigInt(text);
  if (value !== BigInt.asIntN(64, value))
    throw new SqlError("22003", `value "${text}" is out of range for type bigint`);
  return value;
}

/** Computes a sequence's parameters from its options. `before`: the sequence being altered. */
function sequenceParameters(ddl: DdlContext, options: readonly Node[], before?: Sequence): SequenceParameters {
  checkDistinctOptions(options, ddl.text);
  const given = new Map(nodesOf(options, "DefElem").map((element) => [element.defname, element]));
  const typeName = as(given.get("as")?.arg, "TypeName");
  const type = typeName === undefined ? (before?.type ?? 20) : ddl.type(typeName).type.oid;
  const range = ranges.get(type);
  if (range === undefined) throw ddl.error("22023", "sequence type must be smallint, integer, or bigint");
  const isNewType = before !== undefined && type !== before.type;
  const increment = given.has("increment") ? numberOf(given.get("increment")?.arg) : BigInt(before?.increment ?? 1);
  if (increment === 0n) throw ddl.error("22023", "INCREMENT must not be zero");
  const isAscending = increment > 0n;
  const old = before === undefined ? undefined : ranges.get(before.type);
  const bound = (
    name: "minvalue" | "maxvalue",
    previous: string | undefined,
    fallback: bigint,
    extreme: bigint,
  ): bigint => {
    const option = given.get(name);
    if (option?.arg !== undefined) return numberOf(option.arg);
    // A bound that equals the old type's limit moves to the new type's limit.
    const isExtreme = isNewType && old !== undefined && previous === String(old[name === "minvalue" ? 0 : 1]);
    return option !== undefined || previous === undefined ? fallback : isExtreme ? extreme : BigInt(previous);
  };
  const max = bound("maxvalue", before?.max, isAscending ? range[1] : -1n, range[1]);
  const min = bound("minvalue", before?.min, isAscending ? 1n : range[0], range[0]);
  const name = type === 21 ? "smallint" : type === 23 ? "integer" : "bigint";
  if (max > range[1] || max < range[0]) {
    throw ddl.error("22023", `MAXVALUE (${max}) is out of range for sequence data type ${name}`);
  }
  if (min > range[1] || min < range[0]) {
    throw ddl.error("22023", `MINVALUE (${min}) is out of range for sequence data type ${name}`);
  }
  if (min >= max) throw ddl.error("22023", `MINVALUE (${min}) must be less than MAXVALUE (${max})`);
  const start = given.has("start")
    ? numberOf(given.get("start")?.arg)
    : BigInt(before?.start ?? (isAscending ? min : max));
  if (start < min) throw ddl.error("22023", `START value (${start}) cannot be less than MINVALUE (${min})`);
  if (start > max) throw ddl.error("22023", `START value (${start}) cannot be greater than MAXVALUE (${max})`);
  const cache = given.has("cache") ? numberOf(given.get("cache")?.arg) : BigInt(before?.cache ?? 1);
  if (cache < 1n) throw ddl.error("22023", `CACHE (${cache}) must be greater than zero`);
  const cycle = given.get("cycle");
  return {
    type,
    start: String(start),
    increment: String(increment),
    min: String(min),
    max: String(max),
    cache: String(cache),
    isCycled: cycle === undefined ? (before?.isCycled ?? false) : as(cycle.arg, "Boolean")?.boolval === true,
  };
}

type Bounds = Pick<Sequence, "min" | "max">;

function checkRestart(ddl: DdlContext, value: bigint, { min, max }: Bounds): void {
  if (value < BigInt(min)) throw ddl.error("22023", `RESTART value (${value}) cannot be less than MINVALUE (${min})`);
  if (value > BigInt(max))
    throw ddl.error("22023", `RESTART value (${value}) cannot be greater than MAXVALUE (${max})`);
}

/** The first value of a new storage, if the options have RESTART WITH. */
function restartOf(ddl: DdlContext, options: readonly Node[], bounds: Bounds): Pick<Sequence, "restartAt"> {
  const given = optionNamed(options, "restart")?.arg;
  if (given === undefined) return {};
  const value = numberOf(given);
  checkRestart(ddl, value, bounds);
  return { restartAt: String(value) };
}

function initialParameters(
  ddl: DdlContext,
  options: readonly Node[],
): SequenceParameters & Pick<Sequence, "restartAt"> {
  const parameters = sequenceParameters(ddl, options);
  return { ...parameters, ...restartOf(ddl, options, parameters) };
}

export async function createSequence(ddl: DdlContext, statement: CreateSeqStmt): Promise<string> {
  const { sequence: name, options = [], if_not_exists: isOptional } = statement;
  const schema = ddl.schemaOfRelation(name);
  const plain = name?.relname ?? "";
  if (ddl.isTaken(schema, plain)) {
    ddl.skip(isOptional, ddl.error("42P07", `relation "${plain}" already exists`));
    return "CREATE SEQUENCE";
  }
  const ownedBy = ownerOf(ddl, options, { owner: ddl.user, schema: schema.oid });
  ddl.change.put({
    oid: ddl.change.newOid(),
    kind: "sequence",
    schema: schema.oid,
    name: plain,
    owner: ddl.user,
    storage: await ddl.change.newStorage(),
    ...initialParameters(ddl, options),
    isUnlogged: name?.relpersistence === "u",
    ...(ownedBy === undefined || ownedBy === "none" ? {} : { ownedBy }),
  });
  return "CREATE SEQUENCE";
}

export async function alterSequence(ddl: DdlContext, statement: AlterSeqStmt): Promise<string> {
  const { sequence: name, options = [], missing_ok: isOptional } = statement;
  const found = ddl.find(name);
  if (found === undefined) {
    if (isOptional !== true) throw ddl.missing(name);
    ddl.notice("42P01", `relation "${name?.relname ?? ""}" does not exist, skipping`);
    return "ALTER SEQUENCE";
  }
  if (found.kind !== "sequence") throw ddl.error("42809", `"${found.name}" is not a sequence`, name?.location);
  const changed = await alteredSequence(ddl, found, options);
  const ownedBy = ownerOf(ddl, options, found);
  const columns = ddl.change.catalog.tableOf(found.ownedBy?.table ?? 0)?.columns ?? [];
  const isIdentity = columns.some((it) => it.identity !== undefined && it.sequence === found.oid);
  if (ownedBy !== undefined && isIdentity) throw ddl.error("0A000", "cannot change ownership of identity sequence");
  if (ownedBy === undefined) ddl.change.put(changed);
  else {
    const { ownedBy: _, ...free } = changed;
    ddl.change.put(ownedBy === "none" ? free : { ...free, ownedBy });
  }
  return "ALTER SEQUENCE";
}

/** With RESTART the sequence gets a new storage, which starts over. */
export async function alteredSequence(
  ddl: DdlContext,
  sequence: Sequence,
  options: readonly Node[],
): Promise<Sequence> {
  const restart = optionNamed(options, "restart");
  const others = options.filter((option) => as(option, "DefElem")?.defname !== "restart");
  const changed = { ...sequence, ...sequenceParameters(ddl, others, sequence) };
  if (restart === undefined) {
    if (changed.min !== sequence.min || changed.max !== sequence.max)
      checkRestart(ddl, (await ddl.sequences.state(sequence)).last, changed);
    if (BigInt(changed.increment) * BigInt(sequence.increment) < 0n) return await reversed(ddl, sequence, changed);
    if ((["increment", "min", "max", "isCycled"] as const).some((name) => changed[name] !== sequence[name]))
      await ddl.change.blockWriters(sequence);
    // START only applies to a later RESTART, even if the sequence has no stored value yet.
    return changed.start === sequence.start ? changed : { restartAt: sequence.start, ...changed };
  }
  const at = restartOf(ddl, options, changed);
  await discardSequenceStorage(ddl, sequence);
  const { restartAt: _, ...plain } = changed;
  return { ...plain, storage: await ddl.change.newStorage(), ...at };
}

/**
 * sequence/unique-values: a rollback does not undo nextval. So values in the opposite direction come from a new
 * storage, and the old one keeps its position.
 */
async function reversed(ddl: DdlContext, sequence: Sequence, changed: Sequence): Promise<Sequence> {
  await discardSequenceStorage(ddl, sequence);
  const { last, isCalled } = await ddl.sequences.state(sequence);
  const moved = { ...changed, storage: await ddl.change.newStorage() };
  await ddl.sequences.set(moved, last, isCalled);
  return moved;
}

/** sequence/current-storage. Call it before the sequence gets a new storage. */
export async function discardSequenceStorage({ change }: DdlContext, sequence: Sequence): Promise<void> {
  await change.blockWriters(sequence);
  change.discardStorage(sequence.storage);
}

/** Resolves OWNED BY. Returns undefined if the statement has no such clause. */
function ownerOf(
  ddl: DdlContext,
  options: readonly Node[],
  { owner, schema }: Pick<Sequence, "owner" | "schema">,
): Sequence["ownedBy"] | "none" {
  const option = optionNamed(options, "owned_by");
  const names = namesOf(as(option?.arg, "List")?.items);
  if (names.length === 0) return undefined;
  if (names.length === 1) {
    if (names[0] === "none") return "none";
    throw ddl.error("42601", "invalid OWNED BY option");
  }
  const [column, relname, schemaname] = names.toReversed();
  const table = ddl.table({ relname: relname ?? "", ...(schemaname === undefined ? {} : { schemaname }) });
  if (table.owner !== owner && !ddl.authority.ownsAll)
    throw ddl.error("55000", "sequence must have same owner as table it is linked to");
  if (table.schema !== schema) throw ddl.error("55000", "sequence must be in same schema as table it is linked to");
  const found = table.columns.find(({ name }) => name === column);
  if (found === undefined)
    throw ddl.error("42703", `column "${column ?? ""}" of relation "${table.name}" does not exist`);
  return { table: table.oid, column: found.number };
}

/** The sequence of a serial or identity column. The caller stores the table with it. */
export async function columnSequence(
  ddl: DdlContext,
  table: Pick<Table, "oid" | "name" | "schema" | "isUnlogged">,
  column: { readonly number: number; readonly name: string; readonly type: number },
  options: readonly Node[],
  name: string,
): Promise<Sequence> {
  const given = optionNamed(options, "sequence_name");
  const [ownName, schemaName] = namesOf(as(given?.arg, "List")?.items).toReversed();
  const schema = ddl.schemaFor(schemaName ?? ddl.schemaName(table.schema));
  if (schema.oid !== table.schema) throw notSupported("the sequence of a column in another schema than its table");
  if (ownName !== undefined && (ownName === table.name || ddl.isTaken(schema, ownName)))
    throw ddl.error("42P07", `relation "${ownName}" already exists`);
  return {
    oid: ddl.change.newOid(),
    kind: "sequence",
    schema: table.schema,
    name: ownName ?? name,
    owner: ddl.user,
    storage: await ddl.change.newStorage(),
    ...initialParameters(ddl, [typeOption(ddl, column.type), ...options]),
    isUnlogged:
      optionNamed(options, "unlogged") !== undefined ||
      (table.isUnlogged === true && optionNamed(options, "logged") === undefined),
    ownedBy: { table: table.oid, column: column.number },
  };
}

/** The sequence of an identity column gets the new type of the column. That of a serial column keeps its own. */
export async function retypeIdentitySequence(
  ddl: DdlContext,
  { identity, sequence: oid, type }: Column,
): Promise<void> {
  const sequence = ddl.change.catalog.relationOf(oid ?? 0);
  if (identity === undefined || sequence?.kind !== "sequence") return;
  ddl.change.put(await alteredSequence(ddl, sequence, [typeOption(ddl, type)]));
}

/** `AS smallint` */
function typeOption(ddl: DdlContext, type: number): Node {
  if (!ranges.has(type)) throw ddl.error("22023", "identity column type must be smallint, integer, or bigint");
  const names = ["pg_catalog", ddl.change.catalog.types.byOid(type)?.name ?? ""].map((sval) => ({ String: { sval } }));
  return { DefElem: { defname: "as", arg: { TypeName: { names, typemod: -1 } } } };
}
