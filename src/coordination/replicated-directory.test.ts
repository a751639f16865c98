// The directory on one replica: the errors of updates, the listeners, and that etcd's clients do not see it. The effect
// of updates is tested in `directory-state.test.ts`.
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { nodeId } from "../base/ids.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { settle } from "../sim/testing/manual-clock.ts";
import type { DirectoryUpdate } from "./directory.ts";
import { RangeRequest } from "./messages.ts";
import { DIRECTORY_ENTRY_BYTES_MAX } from "./store/directory-state.ts";
import { Fixture } from "./testing/fixture.ts";

const set = (name: string, text: string, version?: number): DirectoryUpdate => ({
  expect: version === undefined ? [] : [{ name, version }],
  changes: [{ name, bytes: utf8(text) }],
});

const text = (f: Fixture, name: string): string => fromUtf8(f.coordination.directory.get(name)?.bytes ?? utf8("-"));

async function ending(promise: Promise<unknown>): Promise<string> {
  return promise.then(String, (error: unknown) => (error instanceof AlthingError ? error.code : String(error)));
}

describe("ReplicatedDirectory.update()", () => {
  test("resolves when this replica has applied the update, and returns whether it changed the directory", async () => {
    const f = new Fixture(simKernels);
    const { directory } = f.coordination;
    expect(await directory.update(set("a", "1", 0))).toBe(true);
    expect([text(f, "a"), directory.version]).toEqual(["1", 1]);
    expect(await directory.update(set("a", "2", 0))).toBe(false);
    expect(text(f, "a")).toBe("1");
    expect(directory.list("").map(({ name }) => name)).toEqual(["a"]);
  });

  test("only one of two updates with the same expected version is executed", async () => {
    const f = new Fixture(simKernels);
    const { directory } = f.coordination;
    expect(await Promise.all([directory.update(set("a", "1", 0)), directory.update(set("a", "2", 0))])).toEqual([
      true,
      false,
    ]);
    expect(text(f, "a")).toBe("1");
  });

  test.each([
    ["no-leader", "GROUP_NO_LEADER"],
    ["overloaded", "GROUP_OVERLOADED"],
    ["disk-full", "DISK_FULL"],
    ["too-large", "REQUEST_TOO_LARGE"],
    ["closed", "CLOSED"],
  ] as const)("is rejected with the reason of the group: %s", async (reason, code) => {
    const f = new Fixture(simKernels);
    f.group.failWith = { type: "rejected", reason, leader: undefined };
    expect(await ending(f.coordination.directory.update(set("a", "1")))).toBe(code);
  });

  test.each(["timeout", "aborted", "closed", "session-expired", "result-lost", "no-majority"] as const)(
    "throws OUTCOME_UNKNOWN when the outcome is unknown: %s",
    async (reason) => {
      const f = new Fixture(simKernels);
      f.group.failWith = { type: "unknown", reason };
      expect(await ending(f.coordination.directory.update(set("a", "1")))).toBe("OUTCOME_UNKNOWN");
    },
  );

  test("rejects updates over the limits before they are proposed", async () => {
    const f = new Fixture(simKernels);
    const { directory } = f.coordination;
    const large: DirectoryUpdate = {
      expect: [],
      changes: [{ name: "a", bytes: new Uint8Array(DIRECTORY_ENTRY_BYTES_MAX + 1) }],
    };
    expect(await ending(directory.update(large))).toBe("REQUEST_TOO_LARGE");
    await expect(directory.update(large)).rejects.toThrow("at most 65536 are allowed; nothing was changed");
    expect(await ending(directory.update(set("a b", "1")))).toBe("REQUEST_INVALID");
    expect(f.group.proposalCount).toBe(0);
  });
});

test("ReplicatedDirectory.onChange() calls the listener after each change, also after a snapshot", async () => {
  const source = new Fixture(simKernels);
  await source.coordination.directory.update(set("a", "theirs"));
  const f = new Fixture(simKernels);
  const { directory } = f.coordination;
  const seen: string[] = [];
  const listener = (): void => void seen.push(text(f, "a"));
  const [stop, stopOther] = [directory.onChange(listener), directory.onChange(listener)];
  stopOther();
  await directory.update(set("a", "1"));
  await directory.update(set("a", "2", 0)); // changes nothing
  await f.put("key");
  expect(seen).toEqual(["1"]);
  const snapshot = source.group.exportSnapshot();
  await f.group.install(snapshot.chunks);
  snapshot.close();
  await f.put("key");
  expect(seen).toEqual(["1", "theirs"]);
  stop();
  await directory.update(set("a", "3"));
  expect(seen).toHaveLength(2);
});

describe("ReplicatedDirectory.refresh()", () => {
  test("waits for a proof from the leader, and fails without one", async () => {
    const f = new Fixture(simKernels);
    const { directory } = f.coordination;
    f.group.readsHeld = true;
    await directory.refresh(); // the only member needs none
    await f.group.changeMembers((members) => members.flatMap((own) => [own, { ...own, id: nodeId(2) }]));
    let isFresh = false;
    const refreshed = directory.refresh().then(() => (isFresh = true));
    await settle();
    expect(isFresh).toBe(false);
    f.group.releaseReads();
    await refreshed;
    f.group.stepDown();
    expect(await ending(directory.refresh())).toBe("GROUP_NO_LEADER");
  });

  test("fails on a damaged copy, like updates; the old entries can still be read", async () => {
    const f = new Fixture(simKernels);
    const { directory } = f.coordination;
    await directory.update(set("a", "1"));
    await f.put("key", "value");
    await f.group.checkpoint();
    f.engine.isDamaged = () => true;
    await f.values("key").catch(() => undefined);
    expect(f.store.damage === undefined ? "sound" : "damaged").toBe("damaged");
    await expect(directory.refresh()).rejects.toSatisfy((error) => hasCode(error, "DATA_CORRUPT"));
    await expect(directory.update(set("a", "2"))).rejects.toSatisfy((error) => hasCode(error, "DATA_CORRUPT"));
    expect(text(f, "a")).toBe("1");
  });
});

test("a change of the directory is invisible to etcd's clients", async () => {
  const f = new Fixture(simKernels);
  const watch = f.watch().create({ key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]) });
  await f.put("key", "value");
  const everything = RangeRequest.make({ key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]) });
  const look = async (): Promise<unknown> => ({
    range: await f.coordination.kv.range(everything),
    revision: (await f.coordination.maintenance.status()).header?.revision,
    hash: (await f.coordination.maintenance.hashKv({ revision: 0 })).hash,
    told: watch.responses.length,
  });
  const before = await look();
  await f.coordination.directory.update(set("tablet/1", "1"));
  await settle();
  expect(await look()).toEqual(before);
  expect((await f.coordination.maintenance.hash()).header?.revision).toBe(2);
});
