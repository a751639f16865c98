/**
 * Uploads in parts, and many writers at the end of one object. `object-model.test.ts` has them with everything else.
 */
// @slow
import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { Content } from "../contents/content-store.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { type Checksum, type ChecksumAlgorithm, ObjectStoreError, type UploadName } from "./object-store.ts";
import { checksumOfParts, etagOfParts, startSum } from "./part-checksums.ts";
import { cutExtents } from "./stored-content.ts";

const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {} };

function sumOf(algorithm: ChecksumAlgorithm, bytes: Uint8Array): string {
  const sum = startSum(nodeKernels, algorithm);
  sum.update(bytes);
  return sum.digest().toBase64();
}

class Upload extends ObjectWorld {
  upload: UploadName = { bucket: "photos", key: "a", uploadId: "" };

  async begin(checksum?: Pick<Checksum, "algorithm" | "type">): Promise<void> {
    await this.bucket();
    const options = { ...NO_ATTRIBUTES, owner: "ada", ...(checksum !== undefined && { checksum }) };
    const uploadId = await this.until(this.store.startUpload(this.upload, options));
    this.upload = { ...this.upload, uploadId };
  }

  part(partNumber: number, text: string, checksum?: Checksum): Promise<unknown> {
    const content = this.contents.store(utf8(text), false);
    return this.store.putPart(this.upload, {
      partNumber,
      content,
      etag: text,
      ...(checksum !== undefined && { checksum }),
    });
  }
}

describe("checksums of parts", () => {
  const bytes = fc.uint8Array({ maxLength: 40 });

  test("joined are those of the whole", async () => {
    await fc.assert(
      fc.property(
        fc.array(bytes, { minLength: 1 }),
        fc.constantFrom("crc32", "crc32c", "crc64nvme"),
        (all, algorithm) => {
          const parts = all.map((part) => ({
            byteCount: part.length,
            etag: "",
            checksum: { algorithm, type: "full-object" as const, value: sumOf(algorithm, part) },
          }));
          const joined = checksumOfParts(nodeKernels, { algorithm, type: "full-object" }, parts);
          expect(joined?.value).toBe(sumOf(algorithm, concatBytes(all)));
        },
      ),
      { seed: 3, numRuns: 100 },
    );
  });

  test("composite, and the ETag, are sums over the sums", () => {
    const digests = ["one", "two"].map((text) => createHash("sha256").update(text).digest());
    const parts = digests.map((digest, i) => ({
      byteCount: 3,
      etag: createHash("md5").update(`${i}`).digest("hex"),
      checksum: { algorithm: "sha256" as const, type: "full-object" as const, value: digest.toString("base64") },
    }));
    const sum = createHash("sha256").update(Buffer.concat(digests)).digest("base64");
    expect(checksumOfParts(nodeKernels, { algorithm: "sha256", type: "composite" }, parts)?.value).toBe(`${sum}-2`);
    const md5s = parts.map(({ etag }) => Buffer.from(etag, "hex"));
    expect(etagOfParts(nodeKernels, parts)).toBe(`${createHash("md5").update(Buffer.concat(md5s)).digest("hex")}-2`);
  });
});

test("cutExtents() gives the bytes that are asked for", async () => {
  const texts = fc.array(fc.string({ unit: "grapheme-ascii", minLength: 1, maxLength: 20 }), { minLength: 1 });
  await fc.assert(
    fc.property(texts, fc.nat(60), fc.nat(60), (all, a, b) => {
      const { contents } = new ObjectWorld();
      const extents = all.flatMap((text) => {
        const content = contents.store(utf8(text), false);
        return content.type === "blobs" ? content.extents : [];
      });
      const whole = all.join("");
      const [from, to] = [Math.min(a, b, whole.length), Math.min(Math.max(a, b), whole.length)];
      const once = cutExtents(extents, { from, to }, 4);
      const content: Content = {
        type: "blobs",
        byteCount: to - from,
        extents: cutExtents(once, { from: 0, to: to - from }, 4),
      };
      expect(new TextDecoder().decode(contents.bytesOf(content))).toBe(whole.slice(from, to));
    }),
    { seed: 3, numRuns: 200 },
  );
});

