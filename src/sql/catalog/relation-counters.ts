/**
 * One node's counts of scans and changed rows, for `pg_stat_user_tables` and `pg_stat_user_indexes`. A plan holds the
 * counters of its tables and indexes by reference, so counting is an addition without a lookup.
 *
 * As in PostgreSQL, the work of a transaction counts even if it rolls back. Counts are in memory only.
 */
import type { RelationCounters } from "../storage/point-reads.ts";
import type { Catalog } from "./catalog.ts";
import { type Oid, TEMPORARY_SCHEMA_OID } from "./relation.ts";

/** Of one table or index. */
export type { RelationCounters };

export interface RelationCounts extends Readonly<RelationCounters> {
  readonly oid: Oid;
}

export const newCounters = (): RelationCounters => ({ scans: 0, rows: 0, inserted: 0, updated: 0, deleted: 0 });

/** Temporary tables are not counted, because their OIDs are unique only within a session. */
export const countersOf = (
  { counters }: { readonly counters?: DatabaseCounters | undefined },
  oid: Oid,
): RelationCounters => (counters === undefined || oid >= TEMPORARY_SCHEMA_OID ? newCounters() : counters.of(oid));

const SPARE_RELATIONS = 1_000;

export class DatabaseCounters {
  readonly #byOid = new Map<Oid, RelationCounters>();
  #sizeMax = SPARE_RELATIONS;

  of(oid: Oid): RelationCounters {
    let counters = this.#byOid.get(oid);
    if (counters === undefined) this.#byOid.set(oid, (counters = newCounters()));
    return counters;
  }

  /** Omits the relations that have not been used. */
  counts(): readonly RelationCounts[] {
    return Array.from(this.#byOid, ([oid, counters]) => ({ oid, ...counters })).filter(
      ({ scans, rows, inserted, updated, deleted }) => scans + rows + inserted + updated + deleted > 0,
    );
  }

  /** Adds what a query thread or another node has counted. */
  add(all: readonly RelationCounts[]): void {
    for (const { oid, scans, rows, inserted, updated, deleted } of all) {
      const counters = this.of(oid);
      counters.scans += scans;
      counters.rows += rows;
      counters.inserted += inserted;
      counters.updated += updated;
      counters.deleted += deleted;
    }
  }

  /** In place, because plans refer to the objects. Without `only`, resets all relations. */
  reset(only?: Oid): void {
    for (const [oid, counters] of this.#byOid) if ((only ?? oid) === oid) Object.assign(counters, newCounters());
  }

  /** So many relations were added since the last `retain` that most may have been dropped. */
  get isCrowded(): boolean {
    return this.#byOid.size > this.#sizeMax;
  }

  /** Forgets the relations that are in none of these catalogs. */
  retain(catalogs: readonly Catalog[]): void {
    const tables = catalogs.flatMap((catalog) => [...catalog.objects()].filter((it) => it.kind === "table"));
    const existing = new Set(tables.flatMap(({ oid, indexes }) => [oid, ...indexes.map((index) => index.oid)]));
    for (const oid of this.#byOid.keys()) if (!existing.has(oid)) this.#byOid.delete(oid);
    this.#sizeMax = 2 * this.#byOid.size + SPARE_RELATIONS;
  }
}
