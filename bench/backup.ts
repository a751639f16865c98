/** `npm run bench backup`: a full backup beside `pg_dump -Fc`, increments, and the latency of clients meanwhile. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import * as v from "valibot";
import { type Manifest, manifestSchema } from "../src/backup/format/manifest.ts";
import { jobViewSchema } from "../src/backup/jobs/job-views.ts";
import { ApiClient } from "../src/client/http/api-client.ts";
import { sleep } from "../test/e2e/lib/until.ts";
import { CREATE_EVENTS, eventLines } from "./lib/sql-bulk.ts";
import { figure, table } from "./lib/sql-report.ts";
import { startAlthing, startPostgres } from "./lib/sql-servers.ts";
import { connectTo, copyIn, execute, runProgram, type System, type Timing, timed } from "./lib/sql-system.ts";
import { percentile } from "./lib/stats.ts";

const ROWS_PER_COPY = 2_000_000;
const POLL_MS = 50;
const CALM_MS = 5_000;

export async function benchBackup(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rows: { type: "string", default: "10000000" },
      nodes: { type: "string", default: "1" },
      encrypt: { type: "boolean", default: false },
    },
  });
  const rows = Number(values.rows);
  const directory = mkdtempSync(join(tmpdir(), "althing-bench-backup-"));
  const systems: System[] = [];
  try {
    const own = await startAlthing(Number(values.nodes), directory);
    systems.push(own);
    const peer = await startPostgres(1);
    systems.push(peer);
    for (const system of systems) {
      process.stderr.write(`Loading ${figure(rows)} rows into ${system.name}\n`);
      await execute(system, CREATE_EVENTS);
      for (let from = 0; from < rows; from += ROWS_PER_COPY)
        await copyIn(system, ["COPY events FROM STDIN"], eventLines(from, Math.min(rows, from + ROWS_PER_COPY)));
    }
    await execute(peer, "VACUUM events"); // otherwise the dump would set the hint bits
    const key = values.encrypt ? randomBytes(32).toString("base64") : undefined;
    process.stdout.write(await measure({ own, peer, rows, directory, key }));
  } finally {
    for (const system of systems) await system.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

interface Setup {
  readonly own: System;
  readonly peer: System;
  readonly rows: number;
  readonly directory: string;
  readonly key: string | undefined;
}

async function measure({ own, peer, rows, directory, key }: Setup): Promise<string> {
  const api = new ApiClient([`http://127.0.0.1:${own.port}`], {
    timeoutMs: 30_000,
    signal: new AbortController().signal,
  });
  const backUp = async (name: string, incremental: boolean): Promise<Manifest> => {
    const request = { target: { url: join(directory, name), key }, incremental, keepHistoryMs: 3_600_000 };
    let job = await api.post("backups/jobs", request, jobViewSchema);
    for (; job.finishedAtMs === null; job = await api.get(`backups/jobs/${job.id}`, jobViewSchema))
      await sleep(POLL_MS);
    if (job.state !== "succeeded") throw new Error(job.error?.message ?? job.state);
    return v.parse(manifestSchema, job.result);
  };
  const lines: string[][] = [];
  const report = (work: string, { ms, cpuMs }: Timing, bytes: number, rawBytes?: number): void => {
    const raw = rawBytes === undefined ? ["", ""] : [figure(rawBytes / 1e6), figure(rawBytes / 1e3 / cpuMs)];
    lines.push([work, figure(ms), figure(cpuMs), figure(bytes / 1e6), ...raw]);
  };
  const timedBackup = async (work: string, incremental: boolean): Promise<void> => {
    let saved = { bytes: 0, rawBytes: 0 };
    const timing = await timed(own, async () => (saved = await backUp("chain", incremental)));
    report(work, timing, saved.bytes, saved.rawBytes);
  };
  const dump = join(directory, "dump");
  const url = `postgresql://althing@127.0.0.1:${peer.port}/${peer.database}`;
  const dumped = await timed(peer, () => runProgram("pg_dump", ["-Fc", "-f", dump, url]));
  report("`pg_dump -Fc` of PostgreSQL (CPU of the server only)", dumped, statSync(dump).size);
  await timedBackup("Full backup", false);
  await timedBackup("Increment without changes", true);
  await execute(own, `UPDATE events SET kind = kind + 1 WHERE id < ${Math.ceil(rows / 100)}`);
  await timedBackup("Increment after an update of 1 % of the rows", true);
  await latencies(own, rows, sleep(CALM_MS)); // a warm-up
  const calm = await latencies(own, rows, sleep(CALM_MS));
  const busy = await latencies(own, rows, backUp("second", false));
  const at = (share: number): string =>
    `${figure(percentile(calm, share))} ms, and ${figure(percentile(busy, share))} ms`;
  const head = ["Work", "ms", "CPU ms", "MB stored", "MB before compression", "MB per CPU second"];
  return `${table(head, lines)}\nUpdates by key, without and during a full backup: p50 ${at(0.5)}; p99 ${at(0.99)}\n`;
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
