/**
 * The steps of an import and of a subscription. Each attempt starts at the top, and skips what has committed.
 * Source  tablesync.c of PostgreSQL 15; the order of pgcopydb.
 *
 * import/verified. A cutover succeeds only if every table has the source's checksum, and no change has arrived from
 *     before the checksums began until after they ended.
 * import/changed-globals. Roles and the database's settings are not replicated. A change of them rejects one cutover
 *     and does not end the import, because passwords are rotated and other databases share the roles.
 * import/trusted-keys. Foreign keys are added when all tables have the rows of one moment on the source, which has
 *     enforced them. So they are not checked again, unless the user has supplied the schema.
 * import/no-slot-left. The names of the slot and the publication are stored before they are created, and an import ends
 *     only after they have been dropped.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { quotedName } from "../sql/functions/quote.ts";
import { parseLsn } from "../sql/values/lsn-type.ts";
import type { Attempt } from "./attempt.ts";
import { type Comparison, compareTables, copySequences, refreshViews } from "./completion.ts";
import { Follower } from "./follower.ts";
import { during, headOf, ImportError, isTransient, START_AGAIN, someOf } from "./import-error.ts";
import { keyOf, type Plan, receipt, type TableRow, tableKey } from "./import-rows.ts";
import { changedObjects, checkSchema, type Fingerprints, nameOf } from "./source-catalog.ts";
import { publicationOptions } from "./source-check.ts";
import { globalFingerprints } from "./source-globals.ts";
import type { SourceLink } from "./source-link.ts";
import { checkSlot, createSlot, dropSlot, releaseSlot, type Snapshot } from "./source-slots.ts";
import { BEGIN_SNAPSHOT, copyTables } from "./table-copy.ts";
import type { TargetSession } from "./target-session.ts";

const SCHEMA_CHECK_MS = 5_000;
const STATEMENTS_AT_ONCE = 100;
const STOP_WRITES = "stop the application, and cut over again";

const OPEN_WRITERS = `select 'process ' || pid from pg_stat_activity
    where datname = current_database() and backend_xid is not null and backend_type = 'client backend'
  union all select 'prepared transaction ' || gid from pg_prepared_xacts where database = current_database()`;

/** A table without a stream is copied at no particular LSN. */
const NO_LSN = "0/0";

export async function runJob(attempt: Attempt): Promise<void> {
  using link = await attempt.connect();
  await using target = await attempt.openTarget();
  const steps = new Steps(attempt, link, target);
  if (attempt.job.kind === "subscription") return await steps.subscribe();
  const plan = await attempt.rows.plan(attempt.job.id);
  try {
    await (attempt.job.follows ? steps.copyAndFollow(plan) : steps.copyOnce(plan));
  } catch (error) {
    if (isTransient(error) || attempt.signal.aborted) throw error;
    // These are the likely causes of other errors, and have better messages.
    using other = await attempt.connect();
    await checkSchema(other, plan.fingerprints);
    const lsn = await steps.storedLsn();
    if (lsn !== undefined) await checkSlot(other, attempt.job.slot ?? "", lsn);
    throw error;
  }
}

/** import/no-slot-left */
export async function cleanUp(attempt: Attempt): Promise<void> {
  const { slot } = attempt.job;
  if (slot === null) return;
  using link = await attempt.connect();
  await dropSlot(link, slot);
  await link.rows(`drop publication if exists ${quotedName(slot)}`);
}

class Steps {
  readonly #attempt: Attempt;
  readonly #link: SourceLink;
  readonly #target: TargetSession;

