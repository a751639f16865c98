import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { MemoryRoles } from "../catalog/memory-roles.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

test.each([
  ["is rejected", () => Promise.resolve(false)],
  ["fails", () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "no leader"))],
])("a failed commit names the roles whose undo %s", async (_, undo) => {
  const roles = new MemoryRoles();
  const apply = roles.apply.bind(roles);
  roles.apply = (changes) => (changes.some(({ after }) => after === undefined) ? undo() : apply(changes));
  const server = new MemoryServer([], { roles });
  const [first, second] = [await server.connect(), await server.connect()];
  await first.run("create table skew (id int primary key, n int); insert into skew values (1, 0), (2, 0)");
  for (const session of [first, second]) await session.run("begin isolation level serializable; table skew");
  await second.run("update skew set n = 1 where id = 2; create role kept");
  await first.run("update skew set n = 1 where id = 1; commit");
  expect(await second.run("commit")).toEqual([
    '40003 the transaction has failed, but may have created or changed the roles "kept"',
  ]);
  expect(roles.role("kept")).toBeDefined();
});
