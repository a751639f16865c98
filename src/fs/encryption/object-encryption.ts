/**
 * What encryption means for an object besides its bytes: the mark in its attributes, the check of a customer's key, and
 * its digests.
 *
 * encryption/marked-means-encrypted. All bytes of an object with a mark are encrypted with that kind of key. The
 *     transaction that changes its content checks this.
 * encryption/stays-encrypted. The file API does not replace an object that has SSE-S3 with plaintext. The transaction
 *     checks this, because the object may have been encrypted since the write looked it up.
 * encryption/sealed-digests. Rows have the ETag and the checksums of an encrypted object only in encrypted form. A
 *     plain MD5 would confirm a guess of the content, and a CRC-32 gives away four bytes.
 * encryption/customer-key-not-stored. Of a customer's key only a salted HMAC is stored, to recognize a wrong one.
 */
import { fromBase64 } from "../../base/base64.ts";
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Content } from "../contents/content-store.ts";
import { type EncryptedContents, type EncryptionKey, MANAGED, SALT_BYTES } from "./encrypted-contents.ts";
import { EncryptionError, needsCustomerKey } from "./encryption-error.ts";
import { hasCustomerKey, isEncrypted, isPlaintext } from "./extent-cipher.ts";
import type { Keyring } from "./keyring.ts";

/** The mark of SSE-S3. That of SSE-C is `customer.SALT.HMAC`. */
export const MANAGED_MARK = "managed";
const SEALED = "~";

export const isCustomerMark = (mark: string | undefined): boolean => mark !== undefined && mark !== MANAGED_MARK;

export const isSealed = (text: string): boolean => text.startsWith(SEALED);

export interface Digested {
  readonly etag: string;
  readonly checksum?: { readonly value: string };
}

/** encryption/sealed-digests. Encrypts and decrypts the digests of one object or upload. */
export class DigestSeal {
  readonly #ports: Pick<Ports, "kernels" | "random">;
  readonly #key: Uint8Array | undefined;
  readonly #isCustomer: boolean;

  /** Without `key` nothing changes. */
  constructor(ports: Pick<Ports, "kernels" | "random">, key: Uint8Array | undefined, isCustomer = false) {
    this.#ports = ports;
    this.#key = key === undefined ? undefined : ports.kernels.hmacSha256(key, utf8("digests"));
    this.#isCustomer = isCustomer;
  }

