/**
 * A real PostgreSQL for tests in virtual time. Statements run serially in request order, and no time passes meanwhile,
 * so a seed reproduces the same run.
 */
import { Prng } from "../../base/prng.ts";
import { PgLink } from "../../host/postgres/pg-link.ts";
import { sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import type { PostgresLink, SqlRow, SqlStatement } from "../../ports/postgres.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { notify } from "../journals/postgres/statements.ts";
import { prepareTables } from "../journals/postgres/tables.ts";

const tables = ["run", "entry", "inbox", "worker", "ended_worker", "awaited", "shared"];
/** The probability that a statement is executed twice, as after a broken connection. */
const REPEATED = 0.05;

let opened: Promise<PgLink> | undefined;

async function open(): Promise<PgLink> {
  const { url } = await sharedPostgres();
  const link = await PgLink.open(url);
  await prepareTables(link);
  return link;
}

export class PostgresInVirtualTime {
  readonly #prng: Prng;
  readonly #listeners = new Set<(payload: string | undefined) => void>();
  #last: Promise<unknown>;
  #count = 0;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
    opened ??= open();
    this.#last = opened.then((link) => link.script(tables.map((name) => `delete from althing_saga.${name}`).join(";")));
  }

  /** Creates the link of one process. */
  newLink(): PostgresLink {
    const own = new Set<(payload: string | undefined) => void>();
    return {
      query: (statement, values) => this.#query(statement, values),
      script: () => Promise.reject(new Error("only migrations are scripts")),
      listen: (_, listener) => {
        own.add(listener);
        this.#listeners.add(listener);
      },
      close: async () => {
        for (const listener of own) this.#listeners.delete(listener);
        await Promise.resolve();
      },
    };
  }

  /** Resolves when no statement is in flight and the last one has triggered no other. */
  async settled(): Promise<void> {
    for (let count = -1; count !== this.#count;) {
      count = this.#count;
      await this.#last;
      await settle();
    }
  }

  #query(statement: SqlStatement, values: readonly unknown[]): Promise<readonly SqlRow[]> {
    this.#count++;
    const isRetry = this.#prng.chance(REPEATED) && statement.runsOnce !== true;
    const result = this.#last.then(async () => {
      const link = await (opened ?? open());
      if (isRetry) await link.query(statement, values);
      return await link.query(statement, values);
    });
    this.#last = result.catch(() => undefined);
    // Its only value
    if (statement === notify) void this.#last.then(() => this.#notify(values[0] as readonly string[]));
    return result;
  }

  #notify(payloads: readonly string[]): void {
    for (const text of payloads) for (const listener of this.#listeners) listener(text);
  }
}
