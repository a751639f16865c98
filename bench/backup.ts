/**
 * `npm run bench backup`: backups and restores compared with `pg_dump -Fc` and `pg_restore`, and the latency of
 * clients.
 */

import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import * as v from "valibot";
import { backupRoutes, type JobView } from "../src/api/backups.ts";
import type { InputOf } from "../src/api/route.ts";
import { type Manifest, manifestSchema } from "../src/backup/format/manifest.ts";
import { Prng } from "../src/base/prng.ts";
import { sleep } from "../test/e2e/lib/until.ts";
import { endedChildrenCpuMs } from "./lib/process-cost.ts";
import { CREATE_EVENTS, eventLines } from "./lib/sql-bulk.ts";
import { figure, table } from "./lib/sql-report.ts";
import { apiOf, PROGRAM, startAlthing, startAlthingIn, startPostgres } from "./lib/sql-servers.ts";
import {
  type Address,
  connectTo,
  copyIn,
  execute,
  runProgram,
  type System,
  type Timing,
  textRows,
  timed,
} from "./lib/sql-system.ts";
import { percentile } from "./lib/stats.ts";

const BYTES_PER_COPY = 100e6;
const NARROW_ROW_BYTES = 50;
const POLL_MS = 100;
const SETTLE_SECONDS_MAX = 30;
const CALM_MS = 5_000;
/** Longer than the window of either compressor, so that neither finds a whole row again. */
const TEXT_BYTES = 64 * 1024 * 1024;
/** Only a sample of the notes is hashed, because hashing all takes longer than restoring them. */
const CHECKSUM = `SELECT count(*), sum(kind), sum(amount), sum(octet_length(note)),
  sum(CASE WHEN id % 31 = 0 THEN id::int8 * ascii(md5(note)) END) FROM events`;

interface Setup {
  readonly rows: number;
  readonly padding: number;
  readonly nodes: number;
  readonly isShort: boolean;
  readonly directory: string;
  readonly key: Buffer | undefined;
  /** The flags of `pg_dump`. */
  readonly dumpFlags: readonly string[];
  readonly report: (work: string, timing: Timing, sizes: { bytes?: number; rawBytes?: number }) => void;
}

export async function benchBackup(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rows: { type: "string", default: "10000000" },
      padding: { type: "string", default: "0" },
      nodes: { type: "string", default: "1" },
      encrypt: { type: "boolean", default: false },
      short: { type: "boolean", default: false },
      "dump-level": { type: "string" },
    },
  });
  const lines: string[][] = [];
  const setup: Setup = {
    ...{ rows: Number(values.rows), padding: Number(values.padding), nodes: Number(values.nodes) },
    directory: mkdtempSync(join(tmpdir(), "althing-bench-backup-")),
    isShort: values.short,
    key: values.encrypt ? randomBytes(32) : undefined,
    dumpFlags: values["dump-level"] === undefined ? ["-Fc"] : ["-Fc", `-Z${values["dump-level"]}`],
    report: (work, { ms, cpuMs }, { bytes = 0, rawBytes = 0 }) => {
      const numbers = [ms, cpuMs, bytes / 1e6, rawBytes / 1e6, rawBytes / 1e3 / cpuMs];
      const cells = [work, ...numbers.map((one) => (one === 0 ? "" : figure(one)))];
      lines.push(cells);
      process.stderr.write(`${cells.join(" | ")}\n`);
    },
  };
  try {
    const latency = await measureAlthing(setup, await measurePostgres(setup));
    const head = ["Work", "ms", "CPU ms", "MB stored", "MB before compression", "MB per CPU second"];
    process.stdout.write(`${table(head, lines)}\n${latency}\n`);
  } finally {
    rmSync(setup.directory, { recursive: true, force: true });
  }
}

/** Returns the checksum of the restored table. */
async function measurePostgres(setup: Setup): Promise<string> {
  const { directory, dumpFlags, report } = setup;
  const peer = await startPostgres(1);
  try {
    await load(peer, setup);
    await execute(peer, "VACUUM events"); // otherwise the dump would set the hint bits
    const dump = join(directory, "dump");
    const url = `postgresql://althing@127.0.0.1:${peer.port}/${peer.database}`;
    const dumped = await timedProgram(peer, "pg_dump", [...dumpFlags, "-f", dump, url]);
    report(`PostgreSQL: \`pg_dump ${dumpFlags.join(" ")}\``, dumped, { bytes: statSync(dump).size });
    await execute(peer, "DROP TABLE events");
    report("PostgreSQL: `pg_restore`", await timedProgram(peer, "pg_restore", ["-e", "-d", url, dump]), {});
    rmSync(dump);
    return await checksumOf(peer);
  } finally {
    await peer.close();
  }
}

