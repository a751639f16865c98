/** File handles between threads: `InodeService` in the application's thread, and its server side on the node. */
import { assert } from "../base/assert.ts";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { HandlePorts } from "../fs/files/file-opener.ts";
import type { Found, InodeCallName, InodeRead, InodeService, InodeWrite } from "../fs/inodes/inode-service.ts";
import type { CallOptions } from "../group/handle.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { CallHandlers, PortCaller } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";
import type { StreamClient } from "./stream-calls.ts";

export const inodeCallNames = ["inode", "writeInode"] as const;
export type InodeCallNames = (typeof inodeCallNames)[number];

// Client side

export const embeddedHandles = (service: InodeService): HandlePorts => ({
  service,
  clock: new NodeClock(),
  client: `embedded node, pid ${process.pid}`,
});

export function inodeClient(port: PortCaller<InodeCallNames>, streams: Pick<StreamClient, "items">): InodeService {
  return {
    call: async (name, request, options) =>
      decodeData(await port.call("inode", encodeData({ name, request }), options)),
    write: async (request, bytes, options) => {
      const head = encodeData(request);
      const call = new ByteWriter(head.length + bytes.length + 16).bytes(head).raw(bytes);
      return decodeData(await port.call("writeInode", call.finish(), options));
    },
    read: async (request, options) => {
      const items = streams.items("readInode", encodeData(request), options);
      const first = await items.next();
      assert(first.done !== true, "a read begins with the file's attributes");
      return { ...decodeData<Found>(first.value), bytes: items };
    },
  };
}

// Server side

export function inodeHandlers(inodes: InodeService): CallHandlers<InodeCallNames> {
  return {
    inode: (body, call) => {
      const { name, request } = decodeData<{ readonly name: InodeCallName; readonly request: never }>(body);
      inodes.call(name, request, call.options).then(encodeData).then(call.respond, call.fail);
    },
    writeInode: (body, call) => {
      const input = new ByteReader(body);
      const request = decodeData<InodeWrite>(input.bytes());
      inodes.write(request, input.raw(input.remaining), call.options).then(encodeData).then(call.respond, call.fail);
    },
  };
}

/** Yields the file's path and attributes, then its bytes. */
export async function* inodeItems(
  inodes: InodeService,
  request: Uint8Array,
  options: CallOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const { bytes, ...found } = await inodes.read(decodeData<InodeRead>(request), options);
  const chunks = bytes[Symbol.asyncIterator]();
  try {
    yield encodeData(found);
    yield* { [Symbol.asyncIterator]: () => chunks };
  } finally {
    await chunks.return?.();
  }
}
