/** `npm run bench interfaces`: the same work through each interface of one node, on two sizes. See `README.md`. */
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type Interfaces, openInterfaces } from "./lib/interface-calls.ts";
import { type Work, works } from "./lib/interface-works.ts";

export async function benchInterfaces(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { size: { type: "string", default: "1" }, only: { type: "string", multiple: true } },
  });
  const size = Number(values.size);
  if (!(size > 0)) throw new Error("Cannot use --size: it is a positive factor");
  await using directory = await mkdtempDisposable(join(tmpdir(), "althing-bench-interfaces-"));
  await using interfaces = await openInterfaces(directory.path);
  process.stdout.write("| Work | Interface | Small | Large | Per further item |\n|---|---|--:|--:|--:|\n");
  for (const [area, work] of Object.entries(works))
    if (values.only?.includes(area) ?? true) await measure(area, work, Math.ceil(work.large * size), interfaces);
}

async function measure(area: string, work: Work, large: number, interfaces: Interfaces): Promise<void> {
  const small = Math.min(work.small, large - 1);
  const times = new Map<string, number[]>();
  for (const count of [small, large]) {
    await work.run(interfaces, count, async (name, through, step, expected) => {
      const beganMs = performance.now();
      const result = await step();
      times.getOrInsert(`${area}: ${name} | ${through}`, []).push(performance.now() - beganMs);
      if (expected !== undefined && result !== expected)
        throw new Error(`Cannot use the run: ${name} through ${through} gave ${String(result)}, not ${expected}`);
    });
  }
  for (const [name, [smallMs = 0, largeMs = 0]] of times) {
    const each = (1_000 * (largeMs - smallMs)) / (large - small);
    process.stdout.write(`| ${name} | ${smallMs.toFixed(0)} ms | ${largeMs.toFixed(0)} ms | ${each.toFixed(1)} µs |\n`);
  }
}
