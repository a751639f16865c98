/** Starts the servers that `npm run bench sql` compares, and splits Althing's keyspace. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { root } from "../../scripts/lib/repository.ts";
import { type TabletJson, tabletRoutes } from "../../src/api/tablets.ts";
import { ApiClient } from "../../src/client/http/api-client.ts";
import { PostgresServer } from "../../src/host/postgres/testing/postgres-server.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { connectTo, type System, textRows } from "./sql-system.ts";

/** Only the first port is known to be free, and `dev` also needs some of the following ones. */
const START_ATTEMPTS = 5;
const SPLIT_MS = 30_000;
const SETTLE_MS = 14_000;

export const PROGRAM: string = join(root, "dist/bundle/main.js");

export const althingName = (nodes: number): string => `Althing, ${nodes === 1 ? "one node" : `${nodes} nodes`}`;

/** Starts the built program with new data directories below `parent`. `profiles`: where CPU profiles go. */
export async function startAlthing(
  nodes: number,
  parent: string,
  profiles?: string,
  attemptsLeft = START_ATTEMPTS,
): Promise<System> {
  const [port = 0] = await freePorts(1);
  if (!existsSync(PROGRAM)) throw new Error("Run `npm run build` first: the benchmark measures the published program");
  try {
    return await startAlthingIn({ nodes, port, profiles, directory: mkdtempSync(join(parent, "nodes-")) });
  } catch (error) {
    if (attemptsLeft <= 1) throw error;
    return await startAlthing(nodes, parent, profiles, attemptsLeft - 1);
  }
}

/** Starts the built program on the data directories in `directory`, which `close` removes. */
export async function startAlthingIn(place: {
  nodes: number;
  port: number;
  directory: string;
  profiles?: string | undefined;
}): Promise<System> {
  const { nodes, port, directory, profiles } = place;
  const args = ["dev", "--nodes", String(nodes), "--port", String(port), "--dir", directory, "--json"];
  const flags = profiles === undefined ? {} : { NODE_OPTIONS: `--cpu-prof --cpu-prof-dir="${profiles}"` };
  const env = { ...process.env, ...flags, ALTHING_GUEST_ACCESS: "all" }; // the benchmarks split tablets
  const child = spawn(process.execPath, [PROGRAM, ...args], { stdio: ["ignore", "pipe", "ignore"], env });
  const exited = once(child, "exit");
  if (!(await isReady(child.stdout))) {
    throw new Error(`Cannot start the nodes. To see why, run: node ${PROGRAM} ${args.join(" ")}`);
  }
  child.stdout.resume();
  const stop = async (): Promise<void> => {
    child.kill("SIGTERM");
    await exited;
  };
  return {
    name: althingName(nodes),
    port,
    database: "althing",
    pids: [child.pid ?? 0],
    nodePorts: Array.from({ length: nodes }, (_, i) => port + 10 * i),
    storedBytes: async () => {
      await stop(); // writes what is still only in memory and in the WAL
      return allocatedBytes(join(directory, "node-1")) - allocatedBytes(join(directory, "node-1/wal"));
    },
    close: async () => {
      await stop();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

async function isReady(output: Readable): Promise<boolean> {
  for await (const line of createInterface({ input: output })) if (line.includes('"ready"')) return true;
  return false;
}

export function allocatedBytes(directory: string): number {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" });
  return names.reduce((sum, name) => sum + statSync(join(directory, name)).blocks * 512, 0);
}

/** With more than one node, a commit waits for a majority of them, as in Althing. */
export async function startPostgres(nodes: number, settings: Readonly<Record<string, string>> = {}): Promise<System> {
  const server = await PostgresServer.start({ isSynced: true, directory: tmpdir(), settings });
  const all = [server];
  while (all.length < nodes) all.push(await server.startStandby());
  const system: System = {
    name: nodes === 1 ? "PostgreSQL" : `PostgreSQL, ${nodes - 1} standbys`,
    port: Number(new URL(server.url).port),
    database: "postgres",
    pids: all.map(({ pid }) => pid),
    storedBytes: async () => {
      await using client = await connectTo(system);
      return Number((await textRows(client, "SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables"))[0]);
    },
    close: async () => {
      for (const one of all) await one.close();
    },
  };
  if (nodes > 1) {
    await using client = await connectTo(system);
    await client.query(`ALTER SYSTEM SET synchronous_standby_names = 'ANY ${Math.floor(nodes / 2)} (*)'`);
    await client.query("SELECT pg_reload_conf()");
  }
  return system;
}

export const apiOf = ({ port }: System): ApiClient =>
  new ApiClient([`http://127.0.0.1:${port}`], { timeoutMs: SPLIT_MS, signal: new AbortController().signal });

/** The node that leads each tablet. Tablets without a reachable leader are missing. */
export async function leadersOf(system: System): Promise<ReadonlyMap<number, number>> {
  const { tablets } = await apiOf(system).call(tabletRoutes.list);
  return new Map(tablets.flatMap(({ tablet, leader }) => (leader === null ? [] : [[tablet, leader.node]])));
}

/** Under load, the leaders of SQL's tablets move to one node. Repeats `load` until they have, or time is up. */
export async function settleLeaders(system: System, load: () => Promise<unknown>): Promise<void> {
  const endMs = performance.now() + SETTLE_MS;
  do await load();
  while (new Set((await leadersOf(system)).values()).size > 1 && performance.now() < endMs);
}

/** Splits the largest tablet in its middle until there are `count` tablets. */
export async function splitInto(system: System, count: number): Promise<void> {
  const api = apiOf(system);
  const sizeOf = ({ leader }: TabletJson): number => leader?.sizeBytes ?? 0;
  for (;;) {
    const tablets = await until("every tablet has a leader", SPLIT_MS, async () => {
      const { tablets } = await api.call(tabletRoutes.list);
      return tablets.every(({ leader, change }) => leader !== null && change === null) ? tablets : undefined;
    });
    if (tablets.length >= count) return;
    const [largest] = tablets.toSorted((a, b) => sizeOf(b) - sizeOf(a));
    await api.call(tabletRoutes.split, { tablet: String(largest?.tablet) });
  }
}

/** The highest term of each consensus group that has metrics. Empty for PostgreSQL. */
export async function termsOf({ name, nodePorts = [] }: System): Promise<ReadonlyMap<string, number>> {
  const terms = new Map<string, number>();
  for (const port of nodePorts) {
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    const found = [...text.matchAll(/^althing_group_term(\S*) (\d+)$/gm)];
    if (found.length === 0) throw new Error(`${name}: its metrics have no terms`);
    for (const [, group = "", term] of found) terms.set(group, Math.max(terms.get(group) ?? 0, Number(term)));
  }
  return terms;
}
