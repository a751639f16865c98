/** Publications and replication slots in the system catalog, and the functions that use slots. */
import { oidOfRole } from "../../access/role-oids.ts";
import { endOfCommit } from "../../database/changes/log-rows.ts";
import { newSnapshot } from "../../database/held-snapshot.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { PublicationMember } from "../catalog/publication.ts";
import { publicationsOf, publishedTables, slotsOf } from "../catalog/publications.ts";
import { findPublication } from "../ddl/publications.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { readFeedPage } from "../feed/feed-pages.ts";
import { committedBefore, endLsn } from "../feed/lsn.ts";
import { xidOf } from "../feed/pgoutput.ts";
import { missingSlot, PLUGIN, slotLock, slotsOfSession } from "../feed/session-slots.ts";
import { invalidSlot } from "../feed/slot-reader.ts";
import { SlotStream } from "../feed/slot-stream.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { lsnText } from "../values/lsn-type.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { vectorOf } from "../values/system-types.ts";
import { descriptionRows } from "./description-rows.ts";
import {
  type SystemCall,
  type SystemFunction,
  type SystemPart,
  type SystemRow,
  systemFunction,
  tableFunction,
} from "./system-part.ts";

const membersOf = (catalog: Catalog, type: PublicationMember["type"]): readonly PublicationMember[] =>
  publicationsOf(catalog).flatMap(({ members }) => members.filter((it) => it.type === type));

async function slotRows({ catalog, execution: { owner } }: SystemCall): Promise<readonly SystemRow[]> {
  const rows: SystemRow[] = [];
  for (const slot of slotsOf(catalog)) {
    const status = await owner.services.changeLogs.status(slot.log);
    if (status === undefined) continue;
    const { isInvalid, acknowledged, bytes, bytesMax } = status;
    const holder = await owner.advisoryLocks.holderOf(slotLock(slot));
    const lsn = endLsn(acknowledged.at);
    rows.push({
      ...{ slot_name: slot.name, plugin: PLUGIN, slot_type: "logical", temporary: slot.isTemporarySlot === true },
      ...{
        datoid: owner.database.oid,
        database: owner.database.name,
        active: holder !== undefined,
        active_pid: holder,
      },
      ...{ confirmed_flush_lsn: lsn, two_phase: false, wal_status: isInvalid ? "lost" : "reserved" },
      ...{ conflicting: false, failover: false, synced: false },
      ...(isInvalid ? { invalidation_reason: "wal_removed" } : { restart_lsn: lsn, safe_wal_size: bytesMax - bytes }),
    });
  }
  return rows;
}

async function advance(session: SessionContext, name: string, lsn: bigint, acquires: boolean): Promise<bigint> {
  const { changeLogs, transactions } = session.services;
  const slots = slotsOfSession(session);
  const slot = await slots.find(name, true);
  const status = await changeLogs.status(slot.log);
  if (status?.isInvalid !== false) throw status === undefined ? missingSlot(name) : invalidSlot(name);
  const at = Math.max(status.acknowledged.at, Math.min(committedBefore(lsn), await newSnapshot(transactions)));
  if (acquires) await slots.acquire(slot);
  try {
    await changeLogs.advance(slot.log, endOfCommit(at));
    if (at > status.acknowledged.at) session.slotConsumptions++; // feed/consumed-once
    return endLsn(at);
  } finally {
    if (acquires) slots.release(slot);
  }
}

/** Returns whole transactions, up to the present, the LSN or the number of rows. The rows count as query memory. */
async function binaryChanges(
  { execution: { owner } }: SystemCall,
  consumes: boolean,
  [name, untilLsn = null, rowsMax = null, ...rest]: readonly SqlValue[],
): Promise<readonly SqlRow[]> {
  const texts = rest.flatMap((it) => (it instanceof SqlArray ? it.items : [it])).filter((it) => typeof it === "string");
  if (typeof name !== "string") throw new SqlError("22004", "slot name must not be null");
  if (texts.length % 2 === 1) throw new SqlError("2202E", "array must have even number of elements");
  const options = texts.flatMap((text, i) => (i % 2 === 0 ? [[text, texts[i + 1] ?? ""] as const] : []));
  const now = await newSnapshot(owner.services.transactions);
  const last = typeof untilLsn === "bigint" ? Math.min(now, committedBefore(untilLsn)) : now;
  const stream = await SlotStream.open(owner, name, 0n, options, consumes);
  const rows: SqlRow[] = [];
  let [bytes, reached] = [0, endLsn(last)];
  try {
    pages: do {
      for (const message of await stream.next()) {
        const { at } = message;
        if (at > last) break pages;
        rows.push([message.lsn, xidOf(at), message.bytes]);
        owner.budget.checkCapacity((bytes += message.bytes.length + 100));
        owner.budget.spend(message.bytes.length + 1_000);
        if (owner.budget.isDue) await owner.budget.pause();
        if (message.lsn !== endLsn(at) || typeof rowsMax !== "number" || rowsMax === 0 || rows.length < rowsMax)
          continue;
        reached = message.lsn;
        break pages;
      }
      owner.check();
    } while (stream.hasMore);
    if (consumes && rows.length > 0) owner.slotConsumptions++; // feed/consumed-once
    if (consumes) stream.confirm(reached);
    await stream.store();
    return rows;
  } finally {
    await stream.close();
  }
}

