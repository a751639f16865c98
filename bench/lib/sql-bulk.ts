/** The parts of `npm run bench sql` about many rows: loads, index builds, large updates, scans and disk space. */
import { figure, type PartContext, rowCountOf } from "./sql-report.ts";
import { connectTo, copyIn, execute, pgbench, requireSameResults, type System, textRows, timed } from "./sql-system.ts";

const LINES_PER_CHUNK = 10_000;
const SCANS = 3;

export const CREATE_EVENTS = "CREATE TABLE events (id int PRIMARY KEY, kind int, amount numeric(10,2), note text)";
export const kindOf = (id: number): number => (id * 7_919) % 1_000;
const TOTALS = "SELECT count(*), sum(kind), sum(amount), min(note), max(note) FROM events";
const CREATE_INDEX = "CREATE INDEX ON events (note)";

/** The rows with ids from `from` to before `to`, for COPY. The order of `note` is unrelated to the order of `id`. */
export function* eventLines(from: number, to: number): Generator<string> {
  for (let first = from; first < to; first += LINES_PER_CHUNK) {
    let text = "";
    for (let id = first; id < Math.min(to, first + LINES_PER_CHUNK); id++) {
      text += `${id}\t${kindOf(id)}\t${id % 9_973}.${10 + (id % 89)}\tnöte ${Math.imul(id, 0x9e37_79b1) >>> 0}\n`;
    }
    yield text;
  }
}

export interface Step {
  readonly work: string;
  readonly target?: number;
  readonly action: (system: System) => Promise<unknown>;
  /** Queries that must have the same results on both servers afterwards. */
  readonly checks: readonly string[];
}

export async function compareOnce({ own, report }: PartContext, peer: System, step: Step): Promise<void> {
  const { work, target, action, checks } = step;
  await report.attempt(work, async () => {
    const ours = await timed(own, () => action(own));
    const theirs = await timed(peer, () => action(peer));
    await requireSameResults(own, peer, checks);
    report.compare({ work, unit: "ms", own: ours.ms, peer: theirs.ms, target, cpu: [ours.cpuMs, theirs.cpuMs] });
  });
}

/** A statement runs first, so that loading the SQL layer is not measured. */
export async function initPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const scale = Math.ceil(10 * context.size);
  for (const system of [context.own, peer]) await execute(system, "SELECT 1");
  await compareOnce(context, peer, {
    work: `\`pgbench -i -s ${scale}\``,
    target: 0.5,
    action: (system) => pgbench(system, ["-i", "-q", "-s", String(scale)]),
    checks: ["SELECT count(*), sum(aid), sum(bid) FROM pgbench_accounts", "SELECT count(*) FROM pgbench_tellers"],
  });
}

/** COPY goes into a table that already exists. UPDATE changes no indexed column, but the table has the index. */
export async function bulkPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 1_000_000);
  const lines = [...eventLines(0, rows)];
  for (const system of [context.own, peer]) await execute(system, CREATE_EVENTS);
  const byIndex = "SELECT id, kind, amount FROM events WHERE note >= 'nöte 2' ORDER BY note LIMIT 100";
  const steps: readonly Step[] = [
    {
      work: `COPY of ${figure(rows)} rows`,
      target: 0.8,
      action: (system) => copyIn(system, ["COPY events FROM STDIN"], lines),
      checks: [TOTALS],
    },
    { work: "CREATE INDEX on them", target: 0.5, action: (system) => execute(system, CREATE_INDEX), checks: [byIndex] },
    {
      work: "UPDATE of all of them",
      target: 0.5,
      action: (system) => execute(system, "UPDATE events SET amount = amount + 1"),
      checks: [TOTALS, byIndex],
    },
  ];
  for (const step of steps) await compareOnce(context, peer, step);
}

/** The first statement only inserts. Half of the rows of each other statement exist. */
export async function upsertPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const half = rowCountOf(context, 10_000);
  for (const system of [context.own, peer])
    await execute(system, "CREATE TABLE accounts (id int PRIMARY KEY, name text UNIQUE, version int, note text)");
  const update = "DO UPDATE SET version = accounts.version + 1";
  for (const [i, clause] of ["DO NOTHING", "(name) DO NOTHING", `(id) ${update}`, `(name) ${update}`].entries()) {
    const ids = `generate_series(${i * half + 1}, ${(i + 2) * half}) i`;
    const sql = `INSERT INTO accounts SELECT i, 'nöm ' || i, 0, repeat(md5(i::text), 4) FROM ${ids} ON CONFLICT ${clause}`;
    await compareOnce(context, peer, {
      work: `${figure(2 * half)} rows, ON CONFLICT ${clause.replace(/ SET .*/, "")}`,
      action: (system) => execute(system, sql),
      checks: ["SELECT count(*), sum(version::bigint * id), max(name), max(note) FROM accounts"],
    });
  }
}

async function loadEvents(systems: readonly System[], rows: number): Promise<void> {
  const lines = [...eventLines(0, rows)];
  for (const system of systems) await copyIn(system, [CREATE_EVENTS, "COPY events FROM STDIN"], lines);
}

const scans = [
  ["filter and sum", "SELECT count(*), sum(amount) FROM events WHERE kind BETWEEN 100 AND 349 AND amount < 5000"],
  ["filter and GROUP BY", "SELECT kind, count(*), avg(amount) FROM events WHERE kind < 900 GROUP BY 1 ORDER BY 1"],
] as const;

/** Rows per CPU second, so the number of threads does not matter. PostgreSQL is cheapest without parallel workers. */
export async function scanPart(context: PartContext): Promise<void> {
  const { own, report } = context;
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 5_000_000);
  await loadEvents([own, peer], rows);
  await execute(peer, "VACUUM ANALYZE events");
  await using ours = await connectTo(own);
  await using theirs = await connectTo(peer);
  await theirs.query("SET jit = off; SET max_parallel_workers_per_gather = 0");
  for (const [name, sql] of scans) {
    await report.attempt(name, async () => {
      const expected = JSON.stringify(await textRows(theirs, sql));
      const scan = async (client: typeof ours, times: number): Promise<void> => {
        for (let i = 0; i < times; i++) {
          if (JSON.stringify(await textRows(client, sql)) !== expected) throw new Error("wrong result");
        }
      };
      await scan(ours, 1); // warm-up
      const a = await timed(own, () => scan(ours, SCANS));
      const b = await timed(peer, () => scan(theirs, SCANS));
      const work = `${name} over ${figure(rows)} rows`;
      report.compare({ work: `${work}, CPU`, unit: "ms", own: a.cpuMs / SCANS, peer: b.cpuMs / SCANS, target: 1.2 });
      report.compare({ work: `${work}, latency`, unit: "ms", own: a.ms / SCANS, peer: b.ms / SCANS });
    });
  }
}

/** Stops Althing. */
export async function compareStoredBytes({ own, report }: PartContext, peer: System, what: string): Promise<void> {
  const [ours, theirs] = [await own.storedBytes(), await peer.storedBytes()];
  report.compare({ work: `disk space of ${what}`, unit: "MB", own: ours / 1e6, peer: theirs / 1e6, target: 1.1 });
}

export async function diskPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 1_000_000);
  await loadEvents([context.own, peer], rows);
  for (const system of [context.own, peer]) await execute(system, CREATE_INDEX);
  await requireSameResults(context.own, peer, [TOTALS]);
  await compareStoredBytes(context, peer, `${figure(rows)} rows with a secondary index`);
}
