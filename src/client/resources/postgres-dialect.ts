/**
 * Two-phase commit in the SQL of PostgreSQL, which Althing speaks too.
 * Source  PostgreSQL's manual: PREPARE TRANSACTION, COMMIT PREPARED and the view pg_prepared_xacts.
 *
 * resource/checked-tag. In a failed transaction, and outside a transaction, PREPARE TRANSACTION succeeds with the tag
 *     ROLLBACK, as does the COMMIT of a failed one. So only the expected tag counts as success.
 */
import { randomUUID } from "node:crypto";
import { AlthingError, messageOf } from "../../base/errors.ts";
import { durableCommits } from "../../ports/postgres.ts";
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
  type Result,
  type Settings,
  type Timeouts,
  unusable,
} from "./dialect.ts";
import type { OnSent } from "./late-begin.ts";

/** A wrong user or password, a missing database, schema or permission, or a table with other columns. */
const MISCONFIGURED: readonly unknown[] = ["28000", "28P01", "3D000", "3F000", "42501", "42703"];
/**
 * The pool's own default may be serializable, which would fail on a witness that commits meanwhile. A short
 * `statement_timeout` would hide the lock timeout, by which a blocking session is recognized.
 */
const BEGIN_OWN = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = 500; SET LOCAL statement_timeout = 0";
const FIRST_USER_OID = 16_384;
/** COMMIT runs the query of a new holdable cursor, which may write. PREPARE TRANSACTION rejects such a cursor. */
const IS_READ_ONLY = `SELECT txid_current_if_assigned() IS NULL
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE is_holdable AND creation_time >= now())`;
/**
 * resource/hidden-effects. In PostgreSQL, a notification and a write to a foreign table take no transaction id. The
 *     locks of a branch show an attempt to write, and the views that it has read. The functions that it has called are
 *     unknown, so any function that notifies counts. Such a branch is prepared, which fails if it has those effects.
 */
const HAS_NO_HIDDEN_EFFECTS = `(current_setting('transaction_read_only') = 'on' OR NOT EXISTS (
    SELECT FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_class c ON c.oid = l.relation
    WHERE l.pid = pg_backend_pid() AND c.oid >= ${FIRST_USER_OID} AND CASE
      WHEN l.mode = 'RowExclusiveLock' THEN c.relkind = 'f' OR c.relhastriggers OR c.relhasrules
      WHEN c.relkind = 'v' THEN pg_get_viewdef(c.oid) ~ 'pg_notify' END
  ) AND NOT EXISTS (
    SELECT FROM pg_catalog.pg_proc WHERE oid >= ${FIRST_USER_OID} AND prorettype <> 'trigger'::regtype
      AND CASE WHEN prosrc = '' THEN pg_get_functiondef(oid) ELSE prosrc END ~* '[[:<:]](pg_)?notify[[:>:]]'
  ))`;
/** The tolerance for the age of a transaction: for the drift of clocks, and for a request that is delayed. */
const DRIFT_MS = 100;
const DELAY_MS = 10_000;
const DURABLE = durableCommits("transaction");
const ENABLE = "set it to at least max_connections, and restart the server";

export class PostgresDialect implements Dialect {
  readonly #settings: Settings;
  /** With its schema, because a branch may change the search path. */
  #table = "";
  #isReadOnly = IS_READ_ONLY;

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  async identify(connection: Connection): Promise<string> {
    const { rows } = await connection.run(
      `SELECT current_setting('server_version_num'), current_setting('max_prepared_transactions'),
        pg_is_in_recovery(), current_database(), version()`,
    );
    const [version, preparedMax, isStandby, database, product] = rows[0] ?? [];
    if (Number(version) < 130_000) throw unusable("it needs PostgreSQL 13 or later; upgrade the server");
    if (preparedMax === "0") throw unusable(`max_prepared_transactions is 0; ${ENABLE}`);
    if (isStandby === "t") throw unusable("the server is a standby; connect the pool to the primary");
    // Althing has no foreign tables, and counts a notification as a write.
    if (product?.includes("Althing") !== true) this.#isReadOnly = `${IS_READ_ONLY} AND ${HAS_NO_HIDDEN_EFFECTS}`;
    this.#table = await this.#findOrCreateTable(connection);
    return `${database}/${await this.#insertOnce(connection, IDENTITY, `'${randomUUID()}'`)}`;
  }

