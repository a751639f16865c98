/**
 * Files between threads: `FileService` in the application's thread, and its server side on the node.
 * Leaves  the contents of a file that is read to `stream-calls.ts`: the node fetches each chunk on request.
 *
 * A write is one call, because `fs/files/upload.ts` splits large data into parts.
 */
import type { FileCallName, FileService, OpenedFile, ReadRequest, WriteTarget } from "../fs/files/file-service.ts";
import type { CallOptions } from "../group/handle.ts";
import { contentsBody, contentsHandler, dataHandler } from "./call-bodies.ts";
import type { CallHandlers, PortCaller } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";
import type { StreamClient } from "./stream-calls.ts";

export const fileCallNames = ["file", "writeFile"] as const;
export type FileCallNames = (typeof fileCallNames)[number];

interface FileCall {
  readonly name: FileCallName;
  readonly request: never;
}

interface FileWrite {
  readonly target: WriteTarget;
  readonly md5: Uint8Array;
}

// Client side

export function fileClient(port: PortCaller<FileCallNames>, streams: Pick<StreamClient, "items">): FileService {
  return {
    call: async (name, request, options) => decodeData(await port.call("file", encodeData({ name, request }), options)),
    write: async (target, bytes, md5, options) =>
      decodeData(await port.call("writeFile", contentsBody({ target, md5 } satisfies FileWrite, bytes), options)),
    open: async (request, options) => {
      const items = streams.items("readFile", encodeData(request), options);
      const first = await items.next();
      if (first.done === true) throw new Error("a file that is read begins with its description");
      return { file: decodeData<OpenedFile["file"]>(first.value), bytes: items };
    },
  };
}

// Server side

export function fileHandlers(files: FileService): CallHandlers<FileCallNames> {
  return {
    file: dataHandler(({ name, request }: FileCall, options) => files.call(name, request, options)),
    writeFile: contentsHandler(({ target, md5 }: FileWrite, bytes, options) =>
      files.write(target, bytes, md5, options),
    ),
  };
}

/** Yields the file's metadata, then its contents. */
export async function* fileItems(
  files: FileService,
  request: Uint8Array,
  options: CallOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const { file, bytes } = await files.open(decodeData<ReadRequest>(request), options);
  yield encodeData(file);
  yield* bytes;
}
