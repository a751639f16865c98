/**
 * The keys of the file system in the database.
 *
 *     ["fs", "b", name]                      a bucket
 *     ["fs", "c", bucket, node]              a node's usage counter for a bucket, or for a folder with a quota
 *     ["fs", "call", token]                  the receipt of a request that may be retried (`receipts.ts`)
 *     ["fs", "client", …]                    sessions of mounts, and their locks (`sessions/session-keys.ts`)
 *     ["fs", "d", lineage]                   bytes that snapshots share with a file (`lineages.ts`)
 *     ["fs", "e", session, blob]             the extra references to shared blobs (`shared-blobs.ts`)
 *     ["fs", "f", name]                      deleted bytes of a bucket that are not freed yet (`pending-space.ts`)
 *     ["fs", "i", bucket, inode]             the names of a renamed or linked inode (`inode-index.ts`)
 *     ["fs", "j", name]                      the POSIX attributes of a bucket's root directory
 *     ["fs", "k", bucket, path]              the quota of a folder (`folder-quotas.ts`)
 *     ["fs", "keys"]                         the data keys of server-side encryption (`encryption/keyring.ts`)
 *     ["fs", "n", folder, name]              the newest version of an object, or a folder (`name-tree.ts`)
 *     ["fs", "n", folder, name, 1, n]        an older version, newest first
 *     ["fs", "n", folder, name, 2, token]    the result of an append that may be retried
 *     ["fs", "n", folder, name, 3, n]        the token of append number n
 *     ["fs", "l", layout]                    the use count of a blob list that is too long for a version's row
 *     ["fs", "l", layout, n]                 a part of that list
 *     ["fs", "o", bucket, folder, name, s]   a row of "n" that was replaced after snapshot s (`tree-snapshots.ts`)
 *     ["fs", "p", folder, name, 1, upload]   a multipart upload in progress for a key
 *     ["fs", "u", upload]                    the same upload
 *     ["fs", "u", upload, part]              one of its parts
 *     ["fs", "g", id]                        garbage rows of an ended upload, bucket, snapshot or layout
 *     ["fs", "h", session, …]                a backup, during which no blob is deleted (`upkeep/holds.ts`)
 *     ["fs", "horizon"]                      all blobs of later snapshots exist (`upkeep/file-history.ts`)
 *     ["fs", "w", session]                   a writer session (`contents/sessions.ts`)
 *     ["fs", "x"]                            the number of sessions created and audits requested
 *     ["fs", "y"]                            the id of the session that applies lifecycle rules (`lifecycle.ts`)
 *     ["fs", "y", session, …]                that liveness session
 *
 * `bucket` and `folder` are ids; the root folder of a bucket has the bucket's id. An object's rows are adjacent, so
 * that they are in one tablet. A folder can be renamed with everything in it, because the keys below it contain its id
 * and not its name.
 */
import type { Tuple } from "../../keyspace/tuple.ts";
import { LAST } from "../namespace/name-tree.ts";
import type { RowSpan } from "../namespace/transaction-rows.ts";

const SPACE = "fs";

/** The prefix of all these keys. */
export const FILES: Tuple = [SPACE];

export const NAMES: Tuple = [SPACE, "n"];

/** Name rows that are retained only for snapshots. */
export const RETAINED: Tuple = [SPACE, "o"];

export const below = (prefix: Tuple): RowSpan => ({ from: prefix, to: [...prefix, LAST] });

const BUCKETS: Tuple = [SPACE, "b"];
export const bucketKey = (name: string): Tuple => [...BUCKETS, name];
export const allBuckets: RowSpan = below(BUCKETS);

export const countKey = (bucket: string, node: string): Tuple => [SPACE, "c", bucket, node];
export const countsOf = (bucket: string): RowSpan => below([SPACE, "c", bucket]);

/** Next to the counters, which the same transactions write. */
const RECEIPTS: Tuple = [SPACE, "call"];
export const receiptKey = (token: string): Tuple => [...RECEIPTS, token];
export const allReceipts: RowSpan = below(RECEIPTS);

export const lineageKey = (lineage: string): Tuple => [SPACE, "d", lineage];

export const sharedKey = (session: number, counter: number): Tuple => [SPACE, "e", session, counter];

/** By name, so that deleting a bucket and creating it again does not reset it. */
export const pendingSpaceKey = (name: string): Tuple => [SPACE, "f", name];

export const inodeKey = (bucket: string, inode: string): Tuple => [SPACE, "i", bucket, inode];
/** By name, so that it can be read together with the bucket. */
export const rootDirectoryKey = (name: string): Tuple => [SPACE, "j", name];

const QUOTAS: Tuple = [SPACE, "k"];
export const quotaKey = (bucket: string, folder: string): Tuple => [...QUOTAS, bucket, folder];
/** The quotas from the folder `from` on, which may be a name prefix. */
export const quotasOf = (bucket: string, from = ""): RowSpan => ({
  from: quotaKey(bucket, from),
  to: [...QUOTAS, bucket, LAST],
});

export const KEYRING: Tuple = [SPACE, "keys"];

export const FILE_HORIZON: Tuple = [SPACE, "horizon"];

/** Lists of blobs. */
export const LAYOUTS: Tuple = [SPACE, "l"];
export const layoutKey = (layout: string, ...part: readonly number[]): Tuple => [...LAYOUTS, layout, ...part];

/** The key prefix of the index of uploads by object key. */
export const PENDING: Tuple = [SPACE, "p"];
export const pendingKey = (object: Tuple, upload: string): Tuple => [...object, 1, upload];

export const UPLOADS: Tuple = [SPACE, "u"];
export const uploadKey = (upload: string): Tuple => [...UPLOADS, upload];
export const partKey = (upload: string, part: number): Tuple => [...UPLOADS, upload, part];
/** The parts after part number `after`. */
export const partsOf = (upload: string, after = 0): RowSpan => ({
  from: partKey(upload, after + 1),
  to: [...UPLOADS, upload, LAST],
});

/** Records which node does the work of `lifecycle.ts`. */
export const LIFECYCLE_OWNER: Tuple = [SPACE, "y"];

const GARBAGE: Tuple = [SPACE, "g"];
export const garbageKey = (id: string): Tuple => [...GARBAGE, id];
export const allGarbage: RowSpan = below(GARBAGE);

/** All rows that reference blobs, in one range: layouts, names, rows retained for snapshots, uploads. */
export const REFERENCING: RowSpan = { from: LAYOUTS, to: [...UPLOADS, LAST] };

/** Kinds of an object's additional rows. */
export const VERSION = 1;
const TOKEN = 2;
const TOKEN_OF_NUMBER = 3;
/** More versions than any object can get: a million a second for twelve days. */
const NUMBER_MAX = 2 ** 40;

/** The key of an older version. A greater number is newer and sorts first. */
export const versionKey = (object: Tuple, number: number): Tuple => [...object, VERSION, NUMBER_MAX - number];
export const versionsOf = (object: Tuple): RowSpan => ({ from: [...object, VERSION], to: [...object, VERSION + 1] });
/** The key suffix, after the object's key, at which a listing resumes after a version. */
export const afterVersion = (number: number): Tuple => [VERSION, NUMBER_MAX - number + 1];

export const tokenKey = (object: Tuple, token: string): Tuple => [...object, TOKEN, token];
export const numberedTokenKey = (object: Tuple, number: number): Tuple => [...object, TOKEN_OF_NUMBER, number];
export const tokensOf = (object: Tuple): RowSpan => ({
  from: [...object, TOKEN],
  to: [...object, TOKEN_OF_NUMBER + 1],
});
