/** What the routes of imports do. Methods fail with `AlthingError`. */
import { randomBytes } from "node:crypto";
import {
  hasEnded,
  type ImportRequest,
  type ImportSubject,
  type ImportView,
  type Problem,
  type Source,
  type SourceReport,
} from "../api/imports.ts";
import { AlthingError } from "../base/errors.ts";
import { quotedName } from "../sql/functions/quote.ts";
import { SqlError } from "../sql/sql-error.ts";
import type { AdminEnvironment } from "./attempt.ts";
import { problemOf, SourceError } from "./import-error.ts";
import { type ImportRows, type JobRow, keyOf, tableKey, viewOf } from "./import-rows.ts";
import { sourceUrl } from "./source-address.ts";
import { allTables, digestOf, fingerprintsOf } from "./source-catalog.ts";
import { sourceProblems, versionProblem } from "./source-check.ts";
import { globalFingerprints, globalsOf } from "./source-globals.ts";
import { SourceLink } from "./source-link.ts";
import { TargetSession } from "./target-session.ts";

export const DEFAULT_JOBS = 2;
const MAINTENANCE_DATABASE = "postgres";

const rejected = ({ message, next }: Problem): AlthingError =>
  new AlthingError("REQUEST_INVALID", message, { details: next === null ? {} : { next } });

/** With their own codes, a client would take the source's errors for the cluster's, and try another node. */
function throwAsRejected(error: unknown): never {
  throw error instanceof SourceError || error instanceof SqlError ? rejected(problemOf(error)) : error;
}

export function newJob(rows: ImportRows, database: string, source: Source): JobRow {
  const id = randomBytes(8).toString("hex");
  return {
    ...{ id, kind: "import", database, name: database, source: sourceUrl(source), sealed: rows.seal(id, source) },
    ...{ follows: true, state: "schema", outcome: "succeeded", createdAtMs: Date.now(), finishedAtMs: null },
    progress: { tables: 0, totalTables: 0, rows: 0, totalRows: 0, statements: 0, totalStatements: 0 },
    ...{ lsn: null, lag: null, error: null, cutoverError: null, result: null },
    ...{
      jobs: DEFAULT_JOBS,
      verifies: false,
      trustsKeys: false,
      slot: null,
      publications: [],
      attempt: 0,
      subscription: null,
    },
  };
}

export class ImportAdmin {
  readonly #env: AdminEnvironment;

  constructor(env: AdminEnvironment) {
    this.#env = env;
  }

