/** Writes the contents of files into a restored data directory, offline. */
import { slotOfBlob } from "../fs/contents/blob-nodes.ts";
import type { Ports } from "../ports/ports.ts";
import { BLOBS_DIRECTORY } from "../storage/blobs/blob-files.ts";
import type { BlobId } from "../storage/blobs/blob-id.ts";
import { BlobStore } from "../storage/blobs/blob-store.ts";
import { OrderedWork } from "./ordered-work.ts";

export interface SavedBlob {
  readonly id: BlobId;
  readonly body: Uint8Array;
}

/** Passes all blobs to `visit`. It can be called any number of times. */
export type SavedBlobs = (visit: (blob: SavedBlob) => Promise<void> | void) => Promise<unknown>;

export interface BlobFilling {
  readonly blobs: SavedBlobs;
  /** True if this node stores the blobs of the slot. */
  readonly isOwner: (slot: number) => boolean;
  /** Called with the number of bytes read so far. */
  readonly onProgress: (bytes: number) => void;
}

/** Fails with errors of the disk, and as `blobs` does. */
export async function fillBlobs(ports: Ports, { blobs, isOwner, onProgress }: BlobFilling): Promise<void> {
  let store: BlobStore | undefined;
  let bytes = 0;
  const puts = new OrderedWork<void>(() => undefined);
  try {
    await blobs(async ({ id, body }) => {
      bytes += body.length;
      onProgress(bytes);
      const slot = slotOfBlob(id);
      if (!isOwner(slot)) return;
      // A full disk reports its own error
      store ??= await BlobStore.open(ports, { directory: BLOBS_DIRECTORY, hasSpaceFor: () => true });
      await puts.add(body.length, store.put({ id, slot, parts: [body] }));
    });
    await puts.end();
  } finally {
    await store?.close();
  }
}