  constructor(attempt: Attempt, link: SourceLink, target: TargetSession) {
    [this.#attempt, this.#link, this.#target] = [attempt, link, target];
  }

  async storedLsn(): Promise<string | undefined> {
    const { rows, job } = this.#attempt;
    return (await rows.db.get(keyOf(job.id, "lsn"))) as string | undefined;
  }

  async subscribe(): Promise<void> {
    await this.#copyRemaining();
    await this.#attempt.enter("following");
    using follower = await this.#follow();
    await follower.run(() => false);
  }

  /** The snapshot does not survive a crash, so an attempt that has lost it copies all tables again. */
  async copyOnce({ schema: { before, after, last }, fingerprints }: Plan): Promise<void> {
    const [attempt, link, target] = [this.#attempt, this.#link, this.#target];
    await this.#execute(before, 0);
    if (attempt.job.result === null) {
      const tables = await attempt.rows.tables(attempt.job.id);
      await this.#discard(tables.filter(({ lsn }) => lsn !== null));
      const remaining = await this.#remaining();
      await attempt.enter("copying");
      await link.rows(BEGIN_SNAPSHOT);
      // As pg_dump does: a table that is truncated or rewritten later would appear empty.
      if (tables.length > 0) await link.rows(`lock ${tables.map(nameOf).join(", ")} in access share mode`);
      const name = await link.value("select pg_export_snapshot()");
      await checkSchema(link, fingerprints);
      await copyTables(attempt, { name, lsn: NO_LSN }, remaining);
      const copied = { rows: attempt.progress.rows, checksumMs: null, differences: [] };
      const comparison = attempt.job.verifies ? await compareTables(attempt, name, tables) : copied;
      if (comparison.differences.length > 0) throw differ(comparison, START_AGAIN);
      await this.#setResult(comparison, await copySequences(link, target));
      await link.rows("commit");
    }
    await attempt.enter("indexing");
    await this.#execute(after, before.length);
    await target.run("analyze");
    await this.#succeed(last, before.length + after.length);
  }

  async copyAndFollow({ schema: { before, after, last }, fingerprints }: Plan): Promise<void> {
    const [attempt, link] = [this.#attempt, this.#link];
    await this.#execute(before, 0);
    if (attempt.job.result !== null) return await this.#succeed(last, before.length + after.length);
    await checkSchema(link, fingerprints);
    const lsn = await this.storedLsn();
    if (lsn === undefined) await this.#startSlot();
    else {
      await checkSlot(link, attempt.job.slot ?? "", lsn);
      await this.#copyRemaining();
    }
    const tables = await attempt.rows.tables(attempt.job.id);
    if (!["following", "cutover"].includes(attempt.job.state)) {
      await attempt.enter("indexing");
      const newest = tables.reduce((max, table) => bigger(max, parseLsn(table.lsn ?? NO_LSN)), 0n);
      if (newest > parseLsn((await this.storedLsn()) ?? NO_LSN)) {
        using follower = await this.#follow();
        await follower.reach(newest); // import/after-snapshot: foreign keys hold only from here on
      }
      await this.#execute(after, before.length);
      await this.#target.run("analyze");
      await copySequences(link, this.#target);
      await refreshViews(link, this.#target);
      await attempt.enter("following");
    }
    {
      using follower = await this.#follow();
      this.#watchSchema(fingerprints).catch((error: unknown) => follower.fail(error));
      do await follower.run(() => attempt.job.state === "cutover");
      while (!(await this.#cutOver(follower, tables, fingerprints)));
    }
    await this.#succeed(last, before.length + after.length);
  }

  /** On its own connection, because the query can take seconds. Ends with the attempt. */
  async #watchSchema(fingerprints: Plan["fingerprints"]): Promise<never> {
    using link = await this.#attempt.connect();
    for (;;) {
      await sleep(SCHEMA_CHECK_MS, undefined, { signal: this.#attempt.signal });
      await checkSchema(link, fingerprints);
    }
  }

  /** import/verified. False: it was rejected, and the import continues to follow. */
  async #cutOver(
    follower: Follower,
    tables: readonly TableRow[],
    fingerprints: Plan["fingerprints"],
  ): Promise<boolean> {
    const attempt = this.#attempt;
    const reject = async ({ message, next }: ImportError): Promise<false> => {
      await attempt.update(() => ({ state: "following", cutoverError: { message, next } }));
      return false;
    };
    using link = await attempt.connect();
    // import/changed-globals: before the checksums, which can take long
    const [key, globals] = [keyOf(attempt.job.id, "globals"), await globalFingerprints(link)];
    const known = (await attempt.rows.db.get(key)) as Fingerprints | undefined;
    const changed = changedObjects(known ?? globals, globals);
    if (changed.length > 0) {
      const message = `Cannot cut over: these have changed on the source, and are not replicated: ${changed.join(", ")}`;
      await reject(new ImportError(message, "repeat the changes here, and cut over again; they are reported once"));
      await this.#target.run("begin");
      await this.#target.commit(attempt.fence, [receipt(key, globals)]);
      return false;
    }
    // The message commits and is flushed, so the stream passes it even if nothing else happens.
    const mark = "set synchronous_commit = local; select pg_logical_emit_message(true, 'althing', '')";
    const catchUp = async (): Promise<void> => await follower.reach(parseLsn(await link.value(mark)));
    await catchUp();
    const { changes } = follower;
    await link.rows(BEGIN_SNAPSHOT);
    const comparison = await compareTables(attempt, await link.value("select pg_export_snapshot()"), tables);
    await link.rows("commit");
    const sequences = await copySequences(link, this.#target);
    const writers = (await link.rows(OPEN_WRITERS)).map(([name]) => name ?? "");
    await catchUp();
    await checkSchema(link, fingerprints);
    if (follower.changes > changes)
      return await reject(new ImportError("Cannot cut over: the source is still being written to", STOP_WRITES));
    if (writers.length > 0)
      return await reject(
        new ImportError(`Cannot cut over: the source has uncommitted writes of ${someOf(writers)}`, STOP_WRITES),
      );
    if (comparison.differences.length > 0)
      return await reject(differ(comparison, "correct these tables here and cut over again, or cancel the import"));
    await this.#setResult(comparison, sequences);
    return true;
  }

  #setResult({ rows, checksumMs }: Comparison, sequences: number): Promise<void> {
    return this.#attempt.update(({ progress }) => ({
      result: { tables: progress.totalTables, rows, sequences, checksumMs },
    }));
  }

  async #succeed(last: readonly string[], offset: number): Promise<void> {
    await refreshViews(this.#link, this.#target);
    await this.#execute(last, offset);
    await this.#attempt.update(() => ({ state: "stopping", outcome: "succeeded", error: null }));
  }

  /** Runs a part of the plan, after `offset` statements of earlier parts. */
  async #execute(statements: readonly string[], offset: number): Promise<void> {
    const [attempt, target] = [this.#attempt, this.#target];
    const key = keyOf(attempt.job.id, "statements");
    const done = Number((await attempt.rows.db.get(key)) ?? 0);
    const step = offset === 0 ? STATEMENTS_AT_ONCE : 1; // the later ones may build indexes
    for (let at = Math.max(0, done - offset); at < statements.length; at += step) {
      const batch = statements.slice(at, at + step);
      await target.run("begin");
      for (const text of batch) {
        await target.run(text).catch((error: unknown) => {
          throw during(`run ${headOf(text)}`, error);
        });
      }
      await target.commit(attempt.fence, [receipt(key, offset + at + batch.length)]);
      attempt.progress.statements = offset + at + batch.length;
      attempt.isHealthy = true;
    }
  }

  /** No table has been copied yet, so the slot of an earlier attempt is useless. */
  async #startSlot(): Promise<void> {
    const [attempt, link] = [this.#attempt, this.#link];
    const slot = attempt.job.slot ?? "";
    const tables = await this.#remaining();
    await attempt.enter("copying");
    await cleanUp(attempt);
    const list = tables.length === 0 ? "" : ` for table ${tables.map((table) => `only ${nameOf(table)}`).join(", ")}`;
    await link.rows(`create publication ${quotedName(slot)}${list}${publicationOptions(link)}`);
    using exporter = await attempt.connect(true);
    const snapshot = await createSlot(exporter, slot);
    await this.#target.run("begin");
    await this.#target.commit(attempt.fence, [receipt(keyOf(attempt.job.id, "lsn"), snapshot.lsn)]);
    await copyTables(attempt, snapshot, tables);
  }

  /** A temporary slot provides a snapshot with its LSN. */
  async #copyRemaining(): Promise<void> {
    const attempt = this.#attempt;
    const tables = await this.#remaining();
    if (tables.length === 0) return;
    await attempt.enter("copying");
    const slot = `althing_copy_${attempt.job.id}`;
    await releaseSlot(this.#link, slot);
    using exporter = await attempt.connect(true);
    const snapshot: Snapshot = await createSlot(exporter, slot, true);
    await copyTables(attempt, snapshot, tables);
  }

  /** The tables that are not copied yet. Also resets the progress to the others, so it precedes `enter`. */
  async #remaining(): Promise<readonly TableRow[]> {
    const { rows, job, progress } = this.#attempt;
    const tables = await rows.tables(job.id);
    const remaining = tables.filter(({ lsn }) => lsn === null);
    const copiedRows = tables.reduce((sum, table) => sum + table.rows, 0);
    const totalRows = remaining.reduce((sum, table) => sum + table.estimatedRows, copiedRows);
    Object.assign(progress, { tables: tables.length - remaining.length, totalTables: tables.length });
    Object.assign(progress, { rows: copiedRows, totalRows });
    return remaining;
  }

  async #discard(tables: readonly TableRow[]): Promise<void> {
    if (tables.length === 0) return;
    const { fence, job } = this.#attempt;
    await this.#target.run(`begin; truncate ${tables.map((table) => `only ${nameOf(table)}`).join(", ")}`);
    const rows = tables.map((table) => receipt(tableKey(job.id, table), { ...table, lsn: null, rows: 0 }));
    await this.#target.commit(fence, rows);
  }

  async #follow(): Promise<Follower> {
    const [attempt, link, target] = [this.#attempt, this.#link, this.#target];
    const [tables, lsn = NO_LSN] = [await attempt.rows.tables(attempt.job.id), await this.storedLsn()];
    if (attempt.job.kind === "import") await releaseSlot(link, attempt.job.slot ?? "");
    return new Follower(attempt, { link, target, tables, lsn });
  }
}

const bigger = (a: bigint, b: bigint): bigint => (a > b ? a : b);

const differ = ({ differences }: Comparison, next: string): ImportError =>
  new ImportError(`The checksums of these tables differ from the source's: ${someOf(differences)}`, next);
