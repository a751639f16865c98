/** TypeORM: uuid keys through uuid-ossp, and schema synchronization, which compares the catalog with the entities. */
import assert from "node:assert/strict";
import { DataSource, EntitySchema } from "typeorm";
import { killNode, url } from "./failover.js";

const id = { type: "uuid", primary: true, generated: "uuid" };

async function synchronized(roles, more) {
  const team = new EntitySchema({
    name: "team",
    columns: { id, name: { type: "citext", unique: true }, version: { type: "int", version: true } },
    relations: { members: { type: "one-to-many", target: "member", inverseSide: "team", cascade: true } },
  });
  const member = new EntitySchema({
    name: "member",
    columns: { id, age: { type: "int" }, role: { type: "enum", enum: roles, default: "guest" }, ...more },
    checks: [{ expression: '"age" >= 0' }],
    indices: [{ columns: ["age"], where: '"age" > 17' }],
    relations: { team: { type: "many-to-one", target: "team", onDelete: "CASCADE" } },
  });
  const source = await new DataSource({ type: "postgres", url, entities: [team, member] }).initialize();
  await source.synchronize();
  const { upQueries } = await source.driver.createSchemaBuilder().log();
  assert.deepEqual(upQueries, [], "the schema equals the entities");
  return source;
}

const first = await synchronized(["guest", "owner"], {});
const saved = await first.manager.save("team", { name: "Core", members: [{ age: 30, role: "owner" }, { age: 9 }] });
assert.match(saved.id, /^[\da-f]{8}-[\da-f]{4}-4/);
await assert.rejects(first.manager.insert("team", { name: "CORE" }), { code: "23505" });
await assert.rejects(first.manager.insert("member", { age: -1 }), { code: "23514" });
await first.destroy();

await killNode();

const source = await synchronized(["guest", "editor", "owner"], { tags: { type: "text", array: true, default: "{}" } });
await source.transaction(async (manager) => {
  const guest = await manager.findOne("member", { where: { role: "guest" }, lock: { mode: "pessimistic_write" } });
  await manager.update("member", guest.id, { role: "editor", tags: ["new"] });
});
const [{ members }] = await source.manager.find("team", {
  where: { name: "core" },
  relations: { members: true },
  order: { members: { age: "ASC" } },
});
assert.deepEqual(
  members.map(({ role, tags }) => [role, tags]),
  [
    ["editor", ["new"]],
    ["owner", []],
  ],
);
await source.dropDatabase();
process.exit(0);
