/** graphile-worker: jobs that a trigger adds in the transaction of its row, job keys, and LISTEN. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Logger, makeWorkerUtils, run } from "graphile-worker";
import { killNode, url } from "./failover.js";

const options = { connectionString: url, logger: new Logger(() => () => {}) };
const utils = await makeWorkerUtils(options);
await utils.migrate();
const sql = (text) => utils.withPgClient((client) => client.query(text));
await sql(`
  create table signups (id int primary key);
  create function greet() returns trigger language plpgsql as $$
  begin
    perform graphile_worker.add_job('greet', json_build_object('id', new.id), queue_name := 'q' || new.id);
    return null;
  end $$;
  create trigger greet after insert on signups for each row execute function greet()`);
await sql("insert into signups select generate_series(1, 8)");
await sql("begin; insert into signups values (100); rollback");
for (const id of [200, 9]) await utils.addJob("greet", { id }, { jobKey: "replaced" });

await killNode();

const greeted = [];
const [backlog, notified] = [Promise.withResolvers(), Promise.withResolvers()];
const greet = ({ id }) => {
  if (greeted.push(id) === 9) backlog.resolve();
  if (id === 10) notified.resolve();
};
// With this interval, only a notification wakes the workers before the test's timeout.
const runner = await run({ ...options, concurrency: 3, pollInterval: 3_600_000, taskList: { greet } });
await backlog.promise;
await sql("insert into signups values (10)");
await notified.promise;
// A worker deletes a completed job in the background, and `stop` does not wait for that.
for (let i = 0; i < 300 && (await sql("select from graphile_worker.jobs")).rowCount > 0; i++) await sleep(100);
await runner.stop();
assert.deepEqual(
  greeted.toSorted((a, b) => a - b),
  [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
);
assert.deepEqual((await sql("select key from graphile_worker.jobs")).rows, []);
process.exit(0);
