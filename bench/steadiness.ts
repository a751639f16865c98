/**
 * `npm run bench steadiness`: what large requests on the leader do to small ones, and to its leadership, compared with
 * Debian's etcd in the same run. See `README.md`.
 */
import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { althingSpec } from "../test/e2e/lib/althing-spec.ts";
import { Cluster, type ClusterSpec } from "../test/e2e/lib/cluster.ts";
import { etcdSpec } from "../test/e2e/lib/etcd-spec.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { disturbances, fill, measureSteadiness, type Steadiness } from "../test/e2e/lib/steadiness.ts";
import { median } from "./lib/stats.ts";

const NODES = 3;
const MANY_KEYS = 100_000;

export async function benchSteadiness(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      rows: { type: "string", default: "60000" },
      only: { type: "string" },
    },
  });
  const all: readonly ClusterSpec[] = [etcdSpec, althingSpec({ preferBuilt: true })];
  const specs = all.filter((spec) => values.only === undefined || spec.name === values.only);
  const results = new Map<string, Steadiness[]>();
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const spec of round % 2 === 0 ? specs : specs.toReversed()) {
      await using cluster = await Cluster.start(spec, { ports: await freePorts(2 * NODES) });
      await fill(cluster, { largeRows: Number(values.rows), manyKeys: MANY_KEYS });
      const result = await measureSteadiness(cluster);
      results.set(spec.name, [...(results.get(spec.name) ?? []), result]);
      const worst = result.disturbed.map(
        (one) =>
          `${one.name} ${one.worstReadMs.toFixed(0)}/${one.worstLinearizableReadMs.toFixed(0)}/${one.worstWriteMs.toFixed(0)} (took ${one.tookMs.toFixed(0)}, first thread ${one.firstThreadMs.toFixed(0)})`,
      );
      process.stderr.write(
        `round ${round + 1} ${spec.name}, load ${loadavg()[0]?.toFixed(0)}: ${result.lostTerms} term changes; worst read/linearizable read/write ms ${worst.join(", ")}\n`,
      );
    }
  }
  process.stdout.write(steadinessTable(results));
}

/** Medians over the rounds, one row a disturbance. */
export function steadinessTable(results: ReadonlyMap<string, readonly Steadiness[]>): string {
  const names = [...results.keys()];
  const lines = [
    `| Worst small call on the leader, ms: local read / linearizable read / write | ${names.join(" | ")} |`,
    `|---|${"--:|".repeat(names.length)}`,
  ];
  for (const [i, { name }] of disturbances.entries()) {
    const cells = names.map((system) => {
      const rounds = results.get(system) ?? [];
      const of = (pick: (one: Steadiness["disturbed"][number]) => number): string =>
        median(rounds.flatMap(({ disturbed }) => (disturbed[i] === undefined ? [] : [pick(disturbed[i])]))).toFixed(0);
      const reads = `${of((one) => one.worstReadMs)} / ${of((one) => one.worstLinearizableReadMs)}`;
      return `${reads} / ${of((one) => one.worstWriteMs)}`;
    });
    lines.push(`| ${name} | ${cells.join(" | ")} |`);
  }
  const lost = names.map((system) => {
    const rounds = results.get(system) ?? [];
    return `${rounds.filter(({ lostTerms }) => lostTerms > 0).length} of ${rounds.length}`;
  });
  lines.push(`| runs that lost a term | ${lost.join(" | ")} |`);
  return `${lines.join("\n")}\n`;
}
