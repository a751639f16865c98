/** `npm run bench vectors`: the vector index beside pgvector's HNSW. See `README.md`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Prng } from "../src/base/prng.ts";
import { figure, SqlReport, table } from "./lib/sql-report.ts";
import { startAlthing, startPostgres } from "./lib/sql-servers.ts";
import { connectTo, copyIn, execute, type System, type Timing, timed } from "./lib/sql-system.ts";

const DIMENSIONS = 384;
const LATENT = 64;
const TOPICS = 1_000;
const RECALL = 0.95;
/** Each server gets the lowest of these that reaches the recall. 40 is the default of both. */
const EF_SEARCH = [10, 15, 20, 25, 30, 35, 40, 50, 60, 80, 100, 150, 200, 400, 1_000];
const JUDGED_QUERIES = 200;
const EXACT_SEARCHES = 10;
const BATCH_ROWS = 100;
const SEARCH = { name: "search", text: "SELECT id FROM passages ORDER BY embedding <=> $1 LIMIT 10" };

/**
 * Unit vectors like embeddings: topics in a space of few dimensions with a falling spectrum, noise, and a common
 * offset. `spread`: the radius of a topic, relative to the distance between topics.
 */
function embeddings(spread: number): () => Float32Array {
  const random = new Prng(1);
  const normal = (): number => 2 * (random.unit() + random.unit() + random.unit() - 1.5);
  const basis = Float32Array.from(
    { length: DIMENSIONS * LATENT },
    (_, i) => normal() / Math.sqrt(1 + (i % LATENT) / 8),
  );
  const topics = Array.from({ length: TOPICS }, () => Float32Array.from({ length: LATENT }, normal));
  const offset = Float32Array.from({ length: DIMENSIONS }, () => 3 * normal());
  return () => {
    const latent = random.pick(topics).map((item) => item + spread * normal());
    const vector = offset.map((item, i) => item + 1.5 * normal() + dot(latent, basis, i * LATENT));
    const norm = Math.sqrt(dot(vector, vector));
    return vector.map((item) => item / norm);
  };
}

function dot(a: Float32Array, b: Float32Array, at = 0): number {
  let sum = 0;
  for (let i = 0; i < a.length; i++) sum += (a[i] as number) * (b[at + i] as number); // in bounds
  return sum;
}

/** With nine decimals, about as embedding services send them. */
const textOf = (vector: Float32Array): string =>
  `[${Array.from(vector, (item) => Math.round(item * 1e9) / 1e9).join()}]`;

function nearestTen(rows: readonly Float32Array[], query: Float32Array): ReadonlySet<number> {
  const scores = Float64Array.from(rows, (row) => -dot(row, query));
  const tenth = scores.toSorted()[9] ?? 0;
  return new Set(scores.keys().filter((id) => (scores[id] ?? 0) <= tenth));
}

function* linesOf(rows: readonly Float32Array[]): Generator<string> {
  for (const [id, row] of rows.entries()) yield `${id}\t${textOf(row)}\n`;
}

async function search(
  system: System,
  queries: readonly string[],
  efSearch = 40,
): Promise<readonly (readonly number[])[]> {
  await using client = await connectTo(system);
  await client.query(`SET hnsw.ef_search = ${efSearch}; SET max_parallel_workers_per_gather = 0`);
  const results = [];
  for (const query of queries)
    results.push((await client.query<{ id: number }>({ ...SEARCH, values: [query] })).rows.map(({ id }) => id));
  return results;
}

async function insert(
  system: System,
  rows: readonly string[],
  firstId: number,
  batchRows: number,
  into = "passages",
): Promise<void> {
  await using client = await connectTo(system);
  const list = Array.from({ length: batchRows }, (_, i) => `($${2 * i + 1}, $${2 * i + 2})`).join();
  for (let at = 0; at < rows.length; at += batchRows) {
    const values = rows.slice(at, at + batchRows).flatMap((row, i) => [firstId + at + i, row]);
    await client.query({ name: "insert", text: `INSERT INTO ${into} VALUES ${list}`, values });
  }
}

