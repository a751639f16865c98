/**
 * Open directories. A listing holds one page of entries at a time, and gives the kernel their attributes too, so
 * `ls -l` needs no request for each file. An entry's offset is its position in the listing.
 *
 * mount/no-stale-entries. The kernel caches a listed name only if its page is within the cache timeout, and this mount
 *     has not changed the directory since. Otherwise a listing could bring a deleted name back.
 */
import type { InodeCalls } from "../fs/inodes/inode-service.ts";
import type { Cluster } from "./cluster.ts";
import type { Reply, Request } from "./fuse/channel.ts";
import { SyscallError } from "./fuse/errno.ts";
import { directoryEntry, ENTRY_BYTES, openReply, readU64, zeroed } from "./fuse/protocol.ts";
import type { Inode, InodeCache } from "./inode-cache.ts";

const PAGE_ENTRIES = 1_000;
/** "." and ".." */
const DOTS = 2;
const NO_ENTRY = zeroed(ENTRY_BYTES);

interface Page {
  /** The offset of the first entry. */
  readonly offset: number;
  readonly entries: InodeCalls["readdir"]["response"]["entries"];
  readonly startedMs: number;
}

interface Listing {
  page: Page | undefined;
  /** Where each page starts, for `seekdir`. */
  starts: { readonly offset: number; readonly next?: string }[];
  /** The offset after the last entry, once it is known. */
  end: number;
}

const newListing = (): Listing => ({ page: undefined, starts: [{ offset: DOTS }], end: Number.POSITIVE_INFINITY });

export class Listings {
  readonly #cluster: Cluster;
  readonly #cache: InodeCache;
  readonly #listings = new Map<number, Listing>();
  #lastHandle = 0;

  constructor(cluster: Cluster, cache: InodeCache) {
    this.#cluster = cluster;
    this.#cache = cache;
  }

  open(): Reply {
    this.#listings.set(++this.#lastHandle, newListing());
    return [openReply(this.#lastHandle, { keepsCache: false })];
  }

  release({ body }: Request): Reply {
    this.#listings.delete(readU64(body, 0));
    return [];
  }

  async read(request: Request): Promise<Reply> {
    const directory = this.#cache.get(request.nodeId);
    const listing = this.#listings.get(readU64(request.body, 0));
    if (listing === undefined) throw new SyscallError("EBADF");
    const offset = readU64(request.body, 8);
    if (offset === 0) Object.assign(listing, newListing()); // `rewinddir` shows the current state
    const page = await this.#pageAt(directory, listing, Math.max(offset, DOTS));

    const parts: Uint8Array[] = [];
    const dots = [directory, directory.names[0]?.parent ?? directory];
    for (const [i, { attributes }] of dots.entries()) {
      if (i >= offset) parts.push(NO_ENTRY, directoryEntry(".".repeat(i + 1), attributes, i + 1));
    }
    if (page === undefined) return parts;
    let room = request.body.readUInt32LE(16) - parts.reduce((bytes, { length }) => bytes + length, 0);
    // mount/no-stale-entries
    const isCurrent = this.#cache.remainingMs(page.startedMs) > 0 && directory.namesChangedMs < page.startedMs;
    const entered: Inode[] = [];
    for (let at = Math.max(offset, DOTS); ; at++) {
      const listed = page.entries[at - page.offset];
      if (listed === undefined) break;
      const { name, attributes } = listed;
      const dirent = directoryEntry(name, attributes, at + 1);
      room -= ENTRY_BYTES + dirent.length;
      if (room < 0) break;
      const found = { path: directory.pathOf(name), attributes };
      const isValid = isCurrent && !this.#cache.isSuperseded(directory, name, found, page.startedMs);
      const known = isValid ? this.#cache.enter(directory, name, found, page.startedMs) : undefined;
      if (known !== undefined) entered.push(known.inode);
      parts.push(known?.entry ?? NO_ENTRY, dirent);
    }
    request.undo = () => {
      for (const { id } of entered) this.#cache.forget(id, 1);
    };
    return [Buffer.concat(parts)];
  }

  /** Undefined: the listing ends before `offset`. */
  async #pageAt(directory: Inode, listing: Listing, offset: number): Promise<Page | undefined> {
    while (offset < listing.end) {
      const { page, starts } = listing;
      if (page !== undefined && offset >= page.offset && offset < page.offset + page.entries.length) return page;
      const index = starts.findLastIndex((start) => start.offset <= offset);
      const { offset: first, ...token } = starts[index] ?? { offset: DOTS };
      const startedMs = performance.now();
      const { entries, next } = await this.#cluster.call("readdir", {
        directory: directory.ref,
        limit: PAGE_ENTRIES,
        ...token,
      });
      listing.page = { offset: first, entries, startedMs };
      starts.length = index + 1;
      listing.end = next === undefined ? first + entries.length : Number.POSITIVE_INFINITY;
      if (next !== undefined) starts.push({ offset: first + entries.length, next });
    }
    return undefined;
  }
}
