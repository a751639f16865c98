/** The inodes of a node, over the rows of its object store. Wires together the components of this directory. */
import { hasCode } from "../../base/errors.ts";
import type { TaskPorts } from "../../ports/background-task.ts";
import type { ObjectStoreTuning } from "../objects/database-object-store.ts";
import type { PosixFields } from "../objects/posix-fields.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { changeAttributes, posixOf, xattrsAfter } from "./attribute-changes.ts";
import { Compactor } from "./compactor.ts";
import { type ContentChange, FileContents } from "./file-contents.ts";
import { foundOf, hasSealedEtag, withEtags } from "./inode-attributes.ts";
import type { Inode } from "./inode-finder.ts";
import {
  type Capacity,
  contentIn,
  dataRanges,
  existing,
  getattr,
  readdir,
  regularFile,
  resolve,
  stat,
  statfs,
} from "./inode-reads.ts";
import { attributesIn, check, checkOffset, checkRef, checkSize } from "./inode-requests.ts";
import {
  type Found,
  type InodeCalls,
  type InodeRead,
  type InodeRef,
  type InodeWrite,
  type Sequenced,
  WRITE_BYTES_MAX,
  WRITE_RANGES_MAX,
} from "./inode-service.ts";
import type { InodeOptions, InodeStore, StoreCallName } from "./inode-store.ts";
import { checkWritable, inSnapshot, inTransaction } from "./inode-work.ts";
import { release, releaseKept } from "./kept-inodes.ts";
import { LayoutPages } from "./layout-pages.ts";
import { create, link, rename, rmdir, unlink } from "./name-changes.ts";
import { Slices } from "./slices.ts";

export interface InodeStoreOptions extends TaskPorts {
  readonly parts: StoreParts;
  readonly capacity: () => Promise<Capacity>;
  readonly tuning?: Pick<ObjectStoreTuning, "extentsMax" | "joinMin" | "windowExtents">;
}

type Handlers = {
  readonly [Name in StoreCallName]: (
    request: InodeCalls[Name]["request"],
    options: InodeOptions,
  ) => Promise<InodeCalls[Name]["response"]>;
};

/** Entries in a row or a page of a written file: about 3 KB, which a write reads and writes on each level. */
const PAGE_EXTENTS = 64;

export function openInodeStore(options: InodeStoreOptions): InodeStore {
  return new DatabaseInodeStore(options);
}

class DatabaseInodeStore implements InodeStore {
  readonly #parts: StoreParts;
  readonly #pages: LayoutPages;
  readonly #compactor: Compactor;
  readonly #contents: FileContents;
  readonly #handlers: Handlers;

