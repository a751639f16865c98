/**
 * Clients of all systems on a real cluster, for upgrades, resizing and soak runs. Each *lane* repeats one operation and
 * checks its result. The data stays bounded, because the lanes overwrite a fixed number of slots.
 *
 * What must hold: a slot has its last acknowledged value, or one whose outcome is unknown. The sum of the accounts never
 * changes. Every saga completes all its steps, and every job writes the right counts. See also `commit-lanes.ts`.
 */
import { fileURLToPath } from "node:url";
import { AlthingError } from "../../../src/base/errors.ts";
import { type Client, connect } from "../../../src/client.ts";
import { runJobFile } from "../../../src/jobs/run-job.ts";
import { openEngine, type SagaEngine, saga } from "../../../src/saga.ts";
import { branchLane } from "./branch-lane.ts";
import { createOrders, orderLane, orderSagas, twoPhaseLane } from "./commit-lanes.ts";
import { check, type Lane, LIMIT_MS, WAIT } from "./lane.ts";
import { sleep, until } from "./until.ts";

const SLOTS = 8;
const ACCOUNTS = 10;
/** More than a backfill batch, so that a schema change runs online if the cluster version allows it. */
const STOCK_ROWS = 700;
const BUCKET = "mixed";
const WORDS = 2_000;
/** In the row of its name, in one message, and as a stream. */
const FILE_BYTES = [100, 5_000, 300_000];
/** Erasure-coded. */
const ARCHIVE = "archive";
const DISK_IMAGE = `${BUCKET}/disk.img`;
/** Unaligned, so that neighboring slots share extents. */
const SECTOR_BYTES = 5_000;
const WORD_COUNT = fileURLToPath(new URL("../../../examples/word-count.ts", import.meta.url));

/**
 * The errors that a fault may cause. Any other one fails the run at its end, so that a long run reports all. A branch of
 * two-phase commit gets 55P03 if a fault keeps the previous branch prepared for longer than its `lock_timeout` of 5 s.
 */
const expectedCodes = new Set(
  `GROUP_NO_LEADER GROUP_OVERLOADED OUTCOME_UNKNOWN SESSION_EXPIRED TIMEOUT CLOSED UNREACHABLE TXN_RETRY TXN_TIMEOUT
   TXN_DEADLOCK TXN_LOCK_TIMEOUT NO_LEADER LEADER_CHANGED 08001 08003 08006 08007 40001 40003 40P01 55P03 57014
   57P01 57P03 TIMEOUT_CONNECTION_LOST DISK_FULL NO_SPACE 53100`.split(/\s+/),
);

const definitions = [
  "create index if not exists by_n on stock (n)",
  "alter table stock add if not exists tag uuid default gen_random_uuid()",
  "drop index if exists by_n",
  "alter table stock drop if exists tag",
];

const trip = saga("mixed-load", async (ctx, n: number) => {
  const first = await ctx.step("first", () => Promise.resolve(n + 1));
  await ctx.sleep(300);
  return await ctx.step("second", () => Promise.resolve(2 * first));
});

export interface Credentials {
  readonly ca?: string;
  readonly token?: string;
}

/** Slots of one system. A slot that was never written reads 0. */
interface Store {
  read(slot: number): Promise<number>;
  write(slot: number, n: number): Promise<unknown>;
}

export class MixedLoad {
  /** By lane. */
  readonly counts: Map<string, { done: number; failed: number }> = new Map();
  readonly #owned: readonly AsyncDisposable[];
  readonly #lanes: readonly Lane[];
  readonly #running: Promise<unknown>;
  readonly #unexpected: string[] = [];
  #violation: Error | undefined;
  #isStopping = false;

  private constructor(lanes: readonly Lane[], owned: readonly AsyncDisposable[]) {
    this.#owned = owned;
    this.#lanes = lanes;
    this.#running = Promise.all(this.#lanes.map((lane) => this.#run(lane)));
  }

