/**
 * Hard links. Each name of an inode has a complete row, and the rows share their blobs like copies. So listings,
 * snapshots, lifecycle rules, the audit and backups need not know about links (design/files.md#inodes).
 *
 * hard-link/same-inode. All names of an inode have the same contents, ETag and POSIX attributes. One transaction
 *     changes them all.
 * hard-link/count. `links` is the number of names, however a name is removed: `object-versions.ts` calls `detach`
 *     whenever a row stops being the newest version.
 *
 * Example: a and b are links. An S3 put replaces a with a new inode. b keeps the old contents, and has one link.
 */
import type { Clock } from "../../ports/clock.ts";
import type { TreeLocation } from "../namespace/name-tree.ts";
import type { RowReader } from "../namespace/transaction-rows.ts";
import type { BucketRow } from "./bucket-table.ts";
import type { QueuedChange } from "./change-queue.ts";
import { withoutContentMetadata } from "./content-metadata.ts";
import { InodeIndex, isSamePlace, type Place, placeOf } from "./inode-index.ts";
import type { LockTarget } from "./object-lock.ts";
import type { ObjectRow } from "./object-row.ts";
import { timeOf } from "./posix-fields.ts";
import type { Layouts } from "./stored-content.ts";

type Target = LockTarget & { readonly bucket: BucketRow; readonly key: string };
type Restored = Pick<ObjectRow, "content" | "modifiedMs" | "isShared" | "posix">;

/** A name of an inode. */
export interface Link {
  readonly target: Target;
  readonly found: { readonly location: TreeLocation; readonly newest: ObjectRow };
}

/** The part of `ObjectVersions` that links use. */
interface Versions {
  readonly layouts: Layouts;
  find(reader: RowReader, target: Target): Promise<Link["found"] | undefined>;
  change(
    work: QueuedChange,
    target: Target,
    versionId: undefined,
    change: (row: ObjectRow) => ObjectRow,
    options: { readonly isSilent: boolean },
  ): Promise<ObjectRow>;
}

export const indexedInode = (row: Pick<ObjectRow, "posix"> | undefined): string | undefined =>
  row?.posix?.isIndexed === true ? row.posix.inode : undefined;

type Reads = Pick<QueuedChange, "rows">;

const indexOf = ({ rows }: Reads, { bucket }: Target): InodeIndex => new InodeIndex(rows, bucket.partOf ?? bucket.id);

/** hard-link/same-inode. The row of another name, after the inode has become what `row` says. */
export function withInodeOf(other: ObjectRow, row: ObjectRow): ObjectRow {
  const { checksum: _, partSizes: __, partChecksums: ___, uploadId: ____, ...rest } = other;
  const { content, etag, modifiedMs, posix, checksum, partSizes, partChecksums } = row;
  const { encryption } = row.attributes;
  const attributes = etag === other.etag ? other.attributes : withoutContentMetadata(other.attributes);
  return {
    ...rest,
    ...(checksum !== undefined && { checksum }),
    ...(partSizes !== undefined && { partSizes }),
    ...(partChecksums !== undefined && { partChecksums }),
    attributes: encryption === undefined ? attributes : { ...attributes, encryption },
    content,
    etag,
    modifiedMs,
    posix,
    isShared: true,
  };
}

export class HardLinks {
  readonly #versions: Versions;
  readonly #clock: Pick<Clock, "wallMs">;

  constructor(versions: Versions, clock: Pick<Clock, "wallMs">) {
    this.#versions = versions;
    this.#clock = clock;
  }

  /** Adds a name whose row was just written, without `links`. */
  async attach(work: QueuedChange, target: Target, location: TreeLocation, inode: string): Promise<void> {
    const index = indexOf(work, target);
    const places = [...(await index.places(inode)), placeOf(location)];
    index.setPlaces(inode, places);
    if (places.length > 1) await this.#count(work, target, inode, places);
  }

  /** hard-link/count. Removes a name. */
  async detach(work: QueuedChange, target: Target, location: TreeLocation, inode: string): Promise<void> {
    const index = indexOf(work, target);
    const own = placeOf(location);
    const places = (await index.places(inode)).filter((place) => !isSamePlace(place, own));
    index.setPlaces(inode, places);
    await this.#count(work, target, inode, places);
  }

  /** bucket-restore/inodes. A further name of an inode shares the content of the first, and releases its own. */
  async restored<V extends Restored>(work: QueuedChange, target: Target, version: V): Promise<V> {
    const inode = indexedInode(version);
    if (inode === undefined || version.posix?.links === undefined) return version;
    const [first] = await this.#at(work, target, inode, (await indexOf(work, target).places(inode)).slice(0, 1));
    if (first === undefined) return { ...version, isShared: true };
    const { content, modifiedMs } = first.found.newest;
    await this.#versions.layouts.share(work.rows, content);
    await this.#versions.layouts.drop(work, version.content, false);
    return { ...version, content, modifiedMs, isShared: true };
  }

  /** The other names of a file. */
  async others(work: Reads, { target, found }: Link): Promise<readonly Link[]> {
    const inode = indexedInode(found.newest);
    if (inode === undefined || found.newest.posix?.links === undefined) return [];
    const own = placeOf(found.location);
    const places = (await indexOf(work, target).places(inode)).filter((place) => !isSamePlace(place, own));
    return await this.#at(work, target, inode, places);
  }

  async #count(work: QueuedChange, target: Target, inode: string, places: readonly Place[]): Promise<void> {
    const change = { links: places.length > 1 ? places.length : undefined, changed: timeOf(this.#clock.wallMs()) };
    const counted = (row: ObjectRow): ObjectRow => ({ ...row, posix: { ...row.posix, ...change } });
    for (const link of await this.#at(work, target, inode, places)) {
      await this.#versions.change(work, link.target, undefined, counted, { isSilent: false });
    }
  }

  async #at(work: Reads, known: Target, inode: string, places: readonly Place[]): Promise<readonly Link[]> {
    const index = indexOf(work, known);
    const links = await Promise.all(
      places.map(async (place): Promise<readonly Link[]> => {
        const target = { bucket: known.bucket, key: await index.pathOf(place) };
        const found = await this.#versions.find(work.rows, target);
        // Inode numbers are hashes, so a collision must not stop the node.
        return found !== undefined && indexedInode(found.newest) === inode ? [{ target, found }] : [];
      }),
    );
    return links.flat();
  }
}
