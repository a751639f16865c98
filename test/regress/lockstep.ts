/**
 * Runs each statement on Althing and on PostgreSQL so that it takes effect only if both accept it. Both servers then
 * hold the same data, and a different result is not the consequence of an earlier unsupported statement.
 */
import { Connection, type Response } from "./connection.ts";

export interface Responses {
  readonly althing: Response;
  readonly postgres: Response;
}

export interface Outcome extends Responses {
  /** From a second PostgreSQL server, on which every statement takes effect that PostgreSQL accepts. */
  readonly reference: Response;
}

export interface Ports {
  readonly althing: number;
  readonly postgres: number;
  readonly reference: number;
}

export const database = "regression";

const TRANSACTION_CONTROL =
  /^(begin|start|commit|end|rollback|abort|savepoint|release|prepare\s+transaction|set\s+((local|session)\s+)?transaction)/i;
/** These behave differently inside a transaction block, so the runner must not open one around them. */
const BLOCK_SENSITIVE =
  /^(declare|lock|set\s+(local|constraints)|vacuum|discard|close|fetch|move|show)\b|concurrently|;/i;
const NESTED_TEXT = /\$(\w*)\$[\s\S]*?\$\1\$|'[^']*'|\([^()]*;[\s\S]*\)/g;
/** Usually the consequence of an unsupported statement, so the script does not expect its transaction to abort. */
const MISSING_OBJECT = /^(42P01|42883|42704|0A000)$/;
const CREATE_TABLE = /^create\s+(temp(orary)?\s+)?table\b/i;
const UNSUPPORTED_COLUMN = /(?<=\w\s+)(point|path|polygon|box|circle|lseg)(?=\s*[,)]|\s+(not|default|primary))/gi;

const succeeded: Response = { results: [] };
const failed = (response: Response): boolean => response.error !== undefined;
const rejectsBlock = (response: Response): boolean => response.error?.code === "25001";

export class Lockstep {
  readonly #althing: Connection;
  readonly #postgres: Connection;
  readonly #reference: Connection;

  private constructor(althing: Connection, postgres: Connection, reference: Connection) {
    this.#althing = althing;
    this.#postgres = postgres;
    this.#reference = reference;
  }

  static async open(ports: Ports): Promise<Lockstep> {
    const open = (port: number): Promise<Connection> => Connection.open(port, database);
    const session = new Lockstep(await open(ports.althing), await open(ports.postgres), await open(ports.reference));
    await session.run("set timezone = 'America/Los_Angeles'");
    return session;
  }

  get isClosed(): boolean {
    return this.#althing.status === "closed" || this.#postgres.status === "closed";
  }

  /** Columns of unsupported types become text, except on the reference server. */
  async run(original: string, copyData?: string): Promise<Outcome> {
    const sql = CREATE_TABLE.test(original) ? original.replace(UNSUPPORTED_COLUMN, "text") : original;
    const [responses, reference] = await Promise.all([
      this.#runAtomically(sql, copyData),
      this.#reference.query(original, copyData),
    ]);
    if (this.#althing.status !== this.#postgres.status) await this.#both("rollback");
    return { ...responses, reference };
  }

  /** DISCARD drops the temporary objects before the next session starts. */
  async close(): Promise<void> {
    if (!this.isClosed) for (const sql of ["rollback", "discard all"]) await this.run(sql);
    for (const connection of [this.#althing, this.#postgres, this.#reference]) connection.close();
  }

  #runAtomically(sql: string, copyData?: string): Promise<Responses> {
    if (TRANSACTION_CONTROL.test(sql) || this.#postgres.status === "E") return this.#both(sql, copyData);
    if (this.#postgres.status === "T") return this.#inSavepoint(sql, copyData);
    if (BLOCK_SENSITIVE.test(sql.replace(NESTED_TEXT, ""))) return this.#althingFirst(sql, copyData);
    return this.#postgresFirst(sql, copyData);
  }

  async #both(sql: string, copyData?: string): Promise<Responses> {
    const [althing, postgres] = await Promise.all([
      this.#althing.query(sql, copyData),
      this.#postgres.query(sql, copyData),
    ]);
    return { althing, postgres };
  }

  async #inSavepoint(sql: string, copyData?: string): Promise<Responses> {
    await this.#both("savepoint lockstep");
    const { althing, postgres } = await this.#both(sql, copyData);
    if (failed(althing) !== failed(postgres) || MISSING_OBJECT.test(althing.error?.code ?? "")) {
      await this.#both("rollback to lockstep; release lockstep");
    } else if (!failed(althing)) await this.#both("release lockstep");
    return { althing, postgres };
  }

  async #althingFirst(sql: string, copyData?: string): Promise<Responses> {
    const althing = await this.#althing.query(sql, copyData);
    // A transaction around the statements would not survive their own COMMIT or ROLLBACK.
    const controlsTransaction = sql.split(/;\s*/).some((part) => TRANSACTION_CONTROL.test(part));
    if (!failed(althing) || controlsTransaction)
      return { althing, postgres: await this.#postgres.query(sql, copyData) };
    const postgres = await runUncommitted(this.#postgres, sql, copyData);
    await this.#postgres.query("rollback");
    return { althing, postgres: rejectsBlock(postgres) ? succeeded : postgres };
  }

  async #postgresFirst(sql: string, copyData?: string): Promise<Responses> {
    const postgres = await runUncommitted(this.#postgres, sql, copyData);
    if (!failed(postgres)) {
      const althing = await this.#althing.query(sql, copyData);
      await this.#postgres.query(failed(althing) ? "rollback" : "commit");
      return { althing, postgres };
    }
    await this.#postgres.query("rollback");
    if (rejectsBlock(postgres)) return await this.#althingFirst(sql, copyData);
    const althing = await runUncommitted(this.#althing, sql, copyData);
    await this.#althing.query("rollback");
    return { althing, postgres };
  }
}

/** Leaves a transaction open. Deferred constraints are checked, so that COMMIT cannot fail. */
async function runUncommitted(connection: Connection, sql: string, copyData?: string): Promise<Response> {
  await connection.query("begin");
  const response = await connection.query(sql, copyData);
  if (failed(response)) return response;
  const check = await connection.query("set constraints all immediate");
  return failed(check) ? check : response;
}
