/** What `stat` reports for the rows of a file or a directory. */
import { isSealed, type ObjectEncryption } from "../encryption/object-encryption.ts";
import type { BucketRow } from "../objects/bucket-table.ts";
import type { ObjectRow } from "../objects/object-row.ts";
import { type PosixFields, timeOf } from "../objects/posix-fields.ts";
import { byteCountOf, storedBytesOf } from "../objects/stored-content.ts";
import type { Inode } from "./inode-finder.ts";
import { decodedBytes } from "./inode-requests.ts";
import type { Found, InodeAttributes } from "./inode-service.ts";

function common(
  { mode, uid, gid, accessed, modified, changed, xattrs }: PosixFields,
  modifiedMs: number,
): Pick<InodeAttributes, "mode" | "uid" | "gid" | "accessed" | "modified" | "changed" | "hasXattrs"> {
  const written = timeOf(modifiedMs);
  return {
    ...(mode !== undefined && { mode }),
    ...(uid !== undefined && { uid }),
    ...(gid !== undefined && { gid }),
    accessed: accessed ?? written,
    modified: modified ?? written,
    changed: changed ?? written,
    ...(xattrs !== undefined && { hasXattrs: true }),
  };
}

export function attributesOfFile(bucket: BucketRow, inode: string, row: ObjectRow): InodeAttributes {
  const { posix = {}, content, etag, modifiedMs } = row;
  const { type = "file", target, device, links = 1, keptAs, draft } = posix;
  return {
    inode,
    type,
    size: target === undefined ? byteCountOf(content) : decodedBytes(target),
    storedBytes: storedBytesOf(content),
    links: keptAs === undefined ? links : 0,
    ...common(posix, modifiedMs),
    etag,
    ...(target !== undefined && { target }),
    ...(device !== undefined && { device }),
    ...((bucket.subscribers !== undefined || draft !== undefined) && { isWatched: true }),
  };
}

/** A directory has one link, which tools read as "unknown" (as on Btrfs), until `inode-reads.ts` counts them. */
export function foundOf(found: Inode): Found {
  const { path, inode, target } = found;
  if (!found.isDirectory) return { path, attributes: attributesOfFile(target.bucket, inode, found.found.newest) };
  const own = common(found.posix ?? {}, found.marker?.modifiedMs ?? target.bucket.createdMs);
  return { path, attributes: { inode, type: "directory", size: 0, storedBytes: 0, links: 1, ...own, etag: "" } };
}

/** The fields of a response that have ETags. */
interface Etags {
  readonly attributes?: InodeAttributes;
  readonly entries?: readonly { readonly attributes: InodeAttributes }[];
  readonly previousEtag?: string;
}

export function hasSealedEtag(response: object): boolean {
  const { attributes, entries = [], previousEtag = "" }: Etags = response;
  return isSealed(attributes?.etag ?? "") || isSealed(previousEtag) || entries.some(hasSealedEtag);
}

/**
 * Decrypts all ETags of a response (encryption/sealed-digests), because a mount compares them with each other. Call it
 * after the transaction, which stores its response for a replay.
 */
export async function withEtags<Response extends object>(
  encryption: ObjectEncryption,
  response: Response,
): Promise<Response> {
  const { attributes, entries, previousEtag }: Etags = response;
  const seal = await encryption.etagSeal();
  const opened = (stored: InodeAttributes): InodeAttributes => ({ ...stored, etag: seal.openText(stored.etag) });
  return {
    ...response,
    ...(attributes && { attributes: opened(attributes) }),
    ...(entries && { entries: entries.map((entry) => ({ ...entry, attributes: opened(entry.attributes) })) }),
    ...(previousEtag !== undefined && { previousEtag: seal.openText(previousEtag) }),
  };
}
