/**
 * An object version as a database row: one byte string with a JSON header, followed by the bytes of a small object. The
 * field names in the header are short, because there may be a billion of these rows.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES, fromUtf8, varintSize } from "../../base/bytes.ts";
import { bytesIn } from "../contents/content-blobs.ts";
import { beginFile, decodeFile, sinceOf } from "../namespace/tree-rows.ts";
import { type ExtentNumbers, extentOf, numbersOf } from "./extent-numbers.ts";
import type { Checksum, ObjectAttributes, ObjectInfo } from "./object-store.ts";
import { decodePosix, encodePosix, type PosixFields, type StoredPosix } from "./posix-fields.ts";
import type { VersionLock } from "./retention.ts";
import { byteCountOf, type StoredContent } from "./stored-content.ts";

export interface ObjectRow {
  /** 1 for the first version of an object, incremented for each further one. */
  readonly number: number;
  readonly versionId: string | null;
  readonly isDeleteMarker: boolean;
  readonly modifiedMs: number;
  readonly etag: string;
  readonly checksum?: Checksum;
  readonly attributes: ObjectAttributes;
  readonly content: StoredContent;
  readonly partSizes?: readonly number[];
  readonly partChecksums?: readonly string[];
  /** Other rows may reference the same blobs (shared-blob/flagged). */
  readonly isShared: boolean;
  /** The upload that created this object, so that its completion can be retried. */
  readonly uploadId?: string;
  /** Its retention and legal hold. */
  readonly lock?: VersionLock | undefined;
  /** Only in the newest version: the number of the older one whose id is `null`. */
  readonly nullNumber?: number;
  /** Only in the newest version: the snapshot after which the row was written. Absent: there was none. */
  readonly since?: number;
  /** Only in the trash: the expiry time, in milliseconds since 1970. */
  readonly untilMs?: number;
  /** Only in rows retained for snapshots: the bucket counts it (fs-snapshot/usage). */
  readonly isCounted?: boolean;
  /** Rows retained for snapshots may share its bytes, and then have this id too (`lineages.ts`). */
  readonly lineage?: string | undefined;
  /** Only in the newest version: how many appends with a token the object has had. */
  readonly tokenCount?: number;
  /** Absent if only S3 has written the object. */
  readonly posix?: PosixFields | undefined;
}

interface Head {
  readonly n: number;
  readonly v?: string;
  readonly d?: 1;
  readonly t: number;
  readonly e?: string;
  readonly c?: readonly [Checksum["algorithm"], string, Checksum["type"]];
  readonly h?: Readonly<Record<string, string>>;
  readonly m?: Readonly<Record<string, string>>;
  readonly g?: Readonly<Record<string, string>>;
  readonly a?: string;
  readonly en?: string;
  readonly x?: readonly ExtentNumbers[];
  /** Id and rows of the layout, the bytes of the whole content, the layout's extents, and the bytes in its holes. */
  readonly l?: readonly [string, number, number, number, ...number[]];
  readonly p?: readonly number[];
  readonly q?: readonly string[];
  readonly s?: 1;
  readonly u?: string;
  readonly ol?: VersionLock;
  readonly k?: number;
  readonly w?: number;
  readonly b?: 1;
  readonly r?: number;
  readonly i?: string;
  readonly z?: StoredPosix;
}

export function encodeObject(row: ObjectRow): Uint8Array {
  const { attributes, content, checksum } = row;
  // Assigned for the same reason as in `decodeObjectValue`
  const head: Mutable<Head> = { n: row.number, t: row.modifiedMs };
  if (row.versionId !== null) head.v = row.versionId;
  if (row.isDeleteMarker) head.d = 1;
  if (row.etag !== "") head.e = row.etag;
  if (checksum !== undefined) head.c = [checksum.algorithm, checksum.value, checksum.type];
  if (isFilled(attributes.headers)) head.h = attributes.headers;
  if (isFilled(attributes.metadata)) head.m = attributes.metadata;
  if (isFilled(attributes.tags)) head.g = attributes.tags;
  if (attributes.acl !== undefined) head.a = attributes.acl;
  if (attributes.encryption !== undefined) head.en = attributes.encryption;
  if (content.type === "blobs") {
    head.x = content.extents.map(numbersOf);
    if (content.layout !== undefined) {
      const { id, rowCount, extentCount, holeBytes } = content.layout;
      head.l = [id, rowCount, content.byteCount, extentCount, ...(holeBytes === undefined ? [] : [holeBytes])];
    }
  }
  if (row.partSizes !== undefined) head.p = row.partSizes;
  if (row.partChecksums !== undefined) head.q = row.partChecksums;
  if (row.isShared) head.s = 1;
  if (row.uploadId !== undefined) head.u = row.uploadId;
  if (row.lock !== undefined) head.ol = row.lock;
  if (row.nullNumber !== undefined) head.k = row.nullNumber;
  if (row.tokenCount !== undefined) head.w = row.tokenCount;
  if (row.isCounted === true) head.b = 1;
  if (row.untilMs !== undefined) head.r = row.untilMs;
  if (row.lineage !== undefined) head.i = row.lineage;
  if (row.posix !== undefined) head.z = encodePosix(row.posix);
  const text = scratch.clear().rawText(JSON.stringify(head)).finish();
  const bytes = content.type === "inline" ? content.bytes : EMPTY_BYTES;
  const byteCount = varintSize(text.length) + text.length + bytes.length;
  return beginFile(row.isDeleteMarker, row.since ?? 0, byteCount)
    .bytes(text)
    .raw(bytes)
    .finish();
}

