/** `npm run bench events`: the cost of files in SQL transactions and of subscriptions, on one embedded node. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { start } from "../src/althing.ts";
import { openEngine, saga } from "../src/saga.ts";

const CALLERS = 16;
const FILE = new Uint8Array(20_000).fill(7);

async function rate(name: string, count: number, work: (i: number) => Promise<unknown>, then?: () => Promise<void>) {
  let next = 0;
  const beganMs = performance.now();
  const caller = async (): Promise<void> => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  await then?.();
  console.log(`${name}: ${Math.round((1_000 * count) / (performance.now() - beganMs))}/s`);
}

export async function benchEvents(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({ args: [...args], options: { count: { type: "string", default: "2000" } } });
  const count = Number(values.count);
  const dir = await mkdtemp(join(tmpdir(), "althing-bench-events-"));
  try {
    await measure(dir, count);
  } finally {
    await rm(dir, { recursive: true });
  }
}

async function measure(dir: string, count: number): Promise<void> {
  await using node = await start({ dir, listen: false });
  const { sql, files } = node;
  await sql.exec("create table plain (id int primary key); create table watched (id int primary key)");
  for (const bucket of ["plain", "watched"]) await files.createBucket(bucket);
  let steps = 0;
  let onStep = (): void => undefined;
  const stepsReach = (total: number) => (): Promise<void> =>
    new Promise((resolve) => {
      onStep = () => (steps >= total ? resolve() : undefined);
      onStep();
    });
  const sagas = [{ table: "watched" }, { bucket: "watched" }].map((on, i) =>
    saga(`saga-${i}`, { on: { ...on, maxRunsPerSecond: 1e6 } }, async (ctx) => {
      await ctx.step("count", () => {
        steps++;
        onStep();
      });
    }),
  );
  await using _engine = await openEngine(node, { sagas });
  const separately = async (i: number): Promise<void> => {
    await files.write(`plain/separate/${i}`, FILE);
    await sql.transaction((tx) => tx`insert into plain values (${i})`);
  };
  await rate("warm-up", count / 4, (i) => separately(-1 - i));
  await rate("a file of 20 kB, then its row", count, separately);
  await rate("both in one transaction", count, (i) =>
    sql.transaction(async (tx) => {
      await files.write(`plain/joined/${i}`, FILE, { tx });
      await tx`insert into plain values (${count + i})`;
    }),
  );
  await rate("small files without a subscriber", count, (i) => files.write(`plain/${i}`, "text"));
  await rate("small files with their runs", count, (i) => files.write(`watched/${i}`, "text"), stepsReach(count));
  await rate("rows with their runs", count, (i) => sql`insert into watched values (${i})`, stepsReach(2 * count));
  const latencies: number[] = [];
  for (let i = 1; i <= Math.ceil(count / 10); i++) {
    await new Promise((resolve) => setTimeout(resolve, 20));
    await sql`insert into watched values (${-i})`;
    const committedMs = performance.now();
    await stepsReach(2 * count + i)();
    latencies.push(performance.now() - committedMs);
  }
  const p50 = latencies.sort((a, b) => a - b)[latencies.length >> 1] ?? 0;
  console.log(`commit to the first step of its run: p50 ${p50.toFixed(1)} ms`);
}
