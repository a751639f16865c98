/** Encryption in the object store and the file API, with blobs of four bytes. */
// @slow
import { describe, expect, test, vi } from "vitest";
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { collected } from "../../database/testing/memory-database.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { Content } from "../contents/content-store.ts";
import { StoredFiles } from "../files/stored-files.ts";
import { digestOf } from "../files/upload.ts";
import { extentOf, numbersOf } from "../objects/extent-numbers.ts";
import type { ObjectStore } from "../objects/object-store.ts";
import { cutExtents } from "../objects/stored-content.ts";
import { InodeWorld } from "../testing/inode-world.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { type EncryptionKey, MANAGED } from "./encrypted-contents.ts";
import { withKey } from "./encrypted-writes.ts";
import { isEncrypted } from "./extent-cipher.ts";
import { masterKeyId } from "./keyring.ts";

const [A, B, CUSTOMER] = [1, 2, 3].map((byte) => new Uint8Array(32).fill(byte)) as [Uint8Array, Uint8Array, Uint8Array];
const idOf = (key: Uint8Array): string => masterKeyId(nodeKernels, key);
const TEXT = "Übergrößen, and forty more bytes of text";

class World extends ObjectWorld {
  readonly files = new StoredFiles(this.store, nodeKernels);

  static async with(keys: readonly Uint8Array[]): Promise<World> {
    const world = new World({ masterKeys: () => Promise.resolve(keys) });
    await world.bucket();
    return world;
  }

  /** Another node, which has these master keys. */
  node(...keys: readonly Uint8Array[]): ObjectStore {
    return this.open({
      contents: this.contents,
      masterKeys: keys.length > 0 ? () => Promise.resolve(keys) : undefined,
    });
  }

  async content(
    bytes: Uint8Array,
    encryption: EncryptionKey,
    store: ObjectStore = this.store,
  ): Promise<Content & { readonly type: "blobs" }> {
    const writer = store.contents.write({ encryption });
    for (let at = 0; at < bytes.length; at += 7) await this.until(writer.write(bytes.subarray(at, at + 7)));
    const content = await this.until(writer.finish());
    return content.type === "blobs" ? content : expect.unreachable("encryption/never-inline");
  }

  async putEncrypted(key: string, encryption: EncryptionKey = MANAGED): Promise<void> {
    const content = await this.content(utf8(TEXT), encryption);
    const object = { ...this.nameOf(key), headers: {}, metadata: {}, tags: {}, content, etag: "digest" };
    await this.until(this.store.put({ ...object, ...withKey(this.store, encryption) }));
  }

  write(type: "file" | "append", key: string, text: string, store: ObjectStore = this.store): Promise<unknown> {
    const target = { type, path: `photos/${key}`, token: text };
    return this.until(new StoredFiles(store, nodeKernels).write(target, utf8(text), digestOf(nodeKernels, utf8(text))));
  }

  async read(key: string, store: ObjectStore = this.store): Promise<string> {
    const { bytes } = await this.until(new StoredFiles(store, nodeKernels).open({ path: `photos/${key}` }));
    return fromUtf8(concatBytes(await this.until(collected(bytes))));
  }

  /** Whether the object is marked, and whether each of its extents is encrypted. */
  async state(key: string): Promise<readonly [boolean, readonly boolean[]]> {
    const { info, content } = await this.until(this.store.get(this.nameOf(key)));
    return [info.encryption !== undefined, content.type === "inline" ? [] : content.extents.map(isEncrypted)];
  }
}

