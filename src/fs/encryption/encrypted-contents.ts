/**
 * Encrypts contents on their way into a `ContentStore`, and decrypts them on their way out. Replication, repair and
 * backups are below it, and see only ciphertext.
 * Leaves  the format of blobs to `sealed-blobs.ts`. Before cluster version 3 they are written in counter mode
 *         (NIST SP 800-38A, section 6.5), without authentication (design/files.md#encryption).
 *
 * encryption/fresh-keystream. Each write has its own AES key, derived from 128 random bits, and blobs never change. So
 *     no part of a keystream encrypts two plaintexts, even if a file is overwritten in place.
 * encryption/never-inline. An encrypted content is in blobs, however small it is, so rows and logs have none of it.
 * encryption/no-ciphertext-out. A read yields plaintext, or fails before its first byte if a key is missing.
 */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { BlockCipher } from "../../ports/kernels.ts";
import type { Ports } from "../../ports/ports.ts";
import { READ_BYTES_MAX } from "../contents/blob-nodes.ts";
import { type BlobPart, partsOf } from "../contents/content-blobs.ts";
import type {
  Content,
  ContentStore,
  ContentWriter,
  EncodingStore,
  Extent,
  StoredPart,
} from "../contents/content-store.ts";
import { extentsAround, inSteps } from "../contents/extent-steps.ts";
import { needsCustomerKey } from "./encryption-error.ts";
import { isEncrypted, keyIdOf, type StreamPosition, streamOf, withCipher } from "./extent-cipher.ts";
import type { DataKey, Keyring } from "./keyring.ts";
import { SealedBlobs } from "./sealed-blobs.ts";

/** `managed` is SSE-S3: the cluster's data key. `customer` is SSE-C: 32 bytes that the client sends each time. */
export type EncryptionKey = { readonly type: "managed" } | { readonly type: "customer"; readonly key: Uint8Array };

export const MANAGED: EncryptionKey = { type: "managed" };

export type WriteOptions = NonNullable<Parameters<ContentStore["write"]>[0]> & {
  /** Default: the content is not encrypted. */
  readonly encryption?: EncryptionKey | undefined;
};

export interface EncryptedContentsOptions extends Pick<Ports, "clock" | "kernels" | "random"> {
  readonly contents: EncodingStore;
  readonly features: FeatureGates;
  readonly keyring: Keyring;
  readonly blobBytes: number;
}

type Keys = ReadonlyMap<string, Uint8Array>;
type Range = Pick<BlobPart, "from" | "to">;

export const SALT_BYTES = 16;
const BLOCK_BYTES = 16;

export class EncryptedContents implements ContentStore {
  readonly #options: EncryptedContentsOptions;
  readonly #inner: EncodingStore;
  readonly #sealed: SealedBlobs;

  constructor(options: EncryptedContentsOptions) {
    this.#options = options;
    this.#inner = options.contents;
    this.#sealed = new SealedBlobs(options.blobBytes);
  }

  get erasure(): ContentStore["erasure"] {
    return this.#inner.erasure;
  }

