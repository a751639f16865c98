/**
 * Records PostgreSQL's responses in the scripts of `test/sql/isolation/`. Add new scenarios without responses, run
 * `node scripts/record-isolation.ts [name …]`, and review the result.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { sharedPostgres } from "../src/host/postgres/testing/postgres-server.ts";
import {
  type Level,
  levels,
  parseScenarios,
  playScenario,
  type Running,
  type ScriptedServer,
  type ScriptedSession,
  textOfScenarios,
} from "../src/sql/session/testing/isolation-script.ts";

const folder = join(import.meta.dirname, "../test/sql/isolation");
const ROUND_MS = 15;

class RecordedSession implements ScriptedSession {
  readonly client: pg.Client;
  pid = 0;

  constructor(connectionString: string) {
    this.client = new pg.Client({ connectionString, types: { getTypeParser: () => (value: string) => value } });
  }

  async run(sql: string): Promise<string> {
    try {
      const { command, rowCount, rows, fields } = await this.client.query<string[]>({ text: sql, rowMode: "array" });
      if (fields.length > 0) {
        const lines = rows.map((row) => row.map((value) => value ?? "∅").join("|"));
        return lines.length === 0 ? "no rows" : lines.join(" ");
      }
      return /^(INSERT|UPDATE|DELETE|MERGE)$/.test(command) ? `${command} ${rowCount}` : command;
    } catch (error) {
      if (!(error instanceof pg.DatabaseError)) throw error;
      return `${error.code ?? ""} ${error.message}`;
    }
  }
}

/** One server per scenario and isolation level. */
class RecordedServer implements ScriptedServer {
  readonly #url: string;
  readonly #sessions: RecordedSession[] = [];
  readonly #watcher: pg.Client;

  constructor(url: string, watcher: pg.Client) {
    this.#url = url;
    this.#watcher = watcher;
  }

  async connect(level: Level): Promise<RecordedSession> {
    const session = new RecordedSession(this.#url);
    this.#sessions.push(session);
    await session.client.connect();
    session.pid = Number(await session.run("select pg_backend_pid()"));
    await session.run(`set default_transaction_isolation = '${level}'`);
    return session;
  }

  /**
   * A statement counts as blocked after two consecutive polls: the first may fall between a lock release and its
   * effect.
   */
  async settle(running: readonly Running[]): Promise<void> {
    for (let quiet = 0; quiet < 2;) {
      await new Promise((resolve) => setTimeout(resolve, ROUND_MS));
      const pids = running
        .filter(({ result }) => result === undefined)
        .map(({ session }) => (session as RecordedSession).pid);
      const { rows } = await this.#watcher.query<{ readonly waits: boolean }>(
        "select cardinality(pg_blocking_pids(pid)) > 0 as waits from unnest($1::int[]) pid",
        [pids],
      );
      quiet = rows.every(({ waits }) => waits) ? quiet + 1 : 0;
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#sessions.map(({ client }) => client.end()));
  }
}

if (import.meta.main) {
  const wanted = process.argv.slice(2);
  const { url } = await sharedPostgres();
  const watcher = new pg.Client({ connectionString: url });
  await watcher.connect();
  for (const name of readdirSync(folder)) {
    if (wanted.length > 0 && !wanted.some((part) => name.includes(part))) continue;
    const path = join(folder, name);
    const scenarios = parseScenarios(readFileSync(path, "utf8"));
    for (const scenario of scenarios) {
      for (const level of levels) {
        await watcher.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public");
        const server = new RecordedServer(url, watcher);
        const results = await playScenario(scenario, level, server);
        for (const [i, { results: kept }] of scenario.steps.entries()) kept.set(level, results[i] ?? "");
        await server.close();
      }
    }
    writeFileSync(path, textOfScenarios(scenarios));
  }
  await watcher.end();
  process.exit(0); // the server exits with this process
}
