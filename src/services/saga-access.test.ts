import { expect, test, vi } from "vitest";
import { memoryAccess } from "../access/testing/memory-access.ts";
import { MemoryCluster } from "../database/testing/memory-database.ts";
import { DatabaseJournal } from "../saga/journals/database-journal.ts";
import { SagaAccess } from "./saga-access.ts";

test("saga-access/same-run: a signal or a resumption does not reach a later run with the same id", async () => {
  const cluster = new MemoryCluster();
  const { access, addUser } = memoryAccess();
  const { principal } = await addUser("anna", { actions: ["signal"], resource: { type: "saga", name: "order" } });
  const journal = new DatabaseJournal(cluster.db);
  await cluster.until(journal.create({ id: "r", saga: "payroll", version: 1, input: "1", seed: "new", createdMs: 0 }));
  const [later = expect.unreachable()] = await cluster.until(journal.views(["r"]));
  // The permission is checked on a run that is then purged.
  using _ = vi.spyOn(DatabaseJournal.prototype, "views").mockResolvedValue([{ ...later, saga: "order", seed: "old" }]);
  const runs = new SagaAccess(cluster.db, access).runsOf(principal);
  const sent = runs.send("r", { id: "m", type: "cancel", name: "", data: undefined, sentMs: 0 });
  await expect.soft(cluster.until(sent)).rejects.toMatchObject({ code: "NOT_FOUND" });
  await expect(cluster.until(runs.resume("r"))).rejects.toMatchObject({ code: "NOT_FOUND" });
});
