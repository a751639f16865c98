/**
 * A lane of `mixed-load.ts`: an import follows a PostgreSQL server. What must hold: the cluster shows whole
 * transactions, in their order and once each, and the cutover finds equal checksums.
 */
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { connect } from "../../../src/client.ts";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { check, type Lane, LIMIT_MS, WAIT } from "./lane.ts";
import { sleep, until } from "./until.ts";

export interface ImportLaneOptions {
  readonly endpoints: readonly string[];
  readonly credentials: { readonly ca: string; readonly token?: string };
  readonly caFile: string;
  /** The address at which the nodes reach this process. */
  readonly host: string;
}

const DATABASE = "imported";
const ROWS = 20_000;
/** `recent` has no key, so a change that is applied twice would show. */
const RECENT = 50;
const SCHEMA = `create table items (id int primary key, n int, note text);
  insert into items select g, 0, md5(g::text) from generate_series(0, ${ROWS - 1}) g;
  create index on items (n);
  create table recent (n int);
  alter table recent replica identity full;
  insert into recent select generate_series(${1 - RECENT}, 0)`;
const STATE = `select max(n) as n, count(*)::int as count, (select sum(n)::int from items where n > 0) as sum from recent`;

export async function importLane(options: ImportLaneOptions): Promise<Lane & AsyncDisposable> {
  const { endpoints, credentials, caFile, host } = options;
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(mkdtempSync(join(tmpdir(), "althing-hba-")), (path) =>
    rmSync(path, { recursive: true }),
  );
  chmodSync(directory, 0o755);
  writeFileSync(join(directory, "hba"), "host all all samenet trust\n");
  const settings = { wal_level: "logical", listen_addresses: `127.0.0.1,${host}`, hba_file: join(directory, "hba") };
  const server = stack.adopt(await PostgresServer.start({ settings }), (started) => started.close());
  const source = stack.adopt(new pg.Client(server.url), (client) => client.end());
  await source.connect();
  await source.query(SCHEMA);
  const command = async (...args: readonly string[]): Promise<string> => {
    const env = credentials.token === undefined ? {} : { ALTHING_TOKEN: credentials.token };
    const flags = ["--endpoints", endpoints.join(), "--ca-file", caFile];
    const { code, stdout, stderr } = await runCli(["import", ...args, ...flags], { env });
    check(code === 0, `import ${args[0]} has failed: ${stderr}`);
    return stdout;
  };
  const pgDump = join(postgresBinDirectory ?? "", "pg_dump");
  const url = server.url.replace("127.0.0.1", host);
  await command(url, "--database", DATABASE, "--pg-dump", pgDump, "--follow", "--detach");
  const isFollowing = async (): Promise<true | undefined> =>
    (await command("status", DATABASE, "--json")).includes('"state":"following"') || undefined;
  await until("the end of the copy", LIMIT_MS, isFollowing, 1_000);
  const { sql } = stack.use(await connect(endpoints, { ...credentials, sql: { database: DATABASE } }));
  let seen = 0;
  const step = async (n: number): Promise<void> => {
    await source.query(
      `update items set n = n + 1 where id = ${(37 * n) % ROWS};
       insert into recent values (${n}); delete from recent where n = ${n - RECENT}`,
    );
    for (const endMs = performance.now() + LIMIT_MS; seen < n; await sleep(100)) {
      const [row] = await sql.query<{ n: number; count: number; sum: number | null }>(STATE, [], WAIT);
      const isRight = row !== undefined && row.n >= seen && row.count === RECENT && (row.sum ?? 0) === row.n;
      check(isRight, `the import shows ${JSON.stringify(row)} after transaction ${seen}`);
      check(performance.now() < endMs, `the import stays at transaction ${seen} of ${n}`);
      seen = row?.n ?? 0;
    }
  };
  const owned = stack.move();
  const verify = async (): Promise<void> => {
    await command("cutover", DATABASE);
  };
  return { name: "import", pauseMs: 100, step, verify, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
