/**
 * An image: the files and log records of a node in memory, as bytes.
 *
 *     "althing image\n"   u53 total length   u32 CRC-32 of the rest   text build   contents
 *
 * image/same-build. Only the build that has written an image opens it, so its contents are not a stored format. The
 *     fields up to the build never change.
 * image/independent. A node copies what it takes from an image, and never writes to it.
 */
import { ByteReader, BytesError, ByteWriter, equalBytes, utf8 } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import { type ConsensusEngine, consensusEngines } from "../../config/node-config.ts";
import { type LogRecord, RecordKind } from "../../consensus/contract/record.ts";
import { crc32 } from "../../host/crc32.ts";
import { type FileContents, MemoryDisk } from "../../host/memory-disk.ts";
import { COMMIT } from "../../node/version/build.ts";
import { volatileRecords } from "../../storage/wal/volatile-log.ts";

/** Plain data, which can be sent to the thread of a node. */
export interface NodeImage {
  readonly consensus: ConsensusEngine;
  readonly files: readonly FileContents[];
  readonly logs: ReadonlyMap<GroupId, readonly LogRecord[]>;
}

const MAGIC = utf8("althing image\n");
const HEADER_BYTES = MAGIC.length + 8 + 4;
/** The most that `fs.readFile` returns. */
const IMAGE_BYTES_MAX = 2 ** 31 - 1;
/** More than the fields around the bytes of a file, an extent or a record take. */
const FIELDS_BYTES = 256;

const file = c.struct<FileContents>({ path: c.text, length: c.varint, extents: c.list(c.pair(c.varint, c.bytes)) });
const record = c.struct<LogRecord>({
  kind: c.oneOf(Object.values(RecordKind)),
  index: c.logIndex,
  term: c.term,
  chain: c.varint,
  body: c.copiedBytes,
  bodyCrc: c.u32,
});
const contents = c.struct<NodeImage>({
  consensus: c.oneOf(consensusEngines),
  files: c.list(file),
  logs: c.mapOf(c.list(c.pair<GroupId, readonly LogRecord[]>(c.groupId, c.list(record)))),
});

const buildOf = (version: string): string => `${version} (commit ${COMMIT})`;

/** What a crash would leave at this moment. It shares its memory with the disk, so use it before the next write. */
export function imageOf(disk: MemoryDisk, consensus: ConsensusEngine): NodeImage {
  return { consensus, files: disk.contents(), logs: volatileRecords(disk) };
}

/** image/independent. Without an image, the disk is empty. */
export function diskFrom(image: NodeImage | undefined): MemoryDisk {
  const disk = new MemoryDisk({ isVolatile: true, files: image?.files ?? [] });
  for (const [group, records] of image?.logs ?? []) volatileRecords(disk).set(group, [...records]);
  return disk;
}

/** An upper bound of the encoded size. Throws QUOTA_EXCEEDED. */
export function checkedSizeOf({ files, logs }: NodeImage): number {
  let size = FIELDS_BYTES * (1 + files.length);
  for (const { extents } of files) for (const [, bytes] of extents) size += FIELDS_BYTES + bytes.length;
  for (const records of logs.values()) for (const { body } of records) size += FIELDS_BYTES + body.length;
  if (size <= IMAGE_BYTES_MAX) return size;
  const why = `the node holds ${Math.ceil(size / 2 ** 20)} MiB, and the limit is 2 GiB`;
  throw new AlthingError("QUOTA_EXCEEDED", `Cannot take an image: ${why}; use a node with dir, and its branches`);
}

/** `version`: that of the package. Throws as `checkedSizeOf` does. */
export function encodeImage(image: NodeImage, version: string): Uint8Array {
  const out = new ByteWriter(checkedSizeOf(image)).raw(new Uint8Array(HEADER_BYTES));
  c.text.write(out, buildOf(version));
  contents.write(out, image);
  const bytes = out.finish().slice(); // so that its buffer is the image too
  const checksum = crc32(bytes.subarray(HEADER_BYTES));
  bytes.set(new ByteWriter(HEADER_BYTES).raw(MAGIC).u53(bytes.length).u32(checksum).finish());
  return bytes;
}

/** The files are views of `given`. Throws DATA_FOREIGN, DATA_CORRUPT, and CONFIG_INVALID for another `consensus`. */
export function decodeImage(
  given: Uint8Array,
  version: string,
  { consensus }: { readonly consensus?: ConsensusEngine | undefined },
): NodeImage {
  const image = readImage(new Uint8Array(given.buffer, given.byteOffset, given.length), version);
  if (consensus === undefined || consensus === image.consensus) return image;
  const why = `the image is of a node with ${image.consensus}, and consensus is ${consensus}; remove that option`;
  throw new AlthingError("CONFIG_INVALID", `Cannot start the node: ${why}`, { details: { field: "consensus" } });
}

function readImage(bytes: Uint8Array, version: string): NodeImage {
  const start = bytes.subarray(0, MAGIC.length);
  if (start.length === 0 || !equalBytes(start, MAGIC.subarray(0, start.length)))
    throw rejected("DATA_FOREIGN", "these bytes are not an image", "pass the result of node.image() unchanged");
  if (bytes.length < HEADER_BYTES) throw rejected("DATA_CORRUPT", `it is truncated after ${bytes.length} bytes`);
  try {
    const input = new ByteReader(bytes, MAGIC.length);
    const length = input.u53();
    if (length !== bytes.length) {
      const fault = bytes.length < length ? "truncated" : "damaged";
      throw rejected("DATA_CORRUPT", `it is ${fault}: it has ${bytes.length} bytes instead of ${length}`);
    }
    if (input.u32() !== crc32(bytes.subarray(HEADER_BYTES))) throw new BytesError("its checksum is wrong");
    const [build, own] = [c.text.read(input), buildOf(version)];
    // image/same-build
    if (build !== own) throw rejected("DATA_FOREIGN", `it was taken by Althing ${build}, and this is ${own}`);
    const image = contents.read(input);
    input.end();
    return image;
  } catch (error) {
    throw error instanceof BytesError ? rejected("DATA_CORRUPT", `it is damaged: ${error.message}`) : error;
  }
}

function rejected(code: "DATA_FOREIGN" | "DATA_CORRUPT", why: string, next = "take the image again"): AlthingError {
  return new AlthingError(code, `Cannot open the image: ${why}; ${next}`, { details: { field: "from" } });
}
