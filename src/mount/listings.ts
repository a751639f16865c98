/**
 * Open directories. A listing holds one page of entries at a time, and gives the kernel their attributes too, so
 * `ls -l` needs no request for each file. An entry's offset is its position in the listing.
 *
 * mount/stable-offsets. Until `rewinddir`, an offset always means the same entry, whatever is added or removed. So the
 *     names of earlier pages are retained for `seekdir`, which fails beyond `PASSED_CHARACTERS_MAX` of them.
 * mount/no-stale-entries. The kernel caches a listed name only if its page is within the cache timeout, and this mount
 *     has not changed the directory since. Otherwise a listing could bring a deleted name back.
 */
import type { InodeAttributes, InodeCalls } from "../fs/inodes/inode-service.ts";
import type { Cluster } from "./cluster.ts";
import type { Reply, Request } from "./fuse/channel.ts";
import { SyscallError } from "./fuse/errno.ts";
import { directoryEntry, ENTRY_BYTES, openReply, readU64, zeroed } from "./fuse/protocol.ts";
import type { Inode, InodeCache } from "./inode-cache.ts";

const PAGE_ENTRIES = 1_000;
/** "." and ".." */
const DOTS = 2;
/** mount/stable-offsets. About half a million entries. */
const PASSED_CHARACTERS_MAX = 32_000_000;
const NO_ENTRY = zeroed(ENTRY_BYTES);

type Entries = InodeCalls["readdir"]["response"]["entries"];
type PassedEntry = readonly [name: string, inode: string, type: InodeAttributes["type"]];

interface Page {
  /** The offset of the first entry. */
  readonly offset: number;
  /** Those of a passed page lack most attributes. */
  readonly entries:
    | Entries
    | readonly { readonly name: string; readonly attributes: Pick<InodeAttributes, "inode" | "type"> }[];
  readonly startedMs: number;
}

interface Listing {
  /** The newest page, and the position of the next one. */
  last: (Page & { readonly next: string | undefined }) | undefined;
  /** mount/stable-offsets: the earlier pages, each as the JSON of its `PassedEntry`s. */
  passed: { readonly offset: number; readonly json: string }[];
  passedCharacters: number;
}

const newListing = (): Listing => ({ last: undefined, passed: [], passedCharacters: 0 });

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
      const found = "size" in attributes ? { path: directory.pathOf(name), attributes } : undefined;
      const isValid =
        isCurrent && found !== undefined && !this.#cache.isSuperseded(directory, name, found, page.startedMs);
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
    for (;;) {
      const { last } = listing;
      if (last !== undefined && offset < last.offset) return passedPage(listing, offset);
      const end = last === undefined ? DOTS : last.offset + last.entries.length;
      if (offset < end) return last;
      if (last !== undefined && last.next === undefined) return undefined;
      const startedMs = performance.now();
      const { entries, next } = await this.#cluster.call("readdir", {
        directory: directory.ref,
        limit: PAGE_ENTRIES,
        ...(last?.next !== undefined && { next: last.next }),
      });
      if (listing.last !== last) continue; // the request of a killed process was still running
      if (last !== undefined) retain(listing, last);
      listing.last = { offset: end, entries, startedMs, next };
    }
  }
}

function retain(listing: Listing, { offset, entries }: Page): void {
  const json = JSON.stringify(entries.map(({ name, attributes: { inode, type } }): PassedEntry => [name, inode, type]));
  listing.passed.push({ offset, json });
  listing.passedCharacters += json.length;
  while (listing.passedCharacters > PASSED_CHARACTERS_MAX)
    listing.passedCharacters -= listing.passed.shift()?.json.length ?? 0;
}

function passedPage({ passed }: Listing, offset: number): Page {
  const page = passed.findLast((one) => one.offset <= offset);
  if (page === undefined) throw new SyscallError("EINVAL");
  const all = JSON.parse(page.json) as readonly PassedEntry[]; // written by `retain`
  const entries = all.map(([name, inode, type]) => ({ name, attributes: { inode, type } }));
  return { offset: page.offset, entries, startedMs: Number.NEGATIVE_INFINITY };
}