  /** Creates the tables and files in an empty, healthy cluster, and starts the lanes. */
  static async start(
    endpoints: readonly string[],
    credentials: Credentials = {},
    { hasBranches = false, more = [] }: { readonly hasBranches?: boolean; readonly more?: readonly Lane[] } = {},
  ): Promise<MixedLoad> {
    const client = await connect(endpoints, credentials);
    await client.sql.exec(
      `create table accounts (id int primary key, balance int);
       insert into accounts select g, 0 from generate_series(0, ${ACCOUNTS - 1}) g;
       create table stock (id int primary key, n int);
       insert into stock select g, 0 from generate_series(0, ${STOCK_ROWS - 1}) g`,
    );
    await client.files.createBucket(BUCKET);
    await client.files.write(`${BUCKET}/in/words`, "ein 語 ein\n".repeat(WORDS));
    await client.files.write(DISK_IMAGE, "0".padEnd(SECTOR_BYTES).repeat(SLOTS));
    await client.files.createBucket(ARCHIVE);
    await client.files.setErasureCoding(ARCHIVE, { dataShards: 2, parityShards: 1 });
    await client.sql.exec("create database second");
    await createOrders(client);
    const branches = hasBranches ? [...(await lastingBranchLanes(client)), await branchLane(client)] : [];
    const second = await connect(endpoints, { ...credentials, sql: { database: "second" } });
    const engine = await openEngine(client, { sagas: [trip, ...orderSagas], retentionMs: 5 * 60_000 });
    const twoPhase = await twoPhaseLane(client, second);
    const ddl: Lane = {
      name: "ddl",
      pauseMs: 1_000,
      step: (n) => client.sql.exec(definitions[n % definitions.length] ?? "", WAIT),
    };
    const registers = Object.entries(storesOf(client)).map(([name, store]) => registerLane(name, store));
    const others = [bankLane(client), ddl, sagaLane(engine), orderLane(client), twoPhase, jobLane(client, credentials)];
    return new MixedLoad([...registers, ...others, ...branches, ...more], [twoPhase, engine, second, client]);
  }

