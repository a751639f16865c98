/** The shares of blobs on a model of a cluster. `test/sim/repair.test.ts` fills the disk of a whole node. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { DiskStatus } from "../files/disks/disk-status.ts";
import { blobCapacity, type Halvings, nextHalvings, withShares } from "./blob-shares.ts";
import { spaceOf } from "./cluster-capacity.ts";
import { MIB, ModelCluster, type NodeShape } from "./testing/model-cluster.ts";

/** A slot has 100 MiB, and a tenth of each disk must stay free. */
const roomFor = (slots: number, zone = ""): NodeShape => ({ diskBytes: (slots * 100 * MIB) / 0.9, zone });

function settle(shapes: readonly NodeShape[], from: Halvings = {}) {
  const survey = { ...new ModelCluster(shapes, []).survey(), blobBytes: 1_024 * 100 * MIB };
  const holders = survey.nodes.map(({ id, zone }) => ({ id: String(id), zone }));
  for (let [halvings, rounds] = [from, 0]; rounds < 200; rounds++) {
    const next = nextHalvings(survey, holders, halvings);
    if (next === halvings) return { halvings, holders: withShares(holders, halvings, 3) };
    halvings = next;
  }
  throw new Error("blob-shares/converges: the changes do not end");
}

test("a share is lowered until it fits, and raised only with a margin", () => {
  expect(settle([{}, {}, {}, roomFor(500)]).halvings).toEqual({ 4: 1 });
  expect(settle([{}, {}, {}, roomFor(780)], { 4: 3 }).halvings).toEqual({ 4: 1 });
  expect(settle([{}, {}, {}, roomFor(900)], { 4: 3 }).halvings).toEqual({});
  expect(settle([{}, {}, {}, roomFor(0)]).holders).toHaveLength(3);
});

test("the capacity for blobs counts each file system in use once", () => {
  const disk = (path: string, other: Partial<DiskStatus> = {}): DiskStatus => ({
    ...{ path, state: "ok", reason: "", sharesWith: "", blobs: 1, blobBytes: 100, garbageBytes: 0, freeBytes: 900 },
    ...other,
  });
  const capacity = (...disks: DiskStatus[]): number =>
    blobCapacity({ freeBytes: 900, dataBytes: 1_100, blobBytes: 100, reserveBytes: 1, disks });
  expect([capacity(), capacity(disk("data")), capacity(disk("data"), disk("a"))]).toEqual([800, 800, 1_700]);
  expect(capacity(disk("data"), disk("a", { sharesWith: "data" }))).toBe(890);
  expect(capacity(disk("data", { state: "draining" }), disk("a"), disk("b", { state: "failed" }))).toBe(900);
  const disks = [disk("data", { state: "draining" }), disk("a"), disk("b", { sharesWith: "a" }), disk("c")];
  expect(spaceOf({ dataBytes: 1_100, freeBytes: 900, disks })).toEqual({ dataBytes: 1_400, freeBytes: 1_800 });
});

test.each<[string, NodeShape[]]>([
  ["there is no other node", [{}, {}, roomFor(0)]],
  ["its zone has no other node", [{ zone: "a" }, { zone: "a" }, { zone: "b" }, roomFor(0, "c")]],
  ["the others have no room", [roomFor(800), roomFor(800), roomFor(800), roomFor(100)]],
  ["a receiver is down", [{}, {}, { state: "down" }, roomFor(100)]],
])("blob-shares/receivers-have-room: a node retains its share if %s", (_, shapes) => {
  expect(settle(shapes).halvings).toEqual({});
});

test("blob-shares/converges: the changes end, with as many copies and zones as before", async () => {
  const node = fc.tuple(fc.oneof(fc.constant(0), fc.nat(1_200)), fc.constantFrom("a", "b", "c", "d"), fc.nat(3));
  const zones = (nodes: readonly { zone?: string }[]): number => Math.min(3, new Set(nodes.map((n) => n.zone)).size);
  const property = fc.property(fc.array(node, { minLength: 3, maxLength: 9 }), (nodes) => {
    const shapes = nodes.map(([slots, zone]) => roomFor(slots, zone));
    const from = Object.fromEntries(nodes.flatMap(([, , count], i) => (count === 0 ? [] : [[i + 1, count]])));
    const { holders } = settle(shapes, from);
    expect([holders.length >= 3, zones(holders)]).toEqual([true, zones(shapes)]);
  });
  await fc.assert(property, { numRuns: process.env["ALTHING_LONG"] === "1" ? 10_000 : 100, seed: 31 });
});
