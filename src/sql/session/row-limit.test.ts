/** `transactionRowsMax` as SQL shows it. */
import { expect, test } from "vitest";
import { defaultTxnLimits } from "../../txn/txn-limits.ts";
import { MemoryServer } from "./testing/memory-server.ts";

test("a transaction with too many rows fails with 54000 and changes nothing; loads into a new table pass", async () => {
  const server = new MemoryServer();
  const limits = { ...defaultTxnLimits, transactionRowsMax: 1_500 };
  const transactions = server.cluster.newGateway({ transaction: { limits } });
  const session = await server.connect(server.newServer(2, { transactions }));
  const load = "create table t (id int primary key, n int); insert into t select i, 0 from generate_series(1, 4000) i";
  expect(await session.run(load)).toEqual(["CREATE TABLE", "INSERT 0 4000"]);
  for (const text of [
    "update t set n = 1",
    "delete from t",
    "insert into t select -i, 1 from generate_series(1, 1501) i",
    "update t set n = 1 where id <= 1000; update t set n = 1 where id > 3000",
    "insert into t select -i, 1 from generate_series(1, 1000) i; update t set n = 1 where id > 3000",
  ]) {
    expect((await session.run(text)).at(-1), text).toMatch(/^54000 .*(rows and entries|transactionRowsMax)/);
    expect(await session.run("select count(*), sum(n) from t")).toEqual(["4000|0"]);
  }
  const undone = "begin; savepoint s; update t set n = 1 where id <= 1500; rollback to s";
  expect((await session.run(`${undone}; update t set n = 2 where id <= 1500; commit`)).at(-1)).toBe("COMMIT");
});
