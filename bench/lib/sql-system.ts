/** A running SQL server, Althing or PostgreSQL, and the client operations that the SQL benchmarks share. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "pg";
import { putPostgresOnPath } from "../../src/host/postgres/testing/postgres-server.ts";
import { treeCpuMs } from "./process-cost.ts";

putPostgresOnPath();

export interface Address {
  readonly name: string;
  readonly port: number;
  readonly database: string;
}

export interface System extends Address {
  /** The root processes. All others are their descendants. */
  readonly pids: readonly number[];
  /** The port of each Althing node. Absent for PostgreSQL. */
  readonly nodePorts?: readonly number[];
  /** The size of one copy of the data, without the WAL. Althing is stopped for it, so call it last. */
  storedBytes(): Promise<number>;
  /** Idempotent. */
  close(): Promise<void>;
}

/** PostgreSQL's CPU time includes a backend's only when that has exited. */
export const SETTLE_MS = 200;

export const cpuMsOfSystem = ({ pids }: System): number => pids.reduce((sum, pid) => sum + treeCpuMs(pid), 0);

export async function connectTo({ port, database }: Address): Promise<Client & AsyncDisposable> {
  const client = new Client({ host: "127.0.0.1", port, user: "althing", database });
  client.on("error", () => undefined); // the next query fails too
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

/** Runs statements on a new connection. */
export async function execute(address: Address, sql: string): Promise<void> {
  await using client = await connectTo(address);
  await client.query(sql);
}

/** The rows of a query in the server's text format, so that results of two servers can be compared exactly. */
export async function textRows(client: Client, text: string): Promise<readonly (readonly (string | null)[])[]> {
  const types = { getTypeParser: () => (value: string) => value };
  return (await client.query<(string | null)[]>({ text, rowMode: "array", types })).rows;
}

/** Throws unless every query has the same result on both servers. */
export async function requireSameResults(own: Address, peer: Address, queries: readonly string[]): Promise<void> {
  await using ours = await connectTo(own);
  await using theirs = await connectTo(peer);
  for (const sql of queries) {
    const [a, b] = [JSON.stringify(await textRows(ours, sql)), JSON.stringify(await textRows(theirs, sql))];
    if (a !== b) throw new Error(`wrong result of ${sql}: ${a.slice(0, 200)}, expected ${b.slice(0, 200)}`);
  }
}

const connectionFlags = (port: number): readonly string[] => ["-h", "127.0.0.1", "-p", String(port), "-U", "althing"];

/** Runs the commands with psql in one transaction. `input` is the data of a `COPY … FROM STDIN` among them. */
export async function copyIn(server: Address, commands: readonly string[], input: Iterable<string>): Promise<void> {
  const flags = [...connectionFlags(server.port), "-d", server.database, "-qX1", "-v", "ON_ERROR_STOP=1"];
  const psql = spawn("psql", [...flags, ...commands.flatMap((command) => ["-c", command])], {
    stdio: ["pipe", "ignore", "pipe"],
  });
  let errors = "";
  psql.stderr.on("data", (text: Buffer) => (errors += text.toString()));
  psql.stdin.on("error", () => undefined); // the exit code reports it
  Readable.from(input).pipe(psql.stdin);
  const [code] = (await once(psql, "close")) as [number | null];
  if (code !== 0) throw new Error(`${server.name}: COPY failed: ${errors}`);
}

/** Returns the program's standard output. An error has the last lines that the program printed. */
export async function runProgram(program: string, args: readonly string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { maxBuffer: 2 ** 24 })).stdout;
  } catch (error) {
    const { code, stdout = "", stderr = "" } = error as { code?: unknown; stdout?: string; stderr?: string };
    const output = (stderr === "" ? stdout : stderr).trim().split("\n").slice(-3).join(" ");
    throw new Error(`${program}: ${code === "ENOENT" ? "not installed" : output}`, { cause: error });
  }
}

export const pgbench = ({ port, database }: Address, args: readonly string[]): Promise<string> =>
  runProgram("pgbench", [...connectionFlags(port), ...args, database]);

export interface Timing {
  readonly ms: number;
  /** Of all processes of the server, with a resolution of 10 ms. */
  readonly cpuMs: number;
}

export async function timed(system: System, action: () => Promise<unknown>): Promise<Timing> {
  const cpuMs = cpuMsOfSystem(system);
  const fromMs = performance.now();
  await action();
  const ms = performance.now() - fromMs;
  await sleep(SETTLE_MS);
  return { ms, cpuMs: cpuMsOfSystem(system) - cpuMs };
}
