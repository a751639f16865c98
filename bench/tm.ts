/**
 * `npm run bench tm`: two-phase commit over two PostgreSQL servers, compared with loops that log no decision, and the
 * time for which a dead coordinator's locks stay. See `README.md`. Results go to stdout; progress goes to stderr.
 */
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import pg from "pg";
import { start } from "../src/althing.ts";
import { PostgresServer } from "../src/host/postgres/testing/postgres-server.ts";
import { openTransactionManager, postgresResource } from "../src/two-phase-commit.ts";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { type Plan, startCoordinator } from "../test/e2e/lib/two-phase/coordinator.ts";
import { isInMemory } from "./lib/hardware.ts";
import { cpuMsOf } from "./lib/saga-systems.ts";
import { median, percentile } from "./lib/stats.ts";
import { groupCommit, WITNESS_TABLE, witnessedCommit } from "./lib/tm-floor.ts";

const ACCOUNTS_PER_CLIENT = 100;
const DEPOSIT = "update accounts set balance = balance + 1 where id = $1";

interface Options {
  readonly clients: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly kills: number;
  /** The process ids of the servers. */
  readonly servers: readonly number[];
}

/** Deposits 1 in this account of both databases. */
type Load = (account: number) => Promise<unknown>;

export async function benchTm(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      clients: { type: "string", default: "16" },
      rounds: { type: "string", default: "5" },
      seconds: { type: "string", default: "3" },
      kills: { type: "string", default: "4" },
      dir: { type: "string", default: tmpdir() },
    },
  });
  const count = (name: "clients" | "rounds" | "seconds" | "kills"): number => {
    const value = Number(values[name]);
    if (Number.isSafeInteger(value) && value >= 1) return value;
    throw new Error(`Cannot measure: --${name} is a whole number of at least 1`);
  };
  const options = {
    clients: count("clients"),
    rounds: count("rounds"),
    seconds: count("seconds"),
    kills: count("kills"),
  };
  if (isInMemory(values.dir)) throw new Error(`Cannot measure in ${values.dir}: fsync costs nothing in memory`);
  const directory = mkdtempSync(join(resolve(values.dir), "althing-bench-"));
  chmodSync(directory, 0o755); // PostgreSQL runs as another user
  atExit(() => rmSync(directory, { recursive: true, force: true }));
  const settings = { max_connections: options.clients + 20, max_prepared_transactions: options.clients + 20 };
  const first = await PostgresServer.start({ isSynced: true, directory, settings });
  const second = await PostgresServer.start({ isSynced: true, directory, settings });
  try {
    await measure({ first: first.url, second: second.url }, join(directory, "log"), {
      ...options,
      servers: [first.pid, second.pid],
    });
  } finally {
    await Promise.all([first.close(), second.close()]);
  }
}

async function measure(databases: { first: string; second: string }, dir: string, options: Options): Promise<void> {
  const poolOf = (url: string): pg.Pool => new pg.Pool({ connectionString: url, max: options.clients + 2 });
  const pools = [poolOf(databases.first), poolOf(databases.second)] as const;
  for (const pool of pools) {
    await pool.query(`create table accounts (id int primary key, balance int not null default 0);
      insert into accounts select generate_series(0, ${options.clients * ACCOUNTS_PER_CLIENT}); ${WITNESS_TABLE}`);
  }
  await using node = await start({ dir });
  const resources = { first: postgresResource(pools[0]), second: postgresResource(pools[1]) };
  const tm = await openTransactionManager({ resources, log: node });
  const decide = groupCommit(node.db, options.clients / 2);
  let deposits = await compareLoads(options, {
    "bare loop": (account) => bare(pools, account, false),
    "bare loop, BEGIN to PREPARE in one message": (account) => bare(pools, account, true),
    "floor: with timeouts and witnesses": (account) => witnessedCommit(pools, [DEPOSIT, [account]]),
    "floor: also with logged decisions": (account) => witnessedCommit(pools, [DEPOSIT, [account]], decide),
    "tm.run": (account) =>
      tm.run(async (tx) => {
        await (await tx.use("first")).query(DEPOSIT, [account]);
        await (await tx.use("second")).query(DEPOSIT, [account]);
      }),
  });
  const releasesMs: number[] = [];
  for (let kill = 0; kill < options.kills; kill++) {
    const isDecided = kill % 2 === 1;
    const point = isDecided ? "after the decision" : "after all prepares";
    releasesMs.push(await releaseMs(pools, { log: node.address, databases, point }));
    if (isDecided) deposits++;
  }
  const times = releasesMs.map((ms) => (ms / 1_000).toFixed(1)).join(", ");
  process.stdout.write(`\nFrom kill -9 of a coordinator to the release of its locks: ${times} s\n`);
  await tm.close();
  await verify(pools, deposits);
  await Promise.all(pools.map((pool) => pool.end()));
}