export async function benchVectors(args: readonly string[]): Promise<void> {
  const { values: flags } = parseArgs({
    args: [...args],
    options: {
      rows: { type: "string", default: "100000" },
      searches: { type: "string", default: "2000" },
      spread: { type: "string", default: "0.7" },
      profile: { type: "string" },
    },
  });
  const next = embeddings(Number(flags.spread));
  const rows = Array.from({ length: Number(flags.rows) }, next);
  const queries = Array.from({ length: Math.max(JUDGED_QUERIES, Number(flags.searches)) }, next);
  const added = Array.from({ length: Math.ceil(rows.length / 10 / BATCH_ROWS) * BATCH_ROWS }, next);
  await using stack = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "althing-vectors-"));
  stack.defer(() => rmSync(directory, { recursive: true, force: true }));
  const close = (system: System): Promise<void> => system.close();
  // So pgvector builds and searches its graph in memory.
  const peer = stack.adopt(await startPostgres(1, { shared_buffers: "1GB", maintenance_work_mem: "1GB" }), close);
  await execute(peer, "CREATE EXTENSION vector").catch((cause: unknown) => {
    throw new Error("Cannot find pgvector. Set ALTHING_POSTGRES_BIN to the programs of a server that has it", {
      cause,
    });
  });
  const own = stack.adopt(await startAlthing(1, directory, flags.profile), close);
  await execute(own, "CREATE EXTENSION vector");
  const report = await compare([own, peer], rows, queries, added);
  process.stdout.write(`\n${figure(rows.length)} vectors of ${DIMENSIONS} dimensions\n${report.toMarkdown()}`);
}

async function compare(
  systems: readonly [own: System, peer: System],
  rows: readonly Float32Array[],
  queries: readonly Float32Array[],
  added: readonly Float32Array[],
): Promise<SqlReport> {
  const report = new SqlReport();
  const measure = async (
    work: string,
    { unit, count = 1, target }: { unit: keyof Timing; count?: number; target?: number | undefined },
    action: (system: System) => Promise<unknown>,
  ): Promise<void> => {
    const [a, b] = [
      await timed(systems[0], () => action(systems[0])),
      await timed(systems[1], () => action(systems[1])),
    ];
    report.compare({ work, unit: "ms", own: a[unit] / count, peer: b[unit] / count, target, cpu: [a.cpuMs, b.cpuMs] });
  };
  const texts = queries.map(textOf);
  const recalls: string[][] = [];
  const measureSearches = async (when: string, all: readonly Float32Array[]): Promise<void> => {
    const truth = queries.slice(0, JUDGED_QUERIES).map((query) => nearestTen(all, query));
    const settings = new Map<System, number>();
    for (const system of systems) {
      await search(system, texts); // warm-up
      const recallAt = async (efSearch: number): Promise<number> => {
        const found = await search(system, texts.slice(0, JUDGED_QUERIES), efSearch);
        return found.flatMap((ids, i) => ids.filter((id) => truth[i]?.has(id))).length / (10 * JUDGED_QUERIES);
      };
      for (const efSearch of EF_SEARCH) {
        const recall = await recallAt(efSearch);
        if (recall < RECALL) continue;
        settings.set(system, efSearch);
        recalls.push([`${system.name}, ${when}`, String(efSearch), recall.toFixed(3), (await recallAt(40)).toFixed(3)]);
        break;
      }
      if (!settings.has(system)) throw new Error(`${system.name} does not reach a recall of ${RECALL}`);
    }
    const options = { unit: "cpuMs", count: texts.length, target: 0.5 } as const;
    const work = `CPU for the ten nearest at a recall of ${RECALL}, ${when}`;
    await measure(work, options, (system) => search(system, texts, settings.get(system)));
  };

  const create = `CREATE TABLE passages (id int PRIMARY KEY, embedding vector(${DIMENSIONS}))`;
  for (const system of systems) {
    await copyIn(system, [create, "COPY passages FROM STDIN"], linesOf(rows));
    await execute(system, "VACUUM ANALYZE passages");
    await search(system, texts.slice(0, EXACT_SEARCHES)); // warm-up
  }
  await measure("CPU for the ten nearest without an index", { unit: "cpuMs", count: EXACT_SEARCHES }, (system) =>
    search(system, texts.slice(0, EXACT_SEARCHES)),
  );
  await measure("building the index", { unit: "ms", target: 5 }, (system) =>
    execute(system, "CREATE INDEX ON passages USING hnsw (embedding vector_cosine_ops)"),
  );
  await measureSearches("after the build", rows);
  const addedTexts = added.map(textOf);
  await measure(`inserting a row, ${BATCH_ROWS} at a time`, { unit: "ms", count: added.length, target: 5 }, (system) =>
    insert(system, addedTexts, rows.length, BATCH_ROWS),
  );
  await measureSearches("with 10% more rows", [...rows, ...added]);
  for (const system of systems) await execute(system, create.replace("passages", "unindexed"));
  for (const [into, work, target] of [
    ["passages", "inserting and committing one row", 5],
    ["unindexed", "the same without a vector index", undefined],
  ] as const) {
    const firstId = rows.length + added.length;
    for (const system of systems) await insert(system, texts, firstId, 1, into); // warm-up
    await measure(work, { unit: "ms", count: texts.length, target }, (system) =>
      insert(system, texts, firstId + texts.length, 1, into),
    );
  }
  report.detail(table(["Server", "hnsw.ef_search", "Recall", "Recall by default"], recalls));
  return report;
}
