import { expect, test } from "vitest";
import { SqlError } from "../../sql/sql-error.ts";
import { SqlBlock } from "./sql-block.ts";

test.each(["ROLLBACK TO", "RELEASE"])(
  "a transaction cannot commit after %s of a savepoint has failed",
  async (text) => {
    const block = new SqlBlock(1, { running: 0, failure: undefined });
    const cancelled = new SqlError("57014", "canceling statement due to user request");
    const run = (sent: string): Promise<void> =>
      sent.startsWith(text) ? Promise.reject(cancelled) : Promise.resolve();
    await expect(block.savepoint(run, () => Promise.reject(new Error("failed")))).rejects.toBe(cancelled);
    await expect(block.finish()).rejects.toBe(cancelled);
  },
);

test("if a nested SAVEPOINT fails, the enclosing one rolls back under its own name", async () => {
  const block = new SqlBlock(1, { running: 0, failure: undefined });
  const sent: string[] = [];
  const run = (text: string): Promise<void> =>
    sent.push(text) === 2 ? Promise.reject(new SqlError("53200", "out of memory")) : Promise.resolve();
  const nested = block.savepoint(run, (inner) => inner.savepoint(run, () => Promise.resolve()));
  await expect(nested).rejects.toMatchObject({ sqlState: "53200" });
  await block.finish();
  expect(sent[1]).not.toBe(sent[0]);
  expect(sent[2]).toBe(`ROLLBACK TO ${sent[0]}`);
});
