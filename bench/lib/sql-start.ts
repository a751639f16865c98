/**
 * The part of `npm run bench sql` about a node inside a program: the time until its first response, and its memory when
 * idle.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { root } from "../../scripts/lib/repository.ts";
import { median } from "./stats.ts";

const RUNS = 5;
const IDLE_MS = 10_000;

/** Prints milliseconds since before the import, and resident bytes after a rest. */
const PROGRAM = `
  const [dir, idleMs] = process.argv.slice(1);
  const fromMs = performance.now();
  const { start } = await import("althing");
  const node = await start({ dir });
  const startedMs = performance.now() - fromMs;
  const [{ one }] = await node.sql\`select 1 as one\`;
  const respondedMs = performance.now() - fromMs;
  if (one !== 1) throw new Error("a wrong answer");
  await node.sql\`create table if not exists notes (id serial primary key, text text)\`;
  await node.sql\`insert into notes (text) values ('héllo')\`;
  await new Promise((resolve) => setTimeout(resolve, Number(idleMs)));
  console.log(JSON.stringify({ startedMs, respondedMs, bytes: process.memoryUsage.rss() }));
  await node.close();
`;

interface Start {
  readonly startedMs: number;
  readonly respondedMs: number;
  readonly bytes: number;
}

function startIn(dir: string, idleMs = 0): Start {
  const args = ["--input-type=module", "--eval", PROGRAM, dir, String(idleMs)];
  return JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: "utf8" })) as Start; // of the program above
}

/** The built package, each time in a new process. */
export function startPage(folder: string): string {
  const used = join(folder, "embedded");
  startIn(used); // it fills the caches, and does not count
  const fresh = Array.from({ length: RUNS }, (_, run) => startIn(`${used}-${run}`));
  const again = Array.from({ length: RUNS }, () => startIn(used));
  const line = (name: string, starts: readonly Start[]): string => {
    const of = (field: keyof Start): string => median(starts.map((one) => one[field])).toFixed(0);
    return `| ${name}, ms | ${of("respondedMs")} (\`start\` alone: ${of("startedMs")}) | ≤ 400 |`;
  };
  return [
    "",
    "| An embedded node | Althing | Target |",
    "|---|--:|--:|",
    line("from the import to the first response, in a new directory", fresh),
    line("the same with data", again),
    `| the whole process after ${IDLE_MS / 1_000} s without work, MB | ${(startIn(used, IDLE_MS).bytes / 1e6).toFixed(0)} | ≤ 250 |`,
    "",
  ].join("\n");
}
