/**
 * The map compared with a search through all descriptors, and the steps of splits and merges: whatever update is lost,
 * late or repeated, the ranges tile the keys.
 */
// @slow
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compareBytes, equalBytes, utf8 } from "../base/bytes.ts";
import { type GroupId, groupId, nodeId } from "../base/ids.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import { compareEnds, containsKey, EVERY_KEY } from "./key-range.ts";
import { decodeDescriptor, encodeDescriptor, type TabletDescriptor } from "./tablet-descriptor.ts";
import {
  bootstrapUpdate,
  cancelMerge,
  completeMerge,
  completeSplit,
  declareMerge,
  declareSplit,
  declareSplits,
  FIRST_TABLET,
  nextTablet,
  placeTablet,
  TabletMap,
  type TabletRecord,
  type TabletRecords,
  type TabletUpdate,
  tabletName,
} from "./tablet-map.ts";

const nodes = [1, 2, 3].map(nodeId);
const bootstrap: Configuration = {
  members: nodes.map((id) => ({
    id,
    incarnation: id * 100,
    role: "voter",
    promote: false,
    name: `n${id}`,
    address: `n${id}:1`,
    clientUrls: [],
  })),
  outgoing: [],
};
const FIRST = FIRST_TABLET;
const SECOND = groupId(1_001);
const THIRD = groupId(1_002);

/** The directory as its interface describes it, in one map. */
class Records implements TabletRecords {
  version = 0;
  readonly #entries = new Map<string, TabletRecord>();

  get(name: string): TabletRecord | undefined {
    return this.#entries.get(name);
  }

