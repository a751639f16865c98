/**
 * `npm run bench sql -- --only alter`: how long writers of a large table wait while it is rewritten or gets an index.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { copyLarge } from "./sql-large-table.ts";
import { connectTo, type System } from "./sql-system.ts";

const WRITERS = 4;
/** Between two updates of one writer. */
const THINK_MS = 2;
const QUIET_MS = 2_000;

const statements = [
  "ALTER TABLE large ALTER n TYPE numeric",
  "ALTER TABLE large ADD tag uuid DEFAULT gen_random_uuid()",
  "CREATE INDEX ON large (name)",
];

interface Waits {
  readonly seconds: number;
  readonly updates: number;
  readonly longestMs: number;
}

/** Each update adds 1, so the sum shows whether one was lost or done twice. */
async function beside(system: System, rows: number, statement: string | undefined): Promise<Waits> {
  await using client = await connectTo(system);
  const sum = async (): Promise<number> =>
    Number((await client.query<{ sum: string }>("SELECT sum(n) FROM large")).rows[0]?.sum);
  const before = await sum();
  const state = { isOver: false, updates: 0, longestMs: 0 };
  const write = async (): Promise<void> => {
    await using writer = await connectTo(system);
    while (!state.isOver) {
      const fromMs = performance.now();
      const values = [Math.floor(Math.random() * rows)];
      await writer.query({ name: "add", text: "UPDATE large SET n = n + 1 WHERE id = $1", values });
      state.longestMs = Math.max(state.longestMs, performance.now() - fromMs);
      state.updates++;
      await sleep(THINK_MS);
    }
  };
  const writing = Promise.all(Array.from({ length: WRITERS }, write));
  await Promise.race([sleep(QUIET_MS / 4), writing]);
  const [fromMs, early] = [performance.now(), state.updates];
  state.longestMs = 0;
  await Promise.race([statement === undefined ? sleep(QUIET_MS) : client.query(statement), writing]);
  const seconds = (performance.now() - fromMs) / 1_000;
  state.isOver = true;
  await writing;
  if ((await sum()) !== before + state.updates) throw new Error(`${system.name}: the sum is wrong after ${statement}`);
  return { seconds, updates: state.updates - early, longestMs: state.longestMs };
}

/** One system after the other. */
export async function alterPage(systems: readonly System[], rows: number): Promise<string> {
  const lines: string[] = [];
  for (const system of systems) {
    await copyLarge(system, rows);
    for (const statement of [undefined, ...statements]) {
      const { seconds, updates, longestMs } = await beside(system, rows, statement);
      const figures = [seconds.toFixed(1), (updates / seconds).toFixed(0), longestMs.toFixed(0)];
      lines.push(`| ${system.name} | ${statement ?? "none"} | ${figures.join(" | ")} |`);
    }
  }
  return [
    `## Changing a table of ${rows.toLocaleString("en")} rows`,
    "",
    `${WRITERS} clients update random rows by key, each with ${THINK_MS} ms between two updates.`,
    "",
    "| | statement | duration, s | updates per second meanwhile | slowest update, ms |",
    "|---|---|--:|--:|--:|",
    ...lines,
    "",
  ].join("\n");
}
