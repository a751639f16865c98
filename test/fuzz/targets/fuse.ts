/**
 * Requests of the kernel to a mount of a real node. The kernel guarantees their layout, ids and handles; a program
 * chooses their names, offsets, sizes, modes, flags and times.
 */
import { constants } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { isCoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { clock } from "../../../src/client/clock.ts";
import { HttpInodes } from "../../../src/client/http-inodes.ts";
import { Cluster } from "../../../src/mount/cluster.ts";
import { FileSystem } from "../../../src/mount/file-system.ts";
import type { Request } from "../../../src/mount/fuse/channel.ts";
import { errnoOf, SyscallError } from "../../../src/mount/fuse/errno.ts";
import { type Operation, opcodes, ROOT_ID, readU64, TRANSFER_BYTES_MAX } from "../../../src/mount/fuse/protocol.ts";
import { Statistics } from "../../../src/mount/statistics.ts";
import { WAIT_MS } from "../lib/connection.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { edgeInteger, edgeString, mutateBytes } from "../lib/mutate.ts";
import { checkMessage, type Target } from "../lib/target.ts";

/**
 * The node that a request is for, and its fields, as in `fuse.h`. Numbers: `4` and `8` are any integers of that many
 * bytes, `o` an offset, `s` a size, `m` a mode, `x` flags, `t` nanoseconds, `k` a lock's owner, `l` its type. `n` is a
 * name, `a` that of an attribute, `h` the handle, `D` and `N` the id of a directory and of any node, `v` the data whose
 * size was given.
 */
const layouts: Readonly<
  Partial<Record<Operation, readonly [node: "directory" | "any" | "file" | "open" | "listing", string]>>
> = {
  ...{ lookup: ["directory", "n"], mknod: ["directory", "m444n"], mkdir: ["directory", "44n"] },
  ...{ symlink: ["directory", "nn"], create: ["directory", "x444n"], link: ["directory", "Nn"] },
  ...{ unlink: ["directory", "n"], rmdir: ["directory", "n"], rename: ["directory", "Dnn"] },
  ...{ rename2: ["directory", "Dl4nn"], opendir: ["directory", "44"], readdirplus: ["listing", "hos4"] },
  ...{ getattr: ["any", "448"], setattr: ["any", "x48o8888ttt44444"], statfs: ["any", ""], readlink: ["any", ""] },
  ...{ setxattr: ["any", "slav"], getxattr: ["any", "s4a"], listxattr: ["any", "s4"], removexattr: ["any", "a"] },
  ...{ open: ["file", "x4"], read: ["open", "hos4844"], write: ["open", "hosl8x4v"], fsync: ["open", "h44"] },
  ...{ fallocate: ["open", "hooxx"], lseek: ["open", "holx"], flush: ["open", "h44k"], release: ["open", "hxlk"] },
  ...{ getlk: ["open", "hkool4l4"], setlk: ["open", "hkool4l4"], setlkw: ["open", "hkool4l4"] },
  releasedir: ["listing", "h"],
};
const operations = Object.keys(layouts) as readonly Operation[]; // its keys
const { S_IFMT, S_IFDIR, S_IFREG, S_IFIFO, S_IFCHR } = constants;

function integer(value: bigint | number, bytes: number): Buffer {
  const buffer = Buffer.alloc(8);
  buffer.writeBigUInt64LE(BigInt.asUintN(64, BigInt(value)));
  return buffer.subarray(0, bytes);
}

function nameOf(random: Prng, usual: readonly string[]): Buffer {
  const text = random.chance(0.8) ? random.pick(usual) : random.pick(["", "user."]) + edgeString(random);
  const bytes = random.chance(0.05) ? mutateBytes(random, Buffer.from(text)) : Buffer.from(text);
  const name = bytes.toString("latin1").replaceAll(/[/\0]/g, "").slice(0, 1_024);
  return Buffer.from(`${/^\.{0,2}$/.test(name) ? "a" : name}\0`, "latin1");
}

interface Known {
  readonly id: number;
  readonly type: number;
  readonly handle?: number;
}

function bodyOf(random: Prng, layout: string, { handle = 0 }: Known, nodes: readonly Known[]): Buffer {
  const any = (small: number): bigint => (random.chance(0.2) ? edgeInteger(random) : BigInt(random.below(small)));
  const size = random.chance(0.01) ? random.pick([65_536, TRANSFER_BYTES_MAX]) : random.pick([0, 1, 5, 300, 4_096]);
  const fields: Readonly<Record<string, () => Buffer>> = {
    ...{ 4: () => integer(any(512), 4), 8: () => integer(any(4), 8), k: () => integer(random.below(3), 8) },
    ...{
      o: () => integer(BigInt.asUintN(63, any(10_000)), 8),
      s: () => integer(size, 4),
      v: () => Buffer.alloc(size, 1),
    },
    m: () => integer(random.pick([S_IFREG, S_IFIFO, S_IFCHR]) | random.below(0o10000), 4),
    x: () => integer(random.u32() & random.u32() & 0x1fff & ~(layout.includes("ttt") ? 64 : 0), 4), // FATTR_FH
    ...{ t: () => integer(random.pick([0, 999_999_999]), 4), l: () => integer(random.below(5), 4) },
    n: () => nameOf(random, ["a", "b", "c", "é", "e", ".snapshot", ".trash"]),
    a: () => nameOf(random, ["user.a", "user.b", "trusted.a", "security.capability"]),
    ...{ h: () => integer(handle, 8), N: () => integer(random.pick(nodes).id, 8) },
    D: () => integer(random.pick(nodes.filter(({ type }) => type === S_IFDIR)).id, 8),
  };
  return Buffer.concat(Array.from(layout, (letter) => fields[letter]?.() ?? Buffer.alloc(0)));
}

export const fuse: Target = async (probe) => {
  const node = await openDurableNode(probe);
  await node.administer("files/create-bucket", { bucket: "aaa" });
  const service = new HttpInodes({ urls: [node.endpoint], clock, credentials: { token: node.root.token } });
  const statistics = new Statistics();
  const cluster = new Cluster(service, { bucket: "aaa", client: "fuzz" }, statistics);
  const done = (): Promise<void> => Promise.resolve();
  const fileSystem = new FileSystem({
    ...{ cluster, statistics, cacheMs: 1_000, inodesMax: 10_000, isSnapshot: false, warn: () => undefined },
    kernel: { invalidateAttributes: () => undefined, invalidateData: done, invalidateName: done },
    root: await cluster.call("resolve", { path: "" }),
    defaults: { uid: 0, gid: 0, fileMode: 0o644, directoryMode: 0o755 },
  });
  const root = { id: ROOT_ID, type: S_IFDIR };
  let [nodes, handles]: Known[][] & [Known[], Known[]] = [[root], []];
  const remember = (operation: Operation, target: Known, reply: Buffer): void => {
    const isEntry = /^(?:lookup|mknod|mkdir|symlink|create|link)$/.test(operation) && readU64(reply, 0) !== 0;
    const found = isEntry ? { id: readU64(reply, 0), type: reply.readUInt32LE(100) & S_IFMT } : target;
    if (isEntry) nodes = [root, ...nodes.slice(1).slice(-15), found];
    if (/^(?:create|open|opendir)$/.test(operation))
      handles.push({ ...found, handle: readU64(reply, reply.length - 16) });
  };
  return {
    run: async (random) => {
      const drawn = random.pick(operations);
      const candidates = {
        ...{
          any: nodes,
          directory: nodes.filter(({ type }) => type === S_IFDIR),
          file: nodes.filter(({ type }) => type === S_IFREG),
        },
        ...{
          open: handles.filter(({ type }) => type === S_IFREG),
          listing: handles.filter(({ type }) => type === S_IFDIR),
        },
      }[layouts[drawn]?.[0] ?? "any"].slice(-8);
      const [operation, target] =
        candidates.length === 0 ? (["create", root] as const) : [drawn, random.pick(candidates)];
      const body = bodyOf(random, layouts[operation]?.[1] ?? "", target, nodes);
      const request: Request = {
        opcode: opcodes[operation],
        nodeId: target.id,
        uid: random.below(2),
        gid: 0,
        pid: 1,
        body,
      };
      probe.sending(`${operation} ${target.id} ${body.toString("hex", 0, 200)}`);
      if (operation.startsWith("release")) handles = handles.filter((one) => one !== target);
      try {
        const reply = Promise.resolve(fileSystem.handle(request));
        const isOver = (): Promise<boolean> => Promise.race([reply.then(() => true), sleep(WAIT_MS, false)]);
        while (operation === "setlkw" && !(await isOver())) request.onInterrupt?.();
        remember(operation, target, Buffer.concat((await reply) ?? []));
        return { isAccepted: true, name: operation };
      } catch (error) {
        if (!(error instanceof SyscallError || isCoreError(error)) || errnoOf(error) === "EIO") throw error;
        checkMessage(error.message);
        return { isAccepted: false, name: `${operation} ${errnoOf(error)}` };
      }
    },
    check: async () => {
      await fileSystem.handle({
        opcode: opcodes.statfs,
        nodeId: ROOT_ID,
        uid: 0,
        gid: 0,
        pid: 1,
        body: Buffer.alloc(0),
      });
    },
    close: async () => {
      await fileSystem.drain();
      await cluster.close();
      service.close();
      await node.close();
    },
  };
};