/** Returns the sentence about latency. */
async function measureAlthing(setup: Setup, checksum: string): Promise<string> {
  const { rows, nodes, directory, key, report } = setup;
  let own = await startAlthing(nodes, directory);
  const targetOf = (name: string) => ({ url: join(directory, name), key: key?.toString("base64") });
  const backUp = async (name: string, incremental: boolean): Promise<Manifest> =>
    v.parse(
      manifestSchema,
      await runJob(own, backupRoutes.create, { target: targetOf(name), incremental, keepHistoryMs: 3_600_000 }),
    );
  const timedBackup = async (work: string, incremental: boolean) => {
    let saved = { id: "", bytes: 0, rawBytes: 0 };
    const timing = await timed(own, async () => (saved = await backUp("chain", incremental)));
    report(work, timing, saved);
    return saved;
  };
  const verify = async (database: string): Promise<void> => {
    const found = await checksumOf({ ...own, database });
    if (found !== checksum) throw new Error(`The restored table has the checksum ${found}, expected ${checksum}`);
  };
  try {
    await load(own, setup);
    // Otherwise the backup would be charged for the statistics and the compactions that follow the load.
    for (let i = 0; i < SETTLE_SECONDS_MAX; i++) if ((await timed(own, () => sleep(800))).cpuMs < 100 * nodes) break;
    const { id, rawBytes } = await timedBackup("Full backup", false);
    await timedBackup("Increment without changes", true);
    await execute(own, `UPDATE events SET kind = kind + 1 WHERE id < ${Math.ceil(rows / 100)}`);
    await timedBackup("Increment after an update of 1 % of the rows", true);
    const latency = setup.isShort ? "" : await compareLatencies(own, rows, () => backUp("second", false));
    rmSync(join(directory, "second"), { recursive: true, force: true });
    const request = { target: targetOf("chain"), backup: id, database: own.database, newName: "restored" };
    report("`restore database`", await timed(own, () => runJob(own, backupRoutes.restore, request)), { rawBytes });
    await verify("restored");
    if (setup.isShort) return latency;
    await own.close();
    const place = { nodes, port: own.port, directory: join(directory, "restored") };
    const args = [PROGRAM, "restore", "cluster", join(directory, "chain"), "--backup", id, "--dir", place.directory];
    args.push("--nodes", String(nodes), "--port", String(place.port));
    if (key !== undefined) {
      writeFileSync(join(directory, "key"), key.toString("hex"), { mode: 0o600 });
      args.push("--encryption-key-file", join(directory, "key"));
    }
    report("`restore cluster`", await timedProgram({ ...own, pids: [] }, process.execPath, args), { rawBytes });
    own = await startAlthingIn(place);
    await verify(own.database);
    return latency;
  } finally {
    await own.close();
  }
}

/** Each note gets `padding` more bytes of random words. Both systems get the same rows. */
async function load(system: System, { rows, padding, report }: Setup): Promise<void> {
  const prng = new Prng(1);
  const words = Array.from({ length: 1_000 }, () => prng.below(2 ** 30).toString(36));
  const text = Buffer.alloc(padding === 0 ? 0 : TEXT_BYTES + padding, " ");
  for (let at = 0; at < text.length;) at += 1 + text.write(prng.pick(words), at, "latin1");
  let offset = 0;
  const lineEnd = (): string => {
    offset = (offset + padding) % TEXT_BYTES;
    return `${text.toString("latin1", offset, offset + padding)}\n`;
  };
  function* lines(from: number, to: number): Generator<string> {
    for (const chunk of eventLines(from, to)) yield padding === 0 ? chunk : chunk.replaceAll("\n", lineEnd);
  }
  const rowsPerCopy = Math.ceil(BYTES_PER_COPY / (NARROW_ROW_BYTES + padding));
  await execute(system, CREATE_EVENTS);
  const timing = await timed(system, async () => {
    for (let from = 0; from < rows; from += rowsPerCopy) {
      await copyIn(system, ["COPY events FROM STDIN"], lines(from, Math.min(rows, from + rowsPerCopy)));
    }
  });
  report(`${system.name}: COPY of ${figure(rows)} rows`, timing, {});
}

async function checksumOf(address: Address): Promise<string> {
  await using client = await connectTo(address);
  return JSON.stringify(await textRows(client, CHECKSUM));
}

/** The CPU time includes that of the program. */
async function timedProgram(system: System, program: string, args: readonly string[]): Promise<Timing> {
  const beforeMs = endedChildrenCpuMs();
  const { ms, cpuMs } = await timed(system, () => runProgram(program, args));
  return { ms, cpuMs: cpuMs + endedChildrenCpuMs() - beforeMs };
}

/** Returns the result of the job. */
async function runJob<R extends typeof backupRoutes.create | typeof backupRoutes.restore>(
  system: System,
  route: R,
  input: InputOf<R>,
): Promise<unknown> {
  const api = apiOf(system);
  let job: JobView = await api.call(route, input);
  for (; job.finishedAtMs === null; job = await api.call(backupRoutes.job, { backup: job.id })) await sleep(POLL_MS);
  if (job.state !== "succeeded") throw new Error(job.error?.message ?? job.state);
  return job.result;
}

async function compareLatencies(own: System, rows: number, backUp: () => Promise<unknown>): Promise<string> {
  await latencies(own, rows, sleep(CALM_MS)); // a warm-up
  const calm = await latencies(own, rows, sleep(CALM_MS));
  const busy = await latencies(own, rows, backUp());
  const at = (share: number): string =>
    `${figure(percentile(calm, share))} ms, and ${figure(percentile(busy, share))} ms`;
  return `Updates by key, without and during a full backup: p50 ${at(0.5)}; p99 ${at(0.99)}`;
}

/** The latencies of one client's updates, until `meanwhile` ends. */
async function latencies(system: System, rows: number, meanwhile: Promise<unknown>): Promise<readonly number[]> {
  const ended = new AbortController();
  const done = meanwhile.finally(() => ended.abort());
  done.catch(() => undefined); // it is awaited below
  await using client = await connectTo(system);
  const found: number[] = [];
  while (!ended.signal.aborted) {
    const fromMs = performance.now();
    await client.query("UPDATE events SET kind = kind + 1 WHERE id = $1", [Math.floor(Math.random() * rows)]);
    found.push(performance.now() - fromMs);
  }
  await done;
  return found;
}
