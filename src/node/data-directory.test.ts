/** Which node a data directory belongs to. The simulator tests crashes between its writes. */
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { logIndex, nodeId } from "../base/ids.ts";
import { FakeDisk, fakeRandom } from "../sim/testing/fake-ports.ts";
import {
  DATA_FORMAT,
  DIRECTORY_FORMAT,
  type Identity,
  markJoined,
  openDataDirectory,
  openStoppedDirectory,
  renewIncarnation,
  StoredIdentity,
  storeKey,
} from "./data-directory.ts";

const owner = { nodeId: 3, cluster: "blue", consensus: "raft" } as const;

function open(
  disk: FakeDisk,
  seed = 1,
  who: Parameters<typeof openDataDirectory>[1] = owner,
): Promise<{ readonly identity: Identity }> {
  return openDataDirectory({ disk, random: fakeRandom(seed) }, who);
}

const code = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => "opened",
    (error: unknown) => (error instanceof AlthingError ? error.code : String(error)),
  );

describe("openDataDirectory()", () => {
  test("gives a new directory an identity and keeps it", async () => {
    const disk = new FakeDisk();
    const { identity } = await open(disk);
    expect(identity).toMatchObject({ ...owner, joined: false });
    expect((await open(disk, 2)).identity).toEqual(identity);
    expect((await open(new FakeDisk(), 2)).identity.incarnation).not.toBe(identity.incarnation);
    expect(disk.opened.size).toBe(0);
  });

  test("wal/unforgeable-headers: each directory has its own salt, and an invalid one is rejected", async () => {
    const disk = new FakeDisk();
    const { walSalt } = (await open(disk)).identity;
    expect((await open(new FakeDisk(), 2)).identity.walSalt).not.toBe(walSalt);
    const text = fromUtf8(disk.files.get("identity") ?? new Uint8Array(0));
    for (const invalid of ["null", "-1", "0.5", `${2 ** 48}`]) {
      disk.files.set("identity", utf8(text.replace(`"walSalt": ${walSalt}`, `"walSalt": ${invalid}`)));
      expect(await code(open(disk)), invalid).toBe("DATA_CORRUPT");
    }
  });

  test("reads back every id of a removed node", async () => {
    const disk = new FakeDisk();
    const removed = new Map([1, 10 ** 15, Number.MAX_SAFE_INTEGER].map((id) => [nodeId(id), logIndex(7)]));
    await new StoredIdentity(disk, (await open(disk)).identity).storeRemoved(removed);
    expect((await open(disk)).identity.removed).toEqual(removed);
    const text = fromUtf8(disk.files.get("identity") ?? new Uint8Array(0));
    disk.files.set("identity", utf8(text.replace(`${Number.MAX_SAFE_INTEGER}`, `${2 ** 53}`)));
    expect(await code(open(disk))).toBe("DATA_CORRUPT");
  });

  test("rejects the directory of another node or cluster", async () => {
    const disk = new FakeDisk();
    await open(disk);
    expect(await code(open(disk, 1, { ...owner, nodeId: 4 }))).toBe("DATA_FOREIGN");
    expect(await code(open(disk, 1, { ...owner, cluster: "red" }))).toBe("DATA_FOREIGN");
  });

  test("rejects the directory of a program's replicated group for a cluster's node, and the reverse, and changes nothing", async () => {
    const disk = new FakeDisk();
    await open(disk, 1, { ...owner, programGroup: true });
    const before = disk.files.get("identity");
    await expect(open(disk)).rejects.toMatchObject({
      code: "DATA_FOREIGN",
      message: expect.stringContaining("it holds an application's replicated state machine"),
    });
    expect(disk.files.get("identity")).toBe(before);
    expect((await open(disk, 1, { ...owner, programGroup: true })).identity.programGroup).toBe(true);
    const other = new FakeDisk();
    await open(other);
    expect(await code(open(other, 1, { ...owner, programGroup: true }))).toBe("DATA_FOREIGN");
  });

  test("rejects the log of another consensus engine, and changes nothing", async () => {
    for (const [first, second] of [
      ["raft", "paxos"],
      ["paxos", "raft"],
    ] as const) {
      const disk = new FakeDisk();
      await open(disk, 1, { ...owner, consensus: first });
      const before = fromUtf8(disk.files.get("identity") ?? new Uint8Array(0));
      const refused = open(disk, 1, { ...owner, consensus: second });
      await expect(refused).rejects.toMatchObject({
        code: "DATA_FOREIGN",
        message: expect.stringContaining(`by ${first}`),
      });
      expect(fromUtf8(disk.files.get("identity") ?? new Uint8Array(0))).toBe(before);
    }
  });

  test("rejects an identity without a consensus engine, and one with an unknown engine", async () => {
    const disk = new FakeDisk();
    await open(disk);
    const text = fromUtf8(disk.files.get("identity") ?? new Uint8Array(0));
    disk.files.set("identity", utf8(text.replace(/\n *"consensus": "raft",/, "")));
    expect(await code(open(disk))).toBe("DATA_CORRUPT");
    disk.files.set("identity", utf8(text.replace('"raft"', '"zab"')));
    expect(await code(open(disk))).toBe("DATA_NEWER");
  });

  test("rejects a damaged identity file, and one with a newer format", async () => {
    const disk = new FakeDisk();
    await open(disk);
    const whole = disk.files.get("identity") ?? new Uint8Array(0);
    for (let length = 0; length < whole.length - 1; length++) {
      disk.files.set("identity", whole.slice(0, length)); // the last byte is a line break
      expect(await code(open(disk))).toBe("DATA_CORRUPT");
    }
    for (const text of [
      "null",
      "[]",
      `{"format":${DIRECTORY_FORMAT}}`,
      '{"format":0,"nodeId":3,"cluster":"blue","incarnation":5}',
    ]) {
      disk.files.set("identity", utf8(text));
      expect(await code(open(disk))).toBe("DATA_CORRUPT");
    }
    disk.files.set(
      "identity",
      utf8(fromUtf8(whole).replace(`"format": ${DIRECTORY_FORMAT}`, `"format": ${DIRECTORY_FORMAT + 1}`)),
    );
    expect(await code(open(disk))).toBe("DATA_NEWER");
  });

  test("an identity that could not be written because the disk was full does not count", async () => {
    const disk = new FakeDisk();
    disk.spaceBytes = 10;
    expect(await code(open(disk))).toBe("DISK_FULL");
    disk.spaceBytes = 10_000;
    expect((await open(disk)).identity.joined).toBe(false);
  });
});

