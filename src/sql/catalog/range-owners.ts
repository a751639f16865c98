/** Finds the database to which a range of stored rows belongs, for readers without a session. */
import { containsRange, type KeyRange } from "../../keyspace/key-range.ts";
import type { Row } from "../../txn/transaction-service.ts";
import { PREFIX_BYTES, storageOfKey, storageRange } from "../storage/row-keys.ts";
import { CLUSTER, databaseRange, databasesIn, objectsIn } from "./catalog-store.ts";
import type { Oid } from "./relation.ts";

type Scan = (range: KeyRange) => AsyncIterable<readonly Row[]>;

const CACHED_MAX = 10_000;

export class RangeOwners {
  /** The database of each storage id. An entry never becomes wrong (catalog/ids-not-reused). */
  readonly #owners = new Map<number, Oid>();

  /**
   * Whether the range lies within the catalog or one table of an accepted database, or within the list of databases.
   * Names are read with `current`, because a database can be renamed, and tables with `snapshot`.
   */
  async isWithin(
    range: KeyRange,
    accepts: (database: string) => boolean,
    { current, snapshot }: Readonly<Record<"current" | "snapshot", Scan>>,
  ): Promise<boolean> {
    if (containsRange(databaseRange(CLUSTER), range)) return true;
    const databases = await databasesIn(current(databaseRange(CLUSTER)));
    const accepted = databases.filter(({ name }) => accepts(name)).map(({ oid }) => oid);
    if (accepted.some((oid) => containsRange(databaseRange(oid), range))) return true;
    if (range.from.length < PREFIX_BYTES) return false;
    const storage = storageOfKey(range.from);
    if (!containsRange(storageRange(storage), range)) return false;
    const known = this.#owners.get(storage);
    if (known !== undefined) return accepted.includes(known);
    for (const oid of accepted) {
      const objects = await objectsIn(snapshot(databaseRange(oid)));
      if (![...objects.values()].some((one) => one.kind === "table" && one.rows.storage === storage)) continue;
      if (this.#owners.size >= CACHED_MAX) this.#owners.clear();
      this.#owners.set(storage, oid);
      return true;
    }
    return false;
  }
}
