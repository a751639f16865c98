/** Requests of the kernel against a cluster whose responses the test holds back: races that a real mount rarely shows. */
import { constants } from "node:fs";
import { setImmediate as turn } from "node:timers/promises";
import { describe, expect, it, vi } from "vitest";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import {
  errnoError,
  type Found,
  type InodeRef,
  type InodeService,
  TIME_SECONDS_MAX,
} from "../fs/inodes/inode-service.ts";
import { Cluster } from "./cluster.ts";
import { FileSystem } from "./file-system.ts";
import type { Reply, Request } from "./fuse/channel.ts";
import { type Operation, opcodes, ROOT_ID, readU64, TRANSFER_BYTES_MAX } from "./fuse/protocol.ts";
import { CLOSED_ERRORS_MAX } from "./open-files.ts";
import { Statistics } from "./statistics.ts";

/** The kernel's id of the first name that is looked up, and its first handle. */
const [FILE, HANDLE] = [2, 1];
const RENAME_EXCHANGE = 2;
const WRITE_LOCK = 1;
/** Bits of `fuse_setattr_in.valid`. */
const sets = { size: 8, modified: 32, handle: 64 };
const quotaExceeded = new AlthingError("QUOTA_EXCEEDED", "Cannot write: the quota is exhausted");

/** A message with 32-bit words at these offsets. */
function message(length: number, words: Readonly<Record<number, number>>): Buffer {
  const body = Buffer.alloc(length);
  for (const [at, word] of Object.entries(words)) body.writeUInt32LE(word, Number(at));
  return body;
}

class Rig {
  /** The calls that the cluster has completed. */
  readonly completed: string[] = [];
  readonly stored = { size: 10, version: 0 };
  invalidations = 0;
  isWatched = false;
  /** The name that another client has given to the file "a". */
  renamedTo: string | undefined;
  /** The inode numbers of names, where they differ from the default. Undefined: the name does not exist. */
  readonly numbers = new Map<string, string | undefined>();
  /** The `keep` of the last request that had one. */
  keep: readonly string[] | undefined;
  /** The file of each `release`. */
  readonly released: unknown[] = [];
  readonly invalidatedNames: string[] = [];
  readonly #held = new Map<string, Deferred<void>>();
  readonly cluster: Cluster;
  readonly fileSystem: FileSystem;