  /** With `encryption` the writer also fails as `Keyring.current` does. */
  write(options: WriteOptions = {}): ContentWriter {
    const { encryption } = options;
    if (encryption === undefined) return this.#inner.write(options);
    const { keyring, random, features } = this.#options;
    const salt = random.bytes(SALT_BYTES).toBase64().replaceAll("=", ""); // encryption/fresh-keystream
    const isAuthenticated = features.isActive("safe-defaults");
    let used: DataKey | undefined;
    const loadKey = async (): Promise<DataKey> =>
      encryption.type === "customer" ? { id: "", key: encryption.key } : await keyring.current();
    // encryption/never-inline
    const writer = this.#inner.writeEncoded((parts, position) => {
      assert(used !== undefined, "the key is loaded before the first byte is written");
      if (isAuthenticated) return this.#sealed.seal(this.#blockCipher(used.key, salt), parts, position);
      return parts.map(this.#keystream(used.key, salt, position));
    });
    return {
      write: async (bytes) => {
        used ??= await loadKey();
        await writer.write(bytes);
      },
      finish: async () => {
        used ??= await loadKey(); // an empty content needs the key too
        const content = await writer.finish();
        assert(content.type === "blobs", "encryption/never-inline: the store keeps a content in blobs on request");
        const start = { keyId: used.id, salt, position: 0, isAuthenticated };
        return { ...content, extents: alongStream(content.extents, start) };
      },
      abandon: () => writer.abandon(),
    };
  }

  /**
   * Stores the blocks with a part of an authenticated extent as a new blob, without their key. `blob` has the stored
   * bytes of the part's blob, and `stream` the position of the part. Fails as a writer does.
   */
  async copySealed(blob: Uint8Array, part: BlobPart, stream: StreamPosition): Promise<Extent> {
    const { from, to, start } = this.#sealed.blocksOf(part);
    const { session, counter: first } = await this.#inner.writeBlob(blob.subarray(from, to));
    return withCipher({ session, first, skip: part.from - start, byteCount: part.to - part.from }, stream);
  }

  /** The caller has verified `customerKey`. Also fails with REQUEST_INVALID without it, and as `Keyring.dataKey`. */
  read(content: Content, from: number, to: number, customerKey?: Uint8Array): AsyncIterable<Uint8Array> {
    if (content.type === "inline" || !content.extents.some(isEncrypted)) return this.#inner.read(content, from, to);
    return this.#decrypted(content, { from, to }, customerKey);
  }

  /** Fails as `read` would for a missing key. For callers that cannot report an error once they have begun. */
  async checkKeys(content: Content, customerKey?: Uint8Array): Promise<void> {
    if (content.type === "inline" || !content.extents.some(isEncrypted)) return;
    await this.#keysOf(content.extents, customerKey);
  }

  async *#decrypted(
    content: Content & { readonly type: "blobs" },
    range: { readonly from: number; readonly to: number },
    customerKey: Uint8Array | undefined,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    // encryption/no-ciphertext-out
    const keys = await this.#keysOf(extentsAround(content.extents, range).extents, customerKey);
    yield* this.#inner.readEncoded(content, range.from, range.to, (extents, own) => this.#parts(extents, own, keys));
  }

  /** The keys of these extents, by their ids. */
  async #keysOf(extents: readonly Extent[], customerKey: Uint8Array | undefined): Promise<Keys> {
    const { keyring, clock } = this.#options;
    const keys = new Map<string, Uint8Array>();
    await inSteps(clock, extents, async (some) => {
      for (const id of new Set(some.map(keyIdOf))) {
        if (id === undefined || keys.has(id)) continue;
        const key = id === "" ? customerKey : await keyring.dataKey(id);
        if (key === undefined) throw needsCustomerKey("the file");
        keys.set(id, key);
      }
    });
    return keys;
  }

  *#parts(extents: readonly Extent[], { from, to }: Range, keys: Keys): Generator<StoredPart, void, undefined> {
    const { blobBytes } = this.#options;
    let at = 0;
    for (const extent of extents) {
      const range = { from: Math.max(from - at, 0), to: Math.min(to - at, extent.byteCount) };
      at += extent.byteCount;
      if (range.from >= range.to) continue;
      const stream = streamOf(extent, blobBytes);
      const partBytes = stream?.isAuthenticated === true ? this.#sealed.partBytes : READ_BYTES_MAX;
      let position = (stream?.position ?? 0) + range.from;
      for (const part of partsOf([extent], range, { partBytes, blobBytes })) {
        yield stream === undefined ? part : this.#decrypting(part, { ...stream, position }, keys);
        position += part.to - part.from;
      }
    }
  }

  #decrypting(part: BlobPart, { keyId, salt, position, isAuthenticated }: StreamPosition, keys: Keys): StoredPart {
    const key = keys.get(keyId) as Uint8Array; // `#keysOf` has loaded it
    const decode = (stored: Uint8Array): Uint8Array => {
      if (isAuthenticated) return this.#sealed.open(this.#blockCipher(key, salt), stored, part, position - part.from);
      const plain = this.#keystream(key, salt, position)(stored);
      this.#inner.recycle?.(stored);
      return plain;
    };
    const { from, to } = isAuthenticated ? this.#sealed.blocksOf(part) : part;
    return { id: part.id, from, to, decode };
  }

  #blockCipher(key: Uint8Array, salt: string): BlockCipher {
    const { kernels } = this.#options;
    return kernels.aes256Gcm(kernels.hmacSha256(key, utf8(`blocks ${salt}`)));
  }

  /** The keystream of one write, from `position` on. */
  #keystream(key: Uint8Array, salt: string, position: number): (bytes: Uint8Array) => Uint8Array {
    const { kernels } = this.#options;
    const counter = new Uint8Array(BLOCK_BYTES);
    new DataView(counter.buffer).setBigUint64(8, BigInt(Math.floor(position / BLOCK_BYTES)));
    const transform = kernels.aes256Ctr(kernels.hmacSha256(key, utf8(`content ${salt}`)), counter);
    transform(new Uint8Array(position % BLOCK_BYTES));
    return transform;
  }

  readonly recycle: NonNullable<ContentStore["recycle"]> = (part) => this.#inner.recycle?.(part);
  readonly health: ContentStore["health"] = () => this.#inner.health();
  readonly locate: ContentStore["locate"] = (content) => this.#inner.locate(content);
  readonly release: ContentStore["release"] = (contents) => this.#inner.release(contents);
  readonly discard: ContentStore["discard"] = (contents) => this.#inner.discard(contents);
  readonly pendingBytes: ContentStore["pendingBytes"] = (ageMs) => this.#inner.pendingBytes(ageMs);
  readonly settle: ContentStore["settle"] = (contents, outcome) => this.#inner.settle(contents, outcome);
  readonly requestAudit: ContentStore["requestAudit"] = () => this.#inner.requestAudit();
}

/** Marks extents that hold consecutive bytes of one keystream, from `start` on. */
export function alongStream(extents: readonly Extent[], start: StreamPosition): readonly Extent[] {
  let { position } = start;
  return extents.map((extent) => {
    const marked = withCipher(extent, { ...start, position });
    position += extent.byteCount;
    return marked;
  });
}
