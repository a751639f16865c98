/**
 * Frames: the unit in which a backup is compressed, encrypted and verified. Every file except the marker consists of
 * frames.
 * Source  RFC 8878 (Zstandard); RFC 8439 (ChaCha20-Poly1305).
 *
 *     frame:  body · u32 CRC-32
 *     body:   plain, or with a key: nonce (12) · ciphertext of plain · tag (16)
 *     plain:  u32 length of the content · the content, compressed if it is shorter than that length
 *
 * backup-frame/bound-to-place. The checksum and the tag also cover the file's name and the frame's offset. So a frame
 *     or a file that was moved, swapped or taken from another backup is rejected like a damaged one.
 * backup-frame/key-per-file. Each file has its own key, derived from the backup key and the file's name, so random
 *     nonces do not repeat under one key.
 */
import { ByteReader, ByteWriter, concatBytes, utf8 } from "../../base/bytes.ts";
import type { AlthingError } from "../../base/errors.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import type { Cipher, Kernels } from "../../ports/kernels.ts";
import { backupError, READ_BYTES_MAX } from "./target.ts";

export interface BackupCodec {
  readonly kernels: Kernels;
  randomBytes(length: number): Uint8Array;
  compress(bytes: Uint8Array): Promise<Uint8Array>;
  /** Rejects if the bytes are invalid or expand to more than `length`. */
  decompress(bytes: Uint8Array, length: number): Promise<Uint8Array>;
}

export const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const CRC_BYTES = 4;
const LENGTH_BYTES = 4;

/** Identifies a key without revealing it. */
export const keyIdOf = ({ kernels }: BackupCodec, key: Uint8Array): string =>
  kernels.hmacSha256(key, utf8("key id")).subarray(0, 8).toHex();

export const damaged = (what: string, reason: string, cause?: unknown): AlthingError =>
  backupError(
    "DATA_CORRUPT",
    `Cannot read ${what}: ${reason}`,
    "restore the file from a copy of the target, or use another backup and create a new full backup",
    cause,
  );

/** Encodes and decodes the frames of one file. */
export class FileFrames {
  readonly #codec: BackupCodec;
  readonly #name: string;
  readonly #key: Uint8Array | undefined;

  constructor(codec: BackupCodec, name: string, key: Uint8Array | undefined) {
    this.#codec = codec;
    this.#name = name;
    this.#key = key && codec.kernels.hmacSha256(key, utf8(`file ${name}`)); // backup-frame/key-per-file
  }

  /** Returns the parts of the frame. */
  async encode(content: Uint8Array, offset: number): Promise<readonly Uint8Array[]> {
    const { kernels } = this.#codec;
    const compressed = await this.#codec.compress(content);
    const length = new ByteWriter(LENGTH_BYTES).u32(content.length).finish();
    // A copy, because the compressor's buffer is as large as the content.
    const plain = concatBytes([length, compressed.length < content.length ? compressed : content]);
    freeIfLarge(compressed);
    const context = this.#contextAt(offset);
    let parts = [plain];
    if (this.#key !== undefined) {
      const nonce = this.#codec.randomBytes(NONCE_BYTES);
      parts = [nonce, kernels.encrypt({ key: this.#key, nonce, context }, plain)];
      freeIfLarge(plain);
    }
    const crc = parts.reduce((seed, part) => kernels.crc32(part, seed), kernels.crc32(context));
    return [...parts, new ByteWriter(CRC_BYTES).u32(crc).finish()];
  }

  /** The content never shares the buffer of `frame`. Fails with DATA_CORRUPT, also if it exceeds `bytesMax`. */
  async decode(frame: Uint8Array, offset: number, bytesMax: number = READ_BYTES_MAX): Promise<Uint8Array> {
    const { kernels } = this.#codec;
    const fail = (reason: string, cause?: unknown): AlthingError =>
      damaged(`the backup file ${this.#name}`, `the frame at byte ${offset} ${reason}`, cause);
    const end = frame.length - CRC_BYTES;
    const context = this.#contextAt(offset);
    const body = frame.subarray(0, end);
    if (end < LENGTH_BYTES || kernels.crc32(body, kernels.crc32(context)) !== new ByteReader(frame, end).u32())
      throw fail("fails its checksum");
    const plain = this.#key === undefined ? body : this.#decrypt({ key: this.#key, context }, body);
    if (plain === undefined) throw fail("was modified, or was not encrypted with this key");
    const length = new ByteReader(plain).u32();
    if (length > bytesMax) throw fail(`declares ${length} bytes`); // backup-target/bounded-reads
    const stored = plain.subarray(LENGTH_BYTES);
    if (stored.length === length) return plain === body ? new Uint8Array(stored) : stored;
    const content = await this.#codec.decompress(stored, length).catch((cause: unknown) => {
      throw fail("cannot be decompressed", cause);
    });
    if (plain !== body) freeIfLarge(plain);
    if (content.length !== length) throw fail("has the wrong length");
    return content;
  }

  #decrypt(cipher: Omit<Cipher, "nonce">, body: Uint8Array): Uint8Array | undefined {
    if (body.length < NONCE_BYTES) return undefined;
    return this.#codec.kernels.decrypt({ ...cipher, nonce: body.subarray(0, NONCE_BYTES) }, body.subarray(NONCE_BYTES));
  }

  /** backup-frame/bound-to-place */
  #contextAt(offset: number): Uint8Array {
    return utf8(`${this.#name}@${offset}`);
  }
}