describe("EncryptedContents", () => {
  test("reads every range of spliced pieces of encrypted and plain contents", async () => {
    const world = await World.with([A]);
    const prng = new Prng(1);
    const random = (): Uint8Array => Uint8Array.from({ length: 70 }, () => prng.below(256));
    const [first, second, third, old] = [random(), random(), random(), random()];
    const masterKeys = () => Promise.resolve([A]);
    const before = world.open({ contents: world.contents, masterKeys, features: { isActive: () => false } });
    const sources = [
      [first, await world.content(first, MANAGED)],
      [second, await world.content(second, { type: "customer", key: CUSTOMER })],
      [third, world.contents.store(third)],
      [old, await world.content(old, MANAGED, before)],
    ] as const;
    expect(
      sources.map(([, content]) => content.type === "blobs" && content.extents[0]?.cipher?.endsWith(".g")),
    ).toEqual([true, true, undefined, false]);
    for (let round = 0; round < 50; round++) {
      const pieces = Array.from({ length: 5 }, () => {
        const [bytes, content] = sources[prng.below(4)] ?? expect.unreachable();
        const from = prng.below(69);
        const to = from + 1 + prng.below(70 - from);
        const extents = content.type === "blobs" ? cutExtents(content.extents, { from, to }, 4) : [];
        return { bytes: bytes.subarray(from, to), extents: extents.map(numbersOf).map(extentOf) };
      });
      const all = concatBytes(pieces.map(({ bytes }) => bytes));
      const content = { type: "blobs", byteCount: all.length, extents: pieces.flatMap((it) => it.extents) } as const;
      const from = prng.below(all.length);
      const to = from + prng.below(all.length - from + 1);
      const parts = await world.until(collected(world.store.contents.read(content, from, to, CUSTOMER)));
      expect(concatBytes(parts).toHex()).toBe(all.subarray(from, to).toHex());
    }
  });

  test("encryption/fresh-keystream: no block of the ciphertexts of zeros occurs twice", async () => {
    const world = await World.with([A]);
    const blocks: string[] = [];
    for (const key of [MANAGED, MANAGED, ...Array(2).fill({ type: "customer", key: CUSTOMER })] as EncryptionKey[]) {
      for (const name of (await world.content(new Uint8Array(20), key)).extents.flatMap((it) =>
        world.contents.namesOf(it),
      ))
        blocks.push(...((world.contents.blobs.get(name) ?? new Uint8Array()).toHex().match(/.{36}/g) ?? []));
    }
    expect(new Set(blocks).size).toBe(40); // each has two bytes and a tag
  });

  test("encryption/authenticated: a changed, moved, foreign or missing block fails the read", async () => {
    const world = await World.with([A]);
    for (const key of ["a", "b"]) await world.putEncrypted(key);
    const { blobs } = world.contents;
    const all = [...blobs];
    const [name, own] = all[0] ?? expect.unreachable();
    const forged = [
      ...Array.from(own, (_, at) => own.map((byte, i) => (i === at ? byte ^ 1 : byte))),
      ...Array.from(own, (_, length) => own.subarray(0, length)),
      concatBytes([own.subarray(own.length / 2), own.subarray(0, own.length / 2)]),
      ...all.slice(1).map(([, other]) => other),
    ];
    for (const bytes of forged) {
      blobs.set(name, bytes);
      await expect(world.read("a")).rejects.toMatchObject({ code: "DATA_CORRUPT" });
    }
    blobs.set(name, own);
    expect(await world.read("a")).toBe(TEXT);
  });

  test("encryption/no-ciphertext-out: without the customer's key the file API fails, and changes nothing", async () => {
    const world = await World.with([A]);
    await world.putEncrypted("c", { type: "customer", key: CUSTOMER });
    const { content } = await world.until(world.store.get(world.nameOf("c")));
    await expect(world.until(collected(world.store.contents.read(content, 0, 5)))).rejects.toThrow("SSE-C");
    await expect(world.read("c")).rejects.toThrow("SSE-C");
    for (const node of [world.store, world.node()])
      await expect(world.write("append", "c", "more text", node)).rejects.toThrow("SSE-C");
    expect(await world.state("c")).toEqual([true, [true]]);
  });
});

