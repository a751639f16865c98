import { expect, test } from "vitest";
import { featureVersions, supportedVersions } from "../../config/cluster-version.ts";
import { decodeCatalogValue, decodeObject, encodeCatalogValue, encodeObject, publicSchema } from "./catalog-store.ts";
import type { Table } from "./relation.ts";

test("catalog/known-formats: a table is stored with a cluster version only while it has a change log", () => {
  const plain = { kind: "table", name: "stock" } as Table;
  const logged = { ...plain, changeLog: 7 };
  expect(decodeCatalogValue(encodeObject(plain))).toEqual(plain);
  expect(decodeCatalogValue(encodeObject(logged))).toEqual({
    ...logged,
    clusterVersion: featureVersions["change-log"],
  });
  expect(decodeObject(encodeObject(logged))).toEqual(logged);
});

test("catalog/known-formats: an object of a newer cluster version is rejected", () => {
  const clusterVersion = supportedVersions.max + 1;
  expect(() => decodeObject(encodeCatalogValue({ ...publicSchema, clusterVersion }))).toThrow(
    `schema "public" requires cluster version ${clusterVersion}, and this node supports only`,
  );
});
