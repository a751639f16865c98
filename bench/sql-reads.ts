/**
 * `node bench/sql-reads.ts [rows]`: CPU time of a node's thread for one prepared statement over PostgreSQL's protocol,
 * and for a row of a large scan. The clients run in another thread, so other load on the machine hardly counts. With
 * `--cpu-prof` the profile shows the node alone.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as rest } from "node:timers/promises";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { start } from "../src/althing.ts";

interface Job {
  readonly sql: string;
  readonly clients: number;
  readonly count: number;
  readonly rows: number;
  /** How long a client waits before its next call. Meanwhile the caches of the CPU forget the node. */
  readonly restMs?: number;
}

function frame(letter: string, ...parts: readonly (string | Buffer)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => (typeof part === "string" ? Buffer.from(`${part}\0`) : part)));
  const head = Buffer.alloc(5);
  head.write(letter, "latin1");
  head.writeUInt32BE(body.length + 4, 1);
  return Buffer.concat([head, body]);
}

const u16 = (value: number): Buffer => Buffer.from([value >> 8, value & 255]);
const u32 = (value: number): Buffer =>
  Buffer.from([value >>> 24, (value >> 16) & 255, (value >> 8) & 255, value & 255]);

/** As libpq's PQsendQueryPrepared: bind, describe, execute, sync. */
function call(parameter: string | undefined): Buffer {
  const values = parameter === undefined ? [u16(0)] : [u16(1), u32(parameter.length), Buffer.from(parameter)];
  return Buffer.concat([
    frame("B", "", "s", u16(0), ...values, u16(0)),
    frame("D", Buffer.from("P"), ""),
    frame("E", "", u32(0)),
    frame("S"),
  ]);
}

class Client {
  readonly #socket: Socket;
  #ready: () => void = () => undefined;

  constructor(port: number) {
    this.#socket = connect({ port, host: "127.0.0.1", noDelay: true });
    // `ReadyForQuery` is the last message of each response, and has six bytes.
    this.#socket.on("data", (bytes) => {
      if (bytes.includes("ERROR")) throw new Error(bytes.toString("latin1"));
      if (bytes.length >= 6 && bytes[bytes.length - 6] === 0x5a && bytes[bytes.length - 2] === 5) this.#ready();
    });
  }

  async send(bytes: Buffer): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#ready = resolve;
      this.#socket.write(bytes);
    });
  }

  async open(sql: string): Promise<void> {
    const startup = Buffer.concat([u32(196_608), Buffer.from("user\0althing\0database\0althing\0\0")]);
    await this.send(Buffer.concat([u32(startup.length + 4), startup]));
    await this.send(Buffer.concat([frame("P", "s", sql, u16(0)), frame("S")]));
  }

  close(): void {
    this.#socket.end(frame("X"));
  }
}

async function serveJobs(port: number): Promise<void> {
  parentPort?.on("message", (job: Job) => void run(port, job).then(() => parentPort?.postMessage("done")));
}

async function run(port: number, { sql, clients, count, rows, restMs = 0 }: Job): Promise<void> {
  const open = await Promise.all(
    Array.from({ length: clients }, async () => {
      const client = new Client(port);
      await client.open(sql);
      return client;
    }),
  );
  const calls = Array.from({ length: 1_000 }, (_, i) =>
    call(sql.includes("$1") ? String(1 + ((i * 7_919) % rows)) : undefined),
  );
  await Promise.all(
    open.map(async (client, at) => {
      for (let i = at; i < count; i += clients) {
        await client.send(calls[i % calls.length] as Buffer);
        if (restMs > 0) await rest(restMs);
      }
    }),
  );
  for (const client of open) client.close();
}

async function main(): Promise<void> {
  const rows = Number(process.argv[2] ?? 100_000);
  const folder = mkdtempSync(join(tmpdir(), "althing-sql-reads-"));
  const node = await start({ dir: join(folder, "data"), thread: false });
  try {
    await node.sql`create table t (aid int primary key, bid int, abalance int, filler char(84))`;
    for (let from = 1; from <= rows; from += 10_000) {
      const to = Math.min(rows, from + 9_999);
      await node.sql.query(`insert into t select i, i % 10, i * 7 % 1000, 'é' from generate_series(${from}, ${to}) i`);
    }
    const worker = new Worker(new URL(import.meta.url), { workerData: Number(node.address.split(":").at(-1)) });
    const micros = async (job: Omit<Job, "rows">): Promise<number> => {
      const before = process.threadCpuUsage();
      const done = new Promise((resolve) => worker.once("message", resolve));
      worker.postMessage({ ...job, rows });
      await done;
      const { user, system } = process.threadCpuUsage(before);
      return (user + system) / job.count;
    };
    const say = (name: string, time: number, unit: string): void =>
      console.log(`${time.toFixed(2).padStart(9)} µs ${unit}  ${name}`);
    const point = "select abalance from t where aid = $1";
    await micros({ sql: point, clients: 16, count: 10_000 });
    for (const [clients, restMs, count] of [
      [1, 0, 10_000],
      [16, 0, 10_000],
      [1, 1, 1_000],
    ] as const) {
      const times: number[] = [];
      for (let i = 0; i < 3; i++) times.push(await micros({ sql: point, clients, count, restMs }));
      say(
        `${point}, ${clients} concurrent${restMs > 0 ? `, with ${restMs} ms between` : ""}`,
        Math.min(...times),
        "each",
      );
    }
    for (const sql of [
      "select sum(abalance) from t",
      "select count(*) from t",
      "select bid, sum(abalance) from t where abalance > 500 group by bid",
    ]) {
      const times: number[] = [];
      for (let i = 0; i < 3; i++) times.push((await micros({ sql, clients: 1, count: 1 })) / rows);
      say(sql, Math.min(...times), "a row");
    }
    await worker.terminate();
  } finally {
    await node.close();
    rmSync(folder, { recursive: true, force: true });
  }
}

if (isMainThread) await main();
else await serveJobs(workerData as number);