describe("the file API", () => {
  test("encrypts what it writes into an encrypted file, also when the tail is merged", async () => {
    const world = await World.with([A]);
    await world.putEncrypted("log");
    const lines = Array.from({ length: 12 }, (_, i) => `${i}ä`);
    for (const line of lines) await world.write("append", "log", line);
    await world.cluster.link.clock.advance(1_000);
    expect(await world.read("log")).toBe(TEXT + lines.join(""));
    const [isMarked, extents] = await world.state("log");
    expect([isMarked, extents.includes(false), extents.length < 12]).toEqual([true, false, true]);
    await world.write("file", "log", "ab");
    expect([await world.read("log"), await world.state("log")]).toEqual(["ab", [true, [true]]]);
  });

  test("does not offer to resume an upload with another owner, an ACL, or without the bucket's encryption", async () => {
    const world = await World.with([A]);
    const path = "photos/parts";
    const start = async () => (await world.until(world.files.call("start-upload", { path }))).upload;
    const isResumable = async (upload: string) =>
      (await world.until(world.files.call("parts", { path, upload }))).isResumable;
    for (const options of [{ owner: "ann" }, { owner: "", acl: "public" }, { owner: "", tags: { a: "b" } }]) {
      const started = world.store.startUpload(world.nameOf("parts"), {
        headers: {},
        metadata: {},
        tags: {},
        ...options,
      });
      expect(await isResumable(await world.until(started))).toBe(false);
    }
    const plain = await start();
    expect(await isResumable(plain)).toBe(true);
    await world.until(world.store.changeBucket("photos", (settings) => ({ ...settings, isEncrypted: true })));
    expect([await isResumable(plain), await isResumable(await start())]).toEqual([false, true]);
  });

  test("encrypts writes, appends, copies and uploads in a bucket with default encryption", async () => {
    const world = await World.with([A]);
    await world.write("file", "old", "ab");
    await world.until(world.store.changeBucket("photos", (settings) => ({ ...settings, isEncrypted: true })));
    await world.write("file", "new", "ab");
    await world.write("append", "appended", "ab");
    await world.until(world.files.call("copy", { from: "photos/old", to: "photos/copy" }));
    const path = "photos/parts";
    const { upload } = await world.until(world.files.call("start-upload", { path }));
    const md5 = digestOf(nodeKernels, utf8("ab"));
    const { etag } = await world.until(world.files.write({ type: "part", path, upload, part: 1 }, utf8("ab"), md5));
    await world.until(world.files.call("complete-upload", { path, upload, parts: [{ part: 1, etag }] }));
    for (const key of ["new", "appended", "copy", "parts"])
      expect([key, await world.read(key), await world.state(key)]).toEqual([key, "ab", [true, [true]]]);
    await world.write("append", "old", "cd");
    expect([await world.read("old"), await world.state("old")]).toEqual(["abcd", [false, [true, true]]]);
  });

  describe("a copy during other changes", () => {
    /** Runs `change` after each of the first `count` reads of the store. */
    async function copyDuring(world: World, to: string, change: (i: number) => Promise<unknown>, count = 1, more = {}) {
      const store = world.node(A);
      const get = store.get.bind(store);
      let reads = 0;
      store.get = async (...request) => {
        const found = await get(...request);
        if (reads++ < count) await change(reads);
        return found;
      };
      const request = { from: "photos/log", to: `photos/${to}`, ...more };
      return await world.until(new StoredFiles(store, nodeKernels).call("copy", request));
    }
    const write = ({ files }: World, type: "file" | "append", text: string): Promise<unknown> =>
      files.write({ type, path: "photos/log", token: text }, utf8(text), digestOf(nodeKernels, utf8(text)));
    async function withLog(isLogEncrypted: boolean): Promise<World> {
      const world = await World.with([A]);
      world.contents.held = []; // like a real node, which keeps replaced blobs for their readers
      await (isLogEncrypted ? world.putEncrypted("log") : world.write("file", "log", TEXT));
      await world.until(world.store.changeBucket("photos", (settings) => ({ ...settings, isEncrypted: true })));
      return world;
    }

    test("succeeds however often its encrypted source grows", async () => {
      const world = await withLog(true);
      await copyDuring(world, "copy", (i) => write(world, "append", `${i}`), Infinity);
      expect(await world.read("copy")).toBe(await world.read("log"));
    });

    test("encrypts a source that was replaced with plaintext", async () => {
      const world = await withLog(true);
      const plain = { headers: {}, metadata: {}, tags: {}, content: world.contents.store(utf8("ab")), etag: "plain" };
      await copyDuring(world, "copy", () => world.store.put({ ...world.nameOf("log"), ...plain }));
      expect([await world.read("copy"), await world.state("copy")]).toEqual(["ab", [true, [true]]]);
    });

    test("gives up on a file that changes during every attempt to encrypt it in place", async () => {
      const world = await withLog(false);
      const copy = copyDuring(world, "log", (i) => write(world, "append", String(i)), 9);
      await expect(copy).rejects.toMatchObject({ code: "CHECK_FAILED" });
      expect(await world.read("log")).toBe(`${TEXT}12345`);
    });

    test("that encrypts a file in place undoes no append or deletion, and keeps its caller's condition", async () => {
      const world = await withLog(false);
      const ifMatch = (await world.until(world.files.call("stat", { path: "photos/log" }))).etag;
      const conditional = copyDuring(world, "log", () => write(world, "append", "1"), 1, { ifMatch });
      await expect(conditional).rejects.toMatchObject({ code: "CHECK_FAILED" });
      await copyDuring(world, "log", () => write(world, "append", "2"));
      expect([await world.read("log"), (await world.state("log"))[0]]).toEqual([`${TEXT}12`, true]);
      const other = await withLog(false);
      const deleted = copyDuring(other, "log", () => other.store.delete(other.nameOf("log")));
      await expect(deleted).rejects.toMatchObject({ code: "NOT_FOUND" });
    });
  });

  test("encryption/marked-means-encrypted: a node without a key file cannot append plaintext", async () => {
    const world = await World.with([A]);
    const node = world.node();
    await world.write("file", "plain", "ab", node); // it has just seen a cluster without data keys
    await world.putEncrypted("log");
    await expect(world.write("append", "log", "plain text", node)).rejects.toThrow("it is encrypted");
    expect(await world.read("log")).toBe(TEXT);
  });

  test("encryption/key-before-bytes: a node without a key file stores nothing for an encrypted file", async () => {
    const world = await World.with([A]);
    const node = world.node();
    await world.write("file", "plain", "plain text", node);
    await world.putEncrypted("a");
    await world.cluster.pass(1_000);
    using stored = vi.spyOn(world.contents, "store");
    for (const type of ["file", "append"] as const)
      await expect(world.write(type, "a", "secret text", node)).rejects.toThrow("has no master key file");
    expect(stored).not.toHaveBeenCalled();
    await world.write("append", "plain", "more", node);
  });

  test("encryption/stays-encrypted: a node without a key file cannot replace a file with plaintext", async () => {
    const world = await World.with([A]);
    const store = world.open({ contents: world.contents, masterKeys: undefined });
    vi.spyOn(store.encryption.keyring, "mayBeInUse").mockResolvedValue(false); // as just after the first data key
    await world.putEncrypted("a");
    await world.write("file", "plain", "ab");
    const files = new StoredFiles(store, nodeKernels);
    const [path, bytes] = ["photos/a", utf8("ab")];
    const md5 = digestOf(nodeKernels, bytes);
    const writes = {
      write: () => files.write({ type: "file", path }, bytes, md5),
      copy: () => files.call("copy", { from: "photos/plain", to: path }),
      upload: async () => {
        const { upload } = await files.call("start-upload", { path });
        const { etag } = await files.write({ type: "part", path, upload, part: 1 }, bytes, md5);
        await files.call("complete-upload", { path, upload, parts: [{ part: 1, etag }] });
      },
    };
    for (const [name, write] of Object.entries(writes))
      await expect(world.until<unknown>(write()), name).rejects.toThrow("it is encrypted, and the new bytes are not");
    await expect(world.until(writes.write())).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    expect(await world.read("a")).toBe(TEXT);
    await world.putEncrypted("c", { type: "customer", key: CUSTOMER });
    await world.write("file", "c", "ab", store);
    await world.until(store.delete(world.nameOf("a")));
    await world.until(writes.write());
    expect([await world.read("a"), await world.read("c")]).toEqual(["ab", "ab"]);
  });
});