test("markJoined() and renewIncarnation() change one thing each, durably (data-directory/new-incarnation)", async () => {
  const disk = new FakeDisk();
  const { identity } = await open(disk);
  const joined = await markJoined(disk, identity);
  expect(joined).toEqual({ ...identity, joined: true });
  const renewed = await renewIncarnation({ disk, random: fakeRandom(9) }, joined);
  expect(renewed.incarnation).not.toBe(joined.incarnation);
  expect((await open(disk)).identity).toEqual({ ...joined, incarnation: renewed.incarnation });
});

describe("the cluster's key (data-directory/key-written-once)", () => {
  const key = { identity: new Uint8Array(16).fill(0xa1), secret: new Uint8Array(32).fill(0x0b) };

  test("is stored once, together with everything else that changes at the same time", async () => {
    const disk = new FakeDisk();
    const stored = new StoredIdentity(disk, (await open(disk)).identity);
    await Promise.all([stored.markJoined(), stored.storeKey(key)]);
    const { identity } = await open(disk);
    expect(identity).toEqual(stored.current);
    expect(identity).toMatchObject({ joined: true, key });
    await expect(stored.storeKey(key)).rejects.toThrow("data-directory/key-written-once");
  });

  test("half a key is damage", async () => {
    const disk = new FakeDisk();
    await storeKey(disk, (await open(disk)).identity, key);
    const text = fromUtf8(disk.files.get("identity") ?? new Uint8Array(0));
    for (const damaged of [
      text.replace("0b0b", "0b0"),
      text.replace("a1a1", "xxxx"),
      text.replace("clusterSecret", "x"),
    ]) {
      disk.files.set("identity", utf8(damaged));
      expect(await code(open(disk))).toBe("DATA_CORRUPT");
    }
  });
});

test.each([
  ["a node", {}, DIRECTORY_FORMAT],
  ["an acceptor", { acceptor: true }, DATA_FORMAT],
] as const)("data-directory/format-raised-first: %s of format 14 with %o gets format %i", async (_, role, format) => {
  const disk = new FakeDisk();
  const identity = { format: DATA_FORMAT, ...owner, ...role, incarnation: 4, walSalt: 1, joined: true };
  const stored = (): unknown => JSON.parse(fromUtf8(disk.files.get("identity") ?? utf8("null")));
  disk.files.set("identity", utf8(JSON.stringify(identity)));
  await (await openStoppedDirectory(disk))?.lock.close();
  expect(stored()).toEqual(identity);
  await open(disk, 1, { ...owner, ...role });
  expect(stored()).toEqual({ ...identity, format });
});
