/**
 * Two-phase commit in the SQL of MariaDB and MySQL.
 * Source  MySQL's manual, section 15.3.8 (XA transactions); MariaDB's MDEV-742 (prepared XA survives a disconnect).
 *
 * A prepared branch belongs to its connection for as long as that is open: on any other, XA COMMIT fails with
 * XAER_NOTA, exactly as for a branch that has ended. The witness distinguishes the two, and names the connection.
 *
 * resource/same-session. Connection ids start at 1 after each restart. So the session of a branch holds a named lock,
 *     and an id is killed only if it still holds that lock.
 */
import { createHash, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { AlthingError } from "../../base/errors.ts";
import type { Decision } from "../../tm/log/records.ts";
import type { PreparedBranch, XidRange } from "../../tm/resource.ts";
import type { Xid } from "../../tm/xid.ts";
import {
  type BranchSession,
  type Connection,
  type Dialect,
  fieldOf,
  forbiddenBranch,
  IDENTITY,
  inRange,
  literal,
  PRUNE_ROWS,
  type Settings,
  type Timeouts,
  unusable,
} from "./dialect.ts";

export const errno = {
  recordChanged: 1020,
  duplicateKey: 1062,
  noSuchThread: 1094,
  noSuchTable: 1146,
  incompleteRollback: 1196,
  lockWaitTimeout: 1205,
  deadlock: 1213,
  unknownXid: 1397,
  wrongXaState: 1399,
  outsideXa: 1400,
  resourceManagerError: 1401,
  rolledBack: 1402,
} as const;

/** A wrong user or password, a missing database or privilege, or a table with other columns. */
const MISCONFIGURED: readonly unknown[] = [1044, 1045, 1049, 1054, 1142, 1227];
const TIMEOUTS = ["innodb_lock_wait_timeout", "lock_wait_timeout", "wait_timeout"] as const;
const SAVE = TIMEOUTS.map((name) => `@althing_${name} = @@session.${name}, `).join("");
const RESTORE = `SET ${TIMEOUTS.map((name) => `@@session.${name} = @althing_${name}`).join(", ")}`;
/** For the resource's own statements. One second is MySQL's minimum. */
const OWN_TIMEOUTS: Timeouts = { lockMs: 1_000, idleMs: 60_000 };
/** KILL returns before the connection has let go of its branch. */
const KILL_MS = 100;
/** Overrides `completion_type`, which can make COMMIT and ROLLBACK begin a new transaction or disconnect. */
const COMMIT = "COMMIT AND NO CHAIN NO RELEASE";
const ROLLBACK = "ROLLBACK AND NO CHAIN NO RELEASE";

const VARIABLES = ["version", "wsrep_on", "binlog_storage_engine", "legacy_xa_rollback_at_disconnect", "read_only"];

/** Returns why a server with these variables could lose a prepared branch. */
export function unsafeSetting(variables: ReadonlyMap<string, string>): string | undefined {
  const version = variables.get("version") ?? "";
  const [major = 0, minor = 0, patch = 0] = version.split(/\D/, 3).map(Number);
  if (major * 10_000 + minor * 100 + patch < (version.includes("MariaDB") ? 100_502 : 50_707))
    return `version ${version} rolls back a prepared branch at a disconnect; use MariaDB 10.5.2, MySQL 5.7.7 or later`;
  if (variables.get("wsrep_on") === "ON") return "Galera does not support XA; use a server with wsrep_on = OFF";
  if (variables.get("binlog_storage_engine")?.toLowerCase() === "innodb")
    return "with binlog_storage_engine = innodb, a replica that is promoted lacks the prepared branches; unset it";
  if (variables.get("legacy_xa_rollback_at_disconnect") === "ON")
    return "legacy_xa_rollback_at_disconnect rolls back prepared branches; set it to OFF";
  if ((variables.get("read_only") ?? "OFF") !== "OFF")
    return "the server is read-only; connect the pool to the primary";
  return undefined;
}

export class MysqlDialect implements Dialect {
  readonly #settings: Settings;
  /** With its database, because a branch may run USE. */
  #table = "";
  /** The branch qualifier. XA RECOVER covers the whole server, but each witness table has its own branches. */
  #qualifier = "";

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  async identify(connection: Connection): Promise<string> {
    const names = VARIABLES.map((name) => `'${name}'`).join(", ");
    const variables = await connection.run(`SHOW GLOBAL VARIABLES WHERE variable_name IN (${names})`);
    const problem = unsafeSetting(new Map(variables.rows.map(([name, value]) => [name ?? "", value ?? ""])));
    if (problem !== undefined) throw unusable(problem);
    const current = (await connection.run("SELECT DATABASE()")).rows[0]?.[0] ?? undefined;
    if (current === undefined) throw unusable("the pool has no database; name one in its URL or options");
    const [table = "", database = current] = this.#settings.witnessTable.split(".").reverse();
    this.#table = `\`${database.replaceAll("`", "``")}\`.\`${table}\``;
    this.#qualifier = createHash("sha256").update(this.#table).digest("hex").slice(0, 16);
    await connection.run(`SELECT 1 FROM ${this.#table} LIMIT 0`).catch(async (error: unknown) => {
      if (fieldOf(error, "errno") !== errno.noSuchTable) throw error;
      await connection.run(
        `CREATE TABLE IF NOT EXISTS ${this.#table} (xid varbinary(64) PRIMARY KEY, state varbinary(36) NOT NULL,
          connection_id bigint unsigned) ENGINE = InnoDB`,
      );
    });
    await this.list(connection).catch((error: unknown) => {
      // MySQL 8 reports the missing privilege as "XAER_RMERR: Fatal error occurred in the transaction branch".
      if (fieldOf(error, "errno") !== errno.resourceManagerError) throw error;
      throw unusable("XA RECOVER has failed; grant XA_RECOVER_ADMIN to the pool's user", error);
    });
    return `${database}/${await this.#insertOnce(connection, IDENTITY, `'${randomUUID()}'`)}`;
  }

  isMisconfigured(error: unknown): boolean {
    return MISCONFIGURED.includes(fieldOf(error, "errno"));
  }

  #name(xid: Xid): string {
    return `${literal(xid)}, '${this.#qualifier}'`;
  }

  async begin(connection: Connection, xid: Xid, timeouts: Timeouts): Promise<void> {
    const { isolation } = this.#settings;
    await setTimeouts(connection, timeouts, xid);
    if (isolation !== undefined) await connection.run(`SET TRANSACTION ISOLATION LEVEL ${isolation}`);
    await connection.run(`XA START ${this.#name(xid)}`);
  }

  /** The server has no cheap and exact test, and a SELECT can write through a function. */
  isReadOnly(): Promise<boolean> {
    return Promise.resolve(false);
  }

  async end(connection: Connection, xid: Xid, witness: "done" | "one-phase" | undefined): Promise<void> {
    const name = this.#name(xid);
    try {
      await connection.run(
        `INSERT INTO ${this.#table} VALUES (${literal(xid)}, '${witness}', CONNECTION_ID())`,
        `XA END ${name}`,
        witness === "done" ? `XA PREPARE ${name}` : `XA COMMIT ${name} ONE PHASE`,
      );
    } catch (error) {
      throw fieldOf(error, "errno") === errno.duplicateKey ? forbiddenBranch(error) : error;
    }
  }

  /** XA END fails if the branch is already ended, or is ROLLBACK ONLY after a deadlock. */
  async abandon(connection: Connection, xid: Xid): Promise<void> {
    await connection.run(`XA END ${this.#name(xid)}`).catch(() => undefined);
    await connection.run(`XA ROLLBACK ${this.#name(xid)}`);
  }

  /** With autocommit off, MariaDB rejects the attempt to finish the branch of another session. */
  async finish(connection: Connection, xid: Xid, decision: Decision): Promise<boolean> {
    try {
      return await this.#finish(connection, xid, decision);
    } catch (error) {
      if (fieldOf(error, "errno") !== errno.outsideXa) throw error;
      await connection.run("SET @althing_autocommit = @@session.autocommit, autocommit = 1");
      const isFinished = await this.#finish(connection, xid, decision);
      await connection.run("SET autocommit = @althing_autocommit");
      return isFinished;
    }
  }

  async #finish(connection: Connection, xid: Xid, decision: Decision): Promise<boolean> {
    try {
      await connection.run(`XA ${decision === "commit" ? "COMMIT" : "ROLLBACK"} ${this.#name(xid)}`);
      return true;
    } catch (error) {
      const number = fieldOf(error, "errno");
      if (number === errno.unknownXid || number === errno.rolledBack) return false;
      throw error;
    }
  }

  async forbid(connection: Connection, xid: Xid): Promise<string | undefined> {
    try {
      return await this.#insertOnce(connection, literal(xid), "'forbidden'");
    } catch (error) {
      const number = fieldOf(error, "errno");
      if (number !== errno.lockWaitTimeout && number !== errno.deadlock) throw error;
      await connection.run(ROLLBACK);
      return undefined;
    }
  }

  /** Returns the state that the row has afterwards. */
  async #insertOnce(connection: Connection, key: string, state: string): Promise<string> {
    await setTimeouts(connection, OWN_TIMEOUTS);
    const { rows } = await connection.run(
      "START TRANSACTION",
      `INSERT INTO ${this.#table} VALUES (${key}, ${state}, NULL) ON DUPLICATE KEY UPDATE xid = xid`,
      `SELECT state FROM ${this.#table} WHERE xid = ${key} FOR UPDATE`,
    );
    await connection.run(COMMIT);
    const found = rows[0]?.[0];
    if (typeof found === "string") return found;
    throw new AlthingError("CONFLICT", `Cannot read the witness ${key}: it is missing after its INSERT`);
  }

  async evict(connection: Connection, xid: Xid): Promise<void> {
    const { rows } = await connection.run(
      "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
      "START TRANSACTION",
      `SELECT connection_id FROM ${this.#table} WHERE xid = ${literal(xid)}`,
    );
    await connection.run(COMMIT);
    const holder = rows[0]?.[0] ?? undefined;
    // If the branch has committed meanwhile, its connection may already serve another caller.
    const committed = await connection.run(
      "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
      `SELECT 1 FROM ${this.#table} WHERE xid = ${literal(xid)}`,
    );
    await connection.run(COMMIT);
    if (holder === undefined || committed.rows.length > 0) return;
    await this.terminate(connection, { serverId: Number(holder), xid });
    await sleep(KILL_MS);
  }

  async terminate(connection: Connection, { serverId, xid }: Omit<BranchSession, "ageMs">): Promise<void> {
    const { rows } = await connection.run(`SELECT IS_USED_LOCK(${literal(xid)})`);
    if (rows[0]?.[0] !== String(serverId)) return; // resource/same-session
    await connection.run(`KILL CONNECTION ${serverId}`).catch((error: unknown) => {
      if (fieldOf(error, "errno") !== errno.noSuchThread) throw error;
    });
  }

  async hasKeptChanges(connection: Connection): Promise<boolean> {
    const { rows } = await connection.run("SHOW WARNINGS");
    return rows.some(([, code]) => Number(code) === errno.incompleteRollback);
  }

  async list(connection: Connection): Promise<readonly PreparedBranch[]> {
    const { rows } = await connection.run("XA RECOVER");
    return rows.flatMap(([, length, , data]) =>
      data?.slice(Number(length)) === this.#qualifier ? [{ xid: data.slice(0, Number(length)) }] : [],
    );
  }

  /** A range delete also locks the next row, which may be a prepared branch's. So the last row is deleted by key. */
  async prune(connection: Connection, range: XidRange): Promise<boolean> {
    await setTimeouts(connection, OWN_TIMEOUTS);
    const { rows } = await connection.run(
      `SELECT xid FROM ${this.#table} WHERE ${inRange(range)} ORDER BY xid LIMIT ${PRUNE_ROWS}`,
    );
    const last = rows.at(-1)?.[0] ?? undefined;
    const conditions = last === undefined ? [] : [inRange({ from: range.from, to: last }), `xid = ${literal(last)}`];
    // Without the hint, MySQL 8 scans and locks the whole table once most of its rows are deleted.
    const deletes = conditions.map((it) => `DELETE w FROM ${this.#table} AS w FORCE INDEX (PRIMARY) WHERE ${it}`);
    await connection.run(...deletes, COMMIT); // the pool may have autocommit off
    return rows.length === PRUNE_ROWS;
  }
}

/** These variables have no transaction scope, so the previous values are restored before the release. */
async function setTimeouts(connection: Connection, { lockMs, idleMs }: Timeouts, xid?: Xid): Promise<void> {
  const save = connection.cleanup.length === 0 ? SAVE : "";
  const values = TIMEOUTS.map(
    (name) => `@@session.${name} = ${Math.ceil((name === "wait_timeout" ? idleMs : lockMs) / 1_000)}`,
  );
  // resource/same-session, without further round trips
  const lock = xid === undefined ? "" : `, @althing_lock = GET_LOCK(${literal(xid)}, 0)`;
  const unlock = xid === undefined ? "" : `, @althing_lock = RELEASE_LOCK(${literal(xid)})`;
  await connection.run(`SET ${save}${values.join(", ")}${lock}`);
  connection.cleanup = [RESTORE + unlock];
}
