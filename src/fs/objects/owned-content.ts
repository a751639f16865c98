/** Contents that were written and that no row references yet. */
import { AlthingError } from "../../base/errors.ts";
import { bytesIn } from "../contents/content-blobs.ts";
import type { Blobs, Content, ContentStore, Extent } from "../contents/content-store.ts";
import { type EncryptedContents, type EncryptionKey, MANAGED } from "../encryption/encrypted-contents.ts";
import { isEncrypted } from "../encryption/extent-cipher.ts";

export const isInBlobs = ({ type }: Content): boolean => type === "blobs";

export const mayHaveCommitted = (error: unknown): boolean =>
  !(error instanceof AlthingError) || error.retry === "unsafe";

/** Runs the last transaction that may reference the contents. If it fails, they are discarded or left to an audit. */
export async function owning<R>(store: ContentStore, contents: readonly Content[], work: () => Promise<R>): Promise<R> {
  try {
    const result = await work();
    store.settle(contents, "committed");
    return result;
  } catch (error) {
    discardOrAudit(store, contents, error);
    throw error;
  }
}

/** Call after the failure of a call that may have referenced the contents. No later transaction may reference them. */
export function discardOrAudit(store: ContentStore, contents: readonly Content[], error: unknown): void {
  const blobs = contents.filter(isInBlobs);
  if (blobs.length === 0) return;
  if (mayHaveCommitted(error)) store.settle(blobs, "unknown");
  else store.discard(blobs);
}

/** Converts a content to blobs, so that it can become part of a larger one. */
export async function asBlobs(store: EncryptedContents, content: Content, encryption?: EncryptionKey): Promise<Blobs> {
  if (content.type === "blobs") return content;
  if (content.bytes.length === 0) return { type: "blobs", byteCount: 0, extents: [] };
  const writer = store.write({ inline: false, encryption });
  await writer.write(content.bytes);
  const written = await writer.finish();
  if (written.type === "blobs") return written;
  throw new TypeError("a content store keeps a content in blobs on request");
}

/** Copies the bytes of scattered extents into new blobs. */
export async function rewritten(contents: EncryptedContents, extents: readonly Extent[]): Promise<Blobs> {
  const byteCount = bytesIn(extents);
  const writer = contents.write({ inline: false, encryption: extents.some(isEncrypted) ? MANAGED : undefined });
  try {
    for await (const bytes of contents.read({ type: "blobs", byteCount, extents }, 0, byteCount))
      await writer.write(bytes);
    return (await writer.finish()) as Blobs; // not inline
  } catch (error) {
    writer.abandon();
    throw error;
  }
}
