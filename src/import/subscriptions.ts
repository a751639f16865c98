/** What CREATE, ALTER and DROP SUBSCRIPTION do. A subscription is an import without a schema and without an end. */
import { randomInt } from "node:crypto";
import { readFile } from "node:fs/promises";
import { MANAGE_USERS, OPERATE } from "../access/access-rule.ts";
import { NODE } from "../access/principal.ts";
import { hasEnded, type Source } from "../api/imports.ts";
import { messageOf } from "../base/errors.ts";
import type {
  SqlSubscriptions,
  SubscribedTable,
  Subscription,
  SubscriptionCall,
  SubscriptionSettings,
} from "../sql/contract/import-session.ts";
import { SqlError } from "../sql/sql-error.ts";
import type { AdminEnvironment } from "./attempt.ts";
import { newJob } from "./import-admin.ts";
import { SourceError } from "./import-error.ts";
import { type ImportRows, type JobRow, tableKey } from "./import-rows.ts";
import { parseSource, sourceUrl } from "./source-address.ts";
import { nameOf, publishedTables, type SourceTable } from "./source-catalog.ts";
import { SourceLink } from "./source-link.ts";
import { createSlot, dropSlot } from "./source-slots.ts";

type Transaction = Parameters<ImportRows["put"]>[0];

/** Far above the OIDs of a catalog. */
const OIDS = [2 ** 31 - 2 ** 28, 2 ** 31] as const;

export class NodeSubscriptions implements SqlSubscriptions {
  readonly #env: AdminEnvironment;

  constructor(env: AdminEnvironment) {
    this.#env = env;
  }