/** Scratch buffer. Each header is copied out of it immediately. */
const scratch = new ByteWriter(1_024);

export function decodeObject(stored: Uint8Array): ObjectRow {
  const row = decodeObjectValue(decodeFile(stored).value);
  const since = sinceOf(stored);
  return since === 0 ? row : { ...row, since };
}

/** Decodes a row without the name tree's header. */
export function decodeObjectValue(value: Uint8Array): ObjectRow {
  const reader = new ByteReader(value);
  const head = JSON.parse(fromUtf8(reader.bytes())) as Head; // written by `encodeObject`
  const content: StoredContent =
    head.x === undefined ? { type: "inline", bytes: reader.raw(reader.remaining) } : blobsOf(head.x, head.l);
  // Fields are assigned one by one: spread syntax costs several times as much, and a listing decodes a thousand rows.
  const row: Mutable<ObjectRow> = {
    number: head.n,
    versionId: head.v ?? null,
    isDeleteMarker: head.d === 1,
    modifiedMs: head.t,
    etag: head.e ?? "",
    attributes: attributesIn(head),
    content,
    isShared: head.s === 1,
  };
  if (head.c !== undefined) row.checksum = { algorithm: head.c[0], value: head.c[1], type: head.c[2] };
  if (head.p !== undefined) row.partSizes = head.p;
  if (head.q !== undefined) row.partChecksums = head.q;
  if (head.u !== undefined) row.uploadId = head.u;
  if (head.ol !== undefined) row.lock = head.ol;
  if (head.k !== undefined) row.nullNumber = head.k;
  if (head.w !== undefined) row.tokenCount = head.w;
  if (head.b === 1) row.isCounted = true;
  if (head.r !== undefined) row.untilMs = head.r;
  if (head.i !== undefined) row.lineage = head.i;
  if (head.z !== undefined) row.posix = decodePosix(head.z);
  return row;
}

export type Mutable<T> = { -readonly [Name in keyof T]: T[Name] };

const NONE: Readonly<Record<string, string>> = Object.freeze({});

function attributesIn({ h: headers = NONE, m: metadata = NONE, g: tags = NONE, a: acl, en }: Head): ObjectAttributes {
  const attributes = acl === undefined ? { headers, metadata, tags } : { headers, metadata, tags, acl };
  return en === undefined ? attributes : { ...attributes, encryption: en };
}

export function infoOf(key: string, row: ObjectRow): ObjectInfo {
  const { attributes, checksum, partSizes, modifiedMs, etag, versionId } = row;
  const { headers, metadata, tags, acl } = attributes;
  const byteCount = byteCountOf(row.content);
  const info: Mutable<ObjectInfo> = { key, byteCount, modifiedMs, etag, versionId, headers, metadata, tags };
  if (acl !== undefined) info.acl = acl;
  if (row.lock !== undefined) info.lock = row.lock;
  if (checksum !== undefined) info.checksum = checksum;
  if (attributes.encryption !== undefined) info.encryption = attributes.encryption;
  if (partSizes !== undefined) info.partSizes = partSizes;
  if (row.posix?.type === "symlink") info.isSymbolicLink = true;
  return info;
}

const isFilled = (record: Readonly<Record<string, string>>): boolean => Object.keys(record).length > 0;

function blobsOf(numbers: readonly ExtentNumbers[], layout: Head["l"]): StoredContent {
  const extents = numbers.map(extentOf);
  if (layout === undefined) return { type: "blobs", byteCount: bytesIn(extents), extents };
  const [id, rowCount, byteCount, extentCount, holeBytes] = layout;
  const holes = holeBytes !== undefined && { holeBytes };
  return { type: "blobs", byteCount, layout: { id, rowCount, extentCount, ...holes }, extents };
}
