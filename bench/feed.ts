/** `npm run bench feed`: the throughput of the change feed, and its cost for writers. See `README.md`. */
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import { LogicalReplicationService, type Pgoutput, PgoutputPlugin } from "pg-logical-replication";
import { type Client, connect } from "../src/client.ts";
import { althingSpec } from "../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../test/e2e/lib/cluster.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { isInMemory } from "./lib/hardware.ts";
import { median } from "./lib/stats.ts";

const WRITERS = 16;
const BATCH_ROWS = 500;
const ROUNDS = 5;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

async function perSecond(count: number, work: () => Promise<unknown>): Promise<number> {
  const fromMs = performance.now();
  await work();
  return Math.round((1_000 * count) / (performance.now() - fromMs));
}

let nextId = 0;

/** Inserts `rows` rows of about 100 bytes, `batch` in each transaction. */
async function write({ sql }: Client, table: string, rows: number, batch: number): Promise<void> {
  const text = `insert into ${table} select g, 'customer ' || g, g % 1000, repeat('x', 60)
    from generate_series($1::int, $2::int) g`;
  const end = nextId + rows;
  const writer = async (): Promise<void> => {
    while (nextId < end) await sql.query(text, [nextId + 1, (nextId = Math.min(end, nextId + batch))]);
  };
  await Promise.all(Array.from({ length: batch === 1 ? WRITERS : 2 }, writer));
}

async function readWithIterator({ sql }: Client, rows: number): Promise<void> {
  let count = 0;
  for await (const { type } of sql.changes({ slot: "feed", publications: ["p"] })) {
    if (type === "insert") count++;
    else if (count >= rows) break;
  }
  if (count !== rows) throw new Error(`Cannot measure: the feed has ${count} rows instead of ${rows}`);
}

async function readWithProtocol(endpoint: string, rows: number): Promise<void> {
  const service = new LogicalReplicationService(
    { connectionString: `postgres://althing@${endpoint}/althing` },
    { acknowledge: { auto: false, timeoutSeconds: 0 } },
  );
  let count = 0;
  service.on("data", (_: string, { tag }: Pgoutput.Message) => {
    if (tag === "insert" && ++count === rows) void service.stop();
  });
  await service.subscribe(new PgoutputPlugin({ protoVersion: 1, publicationNames: ["p"] }), "feed");
  if (count !== rows) throw new Error(`Cannot measure: the stream has ${count} rows instead of ${rows}`);
}

/** Fails if a subscriber receives another number of rows than was written. */
export async function benchFeed(args: readonly string[]): Promise<void> {
  const options = { nodes: { type: "string", default: "3" }, rows: { type: "string", default: "100000" } } as const;
  const { values } = parseArgs({ args: [...args], options });
  const [nodes, rows] = [Number(values.nodes), Number(values.rows)];
  if (!(nodes >= 1 && rows >= 100)) throw new Error("Cannot use --nodes or --rows: at least 1 and 100");
  if (isInMemory(tmpdir())) throw new Error(`Cannot measure in ${tmpdir()}: it is in memory; set TMPDIR`);
  await using cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(2 * nodes) });
  const client = await connect(cluster.endpoints);
  try {
    await measure(client, cluster.node(1).endpoint, rows);
  } finally {
    await client.close();
  }
}

async function measure(client: Client, endpoint: string, rows: number): Promise<void> {
  const { sql } = client;
  const [single, slot] = [Math.ceil(rows / 100), "select pg_create_logical_replication_slot('feed', 'pgoutput')"];
  for (const table of ["plain", "published"])
    await sql.exec(`create table ${table} (id int primary key, customer text, amount int, note text)`);
  await sql.exec("create publication p for table published");
  const compare = async (what: string): Promise<void> => {
    const rates = { plain: [] as number[], published: [] as number[] };
    for (let round = 0; round <= ROUNDS; round++) {
      for (const table of round % 2 === 0 ? (["plain", "published"] as const) : (["published", "plain"] as const)) {
        const rate = await perSecond(single, () => write(client, table, single, 1));
        if (round > 0) rates[table].push(rate); // the first round warms up
      }
    }
    say(`single-row inserts/s, ${what}: ${median(rates.published)} published, ${median(rates.plain)} not published`);
  };
  await compare("no slot");
  await sql.exec(slot);
  await compare("one slot");
  const small = (ROUNDS + 1) * single;
  say(
    `backlog of single-row transactions, sql.changes(): ${await perSecond(small, () => readWithIterator(client, small))} rows/s`,
  );

  await sql.exec(`select pg_drop_replication_slot('feed'); ${slot}`);
  const written = (table: string): Promise<number> => perSecond(rows, () => write(client, table, rows, BATCH_ROWS));
  say(
    `inserts of ${BATCH_ROWS} rows: ${await written("published")} rows/s with a slot, ${await written("plain")} without`,
  );
  say(`backlog, pgoutput: ${await perSecond(rows, () => readWithProtocol(endpoint, rows))} rows/s`);
  say(`backlog, sql.changes(): ${await perSecond(rows, () => readWithIterator(client, rows))} rows/s`);

  await sql.exec(`select pg_drop_replication_slot('feed'); ${slot}`);
  const both = (): Promise<unknown> =>
    Promise.all([write(client, "published", rows, BATCH_ROWS), readWithIterator(client, rows)]);
  say(`written and delivered concurrently: ${await perSecond(rows, both)} rows/s`);
}