  list(prefix: string): readonly TabletRecord[] {
    const found = [...this.#entries.values()].filter(({ name }) => name.startsWith(prefix));
    return found.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  update({ expect: expected, changes }: TabletUpdate): boolean {
    if (expected.some(({ name, version }) => (this.get(name)?.version ?? 0) !== version)) return false;
    this.version++;
    for (const { name, bytes } of changes) {
      if (bytes === undefined) this.#entries.delete(name);
      else this.#entries.set(name, { name, version: this.version, bytes });
    }
    return true;
  }

  /** The records as a node sees them that gets no more changes. */
  copy(): Records {
    const copy = new Records();
    copy.version = this.version;
    for (const [name, entry] of this.#entries) copy.#entries.set(name, entry);
    return copy;
  }
}

function newRecords(): Records {
  const records = new Records();
  step(records, bootstrapUpdate(records, { replicas: nodes, bootstrap }));
  return records;
}

function step(records: Records, update: TabletUpdate | undefined): void {
  if (update === undefined) throw new Error("nothing to do");
  expect(records.update(update)).toBe(true);
}

/** Each tablet with its first key, in order. */
const shape = (records: TabletRecords): string =>
  TabletMap.from(records)
    .descriptors.map(({ tablet, range }) => `${tablet}:${new TextDecoder().decode(range.from)}`)
    .join(" ");

describe("TabletMap", () => {
  test("before the keyspace was created it responds with one tablet for all keys, on no node", () => {
    const map = TabletMap.from(new Records());
    expect(map.isBootstrapped).toBe(false);
    expect(map.descriptors).toEqual([]);
    for (const place of [map.at(utf8("a")), map.below(utf8("a")), map.below(undefined)]) {
      expect(place.range).toEqual(EVERY_KEY);
      expect(place.descriptor.replicas).toEqual([]);
    }
    expect(map.descriptorOf(FIRST)).toBeUndefined();
  });

  test("refreshed() returns the same map if no record has changed, and decodes only those that have", () => {
    const records = newRecords();
    step(records, declareSplit(records, FIRST, utf8("m")));
    step(records, completeSplit(records, FIRST));
    const before = TabletMap.from(records);
    expect(before.refreshed(records)).toBe(before);
    step(records, placeTablet(records, SECOND, { replicas: [nodeId(4)], pinned: true }));
    const after = before.refreshed(records);
    expect(after.descriptorOf(FIRST)).toBe(before.descriptorOf(FIRST));
    expect(after.descriptorOf(SECOND)?.replicas).toEqual([4]);
    expect(before.descriptorOf(SECOND)?.replicas).toEqual(nodes); // the old one has not changed
  });

  test("rejects records that do not tile the keys (tablet-map/ranges-tile)", () => {
    const records = newRecords();
    const first = TabletMap.from(records).descriptorOf(FIRST);
    if (first === undefined) throw new Error("no first tablet");
    const change = (descriptor: TabletDescriptor): TabletMap => {
      const copy = records.copy();
      const name = tabletName(descriptor.tablet);
      copy.update({ expect: [], changes: [{ name, bytes: encodeDescriptor(descriptor) }] });
      return TabletMap.from(copy);
    };
    expect(() => change({ ...first, range: { from: utf8("a"), to: undefined } })).toThrow("tablet-map/ranges-tile");
    expect(() => change({ ...first, range: { from: utf8(""), to: utf8("z") } })).toThrow("tablet-map/ranges-tile");
    expect(() => change({ ...first, tablet: SECOND, range: { from: utf8("m"), to: undefined } })).toThrow(
      "tablet-map/ranges-tile",
    );
  });
});

test("TabletMap.refreshed() checks both neighbours of a changed tablet (tablet-map/ranges-tile)", () => {
  const records = newRecords();
  step(records, declareSplit(records, FIRST, utf8("m")));
  step(records, completeSplit(records, FIRST));
  const before = TabletMap.from(records);
  for (const [tablet, range] of [
    [FIRST, { from: utf8(""), to: utf8("l") }],
    [SECOND, { from: utf8("n"), to: undefined }],
  ] as const) {
    const known = before.descriptorOf(tablet);
    if (known === undefined) throw new Error("no such tablet");
    const copy = records.copy();
    copy.update({ expect: [], changes: [{ name: tabletName(tablet), bytes: encodeDescriptor({ ...known, range }) }] });
    expect(() => before.refreshed(copy)).toThrow("tablet-map/ranges-tile");
  }
  const copy = records.copy();
  copy.update({ expect: [], changes: [{ name: tabletName(FIRST), bytes: undefined }] });
  expect(() => before.refreshed(copy)).toThrow("tablet-map/ranges-tile");
});

describe("updates of the directory", () => {
  test("a keyspace is created once", () => {
    const records = new Records();
    const [one, other] = [1, 2].map(() => bootstrapUpdate(records, { replicas: nodes, bootstrap }));
    step(records, one);
    if (other === undefined) throw new Error("both saw nothing");
    expect(records.update(other)).toBe(false);
    expect(bootstrapUpdate(records, { replicas: nodes, bootstrap })).toBeUndefined();
    expect(TabletMap.from(records).descriptors).toEqual([
      {
        tablet: FIRST,
        range: EVERY_KEY,
        epoch: 1,
        replicas: nodes,
        pinned: false,
        hasStickyEnd: false,
        bootstrap,
        change: undefined,
      },
    ]);
    expect(nextTablet(records)).toBe(SECOND);
  });

  test("a split: when it is declared, the child has an id and no keys; when it is complete, both halves have the next epoch", () => {
    const records = newRecords();
    step(records, declareSplit(records, FIRST, utf8("m")));
    expect(TabletMap.from(records).descriptorOf(FIRST)?.change).toEqual({
      type: "split",
      at: utf8("m"),
      child: SECOND,
      isSticky: false,
    });
    expect(shape(records)).toBe("1000:");
    expect(declareSplit(records, FIRST, utf8("x"))).toBeUndefined();
    step(records, completeSplit(records, FIRST));
    expect(shape(records)).toBe("1000: 1001:m");
    const half = {
      epoch: 2,
      replicas: nodes,
      pinned: false,
      hasStickyEnd: false,
      bootstrap: undefined,
      change: undefined,
    };
    expect(TabletMap.from(records).descriptors).toEqual([
      { ...half, tablet: FIRST, range: { from: utf8(""), to: utf8("m") } },
      { ...half, tablet: SECOND, range: { from: utf8("m"), to: undefined } },
    ]);
    expect(completeSplit(records, FIRST)).toBeUndefined();
  });

  test("splits that are declared together get an id each, and one that cannot be declared holds up no other (tablet-map/unique-id)", () => {
    const records = newRecords();
    step(records, declareSplit(records, FIRST, utf8("m")));
    step(records, completeSplit(records, FIRST));
    const before = TabletMap.from(records);
    const wanted = (
      [
        [FIRST, "x"],
        [SECOND, "t"],
        [SECOND, "u"],
        [FIRST, "f"],
      ] as const
    ).map(([tablet, at]) => ({ tablet, at: utf8(at), isSticky: false }));
    const { update, children } = declareSplits(records, wanted);
    expect(children).toEqual([undefined, THIRD, undefined, THIRD + 1]);
    step(records, update);
    expect(nextTablet(records)).toBe(THIRD + 2);
    const declared = before.refreshed(records);
    expect(declared.parentOf(THIRD)?.tablet).toBe(SECOND);

    step(records, completeSplit(records, SECOND, nodes.toReversed()));
    const complete = declared.refreshed(records);
    expect(complete.changed).toEqual([SECOND, THIRD]);
    expect([THIRD, groupId(THIRD + 1)].map((child) => complete.parentOf(child)?.tablet)).toEqual([undefined, FIRST]);
    expect(complete.descriptorOf(THIRD)?.replicas).toEqual(nodes.toReversed());
    step(records, completeSplit(records, FIRST, [2, 3, 4].map(nodeId))); // node 4 has nothing of it
    expect(TabletMap.from(records).at(utf8("f")).descriptor.replicas).toEqual(nodes);
  });

  test("a split leaves keys on both sides", () => {
    const records = newRecords();
    expect(declareSplit(records, FIRST, utf8(""))).toBeUndefined();
    step(records, declareSplit(records, FIRST, utf8("m")));
    step(records, completeSplit(records, FIRST));
    expect(declareSplit(records, FIRST, utf8("m"))).toBeUndefined();
    expect(declareSplit(records, SECOND, utf8("m"))).toBeUndefined();
    expect(declareSplit(records, THIRD, utf8("x"))).toBeUndefined(); // there is none
  });

  test("a merge: cancelled, it changes an epoch only; complete, the left tablet has all keys", () => {
    const records = newRecords();
    step(records, declareSplit(records, FIRST, utf8("m")));
    step(records, completeSplit(records, FIRST));
    const before = TabletMap.from(records).descriptors;
    expect(declareMerge(records, SECOND, FIRST)).toBeUndefined(); // not in that order
    step(records, declareMerge(records, FIRST, SECOND));
    expect(TabletMap.from(records).descriptors.map(({ change }) => change)).toEqual([
      { type: "merge", right: SECOND },
      { type: "merged", left: FIRST },
    ]);
    expect(declareSplit(records, SECOND, utf8("x"))).toBeUndefined();
    step(records, cancelMerge(records, FIRST));
    const [left, right] = before;
    expect(TabletMap.from(records).descriptors).toEqual([{ ...left, epoch: 3 }, right]);
    expect(completeMerge(records, FIRST)).toBeUndefined();
    step(records, declareMerge(records, FIRST, SECOND));
    step(records, completeMerge(records, FIRST));
    expect(TabletMap.from(records).descriptors).toMatchObject([{ tablet: FIRST, range: EVERY_KEY, epoch: 4 }]);
    expect(cancelMerge(records, FIRST)).toBeUndefined();
    expect(nextTablet(records)).toBe(THIRD); // ids are not used again
  });

  test("tablets that an operator has split get a sticky end, until they are merged by hand", () => {
    const records = newRecords();
    step(records, declareSplit(records, FIRST, utf8("m"), true));
    step(records, completeSplit(records, FIRST));
    step(records, declareSplit(records, FIRST, utf8("f")));
    step(records, completeSplit(records, FIRST));
    expect(TabletMap.from(records).descriptors.map(({ hasStickyEnd }) => hasStickyEnd)).toEqual([false, true, false]);
    step(records, declareMerge(records, FIRST, THIRD));
    step(records, completeMerge(records, FIRST));
    expect(TabletMap.from(records).descriptors.map(({ hasStickyEnd }) => hasStickyEnd)).toEqual([true, false]);
  });

  test("a tablet can be placed during a split, and its child gets the same nodes", () => {
    const records = newRecords();
    step(records, declareSplit(records, FIRST, utf8("m")));
    const late = completeSplit(records, FIRST);
    step(records, placeTablet(records, FIRST, { replicas: [nodeId(5)], pinned: true }));
    expect(placeTablet(records, FIRST, { replicas: [nodeId(5)], pinned: true })).toBeUndefined();
    // Made from older records (tablet-map/versioned-update)
    expect(late !== undefined && records.update(late)).toBe(false);
    step(records, completeSplit(records, FIRST));
    const [, child] = TabletMap.from(records).descriptors;
    expect(child).toMatchObject({ tablet: SECOND, replicas: [5], pinned: true });
  });
});

const key = fc.uint8Array({ maxLength: 2 });
const tabletId = fc.integer({ min: 1_000, max: 1_012 }).map(groupId);
const someNodes = fc.uniqueArray(fc.integer({ min: 1, max: 9 }).map(nodeId), { minLength: 1, maxLength: 5 });

type Step = (records: TabletRecords) => TabletUpdate | undefined;

/** An update of one of the present tablets. */
const ofSome = (make: (records: TabletRecords, tablet: GroupId, map: TabletMap) => TabletUpdate | undefined) =>
  fc.nat(50).map((pick): Step => {
    return (records) => {
      const map = TabletMap.from(records);
      const some = map.descriptors[pick % map.descriptors.length];
      return some === undefined ? undefined : make(records, some.tablet, map);
    };
  });

const withRight = (records: TabletRecords, left: GroupId, map: TabletMap): TabletUpdate | undefined => {
  const end = map.descriptorOf(left)?.range.to;
  return end === undefined ? undefined : declareMerge(records, left, map.at(end).descriptor.tablet);
};

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { weight: 1, arbitrary: fc.constant<Step>((records) => bootstrapUpdate(records, { replicas: nodes, bootstrap })) },
  {
    weight: 6,
    arbitrary: key.chain((at) => ofSome((records, _, map) => declareSplit(records, map.at(at).descriptor.tablet, at))),
  },
  {
    weight: 1,
    arbitrary: fc.tuple(tabletId, key).map(
      ([tablet, at]): Step =>
        (records) =>
          declareSplit(records, tablet, at),
    ),
  },
  { weight: 8, arbitrary: ofSome((records, tablet) => completeSplit(records, tablet)) },
  { weight: 4, arbitrary: ofSome(withRight) },
  {
    weight: 1,
    arbitrary: fc.tuple(tabletId, tabletId).map(
      ([a, b]): Step =>
        (records) =>
          declareMerge(records, a, b),
    ),
  },
  { weight: 6, arbitrary: ofSome(completeMerge) },
  { weight: 2, arbitrary: ofSome(cancelMerge) },
  {
    weight: 2,
    arbitrary: fc.tuple(tabletId, someNodes, fc.boolean()).map(
      ([tablet, replicas, pinned]): Step =>
        (records) =>
          placeTablet(records, tablet, { replicas, pinned }),
    ),
  },
);

/**
 * Each update is made from the present directory, or from one of some time ago, and arrives once, twice, late or never.
 * Whatever happens, the tablets cover all keys, no id is used twice, and the refreshed map equals a new one.
 */
test("the tablets always tile the keys, whatever updates are old, lost, late or repeated (tablet-map/ranges-tile)", async () => {
  const anyEvent = fc.record({
    step: anyStep,
    age: fc.constantFrom(0, 0, 0, 0, 1, 2, 3),
    times: fc.constantFrom(1, 1, 1, 1, 0, 2),
    isLate: fc.constantFrom(false, false, true),
  });
  let splits = 0;
  let merges = 0;
  let rejections = 0;
  await fc.assert(
    fc.property(fc.array(anyEvent, { minLength: 100, maxLength: 120 }), fc.array(key), (events, keys) => {
      const records = newRecords();
      const views: Records[] = [records.copy()];
      const late: TabletUpdate[] = [];
      const dead = new Set<GroupId>();
      let map = TabletMap.from(records);
      const arrive = (update: TabletUpdate): void => {
        if (!records.update(update)) rejections++;
        const before = map.descriptors.map(({ tablet }) => tablet);
        map = map.refreshed(records);
        const now = map.descriptors.map(({ tablet }) => tablet);
        if (now.length > before.length) splits++;
        if (now.length < before.length) merges++;
        for (const tablet of before) if (!now.includes(tablet)) dead.add(tablet);
        expect(now.some((tablet) => dead.has(tablet))).toBe(false);
        expect(now.every((tablet) => tablet < nextTablet(records))).toBe(true);
        expectTiles(map.descriptors);
      };
      for (const { step: make, age, times, isLate } of events) {
        const update = make(views.at(-1 - age) ?? records);
        if (update === undefined) continue;
        for (let i = 0; i < times; i++) arrive(update);
        if (isLate) late.push(update);
        else for (const old of late.splice(0)) arrive(old);
        views.push(records.copy());
      }
      expect(map.descriptors).toEqual(TabletMap.from(records).descriptors);
      for (const one of [...keys, ...map.descriptors.map(({ range }) => range.from)]) expectFound(map, one);
    }),
    { numRuns: 100 },
  );
  // the rare cases were reached; there are about 100 merges
  expect([splits, merges, rejections].every((count) => count > 40)).toBe(true);
});

function expectTiles(descriptors: readonly TabletDescriptor[]): void {
  expect(descriptors[0]?.range.from).toEqual(EVERY_KEY.from);
  for (const [i, { range }] of descriptors.entries()) {
    expect(range.to).toEqual(descriptors[i + 1]?.range.from);
    expect(range.to === undefined || compareBytes(range.from, range.to) < 0).toBe(true);
  }
}

function expectFound(map: TabletMap, one: Uint8Array): void {
  const holds = map.descriptors.find(({ range }) => containsKey(range, one));
  expect(map.at(one).descriptor).toBe(holds);
  expect(map.descriptorOf(map.at(one).descriptor.tablet)).toBe(holds);
  const below = map.descriptors.find(({ range }) => compareEnds(range.to, one) >= 0);
  expect(map.below(one).descriptor).toBe(below);
  expect(map.below(undefined).descriptor).toBe(map.descriptors.at(-1));
  expect(equalBytes(map.at(one).range.from, holds?.range.from ?? utf8("?"))).toBe(true);
}

test("decodeDescriptor() returns what encodeDescriptor() wrote", async () => {
  const change = fc.oneof(
    fc.constant(undefined),
    fc.record({ type: fc.constant("split" as const), at: key, child: tabletId, isSticky: fc.boolean() }),
    fc.record({ type: fc.constant("merge" as const), right: tabletId }),
    fc.record({ type: fc.constant("merged" as const), left: tabletId }),
  );
  const descriptor: fc.Arbitrary<TabletDescriptor> = fc.record({
    tablet: tabletId,
    range: fc.record({ from: key, to: fc.option(key, { nil: undefined }) }),
    epoch: fc.nat(),
    replicas: someNodes,
    pinned: fc.boolean(),
    hasStickyEnd: fc.boolean(),
    bootstrap: fc.constantFrom(undefined, bootstrap),
    change,
  });
  await fc.assert(
    fc.property(descriptor, (one) => {
      expect(decodeDescriptor(encodeDescriptor(one))).toEqual(one);
    }),
  );
  expect(() => decodeDescriptor(new Uint8Array([9]))).toThrow("another version");
});
