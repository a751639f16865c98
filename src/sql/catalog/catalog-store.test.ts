import { expect, test } from "vitest";
import { fromUtf8 } from "../../base/bytes.ts";
import { supportedVersions } from "../../config/cluster-version.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { CHUNK_STORAGES } from "../storage/row-keys.ts";
import {
  CLUSTER,
  decodeObject,
  encodeCatalogValue,
  encodeObject,
  FIRST_OID,
  headerKey,
  objectKey,
  publicSchema,
} from "./catalog-store.ts";
import { type Table, TEMPORARY_SCHEMA_OID } from "./relation.ts";

test("maintain/implied-by-all: a stored list with the seven other privileges has MAINTAIN", () => {
  const withAcl = (privileges: string) => ({
    ...publicSchema,
    acl: [{ grantee: "", grantor: "a", privileges, grantable: "" }],
  });
  const stored = (privileges: string): unknown => JSON.parse(fromUtf8(encodeObject(withAcl(privileges))));
  expect(stored("arwdDxtm")).toEqual(withAcl("arwdDxt"));
  expect(stored("rw")).toEqual(withAcl("rw"));
  for (const privileges of ["arwdDxt", "rm"]) expect(stored(privileges)).toMatchObject({ clusterVersion: 3 });
  for (const privileges of ["arwdDxt", "arwdDxtm", "rm"])
    expect(decodeObject(encodeObject(withAcl(privileges)))).toEqual(withAcl(privileges));
});

test("catalog/known-formats: a table that 0.1.0 has stored with its cluster version is read without it", () => {
  const logged = { kind: "table", name: "stock", changeLog: 7 } as Table;
  expect(decodeObject(encodeCatalogValue({ ...logged, clusterVersion: 2 }))).toEqual(logged);
});

test("catalog/known-formats: an object of a newer cluster version is rejected", () => {
  const clusterVersion = supportedVersions.max + 1;
  expect(() => decodeObject(encodeCatalogValue({ ...publicSchema, clusterVersion }))).toThrow(
    `schema "public" requires cluster version ${clusterVersion}, and this node supports only`,
  );
});

test.for([
  ["cluster has used all storage ids for tables and indexes", objectKey(CLUSTER, 1), { nextStorage: CHUNK_STORAGES }],
  ["database has used all OIDs", headerKey(FIRST_OID), { version: 1, nextOid: TEMPORARY_SCHEMA_OID }],
] as const)("catalog/ids-not-reused: CREATE TABLE fails if the %s", async ([reason, key, counter]) => {
  const server = new MemoryServer();
  const session = await server.connect();
  const writes = [{ key, value: encodeCatalogValue(counter) }];
  await server.until(server.cluster.gateway.begin({ level: "read-committed" }).commit(writes));
  expect(await session.run("create table t (a int)")).toEqual([`54000 the ${reason}`]);
  expect(await session.run("select to_regclass('t') is null")).toEqual(["t"]);
});