  async list(): Promise<readonly ImportView[]> {
    return (await this.#env.rows.jobs()).map(viewOf);
  }

  async show(database: string): Promise<ImportView> {
    return viewOf(importOf(await this.#env.rows.jobs(), database));
  }

  async check(subject: ImportSubject): Promise<SourceReport> {
    return (await this.#inspect(subject).catch(throwAsRejected)).report;
  }

  async #inspect(subject: ImportSubject) {
    const { source, database, follow } = subject;
    const { sql, signal } = this.#env;
    using link = await SourceLink.open(source, signal);
    const unsupported = versionProblem(link);
    if (unsupported !== undefined) throw rejected(unsupported);
    const problems = await sourceProblems(link, follow);
    if (follow) {
      try {
        (await SourceLink.open(source, signal, true))[Symbol.dispose]();
      } catch (error) {
        problems.push({ ...problemOf(error), next: "connect as a user with REPLICATION" });
      }
    }
    if ((await sql.databases()).includes(database))
      problems.push({ message: `Database ${database} exists here`, next: "drop it, or choose a name with --database" });
    await using target = await TargetSession.open(sql, MAINTENANCE_DATABASE, signal);
    const existing = new Set((await target.run("select rolname::text from pg_roles")).flat() as string[]);
    const known = await globalFingerprints(link); // first, so that no change is missed
    const { passwords, ...globals } = await globalsOf(link, subject, existing);
    const [fingerprints, tables] = [await fingerprintsOf(link), await allTables(link)];
    const report: SourceReport = {
      ...{ ...globals, problems, fingerprint: digestOf(fingerprints), tables: tables.length },
      existingRoles: [...existing].map((role) => `CREATE ROLE ${quotedName(role)}`),
      version: await link.value("show server_version"),
      bytes: Number(await link.value("select pg_database_size(current_database())")),
    };
    return { report, passwords, fingerprints, known, tables };
  }

  async create(request: ImportRequest): Promise<ImportView> {
    const { rows } = this.#env;
    const {
      database,
      follow,
      schema,
      jobs = DEFAULT_JOBS,
      verify: verifies = false,
      trustKeys: trustsKeys = false,
    } = request;
    this.#env.checkVersion();
    const { report, passwords, fingerprints, known, tables } = await this.#inspect(request).catch(throwAsRejected);
    if (report.problems[0] !== undefined) throw rejected(report.problems[0]);
    if (report.fingerprint !== request.fingerprint)
      throw rejected({ message: "The schema of the source has changed since it was dumped", next: "try again" });
    await this.#createDatabase(database, [...report.roles, ...passwords], report.creation).catch(throwAsRejected);
    const job = newJob(rows, database, request.source);
    const slot = follow ? `althing_import_${job.id}` : null;
    const totalStatements = schema.before.length + schema.after.length + schema.last.length;
    const progress = { ...job.progress, totalTables: tables.length, totalStatements };
    const row = {
      ...job,
      follows: follow,
      jobs,
      verifies,
      trustsKeys,
      slot,
      publications: slot === null ? [] : [slot],
      progress,
    };
    await rows.db.transaction(async (tx) => {
      for (const old of await rows.jobs(tx))
        if (old.database === database && hasEnded(old)) await rows.remove(tx, old.id);
      rows.put(tx, row);
      rows.putPlan(tx, row.id, { schema, fingerprints });
      tx.put(keyOf(row.id, "globals"), known);
      for (const table of tables) tx.put(tableKey(row.id, table), { ...table, lsn: null, rows: 0 });
    });
    this.#env.wake();
    return viewOf(row);
  }

  /** Roles and settings that this cluster does not support are left out. The command has warned of them. */
  async #createDatabase(
    name: string,
    roles: readonly string[],
    [create = "", ...others]: readonly string[],
  ): Promise<void> {
    const { sql, signal } = this.#env;
    const attempt = (target: TargetSession, text: string): Promise<unknown> =>
      target.run(text).catch((error: unknown) => {
        if (!(error instanceof SqlError) || error.retry !== "never") throw error;
      });
    await using outside = await TargetSession.open(sql, MAINTENANCE_DATABASE, signal);
    for (const text of roles) await attempt(outside, text);
    await outside.run(create);
    await using inside = await TargetSession.open(sql, name, signal);
    for (const text of others) await attempt(inside, text);
  }

  cutover(database: string): Promise<ImportView> {
    return this.#change(database, (job) => {
      if (job.state === "following") return { ...job, state: "cutover", cutoverError: null };
      if (job.follows && (job.state === "cutover" || job.result !== null)) return job;
      const reason = job.follows ? `its state is ${job.state}, and not following` : "it was started without --follow";
      throw new AlthingError("CONFLICT", `Cannot cut over the import of ${database}: ${reason}`);
    });
  }

  cancel(database: string, isForced: boolean): Promise<ImportView> {
    const { rows } = this.#env;
    return this.#change(database, async (job, tx) => {
      if (hasEnded(job)) return job;
      const stopping =
        job.state === "stopping" ? job : rows.putFenced(tx, { ...job, state: "stopping", outcome: "canceled" });
      if (!isForced) return stopping;
      const next = `run there: select pg_drop_replication_slot('${job.slot}'); drop publication ${job.slot}`;
      const error = job.slot === null ? null : { message: "The slot may still exist on the source", next };
      return await rows.end(tx, { ...stopping, error });
    });
  }

  async #change(
    database: string,
    change: (job: JobRow, tx: Parameters<ImportRows["put"]>[0]) => JobRow | Promise<JobRow>,
  ): Promise<ImportView> {
    const { rows } = this.#env;
    const job = await rows.db.transaction(async (tx) =>
      rows.put(tx, await change(importOf(await rows.jobs(tx), database), tx)),
    );
    this.#env.wake();
    return viewOf(job);
  }
}

function importOf(jobs: readonly JobRow[], database: string): JobRow {
  const job = jobs.findLast((one) => one.kind === "import" && one.database === database);
  if (job === undefined) throw new AlthingError("NOT_FOUND", `There is no import into the database ${database}`);
  return job;
}