describe("inodes", () => {
  /** Records every blob that is written, also those that are discarded. */
  async function inEncryptedWorld(
    test: (world: InodeWorld, written: readonly string[]) => Promise<void>,
  ): Promise<void> {
    const world = new InodeWorld({ blobBytes: 64, extentsMax: 3, joinMin: 3 }, () => Promise.resolve([A]));
    const written: string[] = [];
    const store = world.contents.store.bind(world.contents);
    world.contents.store = (bytes, inline) => {
      written.push(fromUtf8(bytes));
      return store(bytes, inline);
    };
    const writeBlob = world.contents.writeBlob.bind(world.contents);
    world.contents.writeBlob = (bytes) => {
      written.push(fromUtf8(bytes));
      return writeBlob(bytes);
    };
    await world.bucket();
    await world.until(test(world, written), 3_600_000);
  }
  const setDefault = ({ store }: InodeWorld, isEncrypted: boolean): Promise<void> =>
    store.changeBucket("photos", (settings) => ({ ...settings, isEncrypted }));

  test("writes to an unlinked file follow the default encryption", () =>
    inEncryptedWorld(async (world, written) => {
      const file = await world.paths.create("f");
      await setDefault(world, true);
      await world.paths.unlink("f", [file.inode]);
      await world.paths.write(file, [0, "secret"], [6, "secret".repeat(20)]);
      expect(await world.paths.read(file)).toBe("secret".repeat(21));
      expect(written.filter((bytes) => bytes.includes("secret"))).toEqual([]);
    }));

  test("encryption/sealed-digests: every response has the ETag that conditions compare with", () =>
    inEncryptedWorld(async (world) => {
      const { paths, store } = world;
      const files = new StoredFiles(store, nodeKernels);
      await setDefault(world, true);
      const md5 = digestOf(nodeKernels, utf8(TEXT));
      const { etag } = await files.write({ type: "file", path: "photos/f" }, utf8(TEXT), md5);
      const file = await paths.ref("f");
      const found = [
        await paths.call("resolve", { path: "f" }),
        await paths.call("lookup", await paths.entry("f")),
        await paths.call("getattr", { file }),
        await paths.call("setattr", { file, mode: 0o600 }),
        await world.inodes.read({ bucket: "photos", file, from: 0, to: 0 }),
        ...(await paths.call("readdir", { directory: await paths.ref(""), limit: 9 })).entries,
        await paths.link("f", "g"),
      ];
      expect(found.map(({ attributes }) => attributes.etag)).toEqual(Array(7).fill(etag));
      expect(await paths.write(file, [0, ""])).toMatchObject({ previousEtag: etag, attributes: { etag } });
      expect(await paths.write(file, [0, "x"])).toMatchObject({ previousEtag: etag });
    }));

  test("extent-steps/bounded-step: a file with many extents is loaded and decrypted in steps", async () => {
    const world = new InodeWorld({ blobBytes: 4_096 }, () => Promise.resolve([A]));
    const { paths, store } = world;
    const read = async (): Promise<void> => {
      await setDefault(world, true);
      const file = await paths.create("f");
      for (let at = 0; at < 3_000; at += 1_000)
        await paths.write(file, ...Array.from({ length: 1_000 }, (_, i) => [2 * (at + i) + 1, `${i % 10}`] as const));
      using pauses = vi.spyOn(store.parts.clock, "laterIteration");
      const { content } = await store.get(world.nameOf("f"));
      const afterLoad = pauses.mock.calls.length;
      await store.contents.checkKeys(content);
      expect([afterLoad, pauses.mock.calls.length]).toEqual([1, 2]);
      const parts: string[] = [];
      for await (const part of store.contents.read(content, 5_995, 5_999)) parts.push(fromUtf8(part));
      expect(parts.join("")).toBe("7\x008\x00");
      expect(await paths.read(file)).toBe("0123456789".replace(/./g, "\x00$&").repeat(300));
    };
    await world.bucket();
    await world.until(read(), 3_600_000);
  });

  test.each([true, false])("random writes, truncations and compaction store no plaintext (default: %s)", (byDefault) =>
    inEncryptedWorld(async (world, written) => {
      const { paths, store } = world;
      await setDefault(world, true);
      await paths.create("f");
      await paths.link("f", "g");
      await setDefault(world, byDefault);
      const prng = new Prng(7);
      let expected = "";
      for (let step = 0; step < 60; step++) {
        const offset = step % 20 === 0 ? 0 : prng.below(step < 5 ? 30 : 400);
        if (step % 10 === 0) {
          await paths.truncate("f", offset);
          expected = expected.slice(0, offset).padEnd(offset, "\0");
        }
        const text = `SECRET${step}`.repeat(1 + prng.below(step % 3 === 0 ? 12 : 1));
        await paths.write(step % 2 === 0 ? "f" : "g", [offset, text]);
        expected = expected.slice(0, offset).padEnd(offset, "\0") + text + expected.slice(offset + text.length);
        expect(await paths.read("f", 3, 300)).toBe(expected.slice(3, 300));
      }
      const before = written.length;
      await world.quiet();
      expect(written.length, "the compaction has copied").toBeGreaterThan(before);
      expect([await paths.read("f"), await paths.read("g")]).toEqual([expected, expected]);
      expect(written.filter((blob) => blob.includes("SECRET"))).toEqual([]);
      expect((await store.get(world.nameOf("g"))).info.encryption).toBe("managed");
    }),
  );

  test("a plain file that is saved again in a bucket with default encryption becomes encrypted", () =>
    inEncryptedWorld(async (world, written) => {
      await world.put("f", "old");
      await world.paths.link("f", "g");
      await setDefault(world, true);
      await world.paths.truncate("f", 0);
      await world.paths.write("f", [0, "SECRET"]);
      for (const key of ["f", "g"]) expect((await world.store.get(world.nameOf(key))).info.encryption).toBe("managed");
      expect([await world.paths.read("g"), written.includes("SECRET")]).toEqual(["SECRET", false]);
    }));

  test("a copy that is encrypted on the way keeps the type, mode and owner, as a new inode", () =>
    inEncryptedWorld(async (world) => {
      const { paths } = world;
      const files = new StoredFiles(world.store, nodeKernels);
      await paths.create("f", { mode: 0o600, uid: 7 });
      await paths.write("f", [0, TEXT]);
      await paths.link("f", "g");
      await setDefault(world, true);
      await paths.create("l", { type: "symlink", target: "Zg==" });
      await paths.create("d", { type: "directory", mode: 0o700 });
      for (const key of ["f", "l", "d/"]) await files.call("copy", { from: `photos/${key}`, to: `photos/copy-${key}` });
      expect(await paths.stat("copy-l")).toMatchObject({ type: "symlink", target: "Zg==" });
      expect(await paths.stat("copy-d")).toMatchObject({ type: "directory", mode: 0o700 });
      expect(await paths.stat("copy-f")).toMatchObject({ mode: 0o600, uid: 7, links: 1 });
      expect([await paths.read("copy-f"), (await paths.stat("f")).links]).toEqual([TEXT, 2]);
    }));

  test("a file with a customer's key can be neither read nor changed, and fails no other request of its batch", () =>
    inEncryptedWorld(async (world) => {
      const key = { type: "customer", key: CUSTOMER } as const;
      const writer = world.store.contents.write({ encryption: key });
      await writer.write(utf8(TEXT));
      await world.put("c", "", { content: await writer.finish(), ...withKey(world.store, key) });
      await expect(world.paths.read("c")).rejects.toThrow("SSE-C");
      await expect(world.paths.write("c", [0, "x"])).rejects.toThrow("SSE-C");
      await expect(world.paths.truncate("c", 1)).rejects.toThrow("SSE-C");
      const append = world.store.append(world.nameOf("c"), world.contents.store(utf8("plain"), false));
      const outcomes = await Promise.allSettled([world.put("a", "1"), append, world.put("b", "2")]);
      expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
    }));
});

