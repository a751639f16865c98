/**
 * Keeps a subscription on the table that has the name to which it subscribed.
 *
 * feed/follows-name. If a subscribed table is dropped or renamed, the next table with its name gets the subscription,
 *     in the statement that gives it that name. So a migration that replaces a table loses none of its changes.
 * feed/former-tables. The subscriber remembers the privileges of the tables that it has left. Otherwise a grant on the
 *     new table would release the undelivered changes of the old one.
 */
import type { Catalog } from "../catalog/catalog.ts";
import type { CatalogChange } from "../catalog/catalog-change.ts";
import type { FormerTable, Subscriber } from "../catalog/publication.ts";
import { subscribersOf } from "../catalog/publications.ts";
import { isTemporary, type Table } from "../catalog/relation.ts";

/** Call it after each DDL statement, which began with the catalog `before`. */
export function followNames(change: CatalogChange, before: Catalog): void {
  for (const subscriber of subscribersOf(change.catalog)) {
    const next = subscriber.table === undefined ? subscriber : followed(subscriber, before, change.catalog);
    if (next !== subscriber && JSON.stringify(next) !== JSON.stringify(subscriber)) change.put(next);
  }
}

function followed(subscriber: Subscriber, before: Catalog, after: Catalog): Subscriber {
  const { table: oid = 0, follows: lost, former = [], ...rest } = subscriber;
  const own = before.tableOf(oid);
  const follows = lost ?? (own && { schema: before.schemaOf(own.schema)?.name ?? "", name: own.name });
  if (follows === undefined) return subscriber;
  const named = after.relation(follows.name, [follows.schema]);
  const heir = named?.kind === "table" && !isTemporary(named) && named.materialized === undefined ? named : undefined;
  if (heir?.oid === oid && lost === undefined && former.length === 0) return subscriber;
  const table = heir?.oid ?? oid;
  // feed/former-tables
  const isLeft = own !== undefined && (table !== oid || after.tableOf(oid) === undefined);
  const left = [
    ...former.map((it) => (after.tableOf(it.oid) === undefined ? formerOf(before.tableOf(it.oid) ?? it) : it)),
    ...(isLeft ? [formerOf(own)] : []),
  ];
  // Dropped tables with the same privileges need only one entry.
  const keyOf = (it: FormerTable): string => JSON.stringify(after.tableOf(it.oid)?.oid ?? [it.owner, it.acl]);
  const distinct = [...new Map(left.map((it) => [keyOf(it), it])).values()];
  const state = { table, ...(heir === undefined && { follows }), ...(distinct.length > 0 && { former: distinct }) };
  return { ...rest, ...state };
}

const formerOf = ({ oid, name, owner, acl }: Table | FormerTable): FormerTable => ({ oid, name, owner, acl });
