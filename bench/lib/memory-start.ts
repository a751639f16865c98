/** `npm run bench start -- --memory`: from the import to the first query of a node in memory, beside PGlite. */
import { execFileSync } from "node:child_process";
import { root } from "../../scripts/lib/repository.ts";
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

/** The built package, each time in a new process. The first run fills the caches, and does not count. */
export function benchMemoryStart(runs: number): void {
  const timesOf = (system: string): readonly number[] => {
    const args = ["--input-type=module", "--eval", PROGRAM, system];
    return JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: "utf8" })) as number[]; // of `PROGRAM`
  };
  const systems = ["Althing", "PGlite"];
  const rounds = Array.from({ length: runs + 1 }, () => systems.map(timesOf)).slice(1);
  const [own = 0, peer = 0] = systems.map((system, i) => {
    const [imported, started, queried] = [0, 1, 2].map((step) => median(rounds.map((round) => round[i]?.[step] ?? 0)));
    process.stdout.write(`${system}: imported after ${imported} ms, started ${started}, first query ${queried}\n`);
    return queried;
  });
  process.stdout.write(`${(peer / own).toFixed(1)} times PGlite's speed; the target is 10\n`);
}
