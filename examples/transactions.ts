// Transactions: a function's reads and writes take effect atomically.
// Run it:  npx node examples/transactions.ts
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jsonOf, start } from "althing";

const dir = await mkdtemp(join(tmpdir(), "transactions-"));
{
  await using node = await start({ dir });
  const accounts = node.db.withValues(jsonOf<number>());
  await accounts.transaction((tx) => {
    tx.put(["account", "ann"], 100);
    tx.put(["account", "ben"], 0);
  });

  const transfer = (from: string, to: string, amount: number): Promise<void> =>
    accounts.transaction(async (tx) => {
      const [left = 0, right = 0] = await tx.getMany([
        ["account", from],
        ["account", to],
      ]);
      if (left < amount) throw new Error(`${from} has ${left}, not ${amount}`); // rolls back
      tx.put(["account", from], left - amount);
      tx.put(["account", to], right + amount);
    });

  await Promise.all(Array.from({ length: 10 }, () => transfer("ann", "ben", 7))); // concurrent; no lost updates
  await transfer("ann", "ben", 50).catch((error: Error) => console.log("rejected:", error.message));
  for await (const [key, value] of accounts.scan({ prefix: ["account"] })) console.log(key[1], "has", value);
}
await rm(dir, { recursive: true });
