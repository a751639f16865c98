/** File handles between threads: `InodeService` in the application's thread, and its server side on the node. */
import { assert } from "../base/assert.ts";
import type { HandlePorts } from "../fs/files/file-opener.ts";
import type { Found, InodeCallName, InodeRead, InodeService, InodeWrite } from "../fs/inodes/inode-service.ts";
import type { CallOptions } from "../group/handle.ts";
import { NodeClock } from "../host/node-clock.ts";
import { contentsBody, contentsHandler, dataHandler } from "./call-bodies.ts";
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
    write: async (request, bytes, options) =>
      decodeData(await port.call("writeInode", contentsBody(request, bytes), options)),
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
    inode: dataHandler(({ name, request }: { readonly name: InodeCallName; readonly request: never }, options) =>
      inodes.call(name, request, options),
    ),
    writeInode: contentsHandler((request: InodeWrite, bytes, options) => inodes.write(request, bytes, options)),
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
