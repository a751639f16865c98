/**
 * Computes the ETag and checksum of a multipart object from those of its parts, without reading the object again.
 * Source  "Checking object integrity" of the Amazon S3 User Guide, sections "Full object and composite checksum types"
 *         and "Using part-level checksums".
 */
import { fromBase64 } from "../../base/base64.ts";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { CrcCombiner } from "../../base/crc.ts";
import type { Digest, Kernels } from "../../ports/kernels.ts";
import type { Checksum, ChecksumAlgorithm, ChosenPart } from "./object-store.ts";

export interface SummedPart {
  readonly byteCount: number;
  readonly etag: string;
  readonly checksum?: Checksum;
}

/** The MD5 of the parts' MD5s, and their number. */
export function etagOfParts(kernels: Kernels, parts: readonly (SummedPart | ChosenPart)[]): string {
  const md5 = kernels.md5();
  for (const { etag } of parts) md5.update(/^[0-9a-f]{32}$/.test(etag) ? bytesOfHex(etag) : utf8(etag));
  return `${(md5.digest()).toHex()}-${parts.length}`;
}

/** Undefined: a part has no checksum of this algorithm. */
export function checksumOfParts(
  kernels: Kernels,
  { algorithm, type }: Pick<Checksum, "algorithm" | "type">,
  parts: readonly SummedPart[],
): Checksum | undefined {
  const sums: Uint8Array[] = [];
  for (const { checksum } of parts) {
    if (checksum?.algorithm !== algorithm) return undefined;
    sums.push(fromBase64(checksum.value));
  }
  if (type === "composite") {
    const value = `${(sumOf(kernels, algorithm, concatBytes(sums))).toBase64()}-${parts.length}`;
    return { algorithm, type, value };
  }
  if (algorithm === "sha1" || algorithm === "sha256") return undefined; // digests of parts cannot be combined
  const joiner = new CrcCombiner(algorithm);
  parts.forEach(({ byteCount }, i) => joiner.add(numberOf(sums[i] ?? new Uint8Array(0)), byteCount));
  return { algorithm, type, value: bytesOfNumber(joiner.crc, algorithm === "crc64nvme" ? 8 : 4).toBase64() };
}

function sumOf(kernels: Kernels, algorithm: ChecksumAlgorithm, bytes: Uint8Array): Uint8Array {
  const sum = startSum(kernels, algorithm);
  sum.update(bytes);
  return sum.digest();
}

/** Starts an incremental checksum, in S3's format. */
export function startSum(kernels: Kernels, algorithm: ChecksumAlgorithm): Digest {
  switch (algorithm) {
    case "sha1":
      return kernels.sha1();
    case "sha256":
      return kernels.sha256();
    case "crc64nvme": {
      let crc = 0n;
      return {
        update: (bytes) => {
          crc = kernels.crc64nvme(bytes, crc);
        },
        digest: () => bytesOfNumber(crc, 8),
      };
    }
    case "crc32":
    case "crc32c": {
      let crc = 0;
      return {
        update: (bytes) => {
          crc = kernels[algorithm](bytes, crc);
        },
        digest: () => bytesOfNumber(BigInt(crc), 4),
      };
    }
  }
}

const bytesOfHex = (hex: string): Uint8Array =>
  Uint8Array.from({ length: hex.length / 2 }, (_, i) => Number.parseInt(hex.slice(2 * i, 2 * i + 2), 16));

const numberOf = (bytes: Uint8Array): bigint => bytes.reduce((number, byte) => (number << 8n) | BigInt(byte), 0n);

function bytesOfNumber(number: bigint, length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, i) => Number((number >> BigInt(8 * (length - 1 - i))) & 0xffn));
}
