/**
 * `npm run bench sql -- --only growth`: loads one table in 50 equal transactions, then updates a fifth of it in one.
 * Meanwhile it samples the memory of each node, the latency of point selects and the leaders of all groups. After the
 * first and the last transaction it measures short statements on random rows.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../src/base/prng.ts";
import { anonymousBytesOf, childrenOf } from "./process-cost.ts";
import { CREATE_EVENTS, eventLines, kindOf } from "./sql-bulk.ts";
import { figure, type PartContext, rowCountOf, table } from "./sql-report.ts";
import { leadersOf, termsOf } from "./sql-servers.ts";
import { connectTo, copyIn, type System, type Timing, textRows, timed } from "./sql-system.ts";
import { median } from "./stats.ts";

/** The labels of the meta group in the metrics. */
const META_GROUP = '{group="1"}';
const STEPS = 50;
/** The cost at each end is the median of this many steps. */
const STEPS_COMPARED = 3;
const SELECT_INTERVAL_MS = 10;
const SAMPLE_INTERVAL_MS = 500;
const CLIENTS = 16;
/** Of each kind, before and during a measurement. */
const STATEMENTS = 16_000;

/** `$1` is the id of a random row. A new row gets the negative of a counter. */
const SHORT_STATEMENTS = {
  "point select": "SELECT kind FROM events WHERE id = $1",
  "UPDATE by key": "UPDATE events SET note = 'changed' WHERE id = $1",
  INSERT: "INSERT INTO events VALUES ($1, 0, 0, 'new')",
} as const;

/** The CPU time of each short statement in µs, on a table with the ids below `rows`. Its new rows are deleted again. */
async function shortCosts(system: System, rows: number): Promise<number[]> {
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => connectTo(system)));
  await using _ = {
    [Symbol.asyncDispose]: async () => {
      await Promise.all(clients.map((each) => each.end()));
    },
  };
  const random = new Prng(rows);
  const costs: number[] = [];
  let inserted = 0;
  for (const [name, text] of Object.entries(SHORT_STATEMENTS)) {
    const run = async (client: (typeof clients)[number]): Promise<void> => {
      for (let i = 0; i < STATEMENTS / CLIENTS; i++) {
        const { rowCount } = await client.query({
          name,
          text,
          values: [name === "INSERT" ? --inserted : random.below(rows)],
        });
        if (rowCount !== 1) throw new Error(`wrong row count of ${text}: ${rowCount}`);
      }
    };
    await Promise.all(clients.map(run));
    const { cpuMs } = await timed(system, () => Promise.all(clients.map(run)));
    costs.push((cpuMs * 1_000) / STATEMENTS);
  }
  await clients[0]?.query("DELETE FROM events WHERE id < 0");
  return costs;
}

