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
