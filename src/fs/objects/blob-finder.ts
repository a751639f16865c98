/**
 * Finds the file that a blob belongs to by scanning all rows in key order. Only for messages about a lost blob: it
 * is slow, because there is no index from blobs to rows.
 */
import type { Tuple } from "../../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { blobCount } from "../contents/content-blobs.ts";
import { decodeFolder, isFolderRow } from "../namespace/tree-rows.ts";
import { decodeRetained } from "../namespace/tree-snapshots.ts";
import { decodeBucket, keptOf, trashOf } from "./bucket-table.ts";
import { decodeRow, layoutsIn } from "./layout-rows.ts";
import { allBuckets, LAYOUTS, NAMES, RETAINED, UPLOADS, VERSION } from "./object-keys.ts";
import { decodeObject } from "./object-row.ts";
import { RowReferences } from "./row-references.ts";
import { keyOfUpload } from "./uploads.ts";

interface Entry {
  /** The id of the parent folder or bucket. */
  readonly folder: string;
  readonly name: string;
}

/** Bounds the memory. With more folders or layouts, the path may be incomplete or unknown. */
const ENTRIES_MAX = 200_000;

export class BlobFinder {
  readonly #id: BlobId;
  readonly #references = new RowReferences();
  readonly #buckets = new Map<string, string>();
  readonly #folders = new Map<string, Entry>();
  /** Layouts that contain the blob. */
  readonly #layouts = new Set<string>();
  /** The layouts that a layout extends or contains. */
  readonly #used = new Map<string, readonly string[]>();
  #upload: Entry | undefined;
  #found: Entry | undefined;

  constructor(id: BlobId) {
    this.#id = id;
  }

  visit(key: Tuple, value: Uint8Array): void {
    const [, kind, first = "", name = ""] = key as readonly string[]; // these parts are strings (`object-keys.ts`)
    if (kind === RETAINED[1]) {
      const row = [...NAMES, ...key.slice(RETAINED.length + 1, -1)]; // the row's original key
      this.visit(row, decodeRetained(value).value);
      return;
    }
    if (kind === allBuckets.from[1]) {
      const { id } = decodeBucket(value);
      this.#buckets.set(id, first);
      this.#buckets.set(trashOf(id), `${first}, deleted`);
      this.#buckets.set(keptOf(id), `${first}, deleted and still open`);
    } else if (kind === NAMES[1] && isFolderRow(value)) {
      const { id } = decodeFolder(key, value);
      // Live rows come first.
      if (!this.#folders.has(id) && this.#folders.size < ENTRIES_MAX) this.#folders.set(id, { folder: first, name });
    } else if (kind === UPLOADS[1] && key.length === 3) {
      const upload = keyOfUpload(value);
      this.#upload = { folder: upload.bucket, name: upload.key };
    }
    const used = kind === LAYOUTS[1] && key[3] === 0 ? layoutsIn(decodeRow(value)).map(({ id }) => id) : [];
    if (used.length > 0 && this.#used.size < ENTRIES_MAX) this.#used.set(first, used);
    const isReferenced = this.#isReferencedBy(key, value);
    if (kind === LAYOUTS[1] && isReferenced) this.#layouts.add(first);
    else if (kind === NAMES[1] && (isReferenced || this.#hasLayout(key, value))) {
      this.#found ??= { folder: first, name };
    } else if (kind === UPLOADS[1] && isReferenced) this.#found ??= this.#upload;
  }

  /** `bucket/key`, or undefined if no row references the blob. */
  get path(): string | undefined {
    if (this.#found === undefined) return undefined;
    let { folder, name: path } = this.#found;
    for (let parent = this.#folders.get(folder); parent !== undefined; parent = this.#folders.get(folder)) {
      path = parent.name + path;
      folder = parent.folder;
    }
    return `${this.#buckets.get(folder) ?? "?"}/${path}`;
  }

  #isReferencedBy(key: Tuple, value: Uint8Array): boolean {
    const { session, counter } = this.#id;
    return this.#references.of(key, value).extents.some((extent) => {
      const index = counter - extent.first;
      return extent.session === session && index >= 0 && index < blobCount(extent, BLOB_BYTES_MAX);
    });
  }

  #hasLayout(key: Tuple, value: Uint8Array): boolean {
    if (this.#layouts.size === 0 || isFolderRow(value) || (key.length > 4 && key[4] !== VERSION)) return false;
    const { content } = decodeObject(value);
    const ids = new Set(content.type === "blobs" && content.layout !== undefined ? [content.layout.id] : []);
    for (const id of ids) for (const used of this.#used.get(id) ?? []) ids.add(used);
    return [...ids].some((id) => this.#layouts.has(id));
  }
}