  constructor() {
    const service = {
      call: (
        name: string,
        request: {
          readonly name?: string;
          readonly to?: { readonly name: string };
          readonly file?: InodeRef;
          readonly forWriting?: boolean;
          readonly keep?: readonly string[];
        },
      ) => {
        this.keep = request.keep ?? this.keep;
        if (name === "release") this.released.push(request.file);
        return this.#respond(
          request.forWriting === true ? "getattr for writing" : name,
          request.name ?? request.to?.name ?? this.renamedTo ?? request.file?.path,
        );
      },
      write: () => this.#respond("write"),
    } as unknown as InodeService;
    const statistics = new Statistics();
    this.cluster = new Cluster(service, { bucket: "b", client: "test" }, statistics);
    this.fileSystem = new FileSystem({
      ...{ cacheMs: 60_000, inodesMax: 100, isSnapshot: false, statistics, warn: () => undefined },
      cluster: this.cluster,
      kernel: {
        invalidateAttributes: () => undefined,
        invalidateData: () => {
          this.invalidations++;
          return Promise.resolve();
        },
        invalidateName: (_, name) => Promise.resolve(void this.invalidatedNames.push(name)),
      },
      root: this.#found(""),
      defaults: { uid: 0, gid: 0, fileMode: 0o644, directoryMode: 0o755 },
    });
  }

  static async withOpenFile(): Promise<Rig> {
    const rig = new Rig();
    await rig.send("lookup", Buffer.from("a\0"), ROOT_ID);
    await rig.send("open", message(8, { 0: constants.O_RDWR }));
    return rig;
  }

  /** Calls of this name wait for the result. */
  hold(name: string): Deferred<void> {
    const held = new Deferred<void>();
    this.#held.set(name, held);
    return held;
  }

  send(operation: Operation, body: Buffer, nodeId: number = FILE): Promise<Reply | undefined> & { request: Request } {
    const request = { opcode: opcodes[operation], nodeId, uid: 0, gid: 0, pid: 1, body };
    return Object.assign(Promise.resolve(this.fileSystem.handle(request)), { request });
  }

  write(offset: number, length: number, flags = 0): Promise<unknown> {
    return this.send("write", message(40 + length, { 0: HANDLE, 8: offset, 16: length, 32: flags }));
  }

  /** As the kernel writes back a mapping. */
  writePage(handle: number = HANDLE): Promise<unknown> {
    return this.send("write", message(41, { 0: handle, 16: 1, 20: 1 }));
  }

  /** Writes a page whose write-back, which `drain` starts, fails with EDQUOT. */
  async losePage(drain: () => Promise<unknown>): Promise<void> {
    const write = this.hold("write");
    await this.writePage();
    const drained = drain();
    await turn();
    write.reject(quotaExceeded);
    await drained;
    this.#held.delete("write");
  }

  lock(operation: "setlk" | "setlkw" = "setlk"): ReturnType<Rig["send"]> {
    return this.send(operation, message(48, { 0: HANDLE, 32: WRITE_LOCK }));
  }

  withHandle(operation: "fsync" | "flush" | "release", handle: number = HANDLE): Promise<unknown> {
    return this.send(operation, message(24, { 0: handle }));
  }

  async #respond(call: string, name = "a"): Promise<object> {
    await this.#held.get(call)?.promise;
    this.completed.push(call);
    if (call === "open-session") return { session: "s", ttlMs: 600_000, heartbeatMs: 300_000 };
    if (call === "unlink" || call === "rename") {
      const { inode } = this.#found(name).attributes;
      await this.#held.get(`response to ${call}`)?.promise;
      return this.keep?.includes(inode) === true ? { kept: { path: "/kept", inode } } : {};
    }
    const previousEtag = String(this.stored.version);
    if (call === "write" || call === "setattr") this.stored.version++;
    const found = this.#found(name);
    const response = call === "readdir" ? { entries: [{ name, ...found }] } : { ...found, previousEtag };
    const isMissing = call === "lookup" && this.numbers.has(name) && this.numbers.get(name) === undefined;
    await this.#held.get(`response to ${call}`)?.promise;
    if (isMissing) throw errnoError("ENOENT", `Cannot find ${name}: it does not exist`);
    return response;
  }

  #found(path: string): Found {
    const { size, version } = this.stored;
    const times = { accessed: [0, 0], modified: [0, 0], changed: [0, 0] } as const;
    const identity = {
      inode: this.numbers.get(path) ?? String(path.codePointAt(0) ?? 1),
      type: path === "" ? "directory" : "file",
    } as const;
    return {
      path,
      attributes: {
        ...identity,
        ...times,
        size,
        storedBytes: size,
        links: 1,
        etag: String(version),
        isWatched: this.isWatched,
      },
    };
  }
}