describe("an upload", () => {
  test("gets the checksum that was asked for, and rejects another one", async () => {
    const world = new Upload();
    await world.begin({ algorithm: "crc32", type: "full-object" });
    for (const [i, text] of ["first", "second"].entries()) {
      const checksum = { algorithm: "crc32" as const, type: "full-object" as const, value: sumOf("crc32", utf8(text)) };
      await world.until(world.part(i + 1, text, checksum));
    }
    const chosen = ["first", "second"].map((etag, i) => ({ partNumber: i + 1, etag }));
    const checksum = { algorithm: "crc32", type: "full-object", value: sumOf("crc32", utf8("firstsecond")) } as const;
    const wrong = { ...checksum, value: sumOf("crc32", utf8("other")) };
    const complete = (announced: Checksum) =>
      world.until(world.store.completeUpload(world.upload, chosen, { checksum: announced }));
    await expect(complete(wrong)).rejects.toMatchObject({ reason: "wrong-checksum" });
    expect((await complete(checksum)).checksum).toEqual(checksum);
    expect((await world.until(world.store.get(world.nameOf("a")))).info).toMatchObject({ checksum, partSizes: [5, 6] });
  });

  test.each([
    ["no parts", [], "invalid-part"],
    ["a part that is not there", [1, 3], "invalid-part"],
    ["parts in another order", [2, 1], "invalid-part-order"],
    ["a part twice", [1, 1], "invalid-part-order"],
    ["a small part before the last", [1, 4, 5], "part-too-small"],
  ])("is not completed with %s", async (_, numbers, reason) => {
    const world = new Upload();
    await world.begin();
    const texts = new Map([
      [1, "first"],
      [2, "second"],
      [4, "tiny"],
      [5, "last"],
    ]);
    for (const [number, text] of texts) await world.until(world.part(number, text));
    const chosen = numbers.map((partNumber) => ({ partNumber, etag: texts.get(partNumber) ?? "" }));
    await expect(world.until(world.store.completeUpload(world.upload, chosen))).rejects.toMatchObject({ reason });
    await expect(world.text("a")).rejects.toMatchObject({ reason: "no-such-object" });
  });

  test("multipart/atomic-completion: a second completion succeeds only with the same parts", async () => {
    const world = new Upload();
    await world.begin();
    const chosen = ["first", "second"].map((etag, i) => ({ partNumber: i + 1, etag }));
    for (const { partNumber, etag } of chosen) await world.until(world.part(partNumber, etag));
    const complete = (count: number) => world.until(world.store.completeUpload(world.upload, chosen.slice(0, count)));
    const result = await complete(1);
    await expect(complete(2)).rejects.toMatchObject({ reason: "no-such-upload" });
    expect([await complete(1), await world.text("a")]).toEqual([result, "first"]);
  });

  test("multipart/late-part: has a part that came while it ended, or rejects it", async () => {
    for (let delayMs = 0; delayMs < 8; delayMs++) {
      const world = new Upload();
      await world.begin();
      await world.until(world.part(1, "old text"));
      const other = world.open();
      const completion = world.store.completeUpload(world.upload, [{ partNumber: 1, etag: "old text" }]);
      const content = world.contents.store(utf8("new text"), false);
      if (delayMs > 0) await world.cluster.pass(delayMs);
      const ends = await world.until(
        Promise.allSettled([other.putPart(world.upload, { partNumber: 1, content, etag: "new text" }), completion]),
      );
      const [put, completed] = ends.map(({ status }) => status === "fulfilled");
      expect(put).toBe(completed !== true);
      await world.cluster.pass(100);
      if (completed === true) expect(await world.text("a")).toBe("old text");
      expect(world.contents.blobs.size).toBe(2); // those of the text that lost are gone
    }
  });

  test("can have parts of other objects, which may be deleted then", async () => {
    const world = new Upload();
    await world.begin({ algorithm: "crc32c", type: "full-object" });
    await world.until(world.put("long", "0123456789abcdef"));
    await world.until(world.put("tiny", "xyz"));
    const copy = (partNumber: number, key: string, from: number, to: number) =>
      world.until(world.store.copyPart({ ...world.nameOf(key), range: { from, to } }, { ...world.upload, partNumber }));
    const parts = [await copy(1, "long", 3, 13), await copy(2, "long", 0, 5), await copy(3, "tiny", 1, 3)];
    const chosen = parts.map(({ partNumber, etag }) => ({ partNumber, etag }));
    await expect(copy(4, "tiny", 1, 4)).rejects.toMatchObject({ reason: "invalid-part" });
    await world.until(world.store.delete(world.nameOf("long")));
    const { checksum } = await world.until(world.store.completeUpload(world.upload, chosen));
    expect(await world.text("a")).toBe("3456789abc01234yz");
    expect(checksum?.value).toBe(sumOf("crc32c", utf8("3456789abc01234yz")));
  });

  test("has the same copied part after a retry, and may end with a copy of an empty object", async () => {
    const world = new Upload();
    await world.begin();
    await world.until(world.put("long", "0123456789abcdef"));
    await world.until(world.put("empty", ""));
    const copy = async (partNumber: number, key: string) => {
      const { etag } = await world.until(world.store.copyPart(world.nameOf(key), { ...world.upload, partNumber }));
      return { partNumber, etag };
    };
    const replaced = await copy(1, "long");
    await world.until(world.put("long", "fedcba9876543210"));
    const chosen = [await copy(1, "long"), await copy(2, "empty")];
    expect(chosen[0]).not.toEqual(replaced);
    await copy(1, "long"); // an earlier attempt that ends late
    await world.until(world.store.completeUpload(world.upload, chosen));
    expect(await world.text("a")).toBe("fedcba9876543210");
  });

  test("of 5 TiB fits into the limits of the database, and a copy of it is small", async () => {
    const world = new ObjectWorld({ tuning: {} });
    await world.bucket();
    const GIB = 1024 ** 3;
    // 10,000 parts, each in nine pieces, because other writers wrote at the same time
    const extents = Array.from({ length: 90_000 }, (_, i) => ({
      session: 9_000_000_000,
      first: 2 ** 41 + 8 * i,
      byteCount: GIB / 16,
    }));
    const content: Content = { type: "blobs", byteCount: (GIB / 16) * extents.length, extents };
    const found = await world.until(
      world.store.put({ ...world.objectOf("huge", ""), content }).then(() => world.store.get(world.nameOf("huge"))),
    );
    expect(JSON.stringify(found.content) === JSON.stringify(content)).toBe(true);
    const scan = () => world.cluster.collect(world.cluster.db.withValues(storedRows).scan());
    const before = (await scan()).length;
    await world.until(world.store.copy(world.nameOf("huge"), world.nameOf("copy"), {}));
    const rows = await scan();
    expect(rows.length).toBe(before + 1);
    expect(Math.max(...rows.map(([, value]) => value.length))).toBeLessThan(128 * 1024);
  });
});

