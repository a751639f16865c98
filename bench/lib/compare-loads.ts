/** The loads of `npm run bench compare`. Each fails if its requests did not do their work. */
import { ok, strictEqual } from "node:assert";
import { type ChildProcess, execFile } from "node:child_process";
import { once } from "node:events";
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { builtCommand } from "../../test/e2e/lib/althing-spec.ts";
import type { ApplicationRequest } from "./compare-application.ts";
import { writeText } from "./job-data.ts";
import { runVariant } from "./kv-load.ts";
import type { S3Generator } from "./s3-generator.ts";
import type { AlthingSystem } from "./s3-system.ts";

/** One of the two builds, with its cluster and its clients. */
export interface Side {
  /** The root of a built checkout. */
  readonly build: string;
  readonly directory: string;
  readonly system: AlthingSystem;
  readonly s3: S3Generator;
  readonly application: ChildProcess;
}

export interface Load {
  readonly area: "kv" | "tx" | "sql" | "s3" | "saga" | "job" | "start";
  readonly name: string;
  /** Operations in one round. */
  readonly count: number;
  /** Runs once for each side, and is not measured. */
  prepare?(side: Side): Promise<unknown> | undefined;
  /** Resolves with the CPU time in milliseconds that the build used outside its nodes and the application, if any. */
  run(side: Side, count: number, round: number): Promise<number | undefined>;
}

const exec = promisify(execFile);
const BUCKET = "compare";
const TABLE_ROWS = 100_000;
const LARGE_MIB = 128;

function connection({ system }: Side): readonly string[] {
  const [host = "", port = ""] = system.endpoints[0]?.split(":") ?? [];
  return ["-h", host, "-p", port, "-U", "althing", "althing"];
}

async function psql(side: Side, sql: string): Promise<string> {
  return (await exec("psql", ["-XAtq", "-v", "ON_ERROR_STOP=1", "-c", sql, ...connection(side)])).stdout.trim();
}

const pgbench =
  (clients: number, ...flags: readonly string[]): Load["run"] =>
  async (side, count) => {
    const size = ["-c", String(clients), "-t", String(count / clients)];
    const { stdout } = await exec("pgbench", ["-n", ...size, ...flags, ...connection(side)]);
    ok(stdout.includes(`processed: ${count}/${count}`), stdout);
    return undefined;
  };

const query =
  (sql: string, expected: string): Load["run"] =>
  async (side, count) => {
    const times = count / TABLE_ROWS;
    strictEqual(await psql(side, `${sql};`.repeat(times)), Array(times).fill(expected).join("\n"));
    return undefined;
  };

const etcd =
  (kind: "put" | "read"): Load["run"] =>
  async ({ system }, requests, round) => {
    await runVariant(system.cluster, { name: kind, kind, clients: 8, streams: 32, requests }, `${kind}-${round}`);
    return undefined;
  };

const target = ({ system: { endpoints, key } }: Side) => ({ endpoints, key, bucket: BUCKET });

const smallObjects =
  (method: "PUT" | "GET"): Load["run"] =>
  async (side, requests, round) => {
    const shape = { connections: 64, prefix: "", folderObjects: 1_000, bytes: 1_024, objects: 1_000 };
    const first = method === "PUT" ? round * requests : 0;
    await side.s3.run({ type: "small", method, ...target(side), ...shape, requests, first });
    return undefined;
  };

const largeObject =
  (method: "PUT" | "GET"): Load["run"] =>
  async (side, mebibytes) => {
    const bytes = LARGE_MIB * 2 ** 20;
    for (let left = mebibytes; left > 0; left -= LARGE_MIB)
      await side.s3.run({ type: "large", method, ...target(side), name: "large", bytes, isDigested: true });
    return undefined;
  };

const application =
  (type: ApplicationRequest["type"]): Load["run"] =>
  async (side, count) => {
    side.application.send({ type, count } satisfies ApplicationRequest);
    await once(side.application, "message");
    return undefined;
  };

