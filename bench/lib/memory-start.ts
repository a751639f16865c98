/** `npm run bench start -- --memory`: from the import to the first query of a node in memory, beside PGlite. */
import { execFileSync } from "node:child_process";
import { root } from "../../scripts/lib/repository.ts";
import { privateCompileCache } from "../../src/host/compile-cache.ts";
import { median } from "./stats.ts";

/** Prints the time since its start after each step, as JSON. */
const PROGRAM = `
  const isOwn = process.argv[1] === "Althing";
  const times = [performance.now()];
  const library = await import(isOwn ? "althing" : "@electric-sql/pglite");
  times.push(performance.now());
  const node = await (isOwn ? library.start({ memory: true }) : library.PGlite.create());
  times.push(performance.now());
  const [{ two }] = isOwn ? await node.sql.query("select 1 + 1 as two") : (await node.query("select 1 + 1 as two")).rows;
  times.push(performance.now());
  if (two !== 2) throw new Error("a wrong answer");
  await node.close();
  console.log(JSON.stringify(times.slice(1).map((time) => Math.round(time - times[0]))));
`;

/** The floor: loads the same code from the same cache and parses the query, but starts no node. */
const LOADING = `
  const started = performance.now();
  await import("althing");
  const { ChunkLoader } = await import("./dist/bundle/chunk-loader.js");
  const { default: chunks } = await import("./dist/bundle/node-chunks.json", { with: { type: "json" } });
  const loader = new ChunkLoader(process.argv[1]);
  for (const name of ["local-node", "sql-server"]) await loader.import("./" + chunks.find((one) => one.startsWith(name)));
  await (await import("libpg-query")).parse("select 1 + 1 as two");
  console.log(JSON.stringify([Math.round(performance.now() - started)]));
`;

/** The built package, each time in a new process. The first run fills the caches, and does not count. */
export function benchMemoryStart(runs: number): void {
  const timesOf = (program: string, argument: string): readonly number[] => {
    const args = ["--input-type=module", "--eval", program, argument];
    return JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: "utf8" })) as number[]; // see above
  };
  const systems = ["Althing", "PGlite"];
  const rounds = Array.from({ length: runs + 1 }, () => [
    ...systems.map((system) => timesOf(PROGRAM, system)),
    timesOf(LOADING, privateCompileCache() ?? ""),
  ]).slice(1);
  const [own = 0, peer = 0] = systems.map((system, i) => {
    const [imported, started, queried] = [0, 1, 2].map((step) => median(rounds.map((round) => round[i]?.[step] ?? 0)));
    process.stdout.write(`${system}: imported after ${imported} ms, started ${started}, first query ${queried}\n`);
    return queried;
  });
  process.stdout.write(`${(peer / own).toFixed(1)} times PGlite's speed; the target is 10\n`);
  const floor = median(rounds.map((round) => round.at(-1)?.[0] ?? 0));
  process.stdout.write(`Floor, loading the code and parsing alone: ${floor} ms, ${(peer / floor).toFixed(1)} times\n`);
}