/** Runs `action` and returns the rows of the page about it. Point selects read the first `readable` ids. */
async function observe(system: System, readable: number, action: () => Promise<void>): Promise<string[][]> {
  await using client = await connectTo(system);
  const pids = system.pids.flatMap(childrenOf);
  const peaks = pids.map(() => 0);
  const terms = new Map<string, number>();
  const leaders = new Map<number, number>();
  const state = { isRunning: true, worstMs: 0, elections: 0, moves: 0, tablets: 0 };
  const sample = async (): Promise<void> => {
    for (const [i, pid] of pids.entries()) peaks[i] = Math.max(peaks[i] ?? 0, anonymousBytesOf(pid));
    for (const [group, term] of await termsOf(system)) {
      if (group === META_GROUP) state.elections += term - (terms.get(group) ?? term);
      terms.set(group, term);
    }
    for (const [tablet, node] of await leadersOf(system)) {
      if ((leaders.get(tablet) ?? node) !== node) state.moves++;
      leaders.set(tablet, node);
    }
    state.tablets ||= leaders.size;
  };
  const sampling = async (): Promise<void> => {
    for (; state.isRunning; await sleep(SAMPLE_INTERVAL_MS)) await sample();
    await sample();
  };
  const selecting = async (): Promise<void> => {
    for (let id = 0; state.isRunning; id = (id + 7_919) % readable) {
      const fromMs = performance.now();
      const query = { name: "one", text: "SELECT kind FROM events WHERE id = $1", values: [id] };
      if ((await client.query<{ kind: number }>(query)).rows[0]?.kind !== kindOf(id)) throw new Error("a wrong row");
      state.worstMs = Math.max(state.worstMs, performance.now() - fromMs);
      await sleep(SELECT_INTERVAL_MS);
    }
  };
  const fromMs = performance.now();
  await Promise.all([sampling(), selecting(), action().finally(() => (state.isRunning = false))]);
  return [
    ["duration, s", figure((performance.now() - fromMs) / 1_000), ""],
    ["peak anonymous memory of each node, MB", peaks.map((bytes) => figure(bytes / 1e6)).join("; "), "≤ 1,000"],
    ["slowest point select, ms", figure(state.worstMs), "≤ 60"],
    ["new terms of the meta group", String(state.elections), "0"],
    ["new tablets", String(leaders.size - state.tablets), ""],
    ["leader changes of tablets, including the planned transfer of each new one", String(state.moves), "0"],
  ];
}

export async function growthPart(context: PartContext): Promise<void> {
  const { own, report } = context;
  const step = Math.ceil(rowCountOf(context, 50_000_000) / STEPS);
  const rows = step * STEPS;
  const load = (i: number): Promise<void> =>
    copyIn(own, ["COPY events FROM STDIN"], eventLines(i * step, (i + 1) * step));
  await using client = await connectTo(own);
  const expect = async (sql: string, value: number): Promise<void> => {
    const found = (await textRows(client, sql))[0]?.[0];
    if (Number(found) !== value) throw new Error(`wrong result of ${sql}: ${found}, expected ${value}`);
  };
  await client.query(CREATE_EVENTS);
  await load(0); // not measured: V8 compiles the code
  await shortCosts(own, step); // not measured either
  const shortFirst = await shortCosts(own, step);
  const steps: Timing[] = [];
  const loading = await observe(own, step, async () => {
    for (let i = 1; i < STEPS; i++) {
      steps.push(await timed(own, () => load(i)));
      if ((i + 1) % 5 === 0)
        process.stderr.write(`  ${figure((i + 1) * step)} rows: ${JSON.stringify(steps.at(-1))}\n`);
    }
  });
  await expect("SELECT count(*) FROM events", rows);
  const compared = (name: string, first: number, last: number): string[] => {
    const figures = `${figure(first)}; ${figure(last)} (${(last / first).toFixed(2)} ×)`;
    return [`${name} after ${figure(step)} rows and at the end, µs`, figures, "≤ 1.5 ×"];
  };
  const cost = (name: string, field: keyof Timing): string[] => {
    const micros = (some: readonly Timing[]): number => (median(some.map((one) => one[field])) * 1_000) / step;
    return compared(`${name} per row`, micros(steps.slice(0, STEPS_COMPARED)), micros(steps.slice(-STEPS_COMPARED)));
  };
  const shortLast = await shortCosts(own, rows);
  const costs = [
    cost("time", "ms"),
    cost("CPU time", "cpuMs"),
    ...Object.keys(SHORT_STATEMENTS).map((name, i) =>
      compared(`CPU time per ${name}`, shortFirst[i] ?? 0, shortLast[i] ?? 0),
    ),
  ];
  report.detail(table([`Loading ${figure(rows)} rows`, own.name, "Target"], [...costs, ...loading]));

  const updated = rows / 5;
  const updating = await observe(own, rows, async () => {
    await client.query(`UPDATE events SET amount = -amount WHERE id < ${updated}`);
  });
  await expect("SELECT count(*) FROM events WHERE amount < 0", updated);
  report.detail(table([`One UPDATE of ${figure(updated)} of them`, own.name, "Target"], updating));
}