describe("Keyring", () => {
  test("keyring/keys-stay: a rotation rewrites no blob, and then only the new master key is needed", async () => {
    const keys = [A];
    const world = await World.with(keys);
    await world.putEncrypted("before");
    const blobs = new Map(world.contents.blobs);
    keys.push(B);
    const { keyring } = world.store.encryption;
    expect(await world.until(keyring.rotate(idOf(B)))).toMatchObject({ masterKey: idOf(B), dataKeys: 2 });
    expect(await world.until(keyring.rotate(idOf(B)))).toMatchObject({ dataKeys: 2 });
    expect(world.contents.blobs).toEqual(blobs);
    await world.putEncrypted("after");
    const restarted = world.node(B);
    expect([await world.read("before", restarted), await world.read("after", restarted)]).toEqual([TEXT, TEXT]);
    await expect(world.read("before", world.node(A))).rejects.toThrow(`needs the master key ${idOf(B)}`);
  });

  test.each([1, 2])("nodes with cached keys read and write across rotations and restarts, seed %i", async (seed) => {
    const random = new Prng(seed);
    const keys = [A];
    const world = await World.with(keys);
    await world.until(world.store.changeBucket("photos", (settings) => ({ ...settings, isEncrypted: true })));
    const start = (): ObjectStore => world.open({ contents: world.contents, masterKeys: () => Promise.resolve(keys) });
    const nodes = [start(), start()];
    const expected = new Map<string, string>();
    for (let step = 0; step < 80; step++) {
      const [at, key, kind] = [random.below(2), `f${random.below(3)}`, random.below(12)];
      const node = nodes[at] ?? expect.unreachable();
      if (kind < 2) {
        keys.push(new Uint8Array(32).fill(100 + step));
        await world.until(node.encryption.keyring.rotate(idOf(keys.at(-1) ?? A)));
        keys.splice(0, keys.length - 1);
      } else if (kind === 2) nodes[at] = start();
      else if (kind < 7 || !expected.has(key)) {
        await world.write(kind === 3 ? "file" : "append", key, `<${step}>`, node);
        expected.set(key, `${kind === 3 ? "" : (expected.get(key) ?? "")}<${step}>`);
      } else expect(await world.read(key, node), `step ${step}`).toBe(expected.get(key));
    }
  });

  test("keyring/no-return: a rotation to an earlier master key is rejected", async () => {
    const world = await World.with([B, A]);
    await world.putEncrypted("a");
    const { keyring } = world.store.encryption;
    await world.until(keyring.rotate(idOf(B)));
    await expect(world.until(keyring.rotate(idOf(A)))).rejects.toThrow("was the master key before");
    expect(await world.until(keyring.status())).toMatchObject({ masterKey: idOf(B), dataKeys: 2 });
  });

  test("a node with another key or none names the key, and can still list and delete", async () => {
    const world = await World.with([A]);
    await world.putEncrypted("a");
    const [other, none] = [world.node(B), world.node()];
    await expect(world.read("a", other)).rejects.toThrow(new RegExp(`key ${idOf(A)}, and .* has only ${idOf(B)}`));
    await expect(world.read("a", none)).rejects.toThrow("has no master key file");
    await expect(world.write("append", "a", "more", other)).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    expect(other.encryption.keyring.failures).toBeGreaterThan(0);
    const etagAt = async (store: ObjectStore): Promise<unknown> =>
      (await world.until(store.list({ bucket: "photos", limit: 9 }))).objects[0]?.etag;
    expect(await etagAt(world.node(A))).toBe("digest");
    expect(await etagAt(none)).toMatch(/^~/); // encryption/sealed-digests
    const conditional = none.delete(world.nameOf("a"), { conditions: { ifMatch: "digest" } });
    await expect(world.until(conditional)).rejects.toThrow("lacks the master key");
    await world.until(none.delete(world.nameOf("a")));
    expect(world.contents.blobs.size).toBe(0);
  });
});
