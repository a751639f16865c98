/**
 * The OIDs that a node has reserved for new objects, so that concurrent DDL transactions need no common lock.
 *
 *     60 00000000 · fffffff7 · database       the first OID that no node has reserved
 *
 * oid-blocks/or-header. Before cluster version 3, a transaction takes OIDs from the catalog's header, which it locks
 *     until it ends. The counter is created under that lock, and once it exists, all OIDs come from blocks.
 * oid-blocks/ascending. A block is given up if another node has committed a higher OID. So an object has a higher OID
 *     than those that were committed before its statement began.
 */
import type { SqlStatement } from "../storage/sql-statement.ts";
import {
  type CatalogStore,
  databaseDropped,
  decodeCatalogValue,
  decodeHeader,
  encodeCatalogValue,
  headerKey,
  objectKey,
  oidCounterDatabase,
} from "./catalog-store.ts";
import type { Oid } from "./relation.ts";

/** Enough for most statements. One that needs more starts again. */
const AVAILABLE_MIN = 48;
/** A block is as large as the number of OIDs that the node has taken since another node has reserved one. */
const BLOCK_MIN = 128;
const BLOCK_MAX = 1_024;

export const oidCounterKey = (database: Oid): Uint8Array => objectKey(oidCounterDatabase, database);

/** Keyed by `CatalogStore.stateOf`, which ends with its database. */
const blocks = new WeakMap<object, OidBlock>();

export class OidBlock {
  readonly #store: CatalogStore;
  readonly #database: Oid;
  #next = 0;
  #end = 0;
  /** The first OID of the consecutive blocks that end at `#end`. */
  #first = 0;
  #wanted = AVAILABLE_MIN;
  #reserving: Promise<void> | undefined;

  private constructor(store: CatalogStore, database: Oid) {
    this.#store = store;
    this.#database = database;
  }

  /** Returns the node's block, with enough OIDs for a statement. Call it after loading the newest catalog. */
  static async ready(store: CatalogStore, database: Oid): Promise<OidBlock> {
    const state = store.stateOf(database);
    const block = blocks.get(state) ?? new OidBlock(store, database);
    blocks.set(state, block);
    while (block.#next < state.nextOid || block.#end - block.#next < block.#wanted) {
      block.#reserving ??= block.#reserve().finally(() => {
        block.#reserving = undefined;
      });
      await block.#reserving;
    }
    return block;
  }

  /** undefined: the statement, which has `taken` so many, has to start again. It then finds four times as many. */
  take(taken: number): Oid | undefined {
    if (this.#next < this.#end) return this.#next++;
    this.#wanted = Math.max(this.#wanted, 4 * taken);
    return undefined;
  }

  async #reserve(): Promise<void> {
    const wanted = this.#wanted;
    const size = Math.max(BLOCK_MIN, wanted, Math.min(this.#next - this.#first, BLOCK_MAX));
    const first = await this.#store.transaction((transaction) =>
      this.#advance(transaction.statement().useLocalSteps(), size),
    );
    if (first !== this.#end) this.#next = this.#first = first;
    this.#end = first + size;
    if (this.#wanted === wanted) this.#wanted = AVAILABLE_MIN;
  }

  async #advance(statement: SqlStatement, size: number): Promise<Oid> {
    const [key, header] = [oidCounterKey(this.#database), headerKey(this.#database)];
    const [counter] = await statement.getLocked([key], "update");
    // oid-blocks/or-header
    const [bytes] = await (counter === undefined ? statement.getLocked([header], "update") : statement.get([header]));
    if (bytes === undefined) throw databaseDropped();
    const first = Math.max(decodeHeader(bytes).nextOid, counter === undefined ? 0 : decodeCatalogValue<Oid>(counter));
    statement.update(key, encodeCatalogValue(first + size));
    await statement.finish();
    return first;
  }
}