  /**
   * As in S3, the ETag of SSE-C is not a digest: listings have it, and they get no key. Within one `upload` equal parts
   * get equal ETags, so that a part that arrives twice does not invalidate the ETag that its client has.
   */
  seal<T extends Digested>(plain: T, upload?: string): T {
    if (this.#key === undefined) return plain;
    const etag = this.#isCustomer ? this.#opaque(plain.etag, this.#key, upload) : this.sealText(plain.etag);
    const { checksum } = plain;
    return { ...plain, etag, ...(checksum && { checksum: { ...checksum, value: this.sealText(checksum.value) } }) };
  }

  /** Without the key an encrypted checksum is omitted. */
  open<T extends Digested>(stored: T): T {
    const { checksum } = stored;
    if (this.#key === undefined)
      return checksum !== undefined && isSealed(checksum.value) ? { ...stored, checksum: undefined } : stored;
    const etag = this.openText(stored.etag);
    return { ...stored, etag, ...(checksum && { checksum: { ...checksum, value: this.openText(checksum.value) } }) };
  }

  sealText(text: string): string {
    if (this.#key === undefined) return text;
    const counter = this.#ports.random.bytes(SALT_BYTES);
    return SEALED + concatBytes([counter, this.#ports.kernels.aes256Ctr(this.#key, counter)(utf8(text))]).toBase64();
  }

  openText(text: string): string {
    if (this.#key === undefined || !isSealed(text)) return text;
    const bytes = fromBase64(text.slice(SEALED.length));
    const decrypt = this.#ports.kernels.aes256Ctr(this.#key, bytes.subarray(0, SALT_BYTES));
    return fromUtf8(decrypt(bytes.subarray(SALT_BYTES)));
  }

  /** The ETag of a multipart object is made of opaque ones already. */
  #opaque(etag: string, key: Uint8Array, upload: string | undefined): string {
    if (etag.includes("-")) return etag;
    const { random, kernels } = this.#ports;
    const bytes = upload === undefined ? random.bytes(SALT_BYTES) : kernels.hmacSha256(key, utf8(`${upload} ${etag}`));
    return bytes.subarray(0, SALT_BYTES).toHex();
  }
}

interface Marked {
  readonly encryption?: string;
}

export interface EtagDecoder {
  /** Set by the store: decrypts the ETag of a row. */
  readonly etagOf?: (stored: string) => string;
}

export interface ObjectEncryptionOptions extends Pick<Ports, "kernels" | "random"> {
  readonly keyring: Keyring;
  readonly contents: EncryptedContents;
}

export class ObjectEncryption {
  readonly keyring: Keyring;
  readonly #options: ObjectEncryptionOptions;
  readonly #none: DigestSeal;
  #managed: DigestSeal | undefined;

  constructor(options: ObjectEncryptionOptions) {
    this.keyring = options.keyring;
    this.#options = options;
    this.#none = new DigestSeal(options, undefined);
  }

  /** encryption/customer-key-not-stored. The mark for a new object. */
  markOf(key: EncryptionKey): string {
    if (key.type === "managed") return MANAGED_MARK;
    return this.#customerMark(key.key, this.#options.random.bytes(SALT_BYTES).toBase64());
  }

  #customerMark(key: Uint8Array, salt: string): string {
    return `customer.${salt}.${(this.#options.kernels.hmacSha256(key, utf8(`check ${salt}`))).toBase64()}`;
  }

  /** Whether an object with this mark is encrypted with this key. Its bytes can then be shared. */
  matches(mark: string | undefined, key: EncryptionKey | undefined): boolean {
    if (key?.type !== "customer") return mark === (key && MANAGED_MARK);
    return mark === this.#customerMark(key.key, mark?.split(".")[1] ?? "");
  }

  /** The key of `what`, which has this mark. Fails with REQUEST_INVALID if `customerKey` is not the one it needs. */
  keyOf(mark: string | undefined, customerKey: Uint8Array | undefined, what: string): EncryptionKey | undefined {
    if (customerKey === undefined) {
      if (isCustomerMark(mark)) throw needsCustomerKey(what);
      return mark === undefined ? undefined : MANAGED;
    }
    const key = { type: "customer", key: customerKey } as const;
    if (this.matches(mark, key)) return key;
    const why = isCustomerMark(mark)
      ? "the encryption key in the request is not the one that it was encrypted with"
      : "the request has an encryption key, but it is not encrypted with a customer-provided key";
    throw new EncryptionError("REQUEST_INVALID", `Cannot use ${what}: ${why}; nothing was changed`);
  }

  /** The seal for the digests of an object with this key. Fails with CONFIG_INVALID. */
  async sealOf(key: EncryptionKey | undefined): Promise<DigestSeal> {
    if (key === undefined) return this.#none;
    if (key.type === "customer") return new DigestSeal(this.#options, key.key, true);
    if (this.#managed !== undefined) return this.#managed;
    await this.keyring.current(); // creates the first key
    return await this.#managedSeal();
  }

  /** With the oldest data key, which no node can have missed. */
  async #managedSeal(): Promise<DigestSeal> {
    const key = this.#managed === undefined ? await this.keyring.first() : undefined;
    if (key !== undefined) this.#managed = new DigestSeal(this.#options, key);
    return this.#managed ?? this.#none;
  }

  /** The seal of the objects in a backup that has this keyring. Fails as `Keyring.adopt` does. */
  async adopt(keyring: Uint8Array | undefined): Promise<DigestSeal> {
    if (keyring === undefined)
      throw new EncryptionError("DATA_CORRUPT", "Cannot restore: the backup lacks its data keys");
    return new DigestSeal(this.#options, await this.keyring.adopt(keyring));
  }

  /**
   * Verifies that the object can be read, and decrypts its checksum. `seal` decrypts those of its parts, of which there
   * may be 10,000. Fails as `keyOf` and `sealOf` do.
   */
  async unlock<Info extends Digested & Marked & { readonly key: string }>(
    { info, content }: { readonly info: Info; readonly content: Content },
    customerKey?: Uint8Array,
  ): Promise<{ readonly info: Info; readonly content: Content; readonly seal: DigestSeal }> {
    const seal = await this.sealOf(this.keyOf(info.encryption, customerKey, info.key));
    await this.#options.contents.checkKeys(content, customerKey);
    return { info: seal.open(info), content, seal };
  }

  /** Decrypts ETags. A node without the master key leaves them opaque, so that it can still list and delete. */
  etagSeal(): Promise<DigestSeal> {
    if (!this.keyring.hasKeyFile) return Promise.resolve(this.#none);
    return this.#managedSeal().catch((error: unknown) => {
      if (hasCode(error, "CONFIG_INVALID")) return this.#none;
      throw error;
    });
  }

  async withEtags<T extends Digested>(objects: readonly T[]): Promise<readonly T[]> {
    if (!objects.some(({ etag }) => isSealed(etag))) return objects;
    const seal = await this.etagSeal();
    return objects.map((object) => ({ ...object, etag: seal.openText(object.etag) }));
  }

  async withEtag<T extends Digested>(object: T): Promise<T> {
    return (await this.withEtags([object]))[0] ?? object;
  }

  /** Lets conditions compare with encrypted ETags. Returns a promise only if this node has yet to load the key. */
  decoding<C extends EtagDecoder>(conditions: C | undefined): C | undefined | Promise<C> {
    if (!this.keyring.hasKeyFile || conditions === undefined || Object.keys(conditions).length === 0) return conditions;
    const using = (seal: DigestSeal): C => ({ ...conditions, etagOf: (stored: string) => seal.openText(stored) });
    if (this.#managed !== undefined) return using(this.#managed);
    return this.#managedSeal().then(using, (error: unknown) => {
      if (hasCode(error, "CONFIG_INVALID")) return conditions;
      throw error;
    });
  }

  /** As `decoding`, for the conditions of a request. */
  decoded<R extends { readonly conditions?: EtagDecoder }>(request: R): R | Promise<R> {
    const conditions = this.decoding(request.conditions);
    if (conditions instanceof Promise) return conditions.then((loaded) => ({ ...request, conditions: loaded }));
    return conditions === undefined ? request : { ...request, conditions };
  }
}

/** The ETag that conditions compare with. Fails with CONFIG_INVALID if this node cannot decrypt it. */
export function comparedEtag({ etagOf }: EtagDecoder, stored: string, key: string): string {
  const etag = etagOf?.(stored) ?? stored;
  if (!isSealed(etag)) return etag;
  const why = "it is encrypted, and this node lacks the master key; `althing encryption status` names the key";
  throw new EncryptionError("CONFIG_INVALID", `Cannot check the conditions for ${key}: ${why}`);
}

/** The attributes of a file after a write of `added`. An empty file that gets encrypted bytes becomes encrypted. */
export function markedFor<A extends Marked>(attributes: A, oldBytes: number, added: Content | undefined): A {
  if (attributes.encryption !== undefined || oldBytes > 0 || added?.type !== "blobs") return attributes;
  return added.extents.some(isEncrypted) ? { ...attributes, encryption: MANAGED_MARK } : attributes;
}

/** encryption/marked-means-encrypted. Fails with REQUEST_INVALID, and with CONFLICT after a concurrent change. */
export function checkEncrypted(mark: string | undefined, content: Content, key: string): void {
  if (mark === undefined) return;
  const isCustomer = isCustomerMark(mark);
  const isRight =
    content.type === "inline"
      ? content.bytes.length === 0
      : content.extents.every((it) => (it.cipher === undefined ? !isPlaintext(it) : hasCustomerKey(it) === isCustomer));
  if (isRight) return;
  throw isCustomer ? needsCustomerKey(key) : plaintextRejected(key, "CONFLICT");
}

/** encryption/stays-encrypted. Fails with CONFIG_INVALID: SQL would retry a CONFLICT, and store plaintext each time. */
export function checkStaysEncrypted(old: Marked | undefined, next: Marked, key: string): void {
  if (old?.encryption === MANAGED_MARK && next.encryption === undefined) throw plaintextRejected(key, "CONFIG_INVALID");
}

function plaintextRejected(key: string, code: "CONFLICT" | "CONFIG_INVALID"): EncryptionError {
  const why =
    "it is encrypted, and the new bytes are not; nothing was changed; retry on a node that has the master key";
  return new EncryptionError(code, `Cannot write ${key}: ${why}`);
}
