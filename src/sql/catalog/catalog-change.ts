/**
 * What one statement of DDL does to the catalog: a new version that only its transaction sees, and the rows that the commit makes true for all.
 *
 * L4. Whoever changes the catalog holds the lock of its header until the end of the transaction. So changes of a database come one after the other.
 * L5. Whoever changes a table holds the lock of its first key, and has written there; whoever writes rows holds a weaker lock of the same key. So no
 *     row is written by the rules of an old version: the writer waits for the change, or the change for the writer.
 *
 * Why L5: T1 plans an INSERT. T2 adds an index and fills it. If T1 could commit now, its row would be missing in the index.
 */
import { assert } from "../../base/assert.ts";
import { SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import {
  type CatalogHeader,
  type CatalogStore,
  decodeHeader,
  encodeCatalogValue,
  garbageKey,
  headerKey,
  objectKey,
} from "./catalog-store.ts";
import type { CatalogChange as Change, CatalogVersion } from "./catalog-version.ts";
import { type DdlLock, waitingLock } from "./ddl-locks.ts";
import type { CatalogObject, Oid, Table } from "./relation.ts";

const BOOL = 16;

/** What a transaction has changed so far. It never changes, so a savepoint keeps it. */
export interface CatalogDraft {
  readonly catalog: CatalogVersion;
  readonly nextOid: Oid;
  /** What the commit makes of it. */
  readonly committedVersion: number;
  /** Storages that the transaction has made. Nobody else reads them before the commit. */
  readonly storages: ReadonlySet<number>;
}

export class CatalogChange {
  readonly database: Oid;
  readonly store: CatalogStore;
  readonly statement: SqlStatement;
  readonly #lock: DdlLock;
  #catalog: CatalogVersion;
  #nextOid: Oid;
  readonly #committedVersion: number;
  readonly #storages: Set<number>;
  /** Those of this statement. */
  readonly #made = new Set<number>();
  readonly #hadDraft: boolean;
  #isChanged = false;
  /** Names of tables that must stay as they are, by the storage of their rows. */
  readonly #busy = new Map<number, string>();

  private constructor(
    context: {
      readonly database: Oid;
      readonly store: CatalogStore;
      readonly statement: SqlStatement;
      readonly lock: DdlLock;
    },
    draft: CatalogDraft,
    hadDraft: boolean,
  ) {
    this.#hadDraft = hadDraft;
    this.database = context.database;
    this.store = context.store;
    this.statement = context.statement;
    this.#lock = context.lock;
    this.#catalog = draft.catalog;
    this.#nextOid = draft.nextOid;
    this.#committedVersion = draft.committedVersion;
    this.#storages = new Set(draft.storages);
  }

  /** `draft`: what earlier statements of the transaction have made. Waits for other transactions that change the catalog (L4). */
  static async begin(
    database: Oid,
    store: CatalogStore,
    statement: SqlStatement,
    draft: CatalogDraft | undefined,
    lock: DdlLock = waitingLock,
  ): Promise<CatalogChange> {
    const context = { database, store, statement, lock };
    if (draft !== undefined) return new CatalogChange(context, draft, true);
    const bytes = await lock(statement, headerKey(database));
    assert(bytes !== undefined, "a database has a catalog as long as sessions use it", { database });
    const { version, nextOid } = decodeHeader(bytes);
    // The statement has no snapshot yet, so it takes one now, under the lock: nothing newer can come.
    const catalog = await store.load(database, statement);
    return new CatalogChange(context, { catalog, nextOid, committedVersion: version + 1, storages: new Set() }, false);
  }

  get catalog(): CatalogVersion {
    return this.#catalog;
  }

  /** undefined: the transaction has changed nothing, so it goes on with the catalog of all. */
  get draft(): CatalogDraft | undefined {
    if (!this.#isChanged && !this.#hadDraft) return undefined;
    return {
      catalog: this.#catalog,
      nextOid: this.#nextOid,
      committedVersion: this.#committedVersion,
      storages: new Set(this.#storages),
    };
  }

  /** 40001 if this snapshot has a newer catalog: the lock of L4 was lost. The commit would fail too. For the first statement of a transaction. */
  async checkNoOtherChange(reads: StatementReads): Promise<void> {
    const [bytes] = await reads.get([headerKey(this.database)]);
    if (bytes !== undefined && decodeHeader(bytes).version === this.#committedVersion - 1) return;
    throw new SqlError("40001", "could not serialize access due to concurrent update");
  }

  newOid(): Oid {
    return this.#nextOid++;
  }

  put(...objects: readonly CatalogObject[]): void {
    this.#change(objects);
    for (const object of objects) {
      this.statement.update(objectKey(this.database, object.oid), encodeCatalogValue(object));
    }
  }

  drop(...oids: readonly Oid[]): void {
    this.#change(oids.map((oid) => ({ kind: "dropped", oid })));
    for (const oid of oids) this.statement.remove(objectKey(this.database, oid));
  }

  /** A number for the rows or entries of something new. */
  async newStorage(): Promise<number> {
    const storage = await this.store.storageNumber();
    this.#storages.add(storage);
    this.#made.add(storage);
    return storage;
  }

  /** Whether this statement has got the number from `newStorage`. */
  hasMade(storage: number): boolean {
    return this.#made.has(storage);
  }

  /** After the commit nobody uses this storage any more, and its rows are removed in the background. */
  discardStorage(...storages: readonly number[]): void {
    for (const storage of storages) this.statement.update(garbageKey(storage), encodeCatalogValue({}));
  }

  /** Rows of this table wait for a check at the commit, which has their values as they were. */
  refuse({ name, rows }: Table): void {
    this.#busy.set(rows.storage, name);
  }

  checkNotRefused({ storage }: { readonly storage: number }): void {
    const busy = this.#busy.get(storage);
    if (busy === undefined) return;
    throw new SqlError("55006", `cannot ALTER TABLE "${busy}" because it has pending trigger events`, {
      hint: "SET CONSTRAINTS ALL IMMEDIATE checks them now.",
    });
  }

  /**
   * L5. Before the rows of a table are read for the change. Tables that the transaction has made itself need it too: they may have been committed. 55006
   * for tables that were refused.
   */
  async lockTable({ storage }: { readonly storage: number }): Promise<void> {
    this.checkNotRefused({ storage });
    await this.keepWritersOut({ storage });
  }

  /** The same for a table that stays as it is, so its own checks may be open. */
  async keepWritersOut({ storage }: { readonly storage: number }): Promise<void> {
    const key = storagePrefix(storage);
    await this.#lock(this.statement, key);
    this.statement.remove(key); // nothing is there; what counts is the version
  }

  #change(changes: readonly Change[]): void {
    // Below 0: nobody else has this version, and plans for it are used by this transaction only.
    const version = Math.min(this.#catalog.version, 0) - 1;
    this.#catalog = this.#catalog.with(version, changes);
    this.#isChanged = true;
  }

  /** Once, after the last change and before the statement's own end. */
  finish(): void {
    if (!this.#isChanged) return;
    // A catalog with a type that is missing could not be used by anybody, not even to mend it. So this statement fails, and not all that follow.
    assert(this.#catalog.types.byOid(BOOL) !== undefined, "a catalog has types");
    const header: CatalogHeader = { version: this.#committedVersion, nextOid: this.#nextOid };
    this.statement.update(headerKey(this.database), encodeCatalogValue(header));
  }
}
