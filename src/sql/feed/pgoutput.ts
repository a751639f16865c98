/**
 * Encodes the changes of a slot as the messages of the output plugin `pgoutput`. Transactions are sent after their
 * commit, so protocol versions 1 to 4 have the same messages.
 * Source  PostgreSQL's documentation, sections 55.5 and 55.9.
 */

import { utf8 } from "../../base/bytes.ts";
import { NetworkWriter } from "../contract/network-writer.ts";
import type { ReplicationMessage } from "../contract/replication.ts";
import type { RowChange, TextRow } from "../contract/table-changes.ts";
import { microsOfTimestamp } from "../execution/wall-micros.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { booleanOf } from "../values/number-types.ts";
import { changeLsn, commitLsn, endLsn } from "./lsn.ts";
import type { FeedItem, PublishedChanges } from "./slot-reader.ts";

type Truncate = Extract<RowChange, { readonly type: "truncate" }>;

const PUBLICATIONS_LENGTH_MAX = 16_384;
/** Transaction ids below this one are special. */
const FIRST_XID = 3;

export const xidOf = (at: number): number => FIRST_XID + (at % (2 ** 32 - FIRST_XID));

/** Returns the names of the publications. `streaming` only permits early messages, and no message is ever emitted. */
export function publicationsInOptions(options: readonly (readonly [name: string, value: string])[]): readonly string[] {
  const values = new Map(options);
  if (values.size < options.length) throw new SqlError("42601", "conflicting or redundant options");
  for (const [name, value] of values) {
    if (name === "proto_version" || name === "publication_names") continue;
    if (name === "streaming" && value === "parallel") continue;
    if (name === "origin" && value === "any") continue;
    if (name === "origin") throw notSupported(`the pgoutput option origin = ${value}`);
    if (!["binary", "messages", "streaming", "two_phase"].includes(name))
      throw new SqlError("22023", `unrecognized pgoutput option: ${name}`);
    const isOn = booleanOf(value);
    if (isOn === undefined) throw new SqlError("42601", `${name} requires a Boolean value`);
    if (isOn && (name === "binary" || name === "two_phase")) throw notSupported(`the pgoutput option ${name}`);
  }
  const version = values.get("proto_version") ?? "0";
  if (!/^[1-4]$/.test(version))
    throw new SqlError("0A000", `client sent proto_version=${version} but we only support protocols 1 to 4`);
  const list = values.get("publication_names");
  if (list === undefined) throw new SqlError("22023", "publication_names parameter missing");
  return identifiersIn(list);
}

/** `a, "B c"` */
function identifiersIn(list: string): readonly string[] {
  const pattern = /\s*(?:"((?:[^"]|"")+)"|([^\s,"]+))\s*(?:,|$)/gy;
  const matches = list.length > PUBLICATIONS_LENGTH_MAX ? [] : [...list.matchAll(pattern)];
  if (list === "" || matches.map(([all]) => all).join("") !== list)
    throw new SqlError("42602", "invalid publication_names syntax");
  return matches.map(([, quoted, plain = ""]) => quoted?.replaceAll('""', '"') ?? plain.toLowerCase());
}

export class PgOutput {
  readonly #out = new NetworkWriter(1_024);
  /** The last description that was sent of each relation. */
  readonly #relations = new Map<number, string>();
  /** The transaction whose Begin was sent. */
  #at: number | undefined;
  /** The LSN of its current change. */
  #lsn = 0n;
  /** Tables that refer to each other must be truncated by one message. */
  #truncated: { readonly change: Truncate; readonly relations: Set<number>; lsn: bigint } | undefined;

  *encode(items: Iterable<FeedItem>): Generator<ReplicationMessage> {
    for (const item of items) {
      if (item.type === "commit") yield* this.#commit(item.at);
      else yield* this.#changes(item);
    }
  }

