/**
 * Encrypts contents on their way into a `ContentStore`, and decrypts them on their way out. Replication, repair and
 * backups are below it, and see only ciphertext.
 * Source  NIST SP 800-38A, section 6.5 (counter mode). The ciphertext is not authenticated (ADR 168).
 *
 * encryption/fresh-keystream. Each write has its own AES key, derived from 128 random bits, and blobs never change. So
 *     no part of a keystream encrypts two plaintexts, even if a file is overwritten in place.
 * encryption/never-inline. An encrypted content is in blobs, however small it is, so rows and logs have none of it.
 * encryption/no-ciphertext-out. A read yields plaintext, or fails before its first byte if a key is missing.
 */
import { assert } from "../../base/assert.ts";
import { toBase64 } from "../../base/base64.ts";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Content, ContentStore, ContentWriter, Extent } from "../contents/content-store.ts";
import { extentsAround, inSteps } from "../contents/extent-steps.ts";
import { needsCustomerKey } from "./encryption-error.ts";
import { isEncrypted, keyIdOf, type StreamPosition, streamOf, withCipher } from "./extent-cipher.ts";
import type { Keyring } from "./keyring.ts";

/** `managed` is SSE-S3: the cluster's data key. `customer` is SSE-C: 32 bytes that the client sends each time. */
export type EncryptionKey = { readonly type: "managed" } | { readonly type: "customer"; readonly key: Uint8Array };

export const MANAGED: EncryptionKey = { type: "managed" };

export type WriteOptions = NonNullable<Parameters<ContentStore["write"]>[0]> & {
  /** Default: the content is not encrypted. */
  readonly encryption?: EncryptionKey | undefined;
};

export interface EncryptedContentsOptions extends Pick<Ports, "clock" | "kernels" | "random"> {
  readonly contents: ContentStore;
  readonly keyring: Keyring;
  readonly blobBytes: number;
}

/** Consecutive bytes of a read that are in one extent. */
interface Span {
  readonly byteCount: number;
  readonly stream: (StreamPosition & { readonly key: Uint8Array }) | undefined;
}

type Keys = ReadonlyMap<string, Uint8Array>;
type Transform = (bytes: Uint8Array) => Uint8Array;

export const SALT_BYTES = 16;
const BLOCK_BYTES = 16;

export class EncryptedContents implements ContentStore {
  readonly #options: EncryptedContentsOptions;
  readonly #inner: ContentStore;

  constructor(options: EncryptedContentsOptions) {
    this.#options = options;
    this.#inner = options.contents;
  }

  get erasure(): ContentStore["erasure"] {
    return this.#inner.erasure;
  }

  /** With `encryption` the writer also fails as `Keyring.current` does. */
  write(options: WriteOptions = {}): ContentWriter {
    const { encryption } = options;
    if (encryption === undefined) return this.#inner.write(options);
    const { keyring, random } = this.#options;
    const writer = this.#inner.write({ ...options, inline: false }); // encryption/never-inline
    const salt = toBase64(random.bytes(SALT_BYTES)).replaceAll("=", ""); // encryption/fresh-keystream
    let keyId = "";
    let encrypt: Transform | undefined;
    const start = async (): Promise<Transform> => {
      const { id, key } = encryption.type === "customer" ? { id: "", key: encryption.key } : await keyring.current();
      keyId = id;
      return this.#keystream(key, salt, 0);
    };
    return {
      write: async (bytes) => {
        encrypt ??= await start();
        await writer.write(encrypt(bytes));
      },
      finish: async () => {
        encrypt ??= await start(); // an empty content needs the key too
        const content = await writer.finish();
        assert(content.type === "blobs", "encryption/never-inline: the store keeps a content in blobs on request");
        return { ...content, extents: alongStream(content.extents, { keyId, salt, position: 0 }) };
      },
      abandon: () => writer.abandon(),
    };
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
    const around = extentsAround(content.extents, range);
    const spans = this.#spans(around, await this.#keysOf(around.extents, customerKey)); // encryption/no-ciphertext-out
    let left = 0;
    let decrypt: Transform | undefined;
    for await (const part of this.#inner.read(content, range.from, range.to)) {
      const pieces: Uint8Array[] = [];
      for (let at = 0; at < part.length; ) {
        if (left === 0) {
          const span = spans.next().value;
          assert(span !== undefined, "encryption/no-ciphertext-out: each byte of a read is in an extent");
          const { stream } = span;
          left = span.byteCount;
          decrypt = stream === undefined ? undefined : this.#keystream(stream.key, stream.salt, stream.position);
        }
        const piece = part.subarray(at, at + left);
        pieces.push(decrypt === undefined ? new Uint8Array(piece) : decrypt(piece));
        at += piece.length;
        left -= piece.length;
      }
      this.#inner.recycle?.(part);
      const [only, second] = pieces;
      yield only !== undefined && second === undefined ? only : concatBytes(pieces);
    }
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

  *#spans({ extents, from, to }: ReturnType<typeof extentsAround>, keys: Keys): Generator<Span, void, undefined> {
    let at = 0;
    for (const extent of extents) {
      const begin = Math.max(from - at, 0);
      const byteCount = Math.min(to - at, extent.byteCount) - begin;
      at += extent.byteCount;
      if (byteCount <= 0) continue;
      const stream = streamOf(extent, this.#options.blobBytes);
      const key = (stream && keys.get(stream.keyId)) as Uint8Array; // `#keysOf` has loaded it
      yield { byteCount, stream: stream && { ...stream, key, position: stream.position + begin } };
    }
  }

  /** The keystream of one write, from `position` on. */
  #keystream(key: Uint8Array, salt: string, position: number): Transform {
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
