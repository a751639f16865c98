/**
 * Restores a database or a table: checks that it fits, loads its rows into new storages, and publishes its definition.
 * Leaves  loading to `staged-rows.ts`, and the definition of a table to `restored-table.ts`.
 *
 * sql-restore/atomic. One transaction adds the objects to the catalog and ends the restore's state. Another one lists
 *     the storages as garbage and ends that state. So the restore appears completely, or leaves nothing.
 */

import { utf8 } from "../../base/bytes.ts";
import { AlthingError, isCoreError } from "../../base/errors.ts";
import type { RestoreControl, RestoreSource } from "../../database/restore-source.ts";
import { successor } from "../../keyspace/key-range.ts";
import { Budget } from "../budget/budget.ts";
import { changeCatalog } from "../catalog/catalog-change.ts";
import {
  CLUSTER,
  databaseRange,
  databasesIn,
  decodeHeader,
  encodeCatalogValue,
  garbageKey,
  headerKey,
  objectsIn,
  type SqlDatabase,
} from "../catalog/catalog-store.ts";
import { CatalogVersion } from "../catalog/catalog-version.ts";
import { parentOf } from "../catalog/partitions.ts";
import { isCopied, subscribersOf } from "../catalog/publications.ts";
import { type CatalogObject, type Table, TEMPORARY_SCHEMA_OID } from "../catalog/relation.ts";
import { actsAsOwner } from "../catalog/roles.ts";
import { withStorages } from "../catalog/storage-copy.ts";
import type { SqlRestoreRequest, SqlRestoreResult, SqlRestorer } from "../contract/sql-restore.ts";
import { keepBindings } from "../ddl/keep-bindings.ts";
import { partitionBoundText } from "../definitions/partition-definitions.ts";
import { defaultEnvironment } from "../execution/default-environment.ts";
import type { SharedServices } from "../execution/session-context.ts";
import { SIDE_EFFECTS_NOTE, settingsOfCopy } from "../execution/side-effects.ts";
import { NAME_BYTES_MAX } from "../name-limit.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { nameTaken, partsOfTable, restoredTable, type TableTarget, withDisabledTriggers } from "./restored-table.ts";
import { type RestoreState, StagedRows, stateIn, stateKey, storagesIn, superseded } from "./staged-rows.ts";

interface RestorePlan extends Omit<SqlRestoreResult, "rows"> {
  /** As they are in the backup. */
  readonly objects: readonly CatalogObject[];
  /** Fails early, as `publish` would. */
  check(): Promise<void>;
  publish(transaction: SqlTransaction, moved: (object: CatalogObject) => CatalogObject): Promise<void>;
}

const notFound = (what: string, where: string, next: string): AlthingError =>
  new AlthingError("NOT_FOUND", `Cannot restore: ${what} does not exist ${where}; nothing was changed`, {
    details: { next },
  });

const notInBackup = (what: string): AlthingError =>
  notFound(what, "in the backup at that time", "check the name, or choose another time with --at");

export class SqlRestore implements SqlRestorer {
  readonly #services: SharedServices;

  constructor(services: SharedServices) {
    this.#services = services;
  }

  restore(request: SqlRestoreRequest, source: RestoreSource, control: RestoreControl): Promise<SqlRestoreResult> {
    return this.#restore(request, source, control).catch(throwAsOperatingError);
  }

