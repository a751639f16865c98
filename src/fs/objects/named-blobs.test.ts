/** Orders of events in which a blob could be deleted although a row names it. In each of them bytes were once lost. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import type { ObjectStore } from "./object-store.ts";

const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {}, owner: "ada" };

async function appendAll(world: ObjectWorld, store: ObjectStore, pieces: readonly string[]): Promise<void> {
  for (const piece of pieces) {
    await world.until(store.append(world.nameOf("log"), world.contents.store(utf8(piece), false)));
  }
}

test("the response to the transaction that joins blobs gets lost", async () => {
  const world = new ObjectWorld();
  await world.bucket();
  await appendAll(world, world.store, ["one ", "two "]);
  const { read } = world.contents;
  world.contents.read = (...range) => {
    // the joiner reads the small blobs
    world.cluster.link.onSend = ({ type }) => (type === "one-phase-commit" ? "lost-response" : undefined);
    return read.apply(world.contents, range);
  };
  await appendAll(world, world.store, ["tree"]);
  await world.cluster.pass(120_000);
  world.cluster.link.onSend = () => undefined;
  await world.cluster.pass(60_000);
  const { content } = await world.until(world.store.get(world.nameOf("log")));
  expect(content.type === "blobs" && content.extents.length).toBe(1); // it was committed
  expect(await world.text("log")).toBe("one two tree");
});

describe("while a part is copied and its checksum is computed,", () => {
  test.each<[string, (world: ObjectWorld, other: ObjectStore) => Promise<unknown>]>([
    [
      "the source is deleted and put again",
      async (world, other) => {
        await other.delete(world.nameOf("log"));
        await other.put(world.objectOf("log", "one two tree", { etag: "same" }));
      },
    ],
    [
      "the source is put again",
      (world, other) => other.put(world.objectOf("log", "one two tree", { etag: "same" })).then(() => undefined),
    ],
  ])("%s", async (_, change) => {
    const world = new ObjectWorld();
    await world.bucket();
    const other = world.open();
    await world.until(world.put("log", "one two tree", { etag: "same" }));
    await copyWhile(world, () => change(world, other));
  });

  test("the blobs of the source are joined", async () => {
    const world = new ObjectWorld();
    await world.bucket();
    const { read } = world.contents;
    let join = (): void => undefined;
    const mayJoin = new Promise<void>((resolve) => (join = resolve));
    world.contents.read = async function* (...range) {
      await mayJoin;
      yield* read.apply(world.contents, range);
    };
    await appendAll(world, world.store, ["one ", "two ", "tree"]);
    world.contents.read = read;
    await copyWhile(world, async () => {
      join();
      await sleep(world.cluster.link.clock, 1_000);
      const { content } = await world.store.get(world.nameOf("log"));
      expect(content.type === "blobs" && content.extents.length).toBe(1);
    });
  });

  /** The copy is rejected, or it has the bytes. */
  async function copyWhile(world: ObjectWorld, change: () => Promise<unknown>): Promise<void> {
    const checksum = { algorithm: "crc32c", type: "full-object" } as const;
    const uploadId = await world.until(world.store.startUpload(world.nameOf("copy"), { ...NO_ATTRIBUTES, checksum }));
    const upload = { ...world.nameOf("copy"), uploadId };
    const { read } = world.contents;
    world.contents.read = async function* (...range) {
      world.contents.read = read;
      yield* read.apply(world.contents, range);
      await change();
    };
    try {
      const { etag } = await world.until(world.store.copyPart(world.nameOf("log"), { ...upload, partNumber: 1 }));
      await world.until(world.store.completeUpload(upload, [{ partNumber: 1, etag }]));
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      expect(error.details["reason"]).toBe("precondition-failed");
      return;
    }
    expect(await world.text("copy")).toBe("one two tree");
  }
});

test.each([2, 3, 4, 5, 6, 7, 8])(
  "an old version becomes the newest again while a rule removes old versions, at request %d",
  async (at) => {
    const tuning = { blobBytes: 4, everyMs: 1_000 };
    const world = new ObjectWorld({ tuning });
    await world.bucket();
    const rule = { id: "r", isEnabled: true, prefix: "", tags: {}, expireNoncurrentAfterDays: 1 };
    await world.until(
      world.store.changeBucket("photos", (old) => ({ ...old, lifecycle: [rule], versioning: "enabled" })),
    );
    await world.until(world.put("a", "the text"));
    const { versionId = null } = await world.until(world.store.delete(world.nameOf("a")));
    world.cluster.link.clock.wallOffsetMs += 3 * DAY_MS;
    let requests = 0;
    let restored: Promise<unknown> = Promise.resolve("no-such-object");
    const other = world.open({ tuning });
    const look = (): Promise<unknown> =>
      other.get(world.nameOf("a")).then(
        (found) => world.textOf(found),
        (error: AlthingError) => error.details["reason"],
      );
    world.cluster.link.onSend = () => {
      if (requests++ === at) restored = other.delete(world.nameOf("a"), { versionId }).then(look);
      return undefined;
    };
    world.store.beginLifecycle();
    await world.cluster.pass(1_500);
    const first = await world.until(restored); // nothing, if the rule came first
    await world.cluster.pass(3_000);
    await world.until(world.store.close());
    expect(await world.until(look())).toBe(first);
    if (at < 8) expect(first).toBe("the text");
  },
);