describe("append()", () => {
  test("append/offset-at-commit, append/idempotent: adds each piece once and whole, whichever client writes, and however often it is repeated", async () => {
    const world = new ObjectWorld();
    await world.bucket();
    const stores = [world.store, world.open(), world.open()];
    const name = world.nameOf("log");
    const written = stores.map(async (store, writer) => {
      for (let i = 0; i < 12; i++) {
        const text = `<${writer}:${i}${"·".repeat(i % 3)}>`;
        const add = () => store.append(name, world.contents.store(utf8(text)), { token: text });
        const [first, again] = await Promise.all([add(), add()]);
        expect(again).toEqual(first);
      }
    });
    await world.until(Promise.all(written));
    const pieces = (await world.text("log")).match(/<\d+:\d+·*>/g) ?? [];
    expect(pieces.join("")).toBe(await world.text("log"));
    expect(new Set(pieces).size).toBe(36);
    for (const writer of [0, 1, 2]) {
      const own = pieces
        .filter((piece) => piece.startsWith(`<${writer}:`))
        .map((piece) => Number.parseInt(piece.slice(3), 10));
      expect(own).toEqual(Array.from({ length: 12 }, (_, i) => i)); // in the order in which one writer waited for them
    }
  });

  test("tail-join/same-content: leaves few blobs, however many pieces there are", async () => {
    const world = new ObjectWorld({ tuning: { blobBytes: 1_000 } });
    await world.bucket();
    const name = world.nameOf("log");
    const stores = [world.store, world.open({ tuning: { blobBytes: 1_000 } })];
    let expected = "";
    for (let i = 0; i < 150; i++) {
      const text = `line ${i}\n`;
      expected += text;
      await world.until((stores[i % 2] ?? world.store).append(name, world.contents.store(utf8(text), false)));
    }
    await world.cluster.pass(100);
    expect(await world.text("log")).toBe(expected);
    const { content } = await world.until(world.store.get(name));
    expect(content.type === "blobs" ? content.extents.length : 0).toBeLessThan(40);
    const named = content.type === "blobs" ? content.extents.flatMap((extent) => world.contents.namesOf(extent)) : [];
    expect([...world.contents.blobs.keys()].sort()).toEqual([...named].sort()); // the small ones are released
  });

  test("to an object of many parts: no part has the new bytes, so it has no parts any more", async () => {
    const world = new Upload();
    await world.begin();
    const numbers = Array.from({ length: 9 }, (_, i) => i + 1); // more than the object's row can hold
    for (const number of numbers) await world.until(world.part(number, `part ${number}`));
    const chosen = numbers.map((partNumber) => ({ partNumber, etag: `part ${partNumber}` }));
    await world.until(world.store.completeUpload(world.upload, chosen));
    const get = () => world.until(world.store.get(world.nameOf("a")));
    expect((await get()).info.partSizes).toHaveLength(9);
    await world.until(world.store.append(world.nameOf("a"), world.contents.store(utf8(" and more"), false)));
    expect((await get()).info.partSizes).toBeUndefined(); // clients that read part by part would miss the end
  });

  test("rejects a token that no key can hold", async () => {
    const world = new ObjectWorld();
    await world.bucket();
    const added = world.store.append(world.nameOf("log"), world.contents.store(utf8("x")), { token: "t".repeat(65) });
    await expect(world.until(added)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  });
});

test("of writers that each expect what they have read, one wins at a time", async () => {
  const world = new ObjectWorld();
  await world.bucket();
  await world.until(world.put("count", "0", { etag: "0" }));
  const stores = [world.store, world.open(), world.open()];
  const wins = stores.map(async (store) => {
    let won = 0;
    while (won < 8) {
      const { info } = await store.get(world.nameOf("count"));
      const next = String(Number(info.etag) + 1);
      const object = world.objectOf("count", next, { etag: next, conditions: { ifMatch: info.etag } });
      const isWon = await store.put(object).then(
        () => true,
        (error: unknown) => {
          if (error instanceof ObjectStoreError && error.reason === "precondition-failed") return false;
          throw error;
        },
      );
      if (isWon) won++;
    }
  });
  await world.until(Promise.all(wins));
  expect(await world.text("count")).toBe("24");
});