function publishedRows(catalog: Catalog, name: SqlValue): readonly SqlRow[] {
  const publication = findPublication(catalog, typeof name === "string" ? name : "");
  if (publication instanceof SqlError) throw publication;
  return publishedTables(catalog, publication).map(({ publishedAs: table, columns }) => [
    publication.oid,
    table.oid,
    vectorOf(columns ?? table.columns.flatMap(({ number, generated }) => (generated === undefined ? number : []))),
    null,
  ]);
}

const withEffects = (definition: SystemFunction): SystemFunction => ({ ...definition, hasSideEffects: true });

/** The variadic options are an array, or up to six pairs. */
const optionLists = [", text[]", ...Array.from({ length: 7 }, (_, pairs) => ", text, text".repeat(pairs))];

const slotFunctions: readonly SystemFunction[] = [
  ...["", ", bool", ", bool, bool", ", bool, bool, bool"].map((more) =>
    tableFunction(
      `pg_create_logical_replication_slot(name, name${more})`,
      "slot_name name, lsn pg_lsn",
      async ({ execution }, name: string, plugin: string, isTemporary?: SqlValue, isTwoPhase?: SqlValue) => {
        if (isTwoPhase === true) throw notSupported("a slot for two-phase commit");
        const at = await slotsOfSession(execution.owner).create(name, plugin, isTemporary === true);
        execution.owner.slotConsumptions++; // feed/consumed-once
        return [[name, endLsn(at)]];
      },
    ),
  ),
  systemFunction("pg_drop_replication_slot(name) void", async ({ execution }, name: string) => {
    await slotsOfSession(execution.owner).drop(name, false);
    execution.owner.slotConsumptions++; // feed/consumed-once
    return "";
  }),
  tableFunction(
    "pg_replication_slot_advance(name, pg_lsn)",
    "slot_name name, end_lsn pg_lsn",
    async ({ execution }, name: string, lsn: bigint) => [[name, await advance(execution.owner, name, lsn, true)]],
  ),
  ...["get", "peek"].flatMap((verb) =>
    optionLists.map((options) => ({
      ...tableFunction(
        `pg_logical_slot_${verb}_binary_changes(name, pg_lsn, int4${options})`,
        "lsn pg_lsn, xid xid, data bytea",
        (call, ...args) => binaryChanges(call, verb === "get", args),
      ),
      isStrict: false,
    })),
  ),
  ...["", "insert_", "flush_"].map((kind) =>
    systemFunction(`pg_current_wal_${kind}lsn() pg_lsn`, async ({ execution }) =>
      endLsn(await newSnapshot(execution.owner.services.transactions)),
    ),
  ),
  // For `sql.changes()`.
  systemFunction(
    "althing_read_changes(name, text[], text, bool) text",
    async ({ execution }, name: string, publications: SqlArray, after: string, waits: boolean) => {
      const names = publications.items.filter((it) => typeof it === "string");
      return JSON.stringify(await readFeedPage(execution.owner, name, names, { after, waits }));
    },
  ),
  systemFunction("althing_acknowledge_changes(name, pg_lsn) pg_lsn", ({ execution }, name: string, lsn: bigint) =>
    advance(execution.owner, name, lsn, false),
  ),
  systemFunction("althing_release_slot(name) void", async ({ execution }, name: string) => {
    const slots = slotsOfSession(execution.owner);
    const slot = await slots.find(name);
    if (slot.isTemporarySlot !== true) slots.release(slot);
    return "";
  }),
];

export const publicationPart: SystemPart = {
  rows: {
    pg_publication: (catalog) =>
      publicationsOf(catalog).map(({ oid, name, owner, isAllTables, isViaRoot, actions }) => ({
        ...{ oid, pubname: name, pubowner: oidOfRole(owner), puballtables: isAllTables, pubviaroot: isViaRoot },
        ...Object.fromEntries(actions.map((action) => [`pub${action}`, true])),
      })),
    pg_publication_rel: (catalog) =>
      membersOf(catalog, "table").map((it) => ({
        oid: it.oid,
        prpubid: it.publication,
        prrelid: it.target,
        prattrs: it.columns,
      })),
    pg_publication_namespace: (catalog) =>
      membersOf(catalog, "schema").map((it) => ({ oid: it.oid, pnpubid: it.publication, pnnspid: it.target })),
    pg_publication_tables: (catalog) =>
      publicationsOf(catalog).flatMap((publication) =>
        publishedTables(catalog, publication).map(({ publishedAs: table, columns }) => ({
          ...{ pubname: publication.name, schemaname: catalog.schemaOf(table.schema)?.name, tablename: table.name },
          attnames: table.columns.flatMap(({ number, name }) => (columns?.includes(number) === false ? [] : name)),
        })),
      ),
    pg_description: (catalog) => publicationsOf(catalog).flatMap((it) => descriptionRows("pg_publication", it)),
  },
  liveRows: { pg_replication_slots: slotRows },
  functions: [
    ...slotFunctions.map(withEffects),
    // As that of a slot, the name is an LSN.
    systemFunction("pg_export_snapshot() text", async ({ execution }) =>
      lsnText(endLsn(await execution.statement.timestamp())),
    ),
    ...["text", "text[]"].map((type) =>
      tableFunction(
        `pg_get_publication_tables(${type})`,
        "pubid oid, relid oid, attrs int2vector, qual pg_node_tree",
        ({ catalog }, names) =>
          (names instanceof SqlArray ? names.items : [names]).flatMap((name) => publishedRows(catalog, name)),
      ),
    ),
  ],
};
