/** Each conflict is found at each position of the work, on both sides of the threshold for bulk writes. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import type { TabletWork } from "../tablet-protocol.ts";
import { lockOf, TabletRig, writeOf } from "../testing/tablet-rig.ts";
import { OVERTAKEN_MAX, PRIORITY_MS, SLOW_MICROS } from "./commit-priority.ts";
import { BULK_WRITES } from "./validation.ts";

const keyAt = (i: number): string => `é${String(i).padStart(3, "0")}`;

describe.each([1, 2, BULK_WRITES - 1, BULK_WRITES, BULK_WRITES + 1])("work with %i writes", (count) => {
  const keys = Array.from({ length: count }, (_, i) => keyAt(i));
  const writes = keys.map((key) => writeOf(key, "new"));
  const places = keys.filter((_, i) => i < 2 || i >= count - 2);
  const guards: Readonly<Record<string, Partial<TabletWork>>> = {
    "validation/locked-version: a locked key": { locks: keys.map((key) => lockOf(key, TIMESTAMP_ZERO)) },
    "validation/absent-key: an absent key": { absent: keys.map(utf8) },
  };

  test.each(Object.entries(guards))("%s must not have a version", (_, guard) => {
    for (const key of places) {
      const rig = new TabletRig();
      rig.commit(rig.begin(), { writes: [writeOf(key, "old")] });
      rig.applyAll();
      const id = rig.commit(rig.begin(), { writes, ...guard });
      expect(rig.response(id), key).toEqual({ type: "no", rejection: { type: "changed", key: utf8(key) } });
    }
  });

  test("validation/newest-write: no written key has an intent, or a newer version", () => {
    for (const key of places) {
      const [prepared, committed] = [new TabletRig(), new TabletRig()];
      prepared.prepare(prepared.begin(), { writes: [writeOf(key, "other")] });
      prepared.applyAll();
      const refused = prepared.response(prepared.commit(prepared.begin(), { writes }));
      expect(refused, key).toMatchObject({ type: "no", rejection: { type: "intent" } });
      const [transaction, at] = [committed.begin(), committed.now()];
      committed.commit(committed.begin(), { writes: [writeOf(key, undefined)] });
      committed.applyAll();
      expect(committed.response(committed.commit(transaction, { writes }, at))?.type, key).toBe("write-too-old");
    }
  });
});

test.each([1, 2, 3, 40])(
  "validation/locked-version: key-share finds a conflicting write at each position among %i versions",
  (count) => {
    for (let conflict = 0; conflict <= count; conflict++) {
      const rig = new TabletRig();
      const seen = rig.now();
      rig.commit(rig.begin(), { writes: [writeOf("p", "first")] }, seen);
      for (let i = 1; i <= count; i++) {
        rig.applyAll();
        rig.commit(rig.begin(), { writes: [writeOf("p", "next", i === conflict ? "update" : "no-key-update")] });
      }
      rig.applyAll();
      const id = rig.commit(rig.begin(), { writes: [writeOf("c", "child")], locks: [lockOf("p", seen, "key-share")] });
      rig.applyAll();
      expect(rig.response(id)?.type, `version ${conflict}`).toBe(conflict === 0 ? "yes" : "no");
    }
  },
);

describe("tablet-leader/commit-priority: a commit that reads overtake", () => {
  function starve(attempts = OVERTAKEN_MAX) {
    const rig = new TabletRig();
    const older = rig.begin();
    const transaction = rig.begin();
    const locks = [lockOf("a", rig.locked(transaction, "a"))];
    const read = (): string | undefined => rig.response(rig.read("a", rig.now()))?.type;
    const attempt = (): string | undefined => {
      const at = rig.now();
      read();
      const id = rig.commit(transaction, { writes: [writeOf("a", "new")], locks }, at);
      rig.applyAll();
      return rig.response(id)?.type;
    };
    for (let i = 0; i < attempts; i++) expect(attempt()).toBe("write-too-old");
    return { rig, older, transaction, read, attempt };
  }

  test("succeeds after a few attempts, and then reads are served again", () => {
    const { rig, read, attempt } = starve();
    expect(
      rig.leader.readNow({ type: "read", at: rig.now(), keys: [utf8("a")], transaction: undefined }),
    ).toBeUndefined();
    expect(attempt()).toBe("yes");
    expect(read()).toBe("values");
  });

  test("succeeds although each retry needs longer than its first priority lasts", () => {
    const { rig, read, attempt } = starve();
    const slowly = (): string | undefined => {
      read();
      rig.nowMs += 1.5 * PRIORITY_MS;
      return attempt();
    };
    expect([slowly(), slowly()]).toEqual(["write-too-old", "yes"]);
  });

  test("gets priority after two attempts if they are slow", () => {
    const { rig, read, attempt } = starve(1);
    for (let i = 0; i < SLOW_MICROS; i++) rig.now();
    expect([attempt(), read()]).toEqual(["write-too-old", "unavailable"]);
    rig.nowMs += 3 * PRIORITY_MS;
    expect(attempt()).toBe("yes");
  });

  test("delays the commits of younger transactions only", () => {
    const { rig, older } = starve();
    const ids = [older, rig.begin()].map((each) => rig.commit(each, { writes: [writeOf("b", "new")] }, rig.now()));
    rig.applyAll();
    expect(ids.map((id) => rig.response(id)?.type)).toEqual(["yes", "unavailable"]);
  });

  test("delays reads only until it gives up, or its time is over", () => {
    const [aborted, silent] = [starve(), starve()];
    aborted.rig.send({ type: "unlock", transaction: aborted.transaction, keys: [utf8("a")] });
    expect(aborted.read()).toBe("values");
    expect(silent.read()).toBe("unavailable");
    silent.rig.nowMs += PRIORITY_MS;
    expect(silent.read()).toBe("values");
  });
});
