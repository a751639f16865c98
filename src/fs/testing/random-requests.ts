/** Random requests of every kind that stores, shares or drops blobs. They contend for a few names in one bucket. */
import { AlthingError } from "../../base/errors.ts";
import type { Content } from "../contents/content-store.ts";
import type { ChosenPart, ObjectName, ObjectStore } from "../objects/object-store.ts";

const KEYS = ["a", "é", "d/a", "d/\u{1f600}"];
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {} };
const SNAPSHOTS = ["s1", "s2"];
const ALL = 1_000;

export interface RandomRequestsOptions {
  readonly bucket: string;
  readonly below: (bound: number) => number;
  readonly write: (store: ObjectStore, inline: boolean) => Promise<Content>;
}

export class RandomRequests {
  /** The kinds of requests that have succeeded. */
  readonly succeeded: Set<string> = new Set();
  readonly #options: RandomRequestsOptions;
  readonly #requests: Readonly<Record<string, (store: ObjectStore) => Promise<unknown>>>;

  constructor(options: RandomRequestsOptions) {
    this.#options = options;
    const { bucket, below, write } = options;
    const put = async (store: ObjectStore): Promise<unknown> =>
      store.put({
        ...this.#name(),
        ...NO_ATTRIBUTES,
        content: await write(store, true),
        etag: "etag",
        conditions: below(8) === 0 ? { ifNoneMatch: "*" } : {},
      });
    this.#requests = {
      put,
      "put again": put,
      delete: (store) => store.delete(this.#name()),
      "delete version": async (store) => {
        const { versions } = await store.listVersions({ bucket, limit: ALL });
        if (versions.length === 0) return;
        const { key, versionId } = this.#pick(versions);
        await store.delete({ bucket, key }, { versionId });
      },
      copy: (store) => store.copy(this.#source(), this.#name(), {}),
      "copy while deleting": (store) => {
        const source = this.#name();
        return Promise.allSettled([store.copy(source, this.#name(), {}), store.delete(source)]);
      },
      rename: (store) => store.rename(bucket, this.#pick(KEYS), this.#pick(KEYS), { replace: true }),
      tag: (store) => store.setAttributes(this.#name(), { tags: { größe: `${below(9)}` } }),
      upload: (store) => this.#upload(store),
      append: async (store) => {
        const name = this.#name();
        for (let count = 1 + below(5); count > 0; count--) {
          await store.append(name, await write(store, below(2) === 0), { token: `${below(40)}` });
        }
      },
      snapshot: async (store) => {
        const name = this.#pick(SNAPSHOTS);
        const exists = (await store.snapshots.list(bucket)).some((one) => one.name === name);
        await (exists ? store.snapshots.remove(bucket, "", name) : store.snapshots.create(bucket, "", name));
      },
      trash: (store) =>
        below(3) === 0 ? store.trash.removeSome(bucket, {}) : store.trash.restore(this.#name(), { replace: true }),
    };
  }

  /** Sends one request. It may be rejected or fail. */
  async send(store: ObjectStore): Promise<void> {
    const [kind, request] = this.#pick(Object.entries(this.#requests));
    try {
      await request(store);
      this.succeeded.add(kind);
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
    }
  }

  /** Removes all snapshots, uploads, versions and the trash. Fails as the store does; it can be retried. */
  async removeAll(store: ObjectStore): Promise<void> {
    const { bucket } = this.#options;
    for (const { name } of await store.snapshots.list(bucket)) await store.snapshots.remove(bucket, "", name);
    for (const { key, uploadId } of (await store.listUploads({ bucket, limit: ALL })).uploads) {
      await store.abortUpload({ bucket, key, uploadId });
    }
    for (const { key, versionId } of (await store.listVersions({ bucket, limit: ALL })).versions) {
      await store.delete({ bucket, key }, { versionId });
    }
    for (let { next } = await store.trash.removeSome(bucket, {}); next !== undefined;) {
      ({ next } = await store.trash.removeSome(bucket, { next }));
    }
  }

  /** Mixes uploaded parts with copied ranges, replaces some parts, and leaves some unused. */
  async #upload(store: ObjectStore): Promise<void> {
    const { below, write } = this.#options;
    const target = this.#name();
    const upload = { ...target, uploadId: await store.startUpload(target, { ...NO_ATTRIBUTES, owner: "ada" }) };
    const parts = new Map<number, ChosenPart>();
    for (let count = 1 + below(7); count > 0; count--) {
      const partNumber = 1 + below(8);
      const source = this.#source();
      const size =
        below(2) === 0
          ? 0
          : await store.get(source).then(
              ({ info }) => info.byteCount,
              () => 0,
            );
      let etag = `etag ${count}`;
      if (size > 0) {
        const from = below(size);
        const range = below(3) === 0 ? {} : { range: { from, to: from + 1 + below(size - from) } };
        ({ etag } = await store.copyPart({ ...source, ...range }, { ...upload, partNumber }));
      } else await store.putPart(upload, { partNumber, content: await write(store, below(2) === 0), etag });
      parts.set(partNumber, { partNumber, etag });
    }
    const chosen = [...parts.values()].filter(() => below(5) > 0).sort((a, b) => a.partNumber - b.partNumber);
    const late = async (): Promise<unknown> =>
      store.putPart(upload, { partNumber: 9, content: await write(store, true), etag: "late" });
    const end = below(4) === 0 ? store.abortUpload(upload) : store.completeUpload(upload, chosen);
    await Promise.allSettled([end, below(2) === 0 ? late() : undefined]);
    await end;
  }

  #name(): ObjectName {
    return { bucket: this.#options.bucket, key: this.#pick(KEYS) };
  }

  #source(): ObjectName {
    const { bucket, key } = this.#name();
    return { bucket, key: this.#options.below(4) === 0 ? `.snapshot/${this.#pick(SNAPSHOTS)}/${key}` : key };
  }

  #pick<T>(all: readonly T[]): T {
    return all[this.#options.below(all.length)] as T; // callers pass at least one
  }
}
