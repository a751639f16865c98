/** PostgreSQL as a test oracle: evaluates thousands of expressions in one query. */
import pg from "pg";
import { sharedPostgres } from "../../../host/postgres/testing/postgres-server.ts";

/** Runs each expression separately, so that one error does not hide the other results. */
const FUNCTION = `create or replace function pg_temp.outcome(expression text) returns text language plpgsql as $$
declare result text;
begin
  execute 'select (' || expression || ')::text' into result;
  return coalesce(result, 'NULL');
exception when others then return sqlstate;
end $$`;

export class Oracle {
  readonly #client: pg.Client;

  private constructor(client: pg.Client) {
    this.#client = client;
  }

  /** Without `url`, the database `postgres` of the shared server, which has the locale C. */
  static async open(settings: Readonly<Record<string, string>> = {}, url?: string): Promise<Oracle> {
    const client = new pg.Client({ connectionString: url ?? (await sharedPostgres()).url });
    await client.connect();
    await client.query(FUNCTION);
    for (const [name, value] of Object.entries({ timezone: "UTC", ...settings })) {
      await client.query("select set_config($1, $2, false)", [name, value]);
    }
    return new Oracle(client);
  }

  /** The results as text, or SQLSTATEs, in the order of the expressions. */
  async outcomes(expressions: readonly string[]): Promise<readonly string[]> {
    const text = "select pg_temp.outcome(e) as outcome from unnest($1::text[]) with ordinality as t(e, n) order by n";
    const { rows } = await this.#client.query<{ outcome: string }>(text, [expressions]);
    return rows.map((row) => row.outcome);
  }

  async query(text: string): Promise<readonly Readonly<Record<string, unknown>>[]> {
    return (await this.#client.query<Record<string, unknown>>(text)).rows;
  }

  async close(): Promise<void> {
    await this.#client.end();
  }
}

export const quote = (text: string): string => `'${text.replaceAll("'", "''")}'`;