  async list(): Promise<readonly Subscription[]> {
    return (await this.#env.rows.jobs()).flatMap(({ subscription, source, state, lag, ...job }) => {
      const { id, database, name, publications, slot, lsn } = job;
      const status = { connection: source, isEnabled: state !== "disabled", streamedAtMs: lag?.measuredAtMs };
      return subscription === null ? [] : { id, database, name, publications, slot, lsn, ...subscription, ...status };
    });
  }

  tables(id: string): Promise<readonly SubscribedTable[]> {
    return this.#env.rows.tables(id);
  }

  async isTarget(database: string): Promise<boolean> {
    return (await this.#env.rows.jobs()).some((job) => job.database === database && !hasEnded(job));
  }

  create(
    database: string,
    settings: SubscriptionSettings,
    call: Parameters<SqlSubscriptions["create"]>[2],
  ): Promise<void> {
    const { rows, signal } = this.#env;
    return this.#audited(call, "create", settings.name, async () => {
      this.#env.checkVersion();
      const source = await this.#parse(settings.connection, call);
      const base = { oid: randomInt(...OIDS), owner: "", disablesOnError: false, skipLsn: null };
      const subscription = { ...base, errors: { apply: 0, sync: 0 } };
      const job = changed({ ...newJob(rows, database, source), kind: "subscription", subscription }, settings);
      checkName(await rows.jobs(), job);
      const tables = await this.#published(source, job, call);
      using link = call.createsSlot ? await SourceLink.open(source, signal, true) : undefined;
      if (link !== undefined) await createSlot(link, job.slot ?? "");
      try {
        await rows.db.transaction(async (tx) => {
          checkName(await rows.jobs(tx), job);
          await this.#putTables(tx, rows.put(tx, job), tables, call);
        });
      } catch (error) {
        if (error instanceof SqlError) await link?.rows(`DROP_REPLICATION_SLOT "${job.slot}"`);
        throw error;
      }
    });
  }

  async alter(id: string, changes: Partial<SubscriptionSettings>, call: SubscriptionCall): Promise<void> {
    const { rows } = this.#env;
    const before = await this.#job(id);
    await this.#audited(call, "alter", before.name, async () => {
      const source = changes.connection === undefined ? undefined : await this.#parse(changes.connection, call);
      const tables = call.refresh && (await this.#published(rows.sourceOf(before), changed(before, changes), call));
      await rows.db.transaction(async (tx) => {
        const address = source && { source: sourceUrl(source), sealed: rows.seal(id, source) };
        const job = { ...changed(await this.#job(id, tx), changes), ...address };
        checkName(await rows.jobs(tx), job);
        await this.#putTables(tx, rows.putFenced(tx, job), tables, call);
      });
    });
  }

  async drop(id: string, call: SubscriptionCall): Promise<void> {
    const { rows, signal } = this.#env;
    const job = await this.#job(id);
    await this.#audited(call, "drop", job.name, async () => {
      using link = job.slot === null ? undefined : await SourceLink.open(rows.sourceOf(job), signal);
      await rows.db.transaction(
        async (tx) => void rows.putFenced(tx, { ...(await this.#job(id, tx)), state: "disabled" }),
      );
      if (link !== undefined) await dropSlot(link, job.slot ?? "");
      await rows.db.transaction((tx) => rows.remove(tx, id));
    });
  }

  /** import/needs-users */
  async #audited(
    { principal = NODE }: SubscriptionCall,
    verb: string,
    target: string,
    work: () => Promise<void>,
  ): Promise<void> {
    const { access } = this.#env;
    access.require(principal, ...MANAGE_USERS, `${verb} a subscription`);
    try {
      await access.audited(principal, { category: "admin", action: `subscription.${verb}`, target }, work);
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      const hint = "To keep the slot, disable the subscription, and run ALTER SUBSCRIPTION ... SET (slot_name = NONE).";
      throw new SqlError("08006", error.message, verb === "drop" ? { hint } : {});
    } finally {
      this.#env.wake();
    }
  }

  /** The files are read once, on this node. */
  #parse(connection: string, { principal = NODE }: SubscriptionCall): Promise<Source> {
    return parseSource(connection, async (path) => {
      this.#env.access.require(principal, ...OPERATE, "read a file of the node");
      return await readFile(path, "utf8").catch((error: unknown) => {
        throw new SqlError("58P01", `could not read a certificate or key: ${messageOf(error)}`);
      });
    });
  }

  async #job(id: string, tx?: Transaction): Promise<JobRow> {
    const job = await this.#env.rows.job(id, tx);
    if (job === undefined) throw new SqlError("42704", "the subscription has been dropped");
    return job;
  }

  async #published(
    source: Source,
    job: JobRow,
    { refresh }: SubscriptionCall,
  ): Promise<readonly SourceTable[] | undefined> {
    if (refresh === undefined) return undefined;
    using link = await SourceLink.open(source, this.#env.signal);
    const missing = await link.value("select unnest($1::name[]) except select pubname from pg_publication", [
      job.publications,
    ]);
    if (missing !== "") throw new SqlError("42704", `publication "${missing}" does not exist on the publisher`);
    const tables = await publishedTables(link, job.publications);
    for (const { schema, name } of tables) refresh.checkTable(schema, name);
    return tables;
  }

  async #putTables(
    tx: Transaction,
    { id }: JobRow,
    tables: readonly SourceTable[] | undefined,
    call: SubscriptionCall,
  ): Promise<void> {
    if (tables === undefined) return;
    const old = new Map((await this.#env.rows.tables(id, tx)).map((table) => [nameOf(table), table]));
    const lsn = call.refresh?.copies === true ? null : "0/0";
    for (const table of tables) if (!old.delete(nameOf(table))) tx.put(tableKey(id, table), { ...table, lsn, rows: 0 });
    for (const table of old.values()) tx.delete(tableKey(id, table));
  }
}

function changed(job: JobRow, changes: Partial<SubscriptionSettings>): JobRow {
  const {
    name = job.name,
    publications = job.publications,
    slot = job.slot,
    isEnabled,
    connection: _,
    ...own
  } = changes;
  const state = (isEnabled ?? job.state !== "disabled") ? "copying" : "disabled";
  return { ...job, name, publications, slot, state, subscription: job.subscription && { ...job.subscription, ...own } };
}

function checkName(jobs: readonly JobRow[], { id, database, name }: JobRow): void {
  if (jobs.some((job) => job.subscription !== null && job.id !== id && job.database === database && job.name === name))
    throw new SqlError("42710", `subscription "${name}" already exists`);
}
