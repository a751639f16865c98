/**
 * The floor of unpacking small files: a FUSE process that only waits for `bare-node.ts` where the mount promises
 * durability, which is when a name is created and when a written file is closed. Nothing can be read from it.
 *
 * Arguments: the mount point, and the address of a node.
 */
import { Deferred } from "../../src/base/deferred.ts";
import { NodeNetwork } from "../../src/host/network/node-network.ts";
import { Channel, type Reply, type Request } from "../../src/mount/fuse/channel.ts";
import { SyscallError } from "../../src/mount/fuse/errno.ts";
import { MountPoint } from "../../src/mount/fuse/mount-point.ts";
import * as fuse from "../../src/mount/fuse/protocol.ts";
import { BareFrame } from "./s3-jobs.ts";

const { opcodes } = fuse;
const VALID_MS = 1_000;
const errors = { missing: new SyscallError("ENOENT"), unsupported: new SyscallError("ENOSYS") };

const [path = "", address = ""] = process.argv.slice(2);
const node = await new NodeNetwork().dial(address);
let synced = new Deferred<void>();
node.onFrame = () => synced.resolve();

function commit(bytes: readonly Uint8Array[], reply: Reply): Promise<Reply> {
  synced = new Deferred();
  node.send(Buffer.concat([Uint8Array.of(BareFrame.change), ...bytes]));
  return synced.promise.then(() => reply);
}

const directories = new Map([["", fuse.ROOT_ID]]);
const directoryIds = new Set([fuse.ROOT_ID]);
let lastId = fuse.ROOT_ID;
let written: Uint8Array[] = [];

function statOf(id: number): fuse.Stat {
  const times = { accessed: [0, 0], modified: [0, 0], changed: [0, 0] } as const;
  const type = directoryIds.has(id) ? "directory" : "file";
  const owner = { mode: 0o755, uid: process.geteuid?.() ?? 0, gid: process.getegid?.() ?? 0 };
  return {
    inode: String(id),
    type,
    size: 0,
    storedBytes: 0,
    links: 1,
    etag: "",
    ...times,
    ...owner,
    validMs: VALID_MS,
  };
}

const entryOf = (id: number): Buffer => fuse.entryReply(id, statOf(id), VALID_MS);
const keyOf = ({ nodeId, body }: Request, at: number): string => `${nodeId}/${fuse.stringsAt(body, at, 1).join()}`;

function handle(request: Request): Reply | Promise<Reply> | undefined {
  const { body } = request;
  switch (request.opcode) {
    case opcodes.init:
      console.log("ready");
      return [fuse.initReply(body, { localLocks: true })];
    case opcodes.lookup: {
      const id = directories.get(keyOf(request, 0));
      if (id === undefined) throw errors.missing;
      return [entryOf(id)];
    }
    case opcodes.mkdir:
      directoryIds.add(++lastId);
      directories.set(keyOf(request, 8), lastId);
      return commit([body], [entryOf(lastId)]);
    case opcodes.create:
      return commit([body], [entryOf(++lastId), fuse.openReply(lastId, { keepsCache: false })]);
    case opcodes.getattr:
    case opcodes.setattr:
      return [fuse.attributesReply(statOf(request.nodeId))];
    case opcodes.write:
      written.push(Buffer.from(body));
      return [fuse.numberReply(body.readUInt32LE(16))];
    case opcodes.flush: {
      const bytes = written;
      written = [];
      return commit(bytes, []);
    }
    case opcodes.forget:
    case opcodes.batchForget:
      return undefined;
    default:
      throw errors.unsupported; // the kernel then stops asking, for example for extended attributes
  }
}

const point = new MountPoint(path);
const channel = new Channel(await point.attach({ source: "bare", readOnly: false, allowOther: false }), () =>
  point.wake(),
);
await channel.serve({ handle, onError: () => undefined });
process.exit(0);
