/**
 * Turns requests into transactions and snapshots of the object store, which batches them with those of S3.
 *
 * inode/authorized-first. A request is authorized for a name before it reveals whether the name exists.
 * inode/all-names-writable. A change of a file needs the permission for each of its hard links. Otherwise a writer
 *     could keep a link to a file, and change it after it has been moved out of the writer's reach.
 * inode/read-only-snapshots. Nothing in or below `.snapshot` can be changed.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Content } from "../contents/content-store.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { isStagingName } from "../objects/bucket-names.ts";
import { bucketIn } from "../objects/bucket-table.ts";
import type { Change, Needs, QueuedChange } from "../objects/change-queue.ts";
import { rootDirectoryKey } from "../objects/object-keys.ts";
import { ObjectStoreError } from "../objects/object-store.ts";
import { runChecks } from "../objects/pinned-bucket.ts";
import { type PosixFields, timeOf } from "../objects/posix-fields.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { type DirectoryInode, type Inode, InodeFinder, keyOf, keyOfDirectory } from "./inode-finder.ts";
import { checkEntry, checkPath, checkRef, pathIn } from "./inode-requests.ts";
import { type EntryRef, errnoError, type InBucket, type InodeRef, type Sequenced } from "./inode-service.ts";
import type { InodeAction, InodeOptions } from "./inode-store.ts";

/** A name in a directory, which need not exist. */
export interface FoundEntry {
  readonly parent: DirectoryInode;
  readonly path: string;
  readonly inode: Inode | undefined;
}

/** What a request names. It is validated, and its rows are prefetched. */
export interface Named {
  readonly refs?: readonly InodeRef[];
  readonly entries?: readonly EntryRef[];
  readonly path?: string;
}

export class InodeView extends InodeFinder {
  readonly parts: StoreParts;
  readonly #options: InodeOptions;

  constructor(parts: StoreParts, rows: TransactionRows, bucket: string, options: InodeOptions) {
    super(parts, rows, bucket);
    this.parts = parts;
    this.#options = options;
  }

  async authorize(key: string, actions: readonly InodeAction[], isKept = false, movedFrom?: string): Promise<void> {
    for (const action of actions) {
      const pins = await this.#options.authorize?.(key, action, isKept, movedFrom);
      for (const { name: bucket, id, checks } of pins ?? []) {
        await bucketIn(this.rows, bucket, id); // pinned-bucket/same-bucket
        // pinned-bucket/object-checked. The root is not an object.
        if (key !== "") await runChecks(this.parts.versions, this.rows, [{ bucket, key, checks: checks?.get(key) }]);
      }
    }
  }

  /** inode/all-names-writable */
  async open(ref: InodeRef, ...actions: readonly InodeAction[]): Promise<Inode> {
    const inode = await this.find(ref);
    await this.authorize(keyOf(inode), actions, inode.path.startsWith("/"));
    if (inode.isDirectory || inode.target.snapshot !== undefined || !actions.includes("write")) return inode;
    for (const { target } of await this.parts.versions.links.others(this, inode))
      await this.authorize(target.key, ["write"]);
    return inode;
  }

  /** inode/authorized-first. `isDirectory`: what a name that does not exist would become. */
  async entry(
    { parent: ref, name }: EntryRef,
    actions: readonly InodeAction[],
    isDirectory = false,
  ): Promise<FoundEntry> {
    const parent = await this.find(ref);
    if (!parent.isDirectory) {
      await this.authorize(keyOf(parent), ["stat"]);
      throw errnoError("ENOTDIR", `Cannot use ${name} in ${ref.path}: that is not a directory`);
    }
    const path = pathIn(parent.path, name);
    checkPath(path);
    const inode = await this.at(path);
    await this.authorize((inode?.isDirectory ?? isDirectory) ? keyOfDirectory(path) : path, actions);
    return { parent, path, inode };
  }
}

export class InodeWork extends InodeView {
  readonly change: QueuedChange;
  readonly now: NonNullable<PosixFields["changed"]>;
  readonly user: string;

