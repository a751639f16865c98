/** The definitions that 0.1.0 has stored after renames (`renamed-objects.sql`) keep their meaning after more. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { sql } from "./contents.ts";
import { althing, type FixtureNode, startNode } from "./fixture.ts";

function unpack(): string {
  const directory = mkdtempSync(join(tmpdir(), "althing-renamed-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  execFileSync("tar", ["-xzf", join(import.meta.dirname, "renamed-objects.tgz"), "-C", directory]);
  return directory;
}

async function start(directory: string, flags: readonly string[]): Promise<FixtureNode> {
  const node = await startNode(directory, flags);
  onTestFinished(() => node.stop("SIGKILL"));
  return node;
}

/** Each name goes to another object. 0.1.0 has rejected the last statement. */
const RENAMES = `alter table store.orders rename cost to net; alter table store.orders add cost int default 0;
  alter sequence store.ids rename to keys; create sequence store.ids start 1000;
  alter function store.double rename to times_two; create function store.double(int) returns int immutable return -1;
  alter type store.status rename value 'new' to 'fresh'; alter type store.status rename value 'done' to 'new';
  alter table store.bounds rename price to top`;

async function expectSameMeaning(node: FixtureNode, cost: string): Promise<void> {
  const attempt = (text: string): Promise<string> => sql(node, `begin; ${text}`); // the session rolls it back
  const insert = (value: number): string => `insert into store.orders (${cost}) values (${value})`;
  expect(await attempt("select id, price, doubled from open_sales order by id")).toBe("1|10|20\n2|20|40");
  expect(await attempt("select *, dearest() from at_limit")).toBe("2|20|20");
  expect(await attempt(`${insert(5)}; refresh materialized view total; table total`)).toBe("70");
  expect(await attempt(`${insert(5)} returning id < 1000, doubled, state = enum_first(state)`)).toBe("t|10|t");
  expect(await attempt("set role clerk; select id from store.orders")).toBe("1");
  expect(await attempt("call raise_limits(); table store.bounds")).toBe("30");
  await expect(attempt(insert(10))).rejects.toMatchObject({ code: "23505", constraint: "open_prices" });
  await expect(attempt(insert(50))).rejects.toMatchObject({ code: "23514", constraint: "cheap" });
  await expect(attempt(insert(-1))).rejects.toMatchObject({ code: "23514", constraint: "amount_check" });
  await expect(attempt(insert(13))).rejects.toMatchObject({ message: "check_violation" });
}

async function expectRenamesFollowed(node: FixtureNode): Promise<void> {
  await expectSameMeaning(node, "cost");
  await sql(node, RENAMES);
  await expectSameMeaning(node, "net");
  expect(await sql(node, "select pg_get_indexdef('store.open_prices'::regclass)")).toContain(
    "(store.times_two((net)::integer)) WHERE (state = 'fresh'::store.status)",
  );
  expect(await sql(node, "select qual from pg_policies")).toContain("((orders.net)::integer < l.top)");
  await expect(sql(node, "drop function store.times_two")).rejects.toMatchObject({ code: "2BP01" });
  await sql(node, "drop function store.double; drop sequence store.ids; alter table store.orders drop cost");
}

test.each([
  ["bindings/before-change: its data directory after the finalization", true],
  ["bindings/not-for-older-nodes: its data directory before the finalization", false],
])("%s", async (_, isFinalized) => {
  const directory = unpack();
  const node = await start(directory, ["--dir", join(directory, "data")]);
  if (isFinalized) await node.cli("upgrade finalize");
  await expectRenamesFollowed(node);
});

test("its backup, as a cluster and as a table", async () => {
  const directory = unpack();
  const [backup, restored, cluster] = [join(directory, "backup"), join(directory, "new"), ["--cluster", "restored"]];
  await althing(["restore", "cluster", backup, "--dir", restored, "--nodes", "1", ...cluster]);
  const node = await start(directory, ["--dir", join(restored, "node-1"), ...cluster]);
  await node.cli(`restore table ${backup} store.orders --new-name before`);
  await expectRenamesFollowed(node);
  expect(await sql(node, "insert into store.before (cost) values (7) returning doubled, state")).toBe("14|fresh");
  expect(await sql(node, "set role clerk; select cost from store.before order by 1")).toBe("7\n10");
});
