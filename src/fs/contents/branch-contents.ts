/**
 * The contents of files as a branch sees them: the blobs of the cluster, which it shares with other keyspaces.
 * Leaves  deleting them to the audit, which reads every keyspace (`node/files/branch-blobs.ts`).
 *
 * branch-blob/never-released. Reference counts are rows, so they hold only within one keyspace. When a branch removes
 *     its last reference to a blob, it only requests an audit.
 */
import type { Database } from "../../database/database.ts";
import type { Content, ContentWriter, EncodingStore } from "./content-store.ts";
import { joinSession } from "./sessions.ts";

export function branchContents(shared: EncodingStore, main: Database, branch: Database): EncodingStore {
  /** A node begins one session a day. */
  const joined = new Map<number, Promise<void>>();
  const join = async (content: Content): Promise<void> => {
    try {
      for (const { session } of content.type === "blobs" ? content.extents : [])
        await joined.getOrInsertComputed(session, () => joinSession(branch, main, session));
    } catch (error) {
      joined.clear();
      shared.discard([content]);
      throw error;
    }
  };
  const joining = (writer: ContentWriter): ContentWriter => ({
    write: (bytes) => writer.write(bytes),
    abandon: () => writer.abandon(),
    finish: async () => {
      const content = await writer.finish();
      await join(content);
      return content;
    },
  });
  const { erasure } = shared;
  return {
    erasure: erasure && {
      isInherited: true,
      whyRejected: () => undefined,
      policyChanged: () => undefined,
      bucketChanged: (bucket) => erasure.bucketChanged(bucket),
    },
    write: (options) => joining(shared.write(options)),
    writeEncoded: (encode) => joining(shared.writeEncoded(encode)),
    writeBlob: async (stored) => {
      const id = await shared.writeBlob(stored);
      await join({ type: "blobs", byteCount: 1, extents: [{ session: id.session, first: id.counter, byteCount: 1 }] });
      return id;
    },
    read: (...range) => shared.read(...range),
    readEncoded: (...range) => shared.readEncoded(...range),
    recycle: (part) => shared.recycle?.(part),
    health: () => shared.health(),
    locate: (content) => shared.locate(content),
    release: (contents) => {
      shared.settle(contents, "committed");
      shared.requestAudit(); // branch-blob/never-released
    },
    discard: (contents) => shared.discard(contents),
    pendingBytes: () => new Map(),
    settle: (contents, outcome) => {
      shared.settle(contents, outcome);
      if (contents.some(({ type }) => type === "blobs")) shared.requestAudit(); // it measures the branch's space
    },
    requestAudit: () => shared.requestAudit(),
  };
}
