/**
 * CREATE DATABASE … TEMPLATE. One statement reads the catalog and the rows of the template at its snapshot, and writes
 * them with new storage ids. So the copy is consistent even while other sessions use the template, and it appears
 * atomically. OIDs stay the same, because each database has its own.
 */

import type { KeyRange } from "../../keyspace/key-range.ts";
import {
  type CatalogHeader,
  decodeHeader,
  headerKey,
  type SqlDatabase,
  storageIdsOf,
} from "../catalog/catalog-store.ts";
import { isCopied } from "../catalog/publications.ts";
import type { CatalogObject } from "../catalog/relation.ts";
import { inStorageOf, withChunksIn, withStorages } from "../catalog/storage-copy.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { settingsOfCopy } from "../execution/side-effects.ts";
import { sequenceRow } from "../services/sequence-row.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { chunkRange, tableRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";

/** Returns false if the database already exists. */
export async function copyDatabase(
  session: SessionContext,
  template: SqlDatabase,
  name: string,
  owner: string,
): Promise<boolean> {
  const transaction = session.runner.setup.transaction("read-committed");
  session.alsoCancel(transaction);
  const statement = transaction.statement();
  statement.writes.mode = "early";
  try {
    // sql-copy/no-side-effects
    const attributes = { owner, defaultAcls: template.defaultAcls, settings: settingsOfCopy() };
    const contents = { ...(await copyContents(session, statement, template)), attributes };
    if (!(await session.services.store.addDatabases(transaction, [name], owner, contents))) return false;
    await transaction.commit();
    return true;
  } finally {
    statement.writes.close();
    transaction.rollBack();
  }
}

async function copyContents(
  session: SessionContext,
  statement: SqlStatement,
  { oid, name }: SqlDatabase,
): Promise<{ readonly header: CatalogHeader; readonly objects: readonly CatalogObject[] }> {
  const { store, sequences } = session.services;
  const [header] = await statement.get([headerKey(oid)]);
  if (header === undefined) throw new SqlError("3D000", `template database "${name}" does not exist`);
  const objects: CatalogObject[] = [];
  for (const object of [...(await store.load(oid, statement)).objects()].filter(isCopied)) {
    const ids = new Map<number, number>();
    for (const storage of storageIdsOf(withStorages(object, (same) => same)))
      ids.set(storage, await store.allocateStorageId());
    const copy = withStorages(object, (storage) => ids.get(storage) ?? storage);
    objects.push(copy);
    // The stored value of a sequence includes the values that a node has only reserved.
    if (object.kind === "sequence" && copy.kind === "sequence")
      statement.add(...sequenceRow(copy, await sequences.state(object)));
    if (object.kind !== "table") continue;
    for (const [from, to] of ids) {
      const chunks = chunkRange(to).from;
      const moved = (value: Uint8Array): Uint8Array =>
        from === object.rows.storage ? withChunksIn(chunks, value) : value;
      await copyRange(session, statement, tableRange(from), tableRange(to).from, moved);
      if (from === object.rows.storage) await copyRange(session, statement, chunkRange(from), chunks, (value) => value);
    }
  }
  if ((await statement.finish()) !== undefined) throw concurrentUpdate();
  return { header: decodeHeader(header), objects };
}

async function copyRange(
  session: SessionContext,
  statement: SqlStatement,
  range: KeyRange,
  target: Uint8Array,
  map: (value: Uint8Array) => Uint8Array,
): Promise<void> {
  for await (const page of statement.scan(range)) {
    for (const [key, value] of page) statement.add(inStorageOf(target, key), map(value));
    if (statement.writes.isDue && (await statement.writes.spill()) !== undefined) throw concurrentUpdate();
    await statement.large.pause();
    session.check();
  }
}
