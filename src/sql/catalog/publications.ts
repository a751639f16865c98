/**
 * Publications and subscribers, and what they require of the writers of each table (design/sql.md#the-change-feed).
 * Source  PostgreSQL's documentation, chapter 31 and CREATE PUBLICATION.
 *
 * feed/no-subscriber-no-cost. A table without subscribers has no capture, and its writers do no additional work.
 */

import type { Catalog } from "./catalog.ts";
import { changedSince, inOidOrder, objectsOfKind } from "./catalog-indexes.ts";
import { ancestorsOf, descendantsOf, mapColumns } from "./partitions.ts";
import type { Publication, PublicationAction, PublicationMember, Subscriber } from "./publication.ts";
import { type CatalogObject, isTemporary, type Oid, type Table } from "./relation.ts";

/** How a publication includes a table. */
export interface Membership {
  readonly publication: Publication;
  /** The table itself, or the ancestor under whose name its changes are published. */
  readonly publishedAs: Table;
  /** Numbers of the table's own columns. Undefined: all. */
  readonly columns: readonly number[] | undefined;
}

export interface TableCapture {
  readonly table: Table;
  readonly memberships: readonly Membership[];
  /** The logs of slots, and those of the subscribers of this table or its ancestors. */
  readonly slotLogs: readonly string[];
  readonly tableLogs: readonly string[];
  /** The numbers of the columns of the replica identity. Empty: it has none, or the table has no columns. */
  readonly identity: readonly number[];
  /** The actions that are published, although subscribers could not identify the row. */
  readonly unidentified: readonly PublicationAction[];
}

interface Feeds {
  readonly publications: readonly Publication[];
  readonly subscribers: readonly Subscriber[];
  readonly captures: Map<Table, TableCapture | undefined>;
}

const cache = new WeakMap<Catalog, Feeds>();

function feedsOf(catalog: Catalog): Feeds {
  let feeds = cache.get(catalog);
  if (feeds !== undefined) return feeds;
  const [publications, subscribers] = [objectsOfKind(catalog, "publication"), objectsOfKind(catalog, "subscriber")];
  feeds = { publications, subscribers, captures: new Map() };
  cache.set(catalog, feeds);
  return feeds;
}

export const publicationsOf = (catalog: Catalog): readonly Publication[] => feedsOf(catalog).publications;
export const subscribersOf = (catalog: Catalog): readonly Subscriber[] => feedsOf(catalog).subscribers;
export const slotsOf = (catalog: Catalog): readonly Subscriber[] =>
  subscribersOf(catalog).filter(({ table }) => table === undefined);

/** A copy of a database must not append to the logs of the original. */
export const isCopied = ({ kind }: CatalogObject): boolean => kind !== "subscriber";

export const isPublishable = (table: Table): boolean =>
  !isTemporary(table) && table.isUnlogged !== true && table.materialized === undefined;

function membershipOf(catalog: Catalog, publication: Publication, table: Table): Membership | undefined {
  const { isAllTables, isViaRoot, members } = publication;
  const memberOf = (oid: Oid): PublicationMember | undefined => members.find(({ target }) => target === oid);
  const isImplied = (it: Table): boolean => isPublishable(it) && (isAllTables || memberOf(it.schema) !== undefined);
  const topmost = [table, ...ancestorsOf(catalog, table)].findLast(
    (it) => isImplied(it) || memberOf(it.oid) !== undefined,
  );
  if (topmost === undefined) return undefined;
  const publishedAs = isViaRoot ? topmost : table;
  const listed = isImplied(publishedAs) ? undefined : memberOf(publishedAs.oid)?.columns;
  return { publication, publishedAs, columns: listed && mapColumns(publishedAs, table, listed) };
}

/** The tables under whose names a publication sends changes. */
export const publishedTables = (catalog: Catalog, publication: Publication): readonly Membership[] =>
  catalog.tables().flatMap((table) => {
    const membership = membershipOf(catalog, publication, table);
    const isSent = membership?.publishedAs === table && (publication.isViaRoot || table.partitioning === undefined);
    return isSent ? membership : [];
  });

/** The index that identifies rows for subscribers. */
export function identityIndex({ indexes, replicaIdentity }: Table): Table["indexes"][number] | undefined {
  if (replicaIdentity !== undefined) return indexes.find(({ oid }) => oid === replicaIdentity);
  return indexes.find(({ isPrimary, isDeferrable }) => isPrimary && isDeferrable !== true);
}

/** feed/no-subscriber-no-cost: undefined if writers have nothing to record or to reject. */
export function captureOf(catalog: Catalog, table: Table): TableCapture | undefined {
  const { publications, subscribers, captures } = feedsOf(catalog);
  if (publications.length + subscribers.length === 0) return undefined;
  if (!captures.has(table)) captures.set(table, newCapture(catalog, table));
  return captures.get(table);
}

function newCapture(catalog: Catalog, table: Table): TableCapture | undefined {
  const memberships = publicationsOf(catalog).flatMap((it) => membershipOf(catalog, it, table) ?? []);
  const oids = [table, ...ancestorsOf(catalog, table)].map(({ oid }) => oid);
  const slotLogs = memberships.length === 0 ? [] : slotsOf(catalog).map(({ log }) => log);
  const tableLogs = [...new Set(subscribersOf(catalog).flatMap((it) => (oids.includes(it.table ?? 0) ? it.log : [])))];
  const identity =
    table.replicaIdentity === "full"
      ? table.columns.map(({ number }) => number)
      : (identityIndex(table)?.key.flatMap(({ column }) => column ?? []) ?? []);
  const hasIdentity = table.replicaIdentity === "full" || identity.length > 0;
  const lacksIdentity = ({ columns }: Membership): boolean =>
    !hasIdentity || (columns !== undefined && !identity.every((number) => columns.includes(number)));
  const unidentified = memberships
    .filter(lacksIdentity)
    .flatMap(({ publication }) => publication.actions.filter((it) => it === "update" || it === "delete"));
  if (slotLogs.length + tableLogs.length + unidentified.length === 0) return undefined;
  return { table, memberships, slotLogs, tableLogs, identity, unidentified };
}

/** A publication or a slot can apply to tables that it does not name. */
const coversManyTables = (object: CatalogObject): boolean =>
  object.kind === "publication" || (object.kind === "subscriber" && object.table === undefined);

/** The tables whose writers have to record something in `after` that they did not record in `before`. */
export function newlyCaptured(before: Catalog, after: Catalog): readonly Table[] {
  if (subscribersOf(after).length === 0) return [];
  const recorded = (capture: TableCapture | undefined): readonly string[] => {
    const { tableLogs = [], slotLogs = [], memberships = [] } = capture ?? {};
    const published = memberships.map(({ publication: { oid, actions }, publishedAs, columns }) =>
      JSON.stringify([oid, actions, publishedAs.oid, columns]),
    );
    return [...tableLogs, ...slotLogs, ...(slotLogs.length > 0 ? published : [])];
  };
  const changed = changedSince(before, after);
  const candidates = changed.some(coversManyTables)
    ? after.tables()
    : changed.flatMap((it) => {
        const table = after.tableOf(it.kind === "subscriber" ? (it.table ?? 0) : it.oid);
        return table === undefined ? [] : [table, ...descendantsOf(after, table)];
      });
  return inOidOrder(candidates).filter((table) => {
    const old = before.tableOf(table.oid);
    if (old === undefined || table.partitioning !== undefined) return false;
    const known = recorded(captureOf(before, old));
    return recorded(captureOf(after, table)).some((it) => !known.includes(it));
  });
}