  constructor(parts: StoreParts, change: QueuedChange, bucket: string, options: InodeOptions) {
    super(parts, change.rows, bucket, options);
    this.change = change;
    this.now = timeOf(parts.clock.wallMs());
    this.user = options.user ?? "";
  }
}

/** inode/read-only-snapshots */
export function checkWritable(...inodes: readonly (Inode | undefined)[]): void {
  for (const inode of inodes) {
    if (inode === undefined) continue;
    if (inode.target.snapshot === undefined && !(inode.isDirectory && inode.folder === undefined)) continue;
    throw errnoError("EROFS", `Cannot change ${inode.path}: snapshots are read-only; copy the file to another path`);
  }
}

function needsOf(bucket: string, { refs = [], entries = [], path }: Named): Needs {
  if (isStagingName(bucket))
    throw new ObjectStoreError("no-such-bucket", `Cannot use the bucket ${bucket}: it does not exist`);
  for (const ref of refs) checkRef(ref);
  for (const entry of entries) checkEntry(entry);
  if (path !== undefined) checkPath(path);
  const paths = [
    ...refs.map((ref) => ref.path),
    ...entries.flatMap(({ parent, name }) => [parent.path, pathIn(parent.path, name)]),
    ...(path === undefined ? [] : [path]),
  ];
  const keys = paths.flatMap((one) => [one, keyOfDirectory(one)]);
  return { objects: keys.map((key) => ({ bucket, key })), keys: paths.includes("") ? [rootDirectoryKey(bucket)] : [] };
}

/** Carries an error through the queues, which reject only the request that throws an `ObjectStoreError`. */
class Rejection extends ObjectStoreError {
  readonly error: AlthingError;

  constructor(error: AlthingError) {
    super("precondition-failed", error.message);
    this.error = error;
  }
}

function wrap(error: unknown): never {
  if (!(error instanceof AlthingError) || error instanceof ObjectStoreError) throw error;
  const isOwn = (["SESSION_EXPIRED", "ACCESS_DENIED", "REQUEST_INVALID"] as const).some((code) => hasCode(error, code));
  throw isOwn || error.details["errno"] !== undefined ? new Rejection(error) : error;
}

function unwrap(error: unknown): never {
  throw error instanceof Rejection ? error.error : error;
}

export async function inSnapshot<R>(
  parts: StoreParts,
  { bucket, ...named }: InBucket & Named,
  options: InodeOptions,
  run: (view: InodeView) => Promise<R>,
): Promise<R> {
  const read = (rows: TransactionRows): Promise<R> => run(new InodeView(parts, rows, bucket, options)).catch(wrap);
  return await parts.reads.submit({ ...needsOf(bucket, named), run: read }).catch(unwrap);
}

/** `keys`: further rows to read, so that the next transaction can guess them (fs-write/guessed-reads). */
export type Prediction = Pick<Change<unknown>, "isPredictable" | "keys">;

interface Changed extends Named, Prediction {
  /** New blobs, which `run` must reference or release. They are released if the request is a replay. */
  readonly contents?: readonly Content[];
}

export async function inTransaction<R>(
  parts: StoreParts,
  request: Sequenced | InBucket,
  { contents = [], isPredictable = false, keys: further = [], ...named }: Changed,
  options: InodeOptions,
  run: (work: InodeWork) => Promise<R>,
): Promise<R> {
  const { bucket } = request;
  const { guard } = options;
  const { objects, keys = [] } = needsOf(bucket, named);
  const isGuarded = guard !== undefined && "session" in request;
  const guarded = async (change: QueuedChange): Promise<R> => {
    const unused = [...contents];
    change.cause = "write";
    const once = (): Promise<R> => {
      unused.length = 0;
      return run(new InodeWork(parts, change, bucket, options));
    };
    const result = await (isGuarded ? guard.run(change, request, once) : once());
    for (const content of unused) change.release(content);
    return result;
  };
  const all = [...keys, ...further, ...(isGuarded ? guard.keys(request) : [])];
  const queued = { objects, keys: all, bucket, contents, isPredictable, needsPruning: true };
  return await parts.changes.submit({ ...queued, run: (change) => guarded(change).catch(wrap) }).catch(unwrap);
}
