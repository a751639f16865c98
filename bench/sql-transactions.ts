/**
 * `node bench/sql-transactions.ts [--clients 1] [--transactions 4000] [--script tpcb|simple|select] [--profile file]`:
 * what a small transaction of SQL costs a node: CPU time, syncs of the log, and time that it waits for. One node on
 * this machine's disk, with its clients in the same process and without sockets. CPU times hardly depend on other load
 * of the machine, so compare those.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { defaultLimits, defaultTimings } from "../src/config/limits.ts";
import { nodeDefaults } from "../src/config/node-config.ts";
import { noopObserver, type Observer } from "../src/ports/observer.ts";
import { openServer } from "../src/server/server.ts";
import type { SqlServer, SqlSession } from "../src/sql/contract/sql-session.ts";
import type { SqlValue } from "../src/sql/values/sql-value.ts";

const ACCOUNTS = 10_000;
const TELLERS = 10;

/** The statements of pgbench's scripts. Parameters: account, teller, delta. */
const statements = {
  begin: ["BEGIN"],
  account: ["UPDATE pgbench_accounts SET abalance = abalance + $2 WHERE aid = $1", 0, 2],
  balance: ["SELECT abalance FROM pgbench_accounts WHERE aid = $1", 0],
  teller: ["UPDATE pgbench_tellers SET tbalance = tbalance + $2 WHERE tid = $1", 1, 2],
  branch: ["UPDATE pgbench_branches SET bbalance = bbalance + $1 WHERE bid = 1", 2],
  history: [
    "INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES ($1, 1, $2, $3, CURRENT_TIMESTAMP)",
    1,
    0,
    2,
  ],
  commit: ["COMMIT"],
} as const satisfies Record<string, readonly [string, ...number[]]>;

const scripts: Readonly<Record<string, readonly (keyof typeof statements)[]>> = {
  tpcb: ["begin", "account", "balance", "teller", "branch", "history", "commit"],
  simple: ["begin", "account", "balance", "history", "commit"],
  select: ["balance"],
};

const { values: options } = parseArgs({
  options: {
    clients: { type: "string", default: "1" },
    transactions: { type: "string", default: "4000" },
    script: { type: "string", default: "tpcb" },
    rounds: { type: "string", default: "3" },
    profile: { type: "string" },
  },
});
const script = scripts[options.script];
if (script === undefined) throw new Error(`There is no script ${options.script}`);

const folder = mkdtempSync(join(tmpdir(), "althing-bench-sql-transactions-"));
let syncs = 0;
const observer: Observer = {
  observe: (event) => {
    if (event.type === "wal-flush") syncs++;
    noopObserver.observe(event);
  },
};
const server = await openServer({
  node: {
    ...nodeDefaults,
    id: 1,
    name: "node-1",
    peerListen: "127.0.0.1:0",
    clientUrls: [],
    initialMembers: [{ id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] }],
    limits: defaultLimits,
    timings: defaultTimings,
  },
  dir: folder,
  listen: "127.0.0.1:0",
  insecure: false,
  version: "0.0.0",
  processMetrics: false,
  observer,
});
try {
  if (server.sql === undefined) throw new Error("This node holds no tables");
  await prepareTables(server.sql);
  const clients = await Promise.all(Array.from({ length: Number(options.clients) }, () => connect(server.sql)));
  const each = Math.ceil(Number(options.transactions) / clients.length);
  for (let round = 1; round <= Number(options.rounds); round++) {
    const inspector = round === Number(options.rounds) && options.profile !== undefined ? new Session() : undefined;
    if (inspector !== undefined) {
      inspector.connect();
      await inspector.post("Profiler.enable");
      await inspector.post("Profiler.setSamplingInterval", { interval: 250 });
      await inspector.post("Profiler.start");
    }
    const [from, cpu, synced] = [performance.now(), process.cpuUsage(), syncs];
    await Promise.all(clients.map((client) => runScript(client, each)));
    const { user, system } = process.cpuUsage(cpu);
    const count = each * clients.length;
    const seconds = (performance.now() - from) / 1_000;
    console.log(
      `${options.script}, ${clients.length} clients: ${((user + system) / count).toFixed(0)} µs of CPU time each, ${((syncs - synced) / count).toFixed(2)} syncs, ${(count / seconds).toFixed(0)}/s`,
    );
    if (inspector === undefined || options.profile === undefined) continue;
    const { profile } = await inspector.post("Profiler.stop");
    writeFileSync(options.profile, JSON.stringify(profile));
  }
} finally {
  await server.close();
  rmSync(folder, { recursive: true, force: true });
}

async function connect(sql: SqlServer | undefined): Promise<SqlSession> {
  const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
  const session = await sql?.open({ user: "althing", database: "althing", settings: new Map(), listener });
  if (session === undefined) throw new Error("This node holds no tables");
  for (const name of script ?? []) await session.prepare(name, statements[name][0], []);
  return session;
}

async function prepareTables(sql: SqlServer): Promise<void> {
  const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
  const session = await sql.open({ user: "althing", database: "althing", settings: new Map(), listener });
  const text = `
    CREATE TABLE pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22));
    CREATE TABLE pgbench_tellers (tid int NOT NULL PRIMARY KEY, bid int, tbalance int, filler char(84));
    CREATE TABLE pgbench_accounts (aid int NOT NULL PRIMARY KEY, bid int, abalance int, filler char(84));
    CREATE TABLE pgbench_branches (bid int NOT NULL PRIMARY KEY, bbalance int, filler char(88));
    INSERT INTO pgbench_branches VALUES (1, 0);
    INSERT INTO pgbench_tellers SELECT n, 1, 0 FROM generate_series(1, ${TELLERS}) n;
    INSERT INTO pgbench_accounts SELECT n, 1, 0, 'é' FROM generate_series(1, ${ACCOUNTS}) n`;
  for await (const result of session.query(text)) if (result.type !== "done") throw new Error("not a change");
  await session.close();
}

async function runScript(session: SqlSession, times: number): Promise<void> {
  for (let i = 0; i < times; i++) {
    const drawn = [1 + below(ACCOUNTS), 1 + below(TELLERS), below(10_001) - 5_000] as const;
    for (const name of script ?? []) {
      const [, ...places] = statements[name] as readonly [string, ...number[]];
      const parameters = places.map((place): SqlValue => drawn[place] ?? null);
      await session.bind("", name, parameters);
      const result = await session.execute("", 0, true);
      if (result.type === "rows") while ((await result.next()) !== undefined);
      await session.sync();
    }
  }
}

function below(end: number): number {
  return Math.floor(Math.random() * end);
}
