/** An object store over the database in memory, for tests. */
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { seededRandom } from "../../ports/random.ts";
import { FakeObserver } from "../../sim/testing/fake-ports.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import { INLINE_BYTES_MAX } from "../contents/content-store.ts";
import { writerSessionKey } from "../contents/sessions.ts";
import { type ObjectStoreOptions, type OpenObjectStore, openObjectStore } from "../objects/database-object-store.ts";
import type { NewObject, ObjectName, ObjectStore, StoredObject } from "../objects/object-store.ts";
import { MemoryContents } from "./memory-contents.ts";

const TINY = { batchMax: 4, blobBytes: 4, partBytesMin: 5, extentsMax: 6, joinMin: 3 };

export class ObjectWorld {
  readonly cluster: MemoryCluster;
  readonly contents: MemoryContents;
  readonly store: OpenObjectStore;
  readonly observer: FakeObserver = new FakeObserver();
  #nodes = 0;

  /** Without `tuning` everything is small: blobs have 4 bytes. */
  constructor(options: Partial<ObjectStoreOptions> = {}, splits: readonly string[] = []) {
    this.cluster = new MemoryCluster(splits);
    const { blobBytes = BLOB_BYTES_MAX } = options.tuning ?? TINY;
    this.contents = new MemoryContents({ blobBytes, inlineMax: Math.min(blobBytes, INLINE_BYTES_MAX) });
    this.store = this.open(options);
  }

  /** The store of another node, with the same database and blobs. */
  open(options: Partial<ObjectStoreOptions> = {}): OpenObjectStore {
    const node = ++this.#nodes;
    const prng = new Prng(node);
    return openObjectStore({
      database: node === 1 ? this.cluster.db : this.cluster.databaseOf(this.cluster.newGateway()),
      contents: node === 1 ? this.contents : new MemoryContents({ session: node }, this.contents.blobs),
      features: { isActive: () => true },
      clock: this.cluster.link.clock,
      random: seededRandom(prng),
      kernels: nodeKernels,
      observer: this.observer,
      node: `n${node}`,
      tuning: TINY,
      timeBounds: () => {
        const nowMs = this.cluster.link.clock.wallMs();
        return Promise.resolve({ earliestMs: nowMs, latestMs: nowMs });
      },
      // It reads the rows as a node does, but needs none.
      requireSessions: (tx, sessions) => tx.getMany(sessions.map(writerSessionKey)).then(() => undefined),
      ...options,
    });
  }

  until<T>(work: Promise<T>, boundMs?: number): Promise<T> {
    return this.cluster.link.until(work, boundMs);
  }

  async bucket(name = "photos"): Promise<void> {
    await this.until(this.store.createBucket(name, { owner: "ada" }));
  }

  /** An object with this text, whose ETag is the text too. */
  objectOf(key: string, body: string, more: Partial<NewObject> = {}): NewObject {
    const content = this.contents.store(utf8(body));
    return { bucket: "photos", key, headers: {}, metadata: {}, tags: {}, content, etag: `etag-${body}`, ...more };
  }

  put(key: string, body: string, more: Partial<NewObject> = {}): ReturnType<ObjectStore["put"]> {
    return this.store.put(this.objectOf(key, body, more));
  }

  async text(key: string, versionId?: string | null): Promise<string> {
    const options = versionId === undefined ? {} : { versionId };
    return this.textOf(await this.until(this.store.get({ bucket: "photos", key }, options)));
  }

  textOf({ content }: Pick<StoredObject, "content">): string {
    return new TextDecoder().decode(this.contents.bytesOf(content));
  }

  nameOf(key: string): ObjectName {
    return { bucket: "photos", key };
  }
}
