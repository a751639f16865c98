/** A system that `npm run bench fs` measures: its S3 ports, and its server processes. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { API_PREFIX } from "../../src/database/remote/api-path.ts";
import { althingSpec } from "../../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../../test/e2e/lib/cluster.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import type { NodeProcess } from "../../test/e2e/lib/node-process.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { profiled } from "./profiled.ts";
import type { S3Key } from "./s3-signer.ts";

export interface S3System {
  readonly name: string;
  readonly version: string;
  readonly endpoints: readonly string[];
  readonly key: S3Key;
  readonly processes: readonly NodeProcess[];
  close(): Promise<void>;
}

const NODES = 3;
const CALL_LIMIT_MS = 60_000;
/** A clock tick of `/proc`: 10 ms on every Linux that Node.js runs on. */
const TICK_MS = 10;

export interface AlthingSystem extends S3System {
  readonly cluster: Cluster;
  /** Calls the JSON API of the first node. */
  call(path: string, body: object): Promise<unknown>;
  /** How often each group has elected a leader without being asked for it, from the nodes' logs. */
  terms(): ReadonlyMap<string, number>;
}

interface StartOptions {
  /** A directory for a CPU profile of each thread, written at the end. */
  readonly profiles?: string | undefined;
  /** The root of a built checkout. Default: this one. */
  readonly build?: string;
  readonly nodes?: number;
}

export async function startAlthing(folder: string, options: StartOptions = {}): Promise<AlthingSystem> {
  const { profiles, build, nodes = NODES } = options;
  const spec = althingSpec({ preferBuilt: true, build });
  const cluster = await Cluster.start(profiles === undefined ? spec : profiled(spec, profiles), {
    ports: await freePorts(2 * nodes),
    folder,
  });
  const call = (path: string, body: object): Promise<unknown> =>
    until(`a response to ${path}`, CALL_LIMIT_MS, async () => {
      const response = await fetch(`http://${cluster.endpoints[0]}${API_PREFIX}${path}`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body),
      });
      const text = await response.text();
      if (response.ok) return JSON.parse(text) as unknown;
      if (text.includes('"retry":"safe"')) return undefined; // a group has no leader at the moment
      throw new Error(`Cannot use the run: ${path} returned ${text}`);
    });
  await call("users", { name: "bench", admin: true });
  const key = (await call("users/bench/access-keys", {})) as S3Key; // `{"id","secret","user"}`
  const processes = cluster.nodes.map((node) => node.process);
  return {
    name: "Althing",
    version: spec.version(),
    endpoints: cluster.endpoints,
    key,
    processes,
    cluster,
    call,
    terms: () => termsIn(cluster),
    close: async () => {
      if (profiles !== undefined) await Promise.all(processes.map((process) => process.stop(30_000)));
      await cluster.close();
    },
  };
}

/** A leadership transfer, for example to balance the leaders, also starts an election, but delays no request. */
function termsIn(cluster: Cluster): ReadonlyMap<string, number> {
  const elections = new Map<string, number>();
  for (const { plan } of cluster.nodes) {
    const log = readFileSync(join(cluster.folder, `node-${plan.id}.log`), "utf8");
    let handedOver = "";
    for (const line of log.split("\n")) {
      if (!line.includes('"event":"role"')) continue;
      const { group, role, term, why } = JSON.parse(line) as { group: number; role: string; term: number; why: string }; // a node's log
      if (why === "leadership transfer") handedOver = `${group} ${term}`;
      const isElection = role === "leader" && `${group} ${term}` !== handedOver;
      if (isElection) elections.set(String(group), 1 + (elections.get(String(group)) ?? 0));
    }
  }
  return elections;
}

/**
 * Groups that have lost a leader between two calls of `terms`. A group that is new since then had its first election.
 */
export function lostTerms(before: ReadonlyMap<string, number>, after: ReadonlyMap<string, number>): number {
  return [...after].filter(([group, count]) => count > (before.get(group) ?? 1)).length;
}

/** User and system time of all threads of the system's processes (proc(5), fields 14 and 15 of `stat`). */
export function cpuMs({ processes }: S3System): number {
  return processes.reduce((sum, { pid }) => {
    // Field 2, the command's name, ends with the last bracket.
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)?.split(" ") ?? [];
    return sum + (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  }, 0);
}
