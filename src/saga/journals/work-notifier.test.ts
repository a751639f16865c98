import { expect, it } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { Journal, JournalNotification } from "../journal.ts";
import { DatabaseJournal } from "./database-journal.ts";

const served = [{ saga: "a", version: 1 }];

it("saga-wakeup/no-lost-work: a worker that has looked learns of later work, again and again, and of nothing else", async () => {
  const cluster = new MemoryCluster();
  const heard: JournalNotification[] = [];
  const worker = new DatabaseJournal(cluster.db);
  worker.listen((notification) => heard.push(notification));
  const other: Journal = new DatabaseJournal(cluster.databaseOf(cluster.newGateway()));
  await cluster.until(worker.join("w"));
  expect(worker.notifiesOfWork, "it has not looked yet").toBe(false);
  for (const id of ["r1", "r2", "r3"]) {
    await cluster.until(worker.poll("w", served, 10));
    expect(worker.notifiesOfWork).toBe(true);
    await cluster.pass(10_000);
    expect(heard).toEqual([]);
    await cluster.until(other.create({ id, saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 }));
    await cluster.pass(50);
    expect(heard).toEqual([{ type: "work" }]);
    heard.length = 0;
  }
  await cluster.until(worker.claim("w", ["r1"]));
  await cluster.until(worker.poll("w", served, 10));
  await cluster.until(other.send("r1", { id: "m", type: "signal", name: "go", data: undefined, sentMs: 1 }));
  await cluster.pass(50);
  expect(heard).toEqual([{ type: "work" }]);
  await cluster.until(Promise.all([worker.close(), other.close?.()]));
});