let gids = 0;

/** Prepares and commits both in parallel, with no decision log, witness or timeout. */
async function bare(pools: readonly pg.Pool[], account: number, isOneMessage: boolean): Promise<void> {
  const gid = `'bare-${gids++}'`;
  const clients: pg.PoolClient[] = [];
  for (const pool of pools) {
    const client = await pool.connect();
    clients.push(client);
    if (isOneMessage) continue;
    await client.query("begin");
    await client.query(DEPOSIT, [account]);
  }
  const work = isOneMessage ? `begin; ${DEPOSIT.replace("$1", String(account))}; ` : "";
  await Promise.all(clients.map((client) => client.query(`${work}prepare transaction ${gid}`)));
  await Promise.all(clients.map((client) => client.query(`commit prepared ${gid}`)));
  for (const client of clients) client.release();
}

/** The loads alternate, so that they see the same machine. The first round is a warm-up. Returns the deposits. */
async function compareLoads(
  { clients, rounds, seconds, servers }: Options,
  loads: Record<string, Load>,
): Promise<number> {
  const results = Object.entries(loads).map(([name, load]) => ({
    name,
    load,
    rates: [] as number[],
    ms: [] as number[],
    cpuMs: [] as number[],
  }));
  const usedMs = (): number => cpuMsOf(servers) + (process.cpuUsage().user + process.cpuUsage().system) / 1_000;
  let deposits = 0;
  for (let round = 0; round <= rounds; round++) {
    for (const { name, load, rates, ms, cpuMs } of results) {
      const [usedBeforeMs, beganMs, before] = [usedMs(), performance.now(), deposits];
      const repeat = async (client: number): Promise<void> => {
        for (let i = 0; performance.now() < beganMs + 1_000 * seconds; i++, deposits++) {
          const sentMs = performance.now();
          await load(client * ACCOUNTS_PER_CLIENT + (i % ACCOUNTS_PER_CLIENT));
          if (round > 0) ms.push(performance.now() - sentMs);
        }
      };
      await Promise.all(Array.from({ length: clients }, (_, client) => repeat(client)));
      const rate = (1_000 * (deposits - before)) / (performance.now() - beganMs);
      process.stderr.write(`round ${round}, ${name}: ${Math.round(rate)}/s\n`);
      if (round === 0) continue;
      rates.push(rate);
      cpuMs.push((usedMs() - usedBeforeMs) / (deposits - before));
    }
  }
  const own = median(results.at(-1)?.rates ?? []);
  const lines = results.map(({ name, rates, ms, cpuMs }) => {
    const latencies = [0.5, 0.99].map((share) => `${percentile(ms, share).toFixed(1)} ms`);
    return [
      name,
      Math.round(median(rates)),
      ...latencies,
      `${median(cpuMs).toFixed(2)} ms`,
      (own / median(rates)).toFixed(2),
    ];
  });
  const header = [`${clients} clients`, "transactions/s", "p50", "p99", "CPU", "tm.run ÷ this"];
  const table = [header, ["---", "--:", "--:", "--:", "--:", "--:"], ...lines];
  process.stdout.write(table.map((cells) => `| ${cells.join(" | ")} |\n`).join(""));
  return deposits;
}

async function releaseMs(pools: readonly pg.Pool[], plan: Pick<Plan, "log" | "databases" | "point">): Promise<number> {
  using coordinator = startCoordinator({ ...plan, account: 0, signal: "SIGKILL", timeoutMs: 30_000 });
  await coordinator.txId;
  const killedMs = performance.now();
  const lock = "select from accounts where id = 0 for update";
  for (const pool of pools) {
    const isLocked = await pool.query(`${lock} nowait`).then(
      () => false,
      () => true,
    );
    if (!isLocked) throw new Error("Cannot measure: the coordinator has left no lock");
  }
  await Promise.all(pools.map((pool) => pool.query(lock)));
  return performance.now() - killedMs;
}

async function verify(pools: readonly pg.Pool[], deposits: number): Promise<void> {
  const summary = `select sum(balance)::int as total, md5(string_agg(balance::text, ',' order by id)) as hash,
    (select count(*)::int from pg_prepared_xacts) as prepared from accounts`;
  type Summary = { total: number; hash: string; prepared: number };
  const rows = (await Promise.all(pools.map((pool) => pool.query<Summary>(summary)))).flatMap((it) => it.rows);
  if (rows.some(({ total, hash, prepared }) => total !== deposits || hash !== rows[0]?.hash || prepared > 0))
    throw new Error(`Cannot trust the result: ${deposits} transactions have left ${JSON.stringify(rows)}`);
  process.stdout.write(`Verified: both databases have the same ${deposits} deposits, and no prepared transaction\n`);
}