  async #restore(
    request: SqlRestoreRequest,
    source: RestoreSource,
    control: RestoreControl,
  ): Promise<SqlRestoreResult> {
    const plan = await this.#plan(request, source);
    const started = await this.#changeState(control.id, async (state) => {
      if (state !== undefined) return state;
      await plan.check();
      const storages: (readonly [number, number])[] = [];
      for (const old of storagesIn(plan.objects)) storages.push([old, await this.#services.store.allocateStorageId()]);
      return { type: "loading", storages, next: "", rows: 0, bytes: 0 };
    });
    if (started.type === "published") return started.result;
    if (started.type === "abandoned") throw new AlthingError("ABORTED", "Cannot continue the restore: it has ended");
    const { rows, storages } = await new StagedRows(this.#services, control, started).load(plan.objects, source);
    const result = { name: plan.name, rows, warnings: plan.warnings };
    const ids = new Map(storages);
    await this.#services.roles.refresh();
    await control.commit({ name: plan.name, count: rows, warnings: plan.warnings });
    await this.#changeState(control.id, async (state, transaction) => {
      if (state?.type !== "loading") throw superseded(); // sql-restore/atomic
      await plan.publish(transaction, (object) =>
        this.#withCurrentOwner(withStorages(object, (old) => ids.get(old) ?? old)),
      );
      return { type: "published", result };
    });
    return result;
  }

  /** The backup may be from another cluster, so its owners are the roles that have these names now. */
  #withCurrentOwner(object: CatalogObject): CatalogObject {
    const ownerSerial = this.#services.roles.role(object.owner)?.serial;
    return actsAsOwner(object) ? { ...object, ...{ ownerSerial } } : object;
  }

  async abandon(id: string): Promise<boolean> {
    const { type } = await this.#changeState(id, async (state, transaction) => {
      if (state !== undefined && state.type !== "loading") return state; // sql-restore/atomic
      const statement = transaction.statement();
      for (const [, storage] of state?.storages ?? []) statement.update(garbageKey(storage), encodeCatalogValue({}));
      await statement.finish();
      return { type: "abandoned" };
    }).catch(throwAsOperatingError);
    return type === "abandoned";
  }

  /** restore-staging/fenced */
  async #changeState(
    id: string,
    change: (state: RestoreState | undefined, transaction: SqlTransaction) => Promise<RestoreState>,
  ): Promise<RestoreState> {
    const transaction = new SqlTransaction(this.#services.transactions, {
      level: "read-committed",
      lockTimeoutMs: 30_000,
    });
    try {
      const [bytes] = await transaction.statement().getLocked([stateKey(id)], "update");
      const state = await change(stateIn(bytes), transaction);
      const statement = transaction.statement();
      statement.update(stateKey(id), encodeCatalogValue(state));
      await statement.finish();
      await transaction.commit();
      return state;
    } finally {
      transaction.rollBack();
    }
  }

  async #plan(request: SqlRestoreRequest, source: RestoreSource): Promise<RestorePlan> {
    const { database: name, table, newName = table?.name ?? name, intoDatabase = name } = request;
    if (newName === "" || utf8(newName).length > NAME_BYTES_MAX || newName.includes("\0") || !newName.isWellFormed())
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot restore: the new name must have 1 to ${NAME_BYTES_MAX} bytes of text`,
      );
    const database = (await databasesIn(source.pages(databaseRange(CLUSTER)))).find((it) => it.name === name);
    if (database === undefined) throw notInBackup(`database "${name}"`);
    const old = new CatalogVersion(0, await objectsIn(source.pages(databaseRange(database.oid))));
    return table === undefined
      ? await this.#databasePlan(database, old, newName, source)
      : this.#tablePlan(old, table, { database: intoDatabase, name: newName }, intoDatabase !== name);
  }

  async #databasePlan(
    { oid, name: oldName, ...saved }: SqlDatabase,
    old: CatalogVersion,
    name: string,
    source: RestoreSource,
  ): Promise<RestorePlan> {
    const { store } = this.#services;
    const objects = [...old.objects()].filter(isCopied);
    const headers: Uint8Array[] = [];
    for await (const page of source.pages({ from: headerKey(oid), to: successor(headerKey(oid)) }))
      headers.push(...page.map(([, value]) => value));
    if (headers[0] === undefined) throw notInBackup(`the catalog of database "${name}"`);
    const header = decodeHeader(headers[0]);
    const isCopy = name !== oldName; // sql-copy/no-side-effects
    const attributes = isCopy ? { ...saved, settings: settingsOfCopy(saved.settings) } : saved;
    const warnings: string[] = [];
    if (subscribersOf(old).length > 0)
      warnings.push("Replication slots and the subscriptions of sagas are not restored");
    if (isCopy && objects.some(({ kind }) => kind === "routine")) warnings.push(SIDE_EFFECTS_NOTE);
    return {
      name,
      objects,
      warnings,
      check: async () => {
        if ((await store.databases()).some((it) => it.name === name)) throw nameTaken(`database "${name}"`);
      },
      publish: async (transaction, moved) => {
        const contents = { header, objects: objects.map(moved), attributes };
        if (!(await store.addDatabases(transaction, [name], attributes.owner, contents)))
          throw nameTaken(`database "${name}"`);
      },
    };
  }

  #tablePlan(
    old: CatalogVersion,
    { schema, name }: NonNullable<SqlRestoreRequest["table"]>,
    into: { readonly database: string; readonly name: string },
    isOtherDatabase: boolean,
  ): RestorePlan {
    const { store } = this.#services;
    const table = old.relation(name, [schema]);
    if (table === undefined) throw notInBackup(`table "${schema}.${name}"`);
    if (table.kind !== "table" || table.materialized !== undefined) {
      const message = `Cannot restore: "${schema}.${name}" is not a table; nothing was changed`;
      const next = "restore its database under another name, with `althing restore database`";
      throw new AlthingError("REQUEST_INVALID", message, { details: { next } });
    }
    const saved = partsOfTable(old, table);
    const parts = isOtherDatabase || into.name !== name ? withDisabledTriggers(old, saved) : saved;
    const target = (current: CatalogVersion, newOid: () => number): TableTarget => ({
      old,
      current,
      newOid,
      name: into.name,
      context: (catalog) => ({ ...this.#context(catalog), database: into.database }),
    });
    const database = async (): Promise<number> => {
      const found = (await store.databases()).find((it) => it.name === into.database);
      if (found !== undefined) return found.oid;
      throw notFound(`database "${into.database}"`, "in the cluster", "create it, or choose one with --into-database");
    };
    const parent = parentOf(old, table);
    const detached = (of: Table): string =>
      `It was a partition of "${of.name}", and is now a separate table. ` +
      `Attach it with ALTER TABLE … ATTACH PARTITION … ${partitionBoundText(this.#context(old), table)}`;
    return {
      objects: parts.objects,
      warnings: parent === undefined ? parts.warnings : [detached(parent), ...parts.warnings],
      name: `${schema}.${into.name}`,
      check: async () => {
        let unused = TEMPORARY_SCHEMA_OID;
        restoredTable(
          parts,
          target(await store.current(await database()), () => --unused),
        );
      },
      publish: async (transaction, moved) => {
        await changeCatalog(store, await database(), transaction, async (change) => {
          const before = change.catalog;
          const destination = target(before, () => change.newOid());
          change.put(...restoredTable(parts, destination).map(moved));
          const context = {
            change,
            get plan() {
              return destination.context(change.catalog);
            },
          };
          await keepBindings(context, before);
        });
      },
    };
  }

  #context(catalog: CatalogVersion): PlanContext {
    const environment = defaultEnvironment(this.#services, catalog, new Budget(this.#services));
    const { functions: sessionFunctions, findTable: findVirtualTable } = this.#services.system;
    return { catalog, searchPath: [], environment, parameterTypes: [], sessionFunctions, findVirtualTable };
  }
}

/** The caller retries by error code. Conflicts and lock timeouts have changed nothing. */
function throwAsOperatingError(error: unknown): never {
  if (!(error instanceof SqlError)) throw error;
  if (isCoreError(error.cause)) throw error.cause;
  const isTransient = /^(40|55P03|57)/.test(error.sqlState);
  const code = error.sqlState === "53100" ? "DISK_FULL" : isTransient ? "TXN_RETRY" : "REQUEST_INVALID";
  throw new AlthingError(code, `Cannot restore: ${error.message}`, { cause: error });
}
