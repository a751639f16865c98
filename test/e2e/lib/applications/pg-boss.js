/** pg-boss: partitioned job tables, PL/pgSQL functions that create them, and workers that use SKIP LOCKED. */
import assert from "node:assert/strict";
import { PgBoss } from "pg-boss";
import { killNode, url } from "./failover.js";

const numbers = Array.from({ length: 30 }, (_, n) => n);
const boss = new PgBoss({ connectionString: url, supervise: false, schedule: false });
await boss.start();
await boss.createQueue("failed");
await boss.createQueue("mail", { partition: true, retryLimit: 0, deadLetter: "failed" });
await boss.createQueue("report", { policy: "short" });
for (const n of numbers) await boss.send("mail", { n });
assert.notEqual(await boss.send("report", {}), null);
assert.equal(await boss.send("report", {}), null, "a short queue holds one job");

await killNode();

const fetched = [];
async function work() {
  for (let jobs; (jobs = await boss.fetch("mail", { batchSize: 4 })).length > 0; ) {
    for (const { id, data } of jobs) {
      fetched.push(data.n);
      await (data.n === 7 ? boss.fail("mail", id) : boss.complete("mail", id));
    }
  }
}
await Promise.all([work(), work(), work()]);
assert.deepEqual(
  fetched.toSorted((a, b) => a - b),
  numbers,
);
const [dead] = await boss.fetch("failed");
assert.deepEqual(dead.data, { n: 7 });

await boss.supervise();
await boss.deleteQueue("mail");
assert.equal(await boss.getQueue("mail"), null);
await boss.stop();
process.exit(0);