describe("the mount's file system", () => {
  it.each([
    [true, true, 1],
    [true, false, 0],
    [false, true, 0],
  ])("reports the last close of a file: with subscribers %s, changed %s", async (isWatched, isChanged, reports) => {
    const rig = Object.assign(new Rig(), { isWatched });
    await rig.send("lookup", Buffer.from("a\0"), ROOT_ID);
    for (const _ of "12") await rig.send("open", message(8, { 0: constants.O_RDWR }));
    if (isChanged) await rig.write(0, 5);
    await rig.send("release", message(24, { 0: HANDLE }));
    expect(rig.completed).not.toContain("setattr");
    await rig.send("release", message(24, { 0: HANDLE + 1 }));
    expect(rig.completed.filter((call) => call === "setattr")).toHaveLength(reports);
  });

  it.for([false, true])(
    "reports a write during a slow open by another process (closed before it ends: %s)",
    async (isClosed) => {
      const rig = Object.assign(new Rig(), { isWatched: true });
      await rig.send("lookup", Buffer.from("a\0"), ROOT_ID);
      const response = rig.hold("response to getattr for writing");
      const opened = rig.send("open", message(8, { 0: constants.O_RDWR }));
      await turn();
      rig.hold("response to getattr for writing").resolve();
      await rig.send("open", message(8, { 0: constants.O_RDWR }));
      await rig.send("write", message(41, { 0: HANDLE + 1, 16: 1, 32: constants.O_DSYNC }));
      const release = (handle: number): Promise<unknown> => rig.send("release", message(24, { 0: handle }));
      if (isClosed) await release(HANDLE + 1);
      response.resolve();
      await opened;
      await release(HANDLE);
      if (!isClosed) await release(HANDLE + 1);
      expect(rig.completed).toContain("setattr");
    },
  );

  it("mount/lock-coherence: shows the last holder's writes while another process's write is in flight", async () => {
    const rig = await Rig.withOpenFile();
    const [validation, write] = [rig.hold("getattr"), rig.hold("write")];
    Object.assign(rig.stored, { size: 500, version: 7 });
    const locked = rig.lock();
    await turn();
    await rig.write(0, 1);
    const synced = rig.withHandle("fsync");
    validation.resolve();
    await locked;
    const [attributes = []] = (await rig.send("getattr", Buffer.alloc(16))) ?? [];
    expect([rig.invalidations, readU64(Buffer.from(attributes), 24)]).toEqual([1, 500]);
    write.resolve();
    await synced;
  });

  it("mount/foreign-change: a delayed response to a write does not hide what a lock has seen", async () => {
    const rig = await Rig.withOpenFile();
    const [validation, response] = [rig.hold("getattr"), rig.hold("response to write")];
    const locked = rig.lock();
    await turn();
    await rig.write(0, 1);
    const synced = rig.withHandle("fsync");
    await turn();
    Object.assign(rig.stored, { size: 500, version: 7 });
    validation.resolve();
    await locked;
    response.resolve();
    await synced;
    const [attributes = []] = (await rig.send("getattr", Buffer.alloc(16))) ?? [];
    expect(readU64(Buffer.from(attributes), 24)).toBe(500);
  });

  it("mount/foreign-change: a write that overtakes the response for a lock does not hide it", async () => {
    const rig = await Rig.withOpenFile();
    const validation = rig.hold("getattr");
    const locked = rig.lock();
    await turn();
    await rig.write(0, 1);
    await rig.withHandle("fsync");
    Object.assign(rig.stored, { size: 500, version: 7 });
    validation.resolve();
    await locked;
    const [attributes = []] = (await rig.send("getattr", Buffer.alloc(16))) ?? [];
    expect(readU64(Buffer.from(attributes), 24)).toBe(500);
  });

  it("mount/denied-at-open: a user who may only read cannot open a file for writing", async () => {
    const rig = await Rig.withOpenFile();
    const check = rig.hold("getattr for writing");
    const opened = rig.send("open", message(8, { 0: constants.O_WRONLY | constants.O_APPEND }));
    await turn();
    check.reject(new AlthingError("ACCESS_DENIED", "Cannot write: rita lacks the permission"));
    await expect(opened).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  });

  it("stores a write with O_DSYNC before it replies", async () => {
    const rig = await Rig.withOpenFile();
    await rig.write(0, 1, constants.O_DSYNC);
    expect(rig.completed.at(-1)).toBe("write");
  });

  it("mount/lock-coherence: unlocks for a killed process after its write that waits for memory", async () => {
    const rig = await Rig.withOpenFile();
    await rig.lock();
    await rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
    await rig.send("open", message(8, { 0: constants.O_RDWR }), FILE + 1);
    const write = rig.hold("write");
    const other = message(40 + TRANSFER_BYTES_MAX, { 0: HANDLE + 1, 16: TRANSFER_BYTES_MAX });
    for (let i = 0; i < 41; i++) await rig.send("write", other, FILE + 1);
    const requests = [rig.write(0, 1), rig.withHandle("flush")];
    await turn();
    expect(rig.completed).not.toContain("unlock");
    write.resolve();
    await Promise.all(requests);
    expect(rig.completed).toContain("unlock");
  });

  it("mount/lock-coherence: unlocks for a killed process after its truncation", async () => {
    const rig = await Rig.withOpenFile();
    await rig.lock();
    const truncation = rig.hold("setattr");
    const requests = [
      rig.send("setattr", message(88, { 0: sets.size | sets.handle, 8: HANDLE })),
      rig.withHandle("flush"),
    ];
    await turn();
    truncation.resolve();
    await Promise.all(requests);
    expect(rig.completed.slice(-2)).toEqual(["setattr", "unlock"]);
  });

  it("mount/lock-coherence: converts a lock after a truncation that is in flight", async () => {
    const rig = await Rig.withOpenFile();
    await rig.lock();
    const truncation = rig.hold("setattr");
    const requests = [
      rig.send("setattr", message(88, { 0: sets.size | sets.handle, 8: HANDLE })),
      rig.send("setlk", message(48, { 0: HANDLE })), // a read lock
    ];
    await turn();
    truncation.resolve();
    await Promise.all(requests);
    expect(rig.completed.lastIndexOf("lock")).toBeGreaterThan(rig.completed.indexOf("setattr"));
  });

  it("mount/errors-reach-writers: does not replace a file by one whose writes were lost unnoticed", async () => {
    const rig = await Rig.withOpenFile();
    await rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
    const body = Buffer.concat([message(8, { 0: ROOT_ID }), Buffer.from("a\0b\0")]);
    const write = rig.hold("write");
    await rig.write(0, 1);
    const renamed = rig.send("rename", body, ROOT_ID);
    await turn();
    write.reject(quotaExceeded);
    await expect(renamed).rejects.toThrow("EDQUOT");
    expect(rig.completed).not.toContain("rename");
    await expect(rig.withHandle("fsync")).rejects.toThrow("EDQUOT");
    await rig.send("rename", body, ROOT_ID);
    expect(rig.completed).toContain("rename");
  });

  it("mount/locks-end-with-owner: releases a lock whose interrupted request has an unknown outcome", async () => {
    const rig = await Rig.withOpenFile();
    const lock = rig.hold("lock");
    const locked = rig.lock("setlkw");
    await turn();
    locked.request.onInterrupt?.();
    lock.reject(new AlthingError("OUTCOME_UNKNOWN", "Cannot lock: no response"));
    await expect(locked).rejects.toThrow("EINTR");
    await turn();
    expect(rig.completed.at(-1)).toBe("unlock");
  });

  it("mount/open-by-current-name: has the kernel look up the name of a renamed file again, once", async () => {
    const rig = await Rig.withOpenFile();
    const open = (): Promise<unknown> => rig.send("open", message(8, { 0: constants.O_RDWR }));
    rig.renamedTo = "a.1";
    await expect(open()).rejects.toThrow("ESTALE");
    rig.renamedTo = "a.2";
    await open(); // the kernel would pass a second ESTALE to the application
  });

  it("mount/open-by-current-name: invalidates the old name of a file that is found under a new one", async () => {
    const rig = await Rig.withOpenFile();
    rig.renamedTo = "a.1";
    for (const _ of "12") await rig.send("lookup", Buffer.from("a.1\0"), ROOT_ID);
    expect(rig.invalidatedNames).toEqual(["a"]);
    await rig.send("open", message(8, { 0: constants.O_RDWR }));
  });

  it("mount/open-survives-unlink: shows no links while a write to the unlinked file is in flight", async () => {
    const rig = await Rig.withOpenFile();
    await rig.send("unlink", Buffer.from("a\0"), ROOT_ID);
    const write = rig.hold("write");
    await rig.write(0, 1);
    const synced = rig.withHandle("fsync");
    await turn();
    const [attributes = []] = (await rig.send("getattr", message(16, {}))) ?? [];
    expect(Buffer.from(attributes).readUInt32LE(80)).toBe(0); // nlink
    write.resolve();
    await synced;
  });

  it.each([
    ["the replaced file", "98"],
    ["ENOENT", undefined],
  ])("mount/no-stale-name: keeps an open file after its rename has overtaken a lookup of %s", async (_, number) => {
    const rig = await Rig.withOpenFile();
    rig.numbers.set("b", number);
    const response = rig.hold("response to lookup");
    const lookup = rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
    await turn();
    await rig.send("rename", Buffer.concat([message(8, { 0: ROOT_ID }), Buffer.from("a\0b\0")]), ROOT_ID);
    rig.numbers.set("b", "97");
    response.resolve();
    await Promise.allSettled([lookup]);
    await rig.send("unlink", Buffer.from("b\0"), ROOT_ID);
    expect(rig.keep).toEqual(["97"]);
  });

  it("mount/no-stale-name: keeps an open file that a lookup has found during a slow listing", async () => {
    const rig = new Rig();
    await rig.send("opendir", message(8, {}), ROOT_ID);
    const response = rig.hold("response to readdir");
    const listed = rig.send("readdirplus", message(40, { 0: HANDLE, 16: 4_096 }), ROOT_ID);
    await turn();
    rig.numbers.set("a", "5"); // another client replaces it
    await rig.send("lookup", Buffer.from("a\0"), ROOT_ID);
    await rig.send("open", message(8, { 0: constants.O_RDWR }));
    response.resolve();
    await listed;
    await rig.send("unlink", Buffer.from("a\0"), ROOT_ID);
    expect(rig.keep).toEqual(["5"]);
  });

  it.each([
    ["unlink", Buffer.from("b\0")],
    ["rename", Buffer.concat([message(8, { 0: ROOT_ID }), Buffer.from("c\0b\0")])],
  ] as const)("mount/open-survives-unlink: %s of a name that another client has given to it", async (call, body) => {
    const rig = await Rig.withOpenFile();
    await rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
    rig.numbers.set("b", "97"); // another client renames "a" over "b"
    await rig.send(call, body, ROOT_ID);
    expect([rig.keep, rig.released]).toEqual([["97"], []]);
    await rig.send("release", message(24, { 0: HANDLE }));
    expect(rig.released).toMatchObject([{ path: "/kept", inode: "97" }]);
  });

  it("mount/open-survives-unlink: repeats a write that the removal of such a name has overtaken", async () => {
    const rig = await Rig.withOpenFile();
    rig.numbers.set("b", "97");
    const [response, write] = [rig.hold("response to unlink"), rig.hold("write")];
    const requests = [rig.send("unlink", Buffer.from("b\0"), ROOT_ID), rig.write(0, 1, constants.O_DSYNC)];
    await turn();
    rig.hold("write").resolve();
    write.reject(errnoError("ESTALE", "Cannot find a: it does not exist"));
    await turn();
    response.resolve();
    await Promise.all(requests);
    expect(rig.completed.at(-1)).toBe("write");
  });

  it("does not open a file through two inodes after it has taken it for deleted", async () => {
    const rig = new Rig();
    await rig.send("lookup", Buffer.from("a\0"), ROOT_ID);
    rig.numbers.set("b", "97").set("a", "5"); // another client links it to "b", and replaces "a"
    await rig.send("unlink", Buffer.from("a\0"), ROOT_ID);
    rig.numbers.delete("a");
    await rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
    await rig.send("open", message(8, { 0: constants.O_RDWR }), FILE + 1);
    await expect(rig.send("open", message(8, { 0: constants.O_RDWR }))).rejects.toThrow("ESTALE");
  });

  it("unlinks the name of a file with buffered writes that another client has replaced", async () => {
    const rig = await Rig.withOpenFile();
    const write = rig.hold("write");
    await rig.write(0, 1);
    rig.numbers.set("a", "5");
    const unlinked = rig.send("unlink", Buffer.from("a\0"), ROOT_ID);
    await turn();
    write.reject(errnoError("ESTALE", "Cannot find a: it does not exist"));
    await unlinked;
    await expect(rig.withHandle("fsync")).rejects.toThrow("ESTALE");
  });

  it("mount/mappings-stored: syncs until no pages arrive, and counts a failure as lost writes", async () => {
    const rig = await Rig.withOpenFile();
    let syncs = 0;
    await rig.fileSystem.storeMappings(async () => {
      if (++syncs < 3) await rig.writePage();
      return true;
    });
    expect([syncs, rig.completed.at(-1), rig.fileSystem.unreportedFiles]).toEqual([3, "write", 0]);
    await rig.fileSystem.storeMappings(() => Promise.resolve(false));
    expect(rig.fileSystem.unreportedFiles).toBe(1);
  });

  it("mount/mappings-stored: waits for the pages of a file that are queued behind those of another", async () => {
    const rig = await Rig.withOpenFile();
    await rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
    await rig.send("open", message(8, { 0: constants.O_RDWR }), FILE + 1);
    const queued = [HANDLE, HANDLE + 1, HANDLE + 1];
    await rig.fileSystem.storeMappings(async () => {
      const handle = queued.shift();
      if (handle !== undefined) await rig.writePage(handle);
      return true;
    });
    expect([queued, rig.fileSystem.unreportedFiles]).toEqual([[], 0]);
  });

  it("mount/mappings-stored: the sync opens the root without the cluster", async () => {
    const rig = await Rig.withOpenFile();
    using _ = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 120_000); // the cache has expired
    const calls = rig.completed.length;
    await rig.fileSystem.storeMappings(async () => (await rig.send("getattr", message(16, {}), ROOT_ID)) !== undefined);
    expect([rig.completed.slice(calls), rig.fileSystem.unreportedFiles]).toEqual([[], 0]);
  });

  it("mount/errors-reach-writers: a rejected page of a mapping informs no program of lost writes", async () => {
    const rig = await Rig.withOpenFile();
    const write = rig.hold("write");
    await rig.writePage();
    const drained = rig.fileSystem.drain();
    await turn();
    write.reject(quotaExceeded);
    await drained;
    expect(() => rig.writePage()).toThrow("EDQUOT");
    expect(rig.fileSystem.unreportedFiles).toBe(1);
  });

  it.each(["write", "fsync", "flush"] as const)(
    "mount/errors-reach-writers: a %s fails although a concurrent sync reports the lack of space first",
    async (operation) => {
      const rig = await Rig.withOpenFile();
      const write = rig.hold("write");
      const requests = [rig.write(0, 1, constants.O_DSYNC)];
      requests.push(operation === "write" ? rig.write(1, 1, constants.O_DSYNC) : rig.withHandle(operation));
      await turn();
      write.reject(quotaExceeded);
      const failed = { reason: { errno: "EDQUOT" } };
      expect(await Promise.allSettled(requests)).toMatchObject([failed, failed]);
      await rig.withHandle("fsync");
    },
  );

  it("mount/errors-reach-writers: two concurrent fsyncs after a failed write-back both fail", async () => {
    const rig = await Rig.withOpenFile();
    await rig.losePage(() => rig.fileSystem.drain());
    const failed = { reason: { errno: "EDQUOT" } };
    expect(await Promise.allSettled([rig.withHandle("fsync"), rig.withHandle("fsync")])).toMatchObject([
      failed,
      failed,
    ]);
  });

  it("mount/errors-reach-writers: fsync reports an unreported error once to a later opener", async () => {
    const rig = await Rig.withOpenFile();
    await rig.losePage(() => rig.fileSystem.drain());
    await rig.send("open", message(8, { 0: constants.O_RDWR }));
    await expect(rig.withHandle("fsync", HANDLE + 1)).rejects.toThrow("EDQUOT");
    await rig.withHandle("fsync", HANDLE + 1);
    await expect(rig.withHandle("fsync")).rejects.toThrow("EDQUOT");
  });

  it("mount/fenced: the error of a fenced handle counts as the report of its lost writes", async () => {
    const rig = await Rig.withOpenFile();
    await rig.lock();
    await rig.write(0, 1);
    rig.cluster.onSessionLost?.();
    await expect(rig.withHandle("fsync")).rejects.toThrow("EIO");
    expect(rig.fileSystem.unreportedFiles).toBe(0);
  });

  describe("mount/errors-outlive-handles", () => {
    const rename = (names: string): Buffer => Buffer.concat([message(8, { 0: ROOT_ID }), Buffer.from(names)]);

    /** The file "a" has lost a page that arrived after `close`. */
    async function afterFailedRelease(): Promise<Rig> {
      const rig = await Rig.withOpenFile();
      await rig.send("lookup", Buffer.from("b\0"), ROOT_ID);
      await rig.withHandle("flush");
      await rig.losePage(() => rig.withHandle("release"));
      return rig;
    }

    it.for([false, true])("fails a rename until fsync has reported it (inode evicted: %s)", async (isEvicted) => {
      const rig = await afterFailedRelease();
      if (isEvicted) await rig.send("forget", message(8, { 0: 1 }));
      await rig.send("lookup", Buffer.from("a\0"), ROOT_ID);
      const open = (): Promise<unknown> =>
        rig.send("open", message(8, { 0: constants.O_RDWR }), isEvicted ? FILE + 2 : FILE);
      await open();
      await rig.withHandle("release", HANDLE + 1); // without fsync, it reports nothing
      await expect(rig.send("rename", rename("a\0b\0"), ROOT_ID)).rejects.toThrow("EDQUOT");
      expect(rig.fileSystem.unreportedFiles).toBe(1);
      await open();
      await expect(rig.withHandle("fsync", HANDLE + 2)).rejects.toThrow("EDQUOT");
      await rig.withHandle("release", HANDLE + 2);
      await rig.send("rename", rename("a\0b\0"), ROOT_ID);
      expect(rig.fileSystem.unreportedFiles).toBe(0);
    });

    it.for(["a\0b\0", "b\0a\0"])("fails an exchange, whichever name the file has: %j", async (names) => {
      const rig = await afterFailedRelease();
      const body = Buffer.concat([message(16, { 0: ROOT_ID, 8: RENAME_EXCHANGE }), Buffer.from(names)]);
      await expect(rig.send("rename2", body, ROOT_ID)).rejects.toThrow("EDQUOT");
      expect(rig.completed).not.toContain("rename");
    });

    it.each([
      ["an unlink", 0, "unlink", Buffer.from("a\0"), ROOT_ID],
      ["a replacement", 0, "rename", rename("b\0a\0"), ROOT_ID],
      ["a rename to a new name", 1, "rename", rename("a\0c\0"), ROOT_ID],
      ["a truncation to 0", 0, "setattr", message(88, { 0: sets.size }), FILE],
      ["a truncation to 1", 1, "setattr", message(88, { 0: sets.size, 16: 1 }), FILE],
    ] as const)("after %s, counts %i files", async (_, count, operation, body, nodeId) => {
      for (const isOpen of [false, true]) {
        const rig = await afterFailedRelease();
        if (isOpen) await rig.send("open", message(8, { 0: constants.O_RDWR }));
        await rig.send(operation, body, nodeId);
        expect(rig.fileSystem.unreportedFiles).toBe(count);
      }
    });

    it("does not keep the error of an unlinked file", async () => {
      const rig = await Rig.withOpenFile();
      await rig.send("unlink", Buffer.from("a\0"), ROOT_ID);
      await rig.losePage(() => rig.withHandle("release"));
      expect(rig.fileSystem.unreportedFiles).toBe(0);
    });

    it("only counts the oldest error above the limit", async () => {
      const rig = await afterFailedRelease();
      for (let i = 1; i <= CLOSED_ERRORS_MAX; i++) {
        rig.numbers.set(`f${i}`, String(1_000 + i));
        await rig.send("lookup", Buffer.from(`f${i}\0`), ROOT_ID);
        await rig.send("open", message(8, { 0: constants.O_RDWR }), FILE + 1 + i);
        await rig.fileSystem.storeMappings(() => Promise.resolve(false));
        await rig.withHandle("release", HANDLE + i);
        if (i > 1) await rig.send("forget", message(8, { 0: 1 }), FILE + 1 + i);
      }
      expect(rig.fileSystem.unreportedFiles).toBe(CLOSED_ERRORS_MAX + 1);
      await expect(rig.send("rename", rename("f1\0b\0"), ROOT_ID)).rejects.toThrow("EIO");
      await rig.send("rename", rename("a\0b\0"), ROOT_ID);
    });
  });

  it("clamps a time that the cluster would reject, together with the buffered writes", async () => {
    const rig = await Rig.withOpenFile();
    await rig.write(0, 1);
    const [attributes = []] = (await rig.send("setattr", message(88, { 0: sets.modified, 44: 2 ** 30 }))) ?? [];
    expect(readU64(Buffer.from(attributes), 48)).toBe(TIME_SECONDS_MAX);
    await rig.withHandle("fsync");
  });
});
