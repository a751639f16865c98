/** Pure functions in native code. Equal input gives equal output on every host. */
export interface Kernels {
  /** CRC-32 (IEEE 802.3), continued from `seed`. */
  crc32(bytes: Uint8Array, seed?: number): number;
  /** CRC-32 with Castagnoli's polynomial, as in iSCSI. */
  crc32c(bytes: Uint8Array, seed?: number): number;
  /** CRC-64/NVME. `base/crc.ts` combines the CRCs of parts. */
  crc64nvme(bytes: Uint8Array, seed?: bigint): bigint;
  /** Maps each byte to the character with the same code, so that strings compare as their bytes do. */
  latin1(bytes: Uint8Array): string;
  /** HMAC-SHA-256 (RFC 2104): 32 bytes. */
  hmacSha256(key: Uint8Array, message: Uint8Array): Uint8Array;
  /** Starts an incremental SHA-256 (FIPS 180-4). */
  sha256(): Digest;
  /** The other digests of the SHA-2 family. */
  sha2(bits: 224 | 384 | 512): Digest;
  /** SHA-1 and MD5 are broken: they detect corruption, not forgery. S3 uses them. */
  sha1(): Digest;
  md5(): Digest;
  /** PBKDF2 with HMAC-SHA-256 (RFC 8018): 32 bytes. It is slow, so `host/` runs it in another thread. */
  pbkdf2Sha256(password: Uint8Array, salt: Uint8Array, rounds: number): Promise<Uint8Array>;
  /**
   * bcrypt, for a valid salt such as `$2a$06$` and 22 characters. It is slow, so `host/` runs it in another thread.
   * Undefined: the signal has aborted it.
   */
  bcrypt(password: string, salt: string, signal: AbortSignal): Promise<string | undefined>;
  /** ChaCha20-Poly1305 (RFC 8439): the ciphertext, followed by a 16-byte authentication tag. */
  encrypt(cipher: Cipher, plain: Uint8Array): Uint8Array;
  /** Undefined: the bytes were not encrypted with this cipher, or were tampered with. */
  decrypt(cipher: Cipher, sealed: Uint8Array): Uint8Array | undefined;
  /**
   * Starts AES-256 in counter mode (NIST SP 800-38A) at a big-endian counter block of 16 bytes. The function encrypts
   * or decrypts the next bytes into new memory. It does not authenticate them.
   */
  aes256Ctr(key: Uint8Array, counter: Uint8Array): (bytes: Uint8Array) => Uint8Array;
  aes256Gcm(key: Uint8Array): BlockCipher;
  /** For text search. undefined: there is no Snowball algorithm of this name. The simulator has none. */
  language?(name: string): Language | undefined;
}

/** Both take words in lower case. */
export interface Language {
  readonly stem: (word: string) => string;
  readonly stopWords: ReadonlySet<string>;
}

/** AES-256-GCM (NIST SP 800-38D) without associated data. A nonce has 12 bytes, and must not be used again. */
export interface BlockCipher {
  /** Returns the ciphertext, and a tag of 16 bytes. */
  seal(nonce: Uint8Array, plain: Uint8Array): readonly [Uint8Array, Uint8Array];
  /** Takes the ciphertext followed by its tag. Undefined: it was modified, or has another key or nonce. */
  open(nonce: Uint8Array, sealed: Uint8Array): Uint8Array | undefined;
}

export interface Cipher {
  /** 32 bytes. */
  readonly key: Uint8Array;
  /** 12 bytes. Must never be reused with the same key. */
  readonly nonce: Uint8Array;
  /** Associated data: it is not encrypted, and must be identical for decryption. */
  readonly context: Uint8Array;
}

/** An incremental checksum. */
export interface Digest {
  update(bytes: Uint8Array): void;
  /** Called once, at the end. */
  digest(): Uint8Array;
}
