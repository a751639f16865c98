/** The parts of an upload as rows of the database. */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { bytesIn } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import { type ExtentNumbers, extentOf, numbersOf } from "./extent-numbers.ts";
import type { Checksum, PartInfo } from "./object-store.ts";

interface PartRow {
  readonly etag: string;
  readonly modifiedMs: number;
  readonly checksum?: Checksum;
  readonly extents: readonly ExtentNumbers[];
  readonly isShared?: true;
}

export interface StoredPart extends PartInfo {
  readonly extents: readonly Extent[];
  readonly isShared: boolean;
}

export function encodePart({ etag, modifiedMs, checksum, extents, isShared }: StoredPart): Uint8Array {
  const row: PartRow = {
    etag,
    modifiedMs,
    ...(checksum !== undefined && { checksum }),
    extents: extents.map(numbersOf),
    ...(isShared && { isShared }),
  };
  return utf8(JSON.stringify(row));
}

export function decodePart(partNumber: number, bytes: Uint8Array): StoredPart {
  const { extents: numbers, isShared, ...row } = JSON.parse(fromUtf8(bytes)) as PartRow; // written above
  const extents = numbers.map(extentOf);
  return { ...row, partNumber, byteCount: bytesIn(extents), extents, isShared: isShared === true };
}
