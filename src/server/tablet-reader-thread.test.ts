/** Row programs in a real thread, over LMDB. `sql/query/programs/row-program.test.ts` has what they compute. */
// @slow
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type ObservedEvent, start } from "../althing.ts";

test("a large scan is added up in the reader thread: rows from the disk, and those that were changed since", async () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-programs-"));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  {
    await using first = await start({ dir, thread: false });
    await first.sql`create table t as select i as id, i % 3 as kind from generate_series(1, 5000) i`;
  }
  let programs = 0;
  const observe = (event: ObservedEvent): void => {
    if (event.type === "read-in-thread" && event["work"] === "row-program") programs++;
  };
  await using node = await start({ dir, thread: false, observer: { observe } });
  await node.sql`update t set kind = 7 where id in (4000, 4003)`;
  await node.sql`delete from t where id > 4999`;
  const ask = () => node.sql`select kind, count(*)::int as rows from t where kind > ${0} group by kind order by kind`;
  programs = 0;
  // A thread that is slow to start is done without.
  for (const deadline = Date.now() + 120_000; programs === 0 && Date.now() < deadline;) {
    expect([...(await ask())]).toEqual([
      { kind: 1, rows: 1665 },
      { kind: 2, rows: 1666 },
      { kind: 7, rows: 2 },
    ]);
  }
  expect(programs).toBeGreaterThan(0);
});
