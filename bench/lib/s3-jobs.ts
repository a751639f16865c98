/** The orders of `npm run bench fs` to its load generator, and the bytes that both sides know. */
import { createCipheriv } from "node:crypto";
import type { S3Key } from "./s3-signer.ts";

interface S3Target {
  /** `host:port`. Connections are spread over them. */
  readonly endpoints: readonly string[];
  readonly key: S3Key;
  readonly bucket: string;
}

/** Small objects, each in a request of its own. */
export interface SmallObjects extends S3Target {
  readonly type: "small";
  readonly method: "PUT" | "GET";
  readonly connections: number;
  readonly requests: number;
  /**
   * `keyOf` says how they are named: PUT writes the objects from `first` on, GET reads `objects` of them again and
   * again.
   */
  readonly prefix: string;
  readonly first: number;
  readonly objects: number;
  /** Objects in a folder. */
  readonly folderObjects: number;
  readonly bytes: number;
}

/** One large object. */
export interface LargeObject extends S3Target {
  readonly type: "large";
  readonly method: "PUT" | "GET";
  readonly name: string;
  readonly bytes: number;
  /** False: the body has no digest, because the client would have to read it twice. */
  readonly isDigested: boolean;
}

/** Any request whose response is text. */
export interface TextRequest extends S3Target {
  readonly type: "text";
  readonly method: "PUT" | "GET";
  readonly query: Readonly<Record<string, string>>;
}

/** As many processes as there are copies would write: plain files, each synced once at its end. */
export interface PlainWriters {
  readonly type: "writers";
  readonly folder: string;
  /** Files with this name are replaced. */
  readonly name: string;
  readonly writers: number;
  /** The MD5 of the bytes is computed meanwhile. */
  readonly isDigested: boolean;
  readonly bytes: number;
}

export type S3Job = SmallObjects | LargeObject | TextRequest | PlainWriters;

export interface S3Measure {
  /** From the first byte that is sent to the last that arrives. */
  readonly ms: number;
  /** Of each request, for small objects. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly text: string;
}

/** What the generator reports: it can begin, or it has ended. */
export type S3Report =
  | { readonly type: "prepared" }
  | { readonly type: "done"; readonly measure: S3Measure; readonly repeated: number }
  | { readonly type: "failed"; readonly message: string };

/** The first byte of a frame between the processes of `bare-system.ts`. */
export const BareFrame = { read: 0, objects: 1, change: 2, copy: 3, synced: 4 } as const;

export const SMALL_OBJECT_BYTES = 1024;
const BLOCK_BYTES = 2 ** 20;

/** A mebibyte that no compression makes smaller. Large objects repeat it. */
export const block: Buffer = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(
  Buffer.alloc(BLOCK_BYTES),
);

/** The contents of small object `index`: neighbours differ. */
export function contentOf(index: number, bytes: number): Buffer {
  const at = (index * 61) % (BLOCK_BYTES - bytes);
  return block.subarray(at, at + bytes);
}

export function keyOf(
  { prefix, folderObjects }: Pick<SmallObjects, "prefix" | "folderObjects">,
  index: number,
): string {
  const folder = String(Math.floor(index / folderObjects)).padStart(4, "0");
  return `${prefix}${folder}/é${String(index).padStart(6, "0")}`;
}