  async #findOrCreateTable(connection: Connection): Promise<string> {
    const { witnessTable } = this.#settings;
    const name = witnessTable.replace(/\w+/g, '"$&"');
    const find = async (): Promise<string | undefined> => {
      const { rows } = await connection.run(
        `SELECT format('%I.%I', n.nspname, c.relname) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
          WHERE c.oid = to_regclass('${name}')`,
      );
      return rows[0]?.[0] ?? undefined;
    };
    const existing = await find();
    if (existing !== undefined) return existing;
    // It fails if another manager creates the table at the same time.
    const failure = await connection
      .run(`CREATE TABLE ${name} (xid text COLLATE "C" PRIMARY KEY, state text NOT NULL)`)
      .catch((error: unknown) => error);
    const created = await find();
    if (created === undefined) throw failure;
    return created;
  }

  isMisconfigured(error: unknown): boolean {
    return MISCONFIGURED.includes(fieldOf(error, "code"));
  }

  async begin(connection: Connection, _xid: Xid, { lockMs, idleMs }: Timeouts, onSent: OnSent): Promise<void> {
    const { isolation } = this.#settings;
    const statements = [
      isolation === undefined ? "BEGIN" : `BEGIN ISOLATION LEVEL ${isolation}`,
      `SET LOCAL lock_timeout = ${lockMs}`,
      `SET LOCAL idle_in_transaction_session_timeout = ${idleMs}`,
    ];
    if (connection.runWithNext?.(statements, onSent) !== true) await connection.run(...statements);
  }

  async isReadOnly(connection: Connection): Promise<boolean> {
    try {
      const { rows } = await connection.run(this.#isReadOnly);
      return rows[0]?.[0] === "t";
    } catch (error) {
      throw this.#explained(error);
    }
  }

  async end(connection: Connection, xid: Xid, witness: "done" | "one-phase" | undefined): Promise<void> {
    const last = witness === "done" ? `PREPARE TRANSACTION ${literal(xid)}` : "COMMIT";
    const first = witness === undefined ? [] : [`${this.#insertPrefix(xid)}, '${witness}')`];
    if (witness === "one-phase") first.push(DURABLE); // PREPARE TRANSACTION always is
    try {
      checkTag(await connection.run(...first, last), last);
    } catch (error) {
      throw this.#explained(error);
    }
  }

  #insertPrefix(xid: Xid): string {
    return `INSERT INTO ${this.#table} VALUES (${literal(xid)}`;
  }

  #explained(cause: unknown): unknown {
    const code = fieldOf(cause, "code");
    const message = messageOf(cause);
    if (code === "25P02") {
      const why = "one of its statements has failed; to continue after an error, roll back to a SAVEPOINT";
      return new AlthingError("REQUEST_INVALID", `Cannot commit the branch: ${why}`, { cause });
    }
    if (code === "23505" && message.includes(`"${this.#settings.witnessTable.replace(/.*\./, "")}_pkey"`))
      return forbiddenBranch(cause);
    if ((code === "55000" || code === "53200") && message.includes("prepared transactions")) {
      const next = `check max_prepared_transactions: ${ENABLE}`;
      const errorCode = code === "55000" ? "CONFIG_INVALID" : "GROUP_OVERLOADED";
      return new AlthingError(errorCode, `Cannot prepare the branch: ${message}; ${next}`, { cause });
    }
    return cause;
  }

  async abandon(connection: Connection): Promise<void> {
    await connection.run("ROLLBACK");
  }

  /** A branch that has run SET ROLE belongs to that role, and its members cannot finish it as themselves. */
  async finish(connection: Connection, xid: Xid, decision: Decision): Promise<boolean> {
    try {
      return await this.#finish(connection, xid, decision);
    } catch (error) {
      if (fieldOf(error, "code") !== "42501") throw error;
      const { rows } = await connection.run(
        `SELECT quote_ident(owner), quote_ident(current_setting('role'))
          FROM pg_prepared_xacts WHERE gid = ${literal(xid)}`,
      );
      const [owner, role] = rows[0] ?? [];
      if (owner === undefined) return false;
      await connection.run(`SET ROLE ${owner}`).catch(() => Promise.reject(error));
      const isFinished = await this.#finish(connection, xid, decision);
      await connection.run(`SET ROLE ${role}`);
      return isFinished;
    }
  }

  async #finish(connection: Connection, xid: Xid, decision: Decision): Promise<boolean> {
    const statement = `${decision === "commit" ? "COMMIT" : "ROLLBACK"} PREPARED ${literal(xid)}`;
    try {
      checkTag(await connection.run(statement), statement);
      return true;
    } catch (error) {
      const code = fieldOf(error, "code");
      if (code === "42704" || code === "55000") return false; // "does not exist", "is busy"
      throw error;
    }
  }

  async forbid(connection: Connection, xid: Xid): Promise<string | undefined> {
    try {
      return await this.#insertOnce(connection, literal(xid), "'forbidden'");
    } catch (error) {
      if (fieldOf(error, "code") !== "55P03") throw error;
      await connection.run("ROLLBACK");
      return undefined;
    }
  }

  /** Returns the state that the row has afterwards. */
  async #insertOnce(connection: Connection, key: string, state: string): Promise<string> {
    const insert = `INSERT INTO ${this.#table} VALUES (${key}, ${state}) ON CONFLICT DO NOTHING`;
    checkTag(await connection.run(BEGIN_OWN, insert, DURABLE, "COMMIT"), "COMMIT");
    const { rows } = await connection.run(`SELECT state FROM ${this.#table} WHERE xid = ${key}`);
    const found = rows[0]?.[0];
    if (typeof found === "string") return found;
    throw new AlthingError("CONFLICT", `Cannot read the witness ${key}: it was deleted meanwhile`);
  }

  /** The witness and PREPARE are one message, so a session that holds the witness's lock still shows its INSERT. */
  async evict(connection: Connection, xid: Xid): Promise<void> {
    const prefix = this.#insertPrefix(xid).replaceAll("'", "''");
    await this.#terminateWhere(connection, `starts_with(query, '${prefix}')`);
  }

  terminate(connection: Connection, { serverId, ageMs }: BranchSession): Promise<void> {
    const [min, max] = [Math.floor(ageMs.min) - DRIFT_MS, Math.ceil(ageMs.max) + DELAY_MS];
    const isSame = `1000 * extract(epoch FROM clock_timestamp() - xact_start) BETWEEN ${min} AND ${max}`;
    return this.#terminateWhere(connection, `pid = ${serverId} AND ${isSame}`);
  }

  async #terminateWhere(connection: Connection, condition: string): Promise<void> {
    await connection.run(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE ${condition} AND state <> 'idle' AND datname = current_database() AND pid <> pg_backend_pid()`,
    );
  }

  /** The view covers all databases of the server, but a session can finish only the branches of its own. */
  async list(connection: Connection): Promise<readonly PreparedBranch[]> {
    const { rows } = await connection.run(
      "SELECT gid, extract(epoch FROM prepared) FROM pg_prepared_xacts WHERE database = current_database()",
    );
    return rows.map(([xid, seconds]) => ({ xid: xid ?? "", preparedAtMs: Math.round(Number(seconds) * 1_000) }));
  }

  async prune(connection: Connection, range: XidRange): Promise<boolean> {
    const { rows } = await connection.run(
      `SELECT xid FROM ${this.#table} WHERE ${inRange(range)} ORDER BY xid OFFSET ${PRUNE_ROWS} LIMIT 1`,
    );
    const next = rows[0]?.[0] ?? undefined;
    const batch = inRange({ from: range.from, to: next ?? range.to });
    checkTag(await connection.run(BEGIN_OWN, `DELETE FROM ${this.#table} WHERE ${batch}`, "COMMIT"), "COMMIT");
    return next !== undefined;
  }
}

/** resource/checked-tag */
function checkTag({ command }: Result, statement: string): void {
  if (statement.split(" ", 1)[0] === command) return;
  const message = `Cannot confirm ${statement}: the server has responded with the command tag ${JSON.stringify(command)}`;
  throw new AlthingError("OUTCOME_UNKNOWN", message);
}
