/** No stored or wire format changes unnoticed (design/consensus.md#cluster-versions). */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { changedFormats, fingerprints, formatsFile, formatsPath, isReleased } from "../../scripts/lib/formats.ts";
import { root } from "../../scripts/lib/repository.ts";
import { supportedVersions } from "../../src/config/cluster-version.ts";

const read = (path: string): string => readFileSync(join(root, path), "utf8");

test("the formats are those of the newest cluster version", () => {
  const advice = "A format has changed. Gate it as CONTRIBUTING.md describes, and run `npm run generate formats`";
  expect(changedFormats(read(formatsPath), formatsFile()), advice).toEqual([]);
});

test.each([
  ["a new field of a table", "src/sql/catalog/relation.ts", "readonly isUnlogged?", "readonly log?: 1;\n  isUnlogged?"],
  ["a new kind of trigger data", "src/sql/catalog/trigger.ts", "readonly name:", "readonly label:"],
  ["a wider integer", "src/group/peers/frame-pieces.ts", ".varint(number)", ".u53(number)"],
  ["a declared field", "src/txn/tablet-wire.ts", "unavailable: { why: c.text", "unavailable: { why: c.bytes"],
  ["another order of variants", "src/txn/tablet-wire.ts", "prepared: {},", "other: {}, prepared: {},"],
  ["another protobuf field", "src/coordination/leader-call.ts", 'field(2, "uint53")', 'field(3, "uint53")'],
  ["a new service", "src/group/peers/node-calls.ts", "tablets: 1,", "tablets: 1,\n  other: 99,"],
])("fingerprints() detects %s, and ignores a comment", (_, path, find, replacement) => {
  const paths = [path, "src/sql/catalog/catalog-store.ts", "src/sql/catalog/relation.ts"];
  const after = (text: string): ReadonlyMap<string, string> =>
    fingerprints(new Map(paths.map((one) => [one, one === path ? read(one).replace(find, text) : read(one)])));
  expect(after(replacement)).not.toEqual(after(find));
  expect(after(`/** More. */${find}`)).toEqual(after(find));
});

test("isReleased() finds each cluster version in the guide, and its release in the changelog", () => {
  const guide = read("docs/guide/upgrades.md");
  for (let version = 1; version <= supportedVersions.max; version++) expect(isReleased(version, guide, "")).toBe(false);
  expect(isReleased(1, guide, "## 0.1.0 (unreleased)\n")).toBe(false);
  expect(isReleased(1, guide, "## 0.2.0 (unreleased)\n\n## 0.1.0 (2027-01-04)\n")).toBe(true);
  expect(() => isReleased(supportedVersions.max + 1, guide, "")).toThrow("Cannot find cluster version");
});