  /** Waits until every lane has completed an operation that began after this call. Fails after a violation. */
  async advance(): Promise<void> {
    const before = new Map([...this.counts].map(([name, { done }]) => [name, done]));
    const behind = (): readonly string[] =>
      [...this.counts].filter(([name, { done }]) => done < (before.get(name) ?? 0) + 2).map(([name]) => name);
    const isDone = (): true | undefined => this.#violation !== undefined || behind().length === 0 || undefined;
    await until("progress", LIMIT_MS, isDone, 100).catch((cause: unknown) => {
      throw new Error(`Cannot continue: no progress of ${behind().join(", ")}; ${this.summary}`, { cause });
    });
    if (this.#violation !== undefined) throw this.#violation;
  }

  /** Ends the lanes, and reads all data once more. The cluster must be healthy. */
  async finish(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
    if (this.#violation !== undefined) throw this.#violation;
    for (const lane of this.#lanes) await lane.verify?.();
    check(this.#unexpected.length === 0, `Nothing was lost, but clients got:\n${this.#unexpected.join("\n")}`);
  }

  /** `sql 120 (3 failed), kv 118, …` */
  get summary(): string {
    const lanes = [...this.counts];
    return lanes
      .map(([name, { done, failed }]) => `${name} ${done}${failed > 0 ? ` (${failed} failed)` : ""}`)
      .join(", ");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    for (const owned of this.#owned) await owned[Symbol.asyncDispose]();
  }

  async #run(lane: Lane): Promise<void> {
    const count = { done: 0, failed: 0 };
    this.counts.set(lane.name, count);
    for (let n = 1; !this.#isStopping && this.#violation === undefined; n++) {
      try {
        await lane.step(n);
        count.done++;
      } catch (error) {
        count.failed++;
        const text = `${lane.name}, attempt ${n}: ${String(error)}`;
        if (!(error instanceof AlthingError)) this.#violation ??= new Error(text, { cause: error });
        else if (!expectedCodes.has(error.code)) {
          this.#unexpected.push(`${error.code}, ${text}`);
          process.stderr.write(`Unexpected error ${error.code}, ${text}\n`);
        }
      }
      await sleep(lane.pauseMs);
    }
  }
}

function storesOf({ sql, kv, db, files }: Client): Readonly<Record<string, Store>> {
  const contents = (n: number): string => `${n} `.repeat(Math.ceil((FILE_BYTES[n % FILE_BYTES.length] ?? 0) / 6));
  const wholeFiles = (bucket: string): Store => ({
    write: (slot, n) => files.write(`${bucket}/slots/${slot}`, contents(n), WAIT),
    read: async (slot) => {
      if (!(await files.exists(`${bucket}/slots/${slot}`, WAIT))) return 0;
      const text = await files.text(`${bucket}/slots/${slot}`, WAIT);
      const n = Number.parseInt(text, 10);
      check(text === contents(n), `file ${slot} in ${bucket} has wrong contents`);
      return n;
    },
  });
  return {
    sql: {
      write: (slot, n) => sql.query("update stock set n = $2 where id = $1", [slot, n], WAIT),
      read: async (slot) => {
        // The subquery uses the index `by_n` while it exists.
        const text =
          "select n, (select count(*)::int from stock i where i.n = s.n) as found from stock s where id = $1";
        const [row] = await sql.query<{ n: number; found: number }>(text, [slot], WAIT);
        check(row !== undefined && row.found > 0, `row ${slot} is missing from the table or its index`);
        return row?.n ?? 0;
      },
    },
    kv: {
      write: (slot, n) => kv.put(`mixed/${slot}`, String(n), WAIT),
      read: async (slot) => Number((await kv.get(`mixed/${slot}`, WAIT)) ?? 0),
    },
    db: {
      write: (slot, n) => db.put(["mixed", slot], n, WAIT),
      read: async (slot) => Number((await db.get(["mixed", slot], WAIT)) ?? 0),
    },
    files: wholeFiles(BUCKET),
    archive: wholeFiles(ARCHIVE),
    sectors: {
      write: async (slot, n) => {
        await using file = await files.open(DISK_IMAGE, "r+");
        await file.pwrite(String(n).padEnd(SECTOR_BYTES), slot * SECTOR_BYTES);
      },
      read: async (slot) => {
        const image = await files.text(DISK_IMAGE, WAIT);
        check(image.length === SLOTS * SECTOR_BYTES, `the disk image has ${image.length} bytes`);
        return Number(image.slice(slot * SECTOR_BYTES, (slot + 1) * SECTOR_BYTES));
      },
    },
  };
}

/** One branch lasts for the whole run. It writes the same slots as its parent, so each would notice the other's writes. */
async function lastingBranchLanes(client: Client): Promise<readonly Lane[]> {
  const stores = Object.entries(storesOf(await client.branches.create("lasting")));
  return stores
    .filter(([name]) => ["sql", "db", "files"].includes(name))
    .map(([name, store]) => ({ ...registerLane(`branch ${name}`, store), pauseMs: 300 }));
}

function registerLane(name: string, store: Store): Lane {
  const acknowledged = new Map<number, number>();
  /** A write with an unknown outcome may take effect at any later time. */
  const unknown = new Set<number>();
  const verify = async (slot: number): Promise<void> => {
    const found = await store.read(slot);
    const last = acknowledged.get(slot) ?? 0;
    const isPossible = found === last || (unknown.has(found) && found % SLOTS === slot);
    check(isPossible, `slot ${slot} has ${found}, but the last acknowledged write was ${last}`);
  };
  return {
    name,
    pauseMs: 100,
    step: async (n) => {
      await verify(n % SLOTS);
      unknown.add(n);
      await store.write(n % SLOTS, n);
      unknown.delete(n);
      acknowledged.set(n % SLOTS, n);
    },
    verify: async () => {
      for (let slot = 0; slot < SLOTS; slot++) await verify(slot);
    },
  };
}

function bankLane({ sql }: Client): Lane {
  const verify = async (): Promise<void> => {
    const text = "select sum(balance)::int as sum, count(*)::int as count from accounts";
    const [row] = await sql.query<{ sum: number; count: number }>(text, [], WAIT);
    check(row?.sum === 0 && row.count === ACCOUNTS, `the accounts have ${JSON.stringify(row)}`);
  };
  const step = async (n: number): Promise<void> => {
    await sql.transaction(async (tx) => {
      await tx`update accounts set balance = balance - 7 where id = ${n % ACCOUNTS}`;
      await tx`update accounts set balance = balance + 7 where id = ${(3 * n + 1) % ACCOUNTS}`;
    }, WAIT);
    await verify();
  };
  return { name: "bank", pauseMs: 100, step, verify };
}

function sagaLane(engine: SagaEngine): Lane {
  const started: number[] = [];
  /** A run stays in the list until its result was seen. */
  const verify = async (): Promise<void> => {
    for (let n = started[0]; n !== undefined; n = started[0]) {
      const result = await engine.run(`trip-${n}`).result(WAIT);
      check(result === 2 * (n + 1), `saga ${n} has returned ${String(result)}`);
      started.shift();
    }
  };
  const step = async (n: number): Promise<void> => {
    await engine.start(trip, n, { id: `trip-${n}` });
    started.push(n);
    await verify();
  };
  return { name: "sagas", pauseMs: 100, step, verify };
}

function jobLane({ files, endpoints }: Client, credentials: Credentials): Lane {
  const step = async (n: number): Promise<void> => {
    const output = `${BUCKET}/out/${n}`;
    const options = { ...credentials, input: `${BUCKET}/in`, output, endpoints, maxAttempts: 20 };
    await runJobFile(WORD_COUNT, { ...options, where: "nodes" });
    let text = "";
    for await (const { path } of files.list(output)) text += await files.text(path, WAIT);
    const counts = text.match(/\d+/g)?.sort().join();
    check(counts === `${WORDS},${2 * WORDS}`, `job ${n} has written ${text}`);
    await files.remove(`${BUCKET}/out/`, { recursive: true, ...WAIT });
  };
  return { name: "jobs", pauseMs: 2_000, step };
}