  #begin(type: string): NetworkWriter {
    return this.#out.clear().u8(type.charCodeAt(0));
  }

  #message(lsn: bigint = this.#lsn): ReplicationMessage {
    return { lsn, at: this.#at ?? 0, bytes: this.#out.finish().slice() };
  }

  *#commit(at: number): Generator<ReplicationMessage> {
    yield* this.#truncate();
    this.#begin("C").u8(0).u64(commitLsn(at)).u64(endLsn(at)).u64(timeOf(at));
    const message = this.#message(endLsn(at));
    this.#at = undefined;
    yield message;
  }

  *#changes(item: PublishedChanges): Generator<ReplicationMessage> {
    const { position, table, publishedAs, changes, following } = item;
    const lsnOf = (i: number): bigint => changeLsn(position.at, following?.[i] ?? 0);
    this.#lsn = lsnOf(0);
    if (this.#at === undefined) {
      this.#at = position.at;
      this.#begin("B").u64(commitLsn(position.at)).u64(timeOf(position.at)).u32(xidOf(position.at));
      yield this.#message();
    }
    const [first] = changes;
    if (JSON.stringify(first?.type === "truncate" && first) !== JSON.stringify(this.#truncated?.change))
      yield* this.#truncate();
    const columns = item.columns.filter((at) => table.columns[at]?.isGenerated !== true);
    yield* this.#describe(item, columns);
    const keys = new Set(columns.filter((at) => table.columns[at]?.isKey === true));
    const isFull = table.identity === "f";
    for (const [i, change] of changes.entries()) {
      this.#lsn = lsnOf(i);
      if (change.type === "truncate") {
        (this.#truncated ??= { change, relations: new Set(), lsn: 0n }).relations.add(publishedAs.oid);
        this.#truncated.lsn = this.#lsn;
        continue;
      }
      this.#begin(change.type.charAt(0).toUpperCase()).u32(publishedAs.oid);
      const hasOld =
        change.type === "delete" ||
        (change.type === "update" && (isFull || [...keys].some((at) => change.old[at] !== change.new[at])));
      if (hasOld) this.#tuple(isFull ? "O" : "K", change.old, columns, keys);
      if (change.type !== "delete") this.#tuple("N", change.new, columns);
      yield this.#message();
    }
  }

  #tuple(type: string, row: TextRow, columns: readonly number[], only?: ReadonlySet<number>): void {
    const out = this.#out.u8(type.charCodeAt(0)).u16(columns.length);
    for (const at of columns) {
      const text = only?.has(at) === false ? null : (row[at] ?? null);
      out.u8(text === null ? NULL : TEXT);
      if (text === null) continue;
      const start = out.length;
      out.u32(0).rawText(text);
      out.patchU32(start, out.length - start - 4);
    }
  }

  *#describe({ table, publishedAs }: PublishedChanges, positions: readonly number[]): Generator<ReplicationMessage> {
    const { oid, schema, name } = publishedAs;
    const columns = positions.flatMap((at) => table.columns[at] ?? []);
    const description = JSON.stringify([schema, name, table.identity, columns]);
    if (this.#relations.get(oid) === description) return;
    this.#relations.set(oid, description);
    for (const { type, typeName } of columns) {
      if (typeName === undefined) continue;
      this.#begin("Y").u32(type).raw(cString(typeName[0])).raw(cString(typeName[1]));
      yield this.#message();
    }
    const out = this.#begin("R").u32(oid).raw(cString(schema)).raw(cString(name));
    out.u8(table.identity.charCodeAt(0)).u16(columns.length);
    for (const column of columns)
      out
        .u8(Number(column.isKey === true))
        .raw(cString(column.name))
        .u32(column.type)
        .u32(column.typmod >>> 0);
    yield this.#message();
  }

  *#truncate(): Generator<ReplicationMessage> {
    if (this.#truncated === undefined) return;
    const { change, relations, lsn } = this.#truncated;
    this.#truncated = undefined;
    const out = this.#begin("T").u32(relations.size);
    out.u8(Number(change.isCascade === true) + 2 * Number(change.restartsIdentity === true));
    for (const oid of relations) out.u32(oid);
    yield this.#message(lsn);
  }
}

const [NULL, TEXT] = [0x6e, 0x74];

const cString = (text: string): Uint8Array => utf8(`${text}\0`);

/** Negative before the year 2000, as in a simulation. */
const timeOf = (at: number): bigint => BigInt.asUintN(64, microsOfTimestamp(at));
