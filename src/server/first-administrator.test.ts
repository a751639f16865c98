import { expect, test } from "vitest";
import { StoredUsers } from "../access/stored-users.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { MapDirectory } from "../node/placement/testing/map-directory.ts";
import { fakePorts } from "../sim/testing/fake-ports.ts";
import { createFirstAdministrator } from "./first-administrator.ts";

function cluster() {
  const [directory, ports] = [new MapDirectory(), fakePorts({ kernels: nodeKernels })];
  const users = new StoredUsers({ directory, ports, clusterSecret: () => new Uint8Array(32) });
  /** Starts two nodes at the same time, and returns the users afterwards. */
  const start = async (): Promise<unknown> => {
    const node = { users, directory, hasLeader: () => true };
    const tasks = [1, 2].map(() => createFirstAdministrator({ name: "admin" }, node, ports));
    await ports.clock.advance(100);
    await Promise.all(tasks.map((task) => task.settled()));
    expect(tasks.map((task) => task.status())).toMatchObject([{ state: "done" }, { state: "done" }]);
    return users.list();
  };
  return { users, start };
}

test("a removed administrator does not return at the next start (first-administrator/once)", async () => {
  const { users, start } = cluster();
  expect(await start()).toMatchObject([{ name: "admin", isAdmin: true }]);
  await users.remove("admin");
  expect(await start()).toEqual([]);
});

test("a restored cluster, which has users, gets no further one", async () => {
  const { users, start } = cluster();
  await users.create({ name: "anna", isAdmin: false, permissions: [] });
  expect(await start()).toMatchObject([{ name: "anna" }]);
});
