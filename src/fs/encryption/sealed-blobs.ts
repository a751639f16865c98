/**
 * The stored bytes of an encrypted blob: blocks of 64 KiB, each encrypted with AES-256-GCM and followed by its tag.
 * Extents count only the bytes of the file, so they are cut and spliced as those of plain blobs are.
 * Source  NIST SP 800-38D; a nonce that numbers the blocks: Hoang, Reyhanitabar, Rogaway & Vizár 2015, section 7.
 *
 * encryption/authenticated. A read returns only bytes whose block has the right tag. The key belongs to one write, and
 *     the nonce is the block's position in that write. So a block cannot be changed, moved, or taken from another file.
 *     The extent says how many bytes there must be, so a blob cannot be shortened either.
 *
 * Example, with blocks of 4 bytes and tags T: a blob with `abcdefghij` is stored as `abcd T efgh T ij T`. A read of the
 * bytes 5 to 9 fetches `efgh T ij T`.
 */
import { concatBytes } from "../../base/bytes.ts";
import type { BlockCipher } from "../../ports/kernels.ts";
import { BLOCK_BYTES } from "../../storage/blobs/blob-format.ts";
import { blobIdText } from "../../storage/blobs/blob-id.ts";
import { READ_BYTES_MAX } from "../contents/blob-nodes.ts";
import type { BlobPart } from "../contents/content-blobs.ts";
import { EncryptionError } from "./encryption-error.ts";

const TAG_BYTES = 16;
const NONCE_BYTES = 12;

/** Whole blocks of a blob: their stored range, and the offset of the first one among the bytes of the file. */
export interface Blocks {
  readonly from: number;
  readonly to: number;
  readonly start: number;
}

export class SealedBlobs {
  /** The most bytes of a file whose blocks fit into one read. */
  readonly partBytes: number;
  readonly #blockBytes: number;

  /** The small blobs of tests have two blocks. */
  constructor(blobBytes: number) {
    this.#blockBytes = Math.min(BLOCK_BYTES, Math.ceil(blobBytes / 2));
    this.partBytes = Math.floor(READ_BYTES_MAX / (this.#blockBytes + TAG_BYTES)) * this.#blockBytes;
  }

  /** `position`: that of the blob in its write. */
  seal(cipher: BlockCipher, parts: readonly Uint8Array[], position: number): readonly Uint8Array[] {
    const size = this.#blockBytes;
    const isAligned = parts.slice(0, -1).every(({ length }) => length % size === 0);
    const sealed: Uint8Array[] = [];
    let start = position;
    for (const part of isAligned ? parts : [concatBytes(parts)]) {
      for (let at = 0; at < part.length; at += size)
        sealed.push(...cipher.seal(nonceOf(start + at), part.subarray(at, at + size)));
      start += part.length;
    }
    return sealed;
  }

  /** The last block of a blob may be short, so the range may reach beyond its end. */
  blocksOf({ from, to }: BlobPart): Blocks {
    const size = this.#blockBytes;
    const [first, end] = [Math.floor(from / size), Math.ceil(to / size)];
    return { from: first * (size + TAG_BYTES), to: end * (size + TAG_BYTES), start: first * size };
  }

  /**
   * `stored`: the blocks of the part, which the result overwrites. `position`: as in `seal`. Fails with DATA_CORRUPT
   * (encryption/authenticated).
   */
  open(cipher: BlockCipher, stored: Uint8Array, part: BlobPart, position: number): Uint8Array {
    const size = this.#blockBytes;
    const bytes = stored.subarray(0, part.to - part.from);
    for (let at = 0, { start } = this.blocksOf(part); start < part.to; at += size + TAG_BYTES, start += size) {
      const plain = cipher.open(nonceOf(position + start), stored.subarray(at, at + size + TAG_BYTES));
      if (plain === undefined || plain.length < Math.min(size, part.to - start)) {
        const why = "it was modified; restore the file from a backup";
        throw new EncryptionError("DATA_CORRUPT", `Cannot decrypt blob ${blobIdText(part.id)}: ${why}`);
      }
      bytes.set(plain.subarray(Math.max(0, part.from - start), part.to - start), Math.max(0, start - part.from));
    }
    return bytes;
  }
}

function nonceOf(position: number): Uint8Array {
  const nonce = new Uint8Array(NONCE_BYTES);
  new DataView(nonce.buffer).setBigUint64(NONCE_BYTES - 8, BigInt(position));
  return nonce;
}