  constructor({ tuning = {}, capacity, ...options }: InodeStoreOptions) {
    const { parts } = options;
    const pages = new LayoutPages(parts);
    const slices = new Slices(parts, pages, Math.min(PAGE_EXTENTS, tuning.extentsMax ?? PAGE_EXTENTS));
    this.#parts = parts;
    this.#pages = pages;
    this.#compactor = new Compactor({
      ...options,
      pages,
      slices,
      joinMin: tuning.joinMin,
      windowExtents: tuning.windowExtents,
    });
    this.#contents = new FileContents(parts, slices, this.#compactor);
    this.#handlers = { ...this.#reads(capacity), ...this.#changes() };
  }

  async call<Name extends StoreCallName>(
    name: Name,
    request: InodeCalls[Name]["request"],
    options: InodeOptions = {},
  ): Promise<InodeCalls[Name]["response"]> {
    const response = await this.#handlers[name](request, options);
    return hasSealedEtag(response) ? await withEtags(this.#parts.encryption, response) : response;
  }

  async write(request: InodeWrite, bytes: Uint8Array, options: InodeOptions = {}): ReturnType<InodeStore["write"]> {
    const { ranges } = request;
    const isSmall = ranges.length <= WRITE_RANGES_MAX && bytes.length <= WRITE_BYTES_MAX;
    check(isSmall, "write", `it may have ${WRITE_RANGES_MAX} ranges and ${WRITE_BYTES_MAX} bytes`);
    for (const { offset, byteCount } of ranges) {
      checkSize(byteCount);
      if (offset !== "end") checkSize(offset);
    }
    const byteCount = ranges.reduce((sum, range) => sum + range.byteCount, 0);
    check(byteCount === bytes.length, "write", `its ranges have ${byteCount} bytes, and ${bytes.length} were sent`);
    checkRef(request.file);
    const written = await this.#contents.change(request, { ranges, bytes }, options);
    return hasSealedEtag(written) ? await withEtags(this.#parts.encryption, written) : written;
  }

  async read({ bucket, file, from, to }: InodeRead, options: InodeOptions = {}): ReturnType<InodeStore["read"]> {
    checkRange(from, to);
    return await inSnapshot(this.#parts, { bucket, refs: [file] }, options, async (view) => {
      const inode = regularFile(await view.open(file, "read"));
      const content = await contentIn(view, this.#pages, inode, { from, to });
      await this.#parts.contents.checkKeys(content);
      const byteCount = content.type === "inline" ? content.bytes.length : content.byteCount;
      const stored = foundOf(inode);
      const found = hasSealedEtag(stored) ? await withEtags(this.#parts.encryption, stored) : stored;
      return { ...found, bytes: this.#parts.contents.read(content, 0, byteCount) };
    });
  }

  releaseKept(bucket: string, session: string): Promise<void> {
    return releaseKept(this.#parts, bucket, session);
  }

  close(): Promise<void> {
    return this.#compactor.close();
  }

  #reads(
    capacity: InodeStoreOptions["capacity"],
  ): Pick<Handlers, "resolve" | "lookup" | "getattr" | "readdir" | "xattrs" | "data-ranges" | "statfs"> {
    const parts = this.#parts;
    return {
      resolve: ({ bucket, path }, options) =>
        inSnapshot(parts, { bucket, path }, options, (view) => resolve(view, path)),
      lookup: (request, options) =>
        inSnapshot(parts, { bucket: request.bucket, entries: [request] }, options, async (view) => {
          const { inode, path } = await view.entry(request, ["stat"]);
          return await stat(view, existing(inode, path));
        }),
      getattr: (request, options) =>
        inSnapshot(parts, { bucket: request.bucket, refs: [request.file] }, options, (view) => getattr(view, request)),
      readdir: (request, options) =>
        inSnapshot(parts, { bucket: request.bucket, refs: [request.directory] }, options, (view) =>
          readdir(view, request),
        ),
      xattrs: ({ bucket, file }, options) =>
        inSnapshot(parts, { bucket, refs: [file] }, options, async (view) => ({
          xattrs: Object.fromEntries(posixOf(await view.open(file, "read")).xattrs ?? []),
        })),
      "data-ranges": (request, options) => {
        const { bucket, file, from, limit } = request;
        for (const number of [from, limit]) checkOffset(number);
        return inSnapshot(parts, { bucket, refs: [file] }, options, (view) => dataRanges(view, this.#pages, request));
      },
      statfs: async ({ bucket, path }, options) => {
        const space = await capacity();
        return await inSnapshot(parts, { bucket, path }, options, (view) => statfs(view, path, space));
      },
    };
  }

  #changes(): Pick<
    Handlers,
    "create" | "link" | "unlink" | "rmdir" | "rename" | "release" | "setattr" | "setxattr" | "punch-hole"
  > {
    const parts = this.#parts;
    return {
      create: (request, options) =>
        inTransaction(parts, request, { entries: [request], ...this.#contents.prediction }, options, (work) =>
          create(work, request),
        ),
      link: (request, options) =>
        inTransaction(parts, request, { refs: [request.file], entries: [request] }, options, (work) =>
          link(work, request),
        ),
      unlink: (request, options) =>
        evenIfFull((isFull) =>
          inTransaction(parts, request, { entries: [request] }, options, (work) => unlink(work, request, isFull)),
        ),
      rmdir: (request, options) =>
        evenIfFull((isFull) =>
          inTransaction(parts, request, { entries: [request] }, options, (work) => rmdir(work, request, isFull)),
        ),
      rename: (request, options) =>
        inTransaction(parts, request, { entries: [request.from, request.to] }, options, (work) =>
          rename(work, request),
        ),
      release: (request, options) =>
        inTransaction(parts, request, { refs: [request.file] }, options, (work) => release(work, request)),
      setattr: (request, options) => {
        const { size } = request;
        if (request.isClosing === true) return this.#reportClose(request, options);
        if (size === undefined) return this.#setAttributes(request, options, () => attributesIn(request));
        checkSize(size);
        return this.#changeContents(request, request.isGrowing === true ? { sizeMin: size } : { size }, options);
      },
      setxattr: (request, options) =>
        this.#setAttributes(request, options, (inode) => ({ xattrs: xattrsAfter(posixOf(inode), request) })),
      "punch-hole": (request, options) => {
        checkRange(request.from, request.to);
        return this.#changeContents(request, { hole: request }, options);
      },
    };
  }

  #setAttributes(
    request: Sequenced & { readonly file: InodeRef },
    options: InodeOptions,
    fieldsOf: (inode: Inode) => PosixFields,
  ): Promise<Found> {
    return inTransaction(this.#parts, request, { refs: [request.file] }, options, async (work) => {
      const inode = await work.open(request.file, "write");
      checkWritable(inode);
      await changeAttributes(work, inode, fieldsOf(inode));
      return foundOf(await work.find(inode));
    });
  }

  async #reportClose(request: InodeCalls["setattr"]["request"], options: InodeOptions): Promise<Found> {
    const changes: unknown[] = Object.values({ ...attributesIn(request), size: request.size });
    check(
      changes.every((one) => one === undefined),
      "close",
      "it changes no attribute",
    );
    const { versions } = this.#parts;
    return await inTransaction(this.#parts, request, { refs: [request.file] }, options, async (work) => {
      const file = regularFile(await work.open(request.file, "write"));
      checkWritable(file);
      for (const { target, found } of [file, ...(await versions.links.others(work.change, file))]) {
        versions.events.report(work.change, target, "created", found.newest, "close");
        if (found.newest.posix?.draft === undefined) continue;
        // file-write/version-id
        await versions.change(work.change, target, undefined, (row) => ({
          ...row,
          posix: { ...row.posix, draft: undefined },
        }));
      }
      return foundOf(await work.find(file));
    });
  }

  async #changeContents(
    request: Sequenced & { readonly file: InodeRef },
    change: ContentChange,
    options: InodeOptions,
  ): Promise<Found> {
    const { path, attributes } = await this.#contents.change(request, change, options);
    return { path, attributes };
  }
}

function checkRange(from: number, to: number): void {
  checkOffset(from);
  checkOffset(to);
  check(from <= to, "range", "it ends before it begins");
}

/** A full disk accepts only transactions that delete rows (design/storage.md#full-disks). */
async function evenIfFull<R>(remove: (isDiskFull: boolean) => Promise<R>): Promise<R> {
  try {
    return await remove(false);
  } catch (error) {
    if (!hasCode(error, "DISK_FULL")) throw error;
    return await remove(true);
  }
}
