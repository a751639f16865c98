/**
 * The part of `npm run bench sql` about bad input. Each kind comes many times, from a client that holds the lock of a
 * row and an open portal, and then disappears. The memory of the servers must not grow with the number of times, and
 * the lock must be free soon.
 */
import { connect } from "node:net";
import {
  bind,
  execute,
  message,
  parse,
  query,
  RawClient,
  startup,
  sync,
} from "../../src/protocols/pg/testing/raw-client.ts";
import { treeAnonymousBytes } from "./process-cost.ts";
import { connectTo, type System } from "./sql-system.ts";

interface BadInput {
  readonly name: string;
  readonly bytes: () => readonly Uint8Array[];
  /** In the response. Absent: the client does not wait for one. */
  readonly sqlState?: string;
  /** The client stays, and says nothing. */
  readonly stays?: boolean;
  /** It takes long, so it comes a tenth as often. */
  readonly isLarge?: boolean;
}

const PARTS = 4;
const IDLE_LIMIT_MS = 20;
const withText = parse("select $1::text");

const inputs: readonly BadInput[] = [
  { name: "a frame of 4 GB", bytes: () => [Buffer.from([0x51, 0xff, 0xff, 0xff, 0xff])], sqlState: "08P01" },
  {
    name: "a frame of 50 MB that ends after 1 MB",
    bytes: () => [Buffer.from([0x51, 3, 0, 0, 0]), Buffer.alloc(1e6, 32)],
  },
  { name: "an unknown message", bytes: () => [message("y")], sqlState: "08P01" },
  { name: "invalid UTF-8", bytes: () => [message("Q", Buffer.from([0xc3, 0x28, 0]))], sqlState: "22021" },
  { name: "a NUL byte", bytes: () => [withText, bind(["a\0b"]), sync], sqlState: "22021" },
  {
    name: "a statement of 10 MB",
    bytes: () => [query(`select '${"x".repeat(1e7)}' from nothing`)],
    sqlState: "42P01",
    isLarge: true,
  },
  {
    name: "100,000 nested parentheses",
    bytes: () => [query(`select ${"(".repeat(1e5)}1${")".repeat(1e5)}`)],
    sqlState: "42601",
    isLarge: true,
  },
  {
    name: "65,536 parameters",
    bytes: () => [parse("select $65536::int", "", new Array<number>(65_535).fill(23)), bind(), sync],
    sqlState: "08P01",
    isLarge: true,
  },
  {
    name: "a wrong binary format",
    bytes: () => [parse("select $1::int"), bind([Buffer.alloc(5)], { formats: [1] }), sync],
    sqlState: "22P03",
  },
  { name: "division by zero", bytes: () => [query("select 1 / (id - 1) from locked")], sqlState: "22012" },
  { name: "overflow", bytes: () => [query("select id + 2147483647 from locked")], sqlState: "22003" },
  {
    name: "disconnect during COPY",
    bytes: () => [query("copy copied from stdin"), message("d", Buffer.from("du café\n".repeat(1_000)))],
  },
  {
    name: `idle in transaction, with a timeout of ${IDLE_LIMIT_MS} ms`,
    bytes: () => [query(`set idle_in_transaction_session_timeout = ${IDLE_LIMIT_MS}`)],
    stays: true,
    isLarge: true,
  },
];

/** It has locked the row, and has read one row of a portal that keeps a thousand. */
async function busyClient({ port, database }: System): Promise<RawClient> {
  const client = new RawClient(connect({ host: "127.0.0.1", port, noDelay: true }));
  client.send(startup({ user: "althing", database }));
  await client.ready();
  await client.run("begin; update locked set n = n + 1");
  const sorted = parse("select repeat(g::text, 50) from generate_series(1, 1000) g order by 1");
  client.send(sorted, bind([], { portal: "open" }), execute("open", 1), sync);
  const answer = await client.ready();
  if (answer.at(-1) !== "Z T") throw new Error(`Cannot begin: ${answer.join(", ")}`);
  return client;
}

/** `times`: how often each kind comes. Fails for a wrong SQLSTATE. */
export async function badInputPage(system: System, times: number): Promise<string> {
  await using other = await connectTo(system);
  await other.query("create table locked (id int primary key, n int); insert into locked values (1, 0)");
  await other.query("create table copied (line text); set lock_timeout = '10s'");
  const lines: string[] = [];
  for (const { name, bytes, sqlState, stays = false, isLarge = false } of inputs) {
    process.stderr.write(`${name}\n`);
    const sent = Buffer.concat(bytes());
    const count = Math.ceil(times / PARTS / (isLarge ? 10 : 1));
    const megabytes: string[] = [];
    let worstMs = 0;
    for (let i = 1; i <= PARTS * count; i++) {
      const client = await busyClient(system);
      await new Promise((resolve) => client.socket.write(sent, resolve));
      const answer = sqlState === undefined ? "" : (await client.ready()).join(", ");
      if (!answer.includes(sqlState ?? "")) throw new Error(`${name}: ${sqlState} is not in the response ${answer}`);
      if (!stays) client.socket.destroy();
      const fromMs = performance.now();
      await other.query("select from locked for update");
      worstMs = Math.max(worstMs, performance.now() - fromMs);
      client.socket.destroy();
      if (i % count > 0) continue;
      megabytes.push((system.pids.reduce((sum, pid) => sum + treeAnonymousBytes(pid), 0) / 1e6).toFixed(0));
    }
    lines.push(`| ${name} | ${PARTS * count} | ${megabytes.join(", ")} | ${worstMs.toFixed(0)} |`);
  }
  return [
    "",
    `| Bad input: ${system.name} | times | anonymous memory after each quarter, MB | longest wait for its lock, ms (target: ≤ 1,000) |`,
    "|---|--:|--:|--:|",
    ...lines,
    "",
  ].join("\n");
}
