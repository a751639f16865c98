/**
 * The node's half of `node.sql`: sessions that statements of the application share.
 *
 * A statement outside of a transaction takes a session that nobody uses, or opens another one. So statements run side by side, as those of several
 * clients do. Those of one transaction run one after the other, also if the application does not wait for each: `Promise.all([sql`…`, sql`…`])`.
 */
import type { SqlServer, SqlSession } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { SqlAnswer, SqlRequest, SqlService } from "./sql-service.ts";

/** More wait for one that is done. */
const SESSIONS_MAX = 64;

/** The session of a transaction, and its newest statement. */
interface Owned {
  readonly session: SqlSession;
  last: Promise<unknown>;
  /** BEGIN was run. When no transaction is open after that, it is over. */
  hasBegun: boolean;
}

const silent = { notice: () => undefined, notification: () => undefined, setting: () => undefined };

export class SqlSessions implements SqlService {
  readonly #server: SqlServer;
  readonly #free: SqlSession[] = [];
  readonly #waiting: ((session: SqlSession | Promise<SqlSession>) => void)[] = [];
  /** They have lost an advisory lock. One more statement hears of that, and then they go. */
  readonly #terminated = new WeakSet<SqlSession>();
  readonly #owned = new Map<number, Owned>();
  #count = 0;
  #numbers = 0;

  constructor(server: SqlServer) {
    this.#server = server;
  }

  async #take(): Promise<SqlSession> {
    const free = this.#free.pop();
    if (free !== undefined) return free;
    if (this.#count >= SESSIONS_MAX) return await new Promise((resolve) => this.#waiting.push(resolve));
    this.#count++;
    try {
      const listener = { ...silent, terminated: () => void this.#terminated.add(session) };
      const session: SqlSession = await this.#server.open({
        user: "althing",
        database: "althing",
        settings: new Map(),
        listener,
      });
      return session;
    } catch (error) {
      this.#count--;
      throw error;
    }
  }

  #give(session: SqlSession): void {
    const next = this.#waiting.shift();
    if (this.#terminated.has(session)) {
      this.#count--;
      next?.(this.#take());
    } else if (next === undefined) this.#free.push(session);
    else next(session);
  }

  async open(): Promise<number> {
    const number = ++this.#numbers;
    this.#owned.set(number, { session: await this.#take(), last: Promise.resolve(), hasBegun: false });
    return number;
  }

  async close(number: number): Promise<void> {
    const owned = this.#owned.get(number);
    if (owned === undefined) return;
    this.#owned.delete(number);
    const { session } = owned;
    session.cancel(); // a statement that the application did not wait for
    try {
      await inTurn(owned, () => rollBack(session));
    } finally {
      this.#give(session);
    }
  }

  async run({ session: number, text, parameters }: SqlRequest): Promise<SqlAnswer> {
    if (number !== undefined) {
      const owned = this.#owned.get(number);
      if (owned === undefined) throw isOver();
      return await inTurn(owned, async () => {
        const { session } = owned;
        if (this.#owned.get(number) !== owned || (owned.hasBegun && session.transaction === "none")) throw isOver();
        const answer = await runIn(session, text, parameters);
        owned.hasBegun ||= session.transaction !== "none";
        return answer;
      });
    }
    const session = await this.#take();
    try {
      const answer = await runIn(session, text, parameters);
      if (session.transaction === "none") return answer;
      await rollBack(session); // the next statement may have another session, and this one would belong to somebody else
      throw new SqlError("0A000", "a statement cannot begin a transaction for the ones after it", {
        hint: "Use sql.transaction(async (sql) => …).",
      });
    } finally {
      this.#give(session);
    }
  }
}

/** What a string or a row takes in memory beside its content. */
const TEXT_BYTES = 24;

const isOver = (): SqlError => new SqlError("25P01", "Cannot run the statement: its transaction is over");

function inTurn<T>(owned: Owned, work: () => Promise<T>): Promise<T> {
  const result = owned.last.then(work);
  owned.last = result.catch(() => undefined); // whoever has called it hears of it
  return result;
}

async function rollBack(session: SqlSession): Promise<void> {
  if (session.transaction !== "none") for await (const _ of session.query("ROLLBACK")) void _;
}

async function runIn(session: SqlSession, text: string, parameters: readonly (string | null)[]): Promise<SqlAnswer> {
  try {
    const { parameterTypes } = await session.prepare("", text, []);
    const { environment } = session;
    if (parameters.length !== parameterTypes.length) {
      throw new SqlError(
        "08P01",
        `the statement has ${parameterTypes.length} parameters, and ${parameters.length} were given`,
      );
    }
    const values = parameters.map((value, i) => {
      if (value?.includes("\0") === true)
        throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
      return value === null ? null : (parameterTypes[i]?.parse(value, -1, environment) ?? null);
    });
    await session.bind("", "", values);
    const result = await session.execute("", 0, true);
    switch (result.type) {
      case "empty":
        return { columns: [], rows: [], tag: "" };
      case "done":
        return { columns: [], rows: [], tag: result.tag };
      case "rows": {
        const rows: (readonly (string | null)[])[] = [];
        const { budget } = environment;
        let bytes = 0;
        try {
          for (let batch = await result.next(); batch !== undefined; batch = await result.next()) {
            for (const row of batch) {
              if (budget.isDue) await budget.pause();
              const texts = row.map((value, i) =>
                value === null ? null : (result.columns[i]?.type.textOf(value, environment) ?? null),
              );
              const size = texts.reduce((sum, text) => sum + TEXT_BYTES + (text?.length ?? 0), TEXT_BYTES);
              budget.hold(size); // the whole result is in memory at once
              bytes += size;
              rows.push(texts);
            }
          }
        } catch (error) {
          session.fail();
          throw error;
        } finally {
          budget.release(bytes);
        }
        const columns = result.columns.map(({ name, type }) => ({
          name,
          oid: type.oid,
          ...(type.element === undefined ? {} : { element: type.element.oid }),
        }));
        return { columns, rows, tag: result.end?.type === "done" ? result.end.tag : "" };
      }
      case "copy-in":
        return await result.fail("COPY needs a client of PostgreSQL's protocol");
      case "copy-out":
        throw new SqlError("0A000", "COPY TO STDOUT needs a client of PostgreSQL's protocol");
    }
  } catch (error) {
    session.fail(); // it has not seen a parameter that makes no sense
    throw error;
  } finally {
    await session.sync();
  }
}
