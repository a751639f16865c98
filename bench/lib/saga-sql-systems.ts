/** The systems of `npm run bench saga-sql`. The sagas run in the process of the benchmark. */
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { join } from "node:path";
import { start } from "../../src/althing.ts";
import { connect } from "../../src/client.ts";
import {
  LATE_BEGIN,
  type PipelinedSql,
  type PipelineOptions,
  SEND_WITH_NEXT,
} from "../../src/database/sql-pipeline.ts";
import { PostgresServer } from "../../src/host/postgres/testing/postgres-server.ts";
import { openEngine, saga } from "../../src/saga.ts";
import { installPackages } from "./npm-packages.ts";
import type { Dbos } from "./saga-dbos.ts";
import { STEP } from "./saga-peer.ts";
import { althingOnNodes } from "./saga-systems.ts";

/** The steps of one run. Each inserts one row. */
export const STEPS = 5;
const TABLE = "create table orders (id int primary key, item text)";
const INSERT = "insert into orders values ($1, $2)";
const ITEM = "chaise à bras";
const RECORDS = "create table records (key text primary key, value text)";
const RECORD = "insert into records values ($1, $2)";
/** As long as the entries that a step commits. */
const ENTRY = STEP.repeat(18);
const CONNECTIONS = 64;

export interface StepSystem {
  readonly name: string;
  /** The processes of its servers, other than this one. */
  servers(): readonly number[];
  /** Starts a run of `STEPS` steps, and waits for its result. */
  run(): Promise<unknown>;
  close(): Promise<void>;
}

export interface AlthingSystem extends StepSystem {
  /**
   * The transactions of one run, in as many round trips, without a saga. `isRecorded`: each also inserts a record
   * and an entry into a table, and two more commits stand for the start and the end of the run.
   */
  floor(isRecorded: boolean): Promise<void>;
  /** A transaction that inserts a row, and then runs `statement` with the row's id. */
  order(statement: string | undefined): Promise<void>;
  /** The time from the response to a commit with a start until the run's first step begins. */
  firstStepMs(): Promise<number>;
}

export async function openAlthing(
  folder: string,
  kind: "embedded" | "nodes",
  profiles?: string,
): Promise<AlthingSystem> {
  const nodes = kind === "nodes" ? await althingOnNodes(folder, profiles) : undefined;
  const source =
    nodes === undefined ? await start({ dir: join(folder, "embedded"), listen: false }) : await connect(nodes.url);
  await source.sql.exec(`${TABLE}; ${RECORDS}`);
  let ids = 0;
  let stepped = Promise.withResolvers<number>();
  const steps = saga("steps", async (ctx) => {
    for (let i = 0; i < STEPS; i++) await ctx.sql(STEP, async (sql) => (await sql.query(INSERT, [++ids, ITEM])).count);
  });
  const first = saga("first", (ctx) => ctx.step(STEP, () => stepped.resolve(performance.now())));
  const engine = await openEngine(source, { sagas: [steps, first], onEvent: () => undefined });
  const order = (statement: string | undefined): Promise<void> =>
    source.sql.transaction(async (sql) => {
      const id = ++ids;
      await sql.query(INSERT, [id, ITEM]);
      if (statement !== undefined) await sql.query(statement, [id]);
    });
  return {
    name: nodes?.name ?? "Althing, one embedded node",
    servers: () => nodes?.servers() ?? [],
    run: async () => await (await engine.start(steps, undefined)).result(),
    floor: async (isRecorded) => {
      const options: PipelineOptions = { [LATE_BEGIN]: true };
      const run = randomUUID();
      if (isRecorded) await source.sql.query(RECORD, [`${run} start`, ENTRY]);
      for (let i = 0; i < STEPS; i++) {
        await source.sql.transaction(async (sql: PipelinedSql) => {
          if (isRecorded) sql[SEND_WITH_NEXT]?.(RECORD, [`${run} record ${i}`, "1"]);
          await sql.query(INSERT, [++ids, ITEM]);
          if (isRecorded) sql[SEND_WITH_NEXT]?.(RECORD, [`${run} entry ${i}`, ENTRY]);
        }, options);
      }
      if (isRecorded) await source.sql.query(RECORD, [`${run} end`, ENTRY]);
    },
    order,
    firstStepMs: async () => {
      stepped = Promise.withResolvers();
      const id = `first-${ids + 1}`;
      await order("select althing.start('first', id => 'first-' || $1)");
      const committedMs = performance.now();
      const steppedMs = await stepped.promise;
      await engine.run(id).result();
      return steppedMs - committedMs;
    },
    close: async () => {
      await engine.close();
      await source.close();
      await nodes?.close();
    },
  };
}

/** The part of `@dbos-inc/postgres-datasource` that the benchmark uses. */
interface DataSource {
  readonly client: { unsafe(text: string, values?: readonly unknown[], options?: object): Promise<{ count: number }> };
  runTransaction<T>(work: () => Promise<T>, config: { readonly name: string }): Promise<T>;
}

export async function openDbos(folder: string): Promise<StepSystem> {
  const packages = join(folder, "packages");
  // A data source works only with the SDK of its own major version.
  const version = installPackages(packages, ["@dbos-inc/dbos-sdk@4", "@dbos-inc/postgres-datasource@4"]);
  const load = createRequire(join(packages, "package.json"));
  const { DBOS } = load("@dbos-inc/dbos-sdk") as { readonly DBOS: Dbos };
  const { PostgresDataSource } = load("@dbos-inc/postgres-datasource") as {
    readonly PostgresDataSource: new (name: string, options: object) => DataSource;
  };
  const server = await PostgresServer.start({ directory: folder, isSynced: true });
  const { hostname: host, port, username: user, pathname } = new URL(server.url);
  const login = { host, port: Number(port), user, database: pathname.slice(1) };
  const source = new PostgresDataSource("orders", { ...login, max: CONNECTIONS, onnotice: () => undefined });
  let ids = 0;
  const insert = async (): Promise<number> =>
    (await source.client.unsafe(INSERT, [++ids, ITEM], { prepare: true })).count;
  const steps = DBOS.registerWorkflow(
    async () => {
      for (let i = 0; i < STEPS; i++) await source.runTransaction(insert, { name: STEP });
    },
    { name: "steps" },
  );
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: server.url, runAdminServer: false, logLevel: "error" });
  await DBOS.launch();
  await source.runTransaction(() => source.client.unsafe(TABLE), { name: "table" });
  return {
    name: `DBOS Transact ${version}, PostgreSQL`,
    servers: () => [server.pid],
    run: async () => await (await DBOS.startWorkflow(steps)()).getResult(),
    close: async () => {
      await DBOS.shutdown();
      await server.close();
    },
  };
}