function prepareWordCount({ build, directory }: Side): undefined {
  writeText({ path: join(directory, "words.txt"), megabytes: 20, seed: 1 });
  const source = `import { job, lines, sum, words } from ${JSON.stringify(join(build, "dist", "bundle", "mapreduce.js"))};
    const map = (line, emit) => { for (const word of words(line)) emit(word, 1); };
    export default job({ name: "word count", input: lines(), map, reduce: sum() });`;
  writeFileSync(join(directory, "job.mjs"), source);
}

const wordCount: Load["run"] = async ({ build, directory }, _megabytes, round) => {
  const [input, output] = [join(directory, "words.txt"), join(directory, `counts-${round}`)];
  const job = ["job", "run", join(directory, "job.mjs"), "--input", input, "--output", output];
  const cpuMs = await cpuMsOfProgram([builtCommand(build), ...job]);
  ok(readdirSync(output).some((name) => statSync(join(output, name)).size > 100_000));
  return cpuMs;
};

const startEmbedded: Load["run"] = async ({ build }) => {
  const source = `const { start } = await import(${JSON.stringify(join(build, "dist", "bundle", "althing.js"))});
    const node = await start({ memory: true });
    await node.kv.put("Þórsmörk", "東京");
    await node.close();`;
  return await cpuMsOfProgram(["--input-type=module", "--eval", source]);
};

/** Runs Node.js to its end. The shell's `time` includes child processes. */
async function cpuMsOfProgram(args: readonly string[]): Promise<number> {
  const script = 'TIMEFORMAT="%U %S"; time "$@" >/dev/null 2>&1';
  const { stderr } = await exec("bash", ["-c", script, "bash", process.execPath, ...args]);
  return stderr.split(" ").reduce((sum, seconds) => sum + Number(seconds) * 1_000, 0);
}

export const loads: readonly Load[] = [
  { area: "kv", name: "etcd put, 8×32", count: 30_000, run: etcd("put") },
  { area: "kv", name: "etcd linearizable read, 8×32", count: 60_000, run: etcd("read") },
  { area: "tx", name: "db.transaction, get and put", count: 1_500, run: application("transactions") },
  {
    area: "sql",
    name: "point select, prepared, 16 clients",
    count: 16_000,
    prepare: (side) => exec("pgbench", ["-i", "-q", ...connection(side)]),
    run: pgbench(16, "-S", "-M", "prepared"),
  },
  { area: "sql", name: "point select, simple, 1 client", count: 3_000, run: pgbench(1, "-S") },
  { area: "sql", name: "TPC-B, prepared, 1 client", count: 600, run: pgbench(1, "-M", "prepared") },
  {
    area: "sql",
    name: "scan with a sum, per row",
    count: 4 * TABLE_ROWS,
    run: query("SELECT sum(aid) FROM pgbench_accounts", "5000050000"),
  },
  {
    area: "sql",
    name: "scan with numeric arithmetic, per row",
    count: 4 * TABLE_ROWS,
    run: query("SELECT sum(aid::numeric * 1.5) FROM pgbench_accounts", "7500075000.0"),
  },
  {
    area: "sql",
    name: "GROUP BY on text and sort, per row",
    count: 2 * TABLE_ROWS,
    run: query("SELECT 'é' || aid % 5000 AS k, count(*) FROM pgbench_accounts GROUP BY k ORDER BY k LIMIT 1", "é0|20"),
  },
  {
    area: "s3",
    name: "S3 PUT of 1 KiB",
    count: 4_000,
    prepare: (side) => side.s3.run({ type: "text", method: "PUT", ...target(side), query: {} }),
    run: smallObjects("PUT"),
  },
  { area: "s3", name: "S3 GET of 1 KiB", count: 10_000, run: smallObjects("GET") },
  { area: "s3", name: "large S3 PUT, per MiB", count: LARGE_MIB, run: largeObject("PUT") },
  { area: "s3", name: "large S3 GET, per MiB", count: 8 * LARGE_MIB, run: largeObject("GET") },
  { area: "saga", name: "saga of three steps", count: 2_000, run: application("sagas") },
  {
    area: "job",
    name: "word count, per MB",
    count: 20,
    prepare: prepareWordCount,
    run: wordCount,
  },
  { area: "start", name: "start of an embedded node", count: 1, run: startEmbedded },
];
