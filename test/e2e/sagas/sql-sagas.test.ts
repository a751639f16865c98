/**
 * Python's psycopg starts, signals and finds sagas on three real nodes. Their SQL steps continue after `kill -9` of the
 * node that the worker is connected to. `test/sim/sql-sagas.test.ts` tries many more crashes.
 */
import { execFile, spawnSync } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { connect, type Sql } from "../../../src/client.ts";
import { openEngine, saga } from "../../../src/saga.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";

const ORDERS = 12;
const python = ["python3", "/usr/bin/python3"].find((it) => spawnSync(it, ["-c", "import psycopg"]).status === 0);
const psycopg = { name: "psycopg (Debian: python3-psycopg)", isMet: () => python !== undefined };

/** Every third transaction is rolled back. */
const START = `
db.execute("create table orders (id int primary key); create table effects (id int, what text)")
for n in range(1, ${ORDERS} + 1):
    with db.transaction():
        db.execute("insert into orders values (%s)", [n])
        db.execute("select althing.start('order', %s, %s)", [Jsonb({"id": n, "item": "chaise à bras"}), f"order-{n}"])
        if n % 3 == 0:
            raise psycopg.Rollback()
db.execute("select althing.signal('order-' || id, 'paid', %s) from orders", [Json("carte")])
db.execute("select althing.start('order', delay => %s, id => %s)", [timedelta(days=1), "later"])
assert db.execute("select althing.cancel(%s)", ["later"]).fetchone() == (True,)
`;
const FIND = `
rows = db.execute("select id, result from althing.runs where attributes @> %s order by input->'id'", [Jsonb({"paid": "carte"})])
print(json.dumps(rows.fetchall()))
`;

async function runPython(endpoint: string, script: string): Promise<string> {
  const imports = "import json, psycopg\nfrom datetime import timedelta\nfrom psycopg.types.json import Json, Jsonb";
  const connection = `db = psycopg.connect("postgres://althing@${endpoint}/althing", autocommit=True)`;
  return (await promisify(execFile)(python ?? "", ["-c", [imports, connection, script].join("\n")])).stdout;
}

describeWithNeeds("sagas from Python", [psycopg], () => {
  test("each committed order has one run, whose SQL steps take effect once although their node is killed", async () => {
    await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    const [first, second] = cluster.nodes;
    await runPython(first?.endpoint ?? "", START);
    let killed: Promise<void> | undefined;
    const order = saga("order", async (ctx, input?: { readonly id: number; readonly item: string }) => {
      const paid = await ctx.signal<string>("paid");
      ctx.setAttributes({ paid });
      const effect = (what: string) => (sql: Sql) => sql`insert into effects values (${input?.id}, ${what})`;
      await ctx.sql("reserve", effect("reserved"));
      await ctx.sql("charge", async (sql) => {
        await effect("charged")(sql);
        await (killed ??= first?.process.kill()); // in the middle of a transaction on that node
      });
      return input?.item;
    });
    await using client = await connect(cluster.endpoints);
    await using engine = await openEngine(client, { sagas: [order], onEvent: () => undefined });
    const ids = Array.from({ length: ORDERS }, (_, i) => i + 1).filter((id) => id % 3 !== 0);
    await Promise.all(ids.map((id) => engine.run(`order-${id}`).result()));
    await expect(engine.run("later").result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
    expect(first?.process.running).toBe(false);
    const found: unknown = JSON.parse(await runPython(second?.endpoint ?? "", FIND));
    expect(found).toEqual(ids.map((id) => [`order-${id}`, "chaise à bras"]));
    expect(await engine.list()).toHaveLength(ids.length + 1);
    const effects = await client.sql`select id, what from effects order by id, what`;
    expect(effects).toEqual(ids.flatMap((id) => ["charged", "reserved"].map((what) => ({ id, what }))));
  });
});
