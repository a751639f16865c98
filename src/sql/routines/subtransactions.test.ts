/** A subtransaction whose SAVEPOINT, RELEASE or ROLLBACK TO fails. Those calls carry the pending writes. */
import { describe, expect, test } from "vitest";
import type { PlainTransaction, TransactionService, TransactionStep } from "../../txn/transaction-service.ts";
import { overriding } from "../session/testing/execution-paths.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

/** Runs the statements while step number `ordinal` of this type fails with 54000. Returns their results and the log. */
async function runFailing(
  type: TransactionStep["type"],
  ordinal: number,
  ...texts: readonly string[]
): Promise<readonly string[]> {
  const server = new MemoryServer();
  const gateway = server.cluster.newGateway();
  let remaining = 0;
  const begin: TransactionService["begin"] = (options) => {
    const transaction = gateway.begin(options);
    const run: PlainTransaction["run"] = (writes, step) =>
      step.type === type && --remaining === 0
        ? Promise.resolve({ type: "rejected", why: "injected" })
        : transaction.run(writes, step);
    return overriding(transaction, { run, runMaybeSync: undefined });
  };
  const client = await server.connect(server.newServer(2, { transactions: overriding(gateway, { begin }) }));
  await client.run("create table log (what text)");
  remaining = ordinal;
  const result: string[] = [];
  for (const sql of texts) result.push(...(await client.run(sql)));
  expect(remaining).toBeLessThanOrEqual(0);
  return [...result, ...(await client.run("select string_agg(what, ', ' order by what) from log"))];
}

/** Three nested blocks, of which only the one at level `catcher` handles 54000 and 22012. */
function nested(catcher: number, last = ""): string {
  const block = (level: number): string => `begin
    insert into log values ('${level}');
    ${level < 3 ? block(level + 1) : last}
    exception when ${level === catcher ? "program_limit_exceeded or division_by_zero" : "unique_violation"} then
      insert into log values ('handler ${level}');
    end;`;
  return `do $$ begin insert into log values ('0'); ${block(1)} end $$`;
}

const FAILED = ["54000 the statement is too large: injected", "∅"];

describe("routines/own-savepoint", () => {
  test.each([
    [3, ["DO", "0, 1, 2, handler 3"]],
    [2, ["DO", "0, 1, handler 2"]],
    [1, ["DO", "0, handler 1"]],
    [0, FAILED],
  ])("the RELEASE of the innermost block fails, with a handler at level %i", async (catcher, expected) => {
    expect(await runFailing("release", 1, nested(catcher))).toEqual(expected);
  });

  test.each([
    ["roll-back-to", 2, "0, 1, handler 2"],
    ["roll-back-to", 1, "0, handler 1"],
    ["release", 2, "0, 1, handler 2"],
    ["release", 1, "0, handler 1"],
  ] as const)(
    "%s fails while the innermost block is undone, with a handler at level %i",
    async (type, catcher, log) => {
      expect(await runFailing(type, 1, nested(catcher, "perform 1 / 0;"))).toEqual(["DO", log]);
    },
  );

  test.each([
    [3, FAILED], // the call has lost a write of level 2, which this handler does not undo
    [2, ["DO", "0, 1, handler 2"]],
    [1, ["DO", "0, handler 1"]],
  ])("the SAVEPOINT of the innermost block fails, with a handler at level %i", async (catcher, expected) => {
    expect(await runFailing("savepoint", 3, nested(catcher))).toEqual(expected);
  });
});

test("ROLLBACK TO does not take an older savepoint for one of the same name that has failed", async () => {
  const start = "begin; insert into log values ('0'); savepoint a; savepoint s; insert into log values ('1')";
  const results = await runFailing("savepoint", 3, start, "savepoint s", "rollback to s", "rollback to a", "commit");
  expect(results.slice(-4)).toEqual([expect.stringMatching(/^3B001/), "ROLLBACK", "COMMIT", "0"]);
});
