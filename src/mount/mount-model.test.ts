/** Random requests of the kernel against a file in memory, while the cluster commits and responds after random delays. */
import { constants } from "node:fs";
import { setImmediate as turn } from "node:timers/promises";
import { expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { Prng } from "../base/prng.ts";
import type { Found, InodeService, InodeWrite } from "../fs/inodes/inode-service.ts";
import { Cluster } from "./cluster.ts";
import { FileSystem } from "./file-system.ts";
import { ENTRY_BYTES, type Operation, opcodes, ROOT_ID, readU64 } from "./fuse/protocol.ts";
import { Statistics } from "./statistics.ts";

const FILE = 2;
const READ_BYTES = 128 * 1024;
const FILE_BYTES = 12 * READ_BYTES;

class PlainFile {
  readonly bytes = Buffer.alloc(2 * FILE_BYTES);
  size = FILE_BYTES;

  write(offset: number | "end", bytes: Uint8Array): void {
    const from = offset === "end" ? this.size : offset;
    this.bytes.set(bytes, from);
    this.size = Math.max(this.size, from + bytes.length);
  }

  truncate(size: number): void {
    this.bytes.fill(0, size);
    this.size = size;
  }

  read(from: number, to: number): Buffer {
    return Buffer.from(this.bytes.subarray(from, Math.min(to, this.size)));
  }
}

/** A mount of a directory with the file `f`. */
class Rig {
  readonly stored = new PlainFile();
  /** What `readdir` lists, in order. */
  names: readonly string[] = [];
  failure: Error | undefined;
  readonly #random: Prng;
  readonly #fileSystem: FileSystem;
  #version = 0;

  constructor(random: Prng) {
    this.#random = random;
    const service = {
      call: (name: string, request: Parameters<Rig["call"]>[1]) => this.#delayed(() => this.call(name, request)),
      write: ({ ranges }: InodeWrite, bytes: Uint8Array) => this.#delayed(() => this.#write(ranges, bytes)),
      read: ({ from, to }: { from: number; to: number }) =>
        this.#delayed(() => ({ ...this.#found("f"), bytes: [new Uint8Array(this.stored.read(from, to))] })),
    } as unknown as InodeService;
    const statistics = new Statistics();
    const done = (): Promise<void> => Promise.resolve();
    this.#fileSystem = new FileSystem({
      ...{ cacheMs: 60_000, inodesMax: 10_000, isSnapshot: false, statistics, warn: () => undefined },
      cluster: new Cluster(service, { bucket: "b", client: "test" }, statistics),
      kernel: { invalidateAttributes: () => undefined, invalidateData: done, invalidateName: done },
      root: this.#found(""),
      defaults: { uid: 0, gid: 0, fileMode: 0o644, directoryMode: 0o755 },
    });
  }

  /** `words`: the 32-bit words of the request, by offset. `data` follows the first 40 bytes. */
  async send(
    operation: Operation,
    words: Readonly<Record<number, number>>,
    data: Uint8Array = Buffer.alloc(48),
  ): Promise<Buffer> {
    const body = Buffer.concat([Buffer.alloc(40), data]);
    for (const [at, word] of Object.entries(words)) body.writeUInt32LE(word, Number(at));
    const nodeId = /lookup|dir/.test(operation) ? ROOT_ID : FILE;
    const request = { opcode: opcodes[operation], nodeId, uid: 0, gid: 0, pid: 0, body };
    return Buffer.concat((await this.#fileSystem.handle(request)) ?? []);
  }

  async open(): Promise<number> {
    await this.send("lookup", { 0: "f".charCodeAt(0) });
    return readU64(await this.send("open", { 0: constants.O_RDWR }), 0);
  }

  call(name: string, { size, next = "" }: { readonly size?: number; readonly next?: string }): object {
    if (name === "open-session") return { session: "s", ttlMs: 600_000, heartbeatMs: 300_000 };
    if (name === "readdir") {
      const rest = this.names.filter((one) => one >= next);
      return { entries: rest.slice(0, 5).map((one) => ({ name: one, ...this.#found(one) })), next: rest[5] };
    }
    if (size !== undefined) {
      this.stored.truncate(size);
      this.#version++;
    }
    return this.#found("f");
  }

  #write(ranges: InodeWrite["ranges"], bytes: Uint8Array): object {
    if (this.failure !== undefined) throw this.failure;
    let at = 0;
    for (const { offset, byteCount } of ranges) this.stored.write(offset, bytes.subarray(at, (at += byteCount)));
    const previousEtag = String(this.#version++);
    return { ...this.#found("f"), previousEtag };
  }

  async #delayed<T>(commit: () => T): Promise<T> {
    for (let turns = this.#random.below(6); turns > 0; turns--) await turn();
    const response = commit();
    for (let turns = this.#random.below(6); turns > 0; turns--) await turn();
    return response;
  }

  #found(path: string): Found {
    const { size } = this.stored;
    const times = { accessed: [0, 0], modified: [0, 0], changed: [0, 0] } as const;
    const identity = {
      inode: /^\d+$/.test(path) ? `1${path}` : `${path.length + 1}`,
      type: path === "" ? "directory" : "file",
    } as const;
    return { path, attributes: { ...identity, ...times, size, storedBytes: size, links: 1, etag: `${this.#version}` } };
  }
}

test.each([1, 2, 3, 4])(
  "a read or stat sees every write before it, whether or not that is stored yet, seed %i",
  async (seed) => {
    const random = new Prng(seed);
    const [rig, expected] = [new Rig(random), new PlainFile()];
    const handles = [await rig.open(), await rig.open()].map((id) => ({ id, at: 0 }));
    const background: Promise<unknown>[] = [];
    let written = 0;
    for (let step = 0; step < 500; step++) {
      const handle = handles[random.below(2)] ?? expect.unreachable();
      const kind = random.below(20);
      if (kind < 12) {
        // Mostly sequential, so that read-ahead has the bytes of later writes.
        const from = kind < 3 ? written - (written % READ_BYTES) : handle.at;
        const bytes = await rig.send("read", { 0: handle.id, 8: from, 16: READ_BYTES });
        expect(bytes.equals(expected.read(from, from + READ_BYTES)), `step ${step}`).toBe(true);
        if (kind >= 3) handle.at = (from + READ_BYTES) % (FILE_BYTES + READ_BYTES);
      } else if (kind < 15) {
        for (let left = 1 + random.below(3); left > 0; left--) {
          const [bytes, appends] = [Buffer.alloc(1 + random.below(3_000), step), random.chance(0.1)];
          written = appends ? expected.size : random.below(FILE_BYTES + READ_BYTES);
          await rig.send(
            "write",
            { 0: handle.id, 8: written, 16: bytes.length, 32: appends ? constants.O_APPEND : 0 },
            bytes,
          );
          expected.write(written, bytes);
          if (random.chance(0.6)) background.push(rig.send("fsync", { 0: handle.id }));
        }
        for (let turns = random.below(2) * 12; turns > 0; turns--) await turn(); // responses arrive beside an open batch
      } else if (kind < 18) {
        expect(readU64(await rig.send("getattr", {}), 24), `step ${step}`).toBe(expected.size);
      } else if (kind === 18) {
        background.push(rig.send("release", { 0: handle.id }));
        Object.assign(handle, { id: await rig.open(), at: 0 });
      } else if (random.chance(0.3)) {
        expected.truncate(FILE_BYTES - random.below(3 * READ_BYTES));
        await rig.send("setattr", { 0: 8, 16: expected.size });
      } else {
        await rig.send("syncfs", {});
        expect(rig.stored.bytes.equals(expected.bytes), "mount/syncfs").toBe(true);
      }
    }
    await Promise.all([...background, ...handles.map(({ id }) => rig.send("release", { 0: id }))]);
    expect([rig.stored.size, rig.stored.bytes.equals(expected.bytes)]).toEqual([expected.size, true]);
  },
);

test("mount/syncfs: reports a lost write once, and leaves the error to the file's handle too", async () => {
  const rig = new Rig(new Prng(1));
  const handle = await rig.open();
  rig.failure = new AlthingError("QUOTA_EXCEEDED", "Cannot write: the quota is exhausted");
  await rig.send("write", { 0: handle, 16: 1 });
  const calls = await Promise.allSettled([rig.send("syncfs", {}), rig.send("syncfs", {})]);
  expect(calls).toMatchObject([{ reason: { errno: "EDQUOT" } }, { reason: { errno: "EDQUOT" } }]);
  await rig.send("syncfs", {});
  await expect(rig.send("fsync", { 0: handle })).rejects.toMatchObject({ errno: "EDQUOT" });
});

test.each([1, 2, 3])(
  "mount/stable-offsets: seekdir returns to the same entry while names change, seed %i",
  async (seed) => {
    const random = new Prng(seed);
    const rig = new Rig(random);
    const names = Array.from({ length: 80 }, (_, i) => `${100 + i}`);
    const handle = readU64(await rig.send("opendir", {}), 0);
    const seen: string[] = [];
    for (let step = 0; step < 100; step++) {
      rig.names = names.filter((name) => Number(name) % 2 === 0 || random.chance(0.5));
      const at = random.chance(0.3) ? random.below(seen.length + 1) : seen.length;
      const reply = await rig.send("readdirplus", { 0: handle, 8: at + 2, 16: ENTRY_BYTES + 32 });
      const name = reply.toString("utf8", ENTRY_BYTES + 24, ENTRY_BYTES + 27);
      if (at < seen.length) expect(name, `step ${step}`).toBe(seen[at]);
      else if (name !== "") seen.push(name);
    }
    const isStable = (name: string): boolean => Number(name) % 2 === 0;
    expect(seen.filter(isStable)).toEqual(names.filter(isStable));
  },
);
