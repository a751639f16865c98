/** The part of `npm run bench sql` about selective searches through GIN indexes. */
import { Prng } from "../../src/base/prng.ts";
import { figure, type PartContext, rowCountOf } from "./sql-report.ts";
import { connectTo, copyIn, execute, type System, textRows, timed } from "./sql-system.ts";

/** About this many rows have each rare term, whatever the size of the table. */
const ROWS_PER_TERM = 20;
const COMMON_TERMS = 10;
const LINES_AT_ONCE = 10_000;
const SEARCHES = 2_000;
/** At most three times PostgreSQL's time. */
const TARGET = 0.33;

const CREATE = "CREATE TABLE posts (id int PRIMARY KEY, tags int[], doc jsonb, words tsvector)";

/** Each indexed value has a rare term and a common one. */
function* linesOf(rows: number, terms: number): Generator<string> {
  const random = new Prng(1);
  for (let from = 0; from < rows; from += LINES_AT_ONCE) {
    let text = "";
    for (let id = from; id < Math.min(rows, from + LINES_AT_ONCE); id++) {
      const [rare, common] = [random.below(terms), random.below(COMMON_TERMS)];
      text += `${id}\t{${rare},${-1 - common}}\t{"user": ${rare}, "kind": ${common}}\tr${rare}:1 c${common}:2\n`;
    }
    yield text;
  }
}

const searches: Readonly<Record<string, (rare: number, common: number) => string>> = {
  "an array element": (rare) => `tags @> '{${rare}}'`,
  "a rare and a common jsonb value": (rare, common) => `doc @> '{"user": ${rare}, "kind": ${common}}'`,
  "two lexemes": (rare, common) => `words @@ to_tsquery('simple', 'r${rare} & c${common}')`,
};

async function resultsOf(system: System, queries: readonly string[]): Promise<string> {
  await using client = await connectTo(system);
  const results = [];
  for (const sql of queries) results.push(await textRows(client, sql));
  return JSON.stringify(results);
}

export async function searchPart(context: PartContext): Promise<void> {
  const { own, report } = context;
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 1_000_000);
  const terms = Math.ceil(rows / ROWS_PER_TERM);
  for (const system of [own, peer]) await copyIn(system, [CREATE, "COPY posts FROM STDIN"], linesOf(rows, terms));
  const build = async (system: System): Promise<void> => {
    for (const column of ["tags", "doc", "words"]) await execute(system, `CREATE INDEX ON posts USING gin (${column})`);
  };
  const [built, peerBuilt] = [await timed(own, () => build(own)), await timed(peer, () => build(peer))];
  report.compare({
    work: `three GIN indexes on ${figure(rows)} rows`,
    unit: "ms",
    own: built.ms,
    peer: peerBuilt.ms,
    cpu: [built.cpuMs, peerBuilt.cpuMs],
  });
  await execute(own, "ANALYZE posts");
  await execute(peer, "VACUUM ANALYZE posts");
  const random = new Prng(2);
  for (const [name, conditionOf] of Object.entries(searches)) {
    const query = (): string =>
      `SELECT id, doc FROM posts WHERE ${conditionOf(random.below(terms), random.below(COMMON_TERMS))} ORDER BY id`;
    const [warmUp = [], queries = []] = [0, 1].map(() => Array.from({ length: SEARCHES }, query));
    await report.attempt(name, async () => {
      const results = new Set<string>();
      for (const system of [own, peer]) await resultsOf(system, warmUp);
      const a = await timed(own, async () => results.add(await resultsOf(own, queries)));
      const b = await timed(peer, async () => results.add(await resultsOf(peer, queries)));
      if (results.size > 1) throw new Error("wrong result");
      report.compare({
        work: `GIN search for ${name} in ${figure(rows)} rows`,
        unit: "ms",
        own: a.ms / SEARCHES,
        peer: b.ms / SEARCHES,
        target: TARGET,
        cpu: [a.cpuMs, b.cpuMs],
      });
    });
  }
}
