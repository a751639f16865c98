/**
 * The checksums of S3: which one a request declares, and how each is computed.
 * Source  "Checking object integrity" of the Amazon S3 user guide.
 */
import type { Checksum, ChecksumAlgorithm } from "../../fs/objects/object-store.ts";
import { startSum } from "../../fs/objects/part-checksums.ts";
import type { Digest, Kernels } from "../../ports/kernels.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { field, type Xml } from "../../wire/aws/xml-writer.ts";

/** By the name in headers, `x-amz-checksum-…`. The second one is the name in XML and in `x-amz-checksum-algorithm`. */
export const checksumNames: { readonly [Algorithm in ChecksumAlgorithm]: string } = {
  crc32: "CRC32",
  crc32c: "CRC32C",
  crc64nvme: "CRC64NVME",
  sha1: "SHA1",
  sha256: "SHA256",
};

// The keys of the object above
export const checksumAlgorithms = Object.keys(checksumNames) as readonly ChecksumAlgorithm[];

const SUPPORTED = Object.values(checksumNames).join(", ");

const byteCounts: { readonly [Algorithm in ChecksumAlgorithm]: number } = {
  crc32: 4,
  crc32c: 4,
  crc64nvme: 8,
  sha1: 20,
  sha256: 32,
};

/** Precomputed: every upload is checked for all these headers, and building a name costs more than the lookup. */
const headerNames = {
  crc32: "x-amz-checksum-crc32",
  crc32c: "x-amz-checksum-crc32c",
  crc64nvme: "x-amz-checksum-crc64nvme",
  sha1: "x-amz-checksum-sha1",
  sha256: "x-amz-checksum-sha256",
} as const satisfies Readonly<Record<ChecksumAlgorithm, string>>;

/** A checksum that a request declares. Without a value it follows in a trailer. */
export interface DeclaredChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly value: string | undefined;
}

type Headers = Readonly<Record<string, string | undefined>>;

/** Fails with InvalidRequest if there are several, or one is malformed. */
export function declaredChecksum(headers: Headers): DeclaredChecksum | undefined {
  const inHeaders = checksumAlgorithms.filter((algorithm) => headers[headerNames[algorithm]] !== undefined);
  const trailers = headers["x-amz-trailer"]
    ?.toLowerCase()
    .split(",")
    .map((name) => name.trim());
  const inTrailers =
    trailers === undefined ? [] : checksumAlgorithms.filter((algorithm) => trailers.includes(headerNames[algorithm]));
  if (trailers !== undefined && inTrailers.length < trailers.length) {
    throw new S3Error(
      "NotImplemented",
      `x-amz-trailer may name one of the checksums ${SUPPORTED}; nothing was changed`,
    );
  }
  const [algorithm, ...more] = [...inHeaders, ...inTrailers];
  if (more.length > 0) {
    throw new S3Error(
      "InvalidRequest",
      "Expecting a single x-amz-checksum- header. Multiple checksum types are not allowed",
    );
  }
  if (algorithm === undefined) return undefined;
  const value = headers[headerNames[algorithm]];
  if (value !== undefined) checkChecksumText(algorithm, value);
  return { algorithm, value };
}

/** Fails with InvalidRequest unless the value is the base64 of a checksum of the algorithm's length. */
export function checkChecksumText(algorithm: ChecksumAlgorithm, value: string): void {
  const bytes = Buffer.from(value, "base64");
  if (bytes.length === byteCounts[algorithm] && bytes.toString("base64") === value) return;
  throw new S3Error("InvalidRequest", `Value for x-amz-checksum-${algorithm} header is invalid`);
}

/** The algorithm that a header such as `x-amz-checksum-algorithm` names. */
export function namedAlgorithm(name: string | undefined): ChecksumAlgorithm | undefined {
  if (name === undefined) return undefined;
  const found = checksumAlgorithms.find((algorithm) => checksumNames[algorithm] === name.toUpperCase());
  if (found === undefined)
    throw new S3Error("InvalidRequest", `Checksum algorithm provided is unsupported: use one of ${SUPPORTED}`);
  return found;
}

/** The digests that can be computed for a body. MD5 is the ETag. */
export type BodyAlgorithm = ChecksumAlgorithm | "md5";

export function startDigest(kernels: Kernels, algorithm: BodyAlgorithm): Digest {
  return algorithm === "md5" ? kernels.md5() : startSum(kernels, algorithm);
}

export function checksumHeaders(checksum: Checksum | undefined): Readonly<Record<string, string>> {
  if (checksum === undefined) return {};
  return {
    [`x-amz-checksum-${checksum.algorithm}`]: checksum.value,
    "x-amz-checksum-type": typeText(checksum.type),
  };
}

/** `<ChecksumCRC32>…</ChecksumCRC32>`. */
export function checksumField(checksum: Checksum | undefined): readonly Xml[] {
  return checksum === undefined ? [] : [field(`Checksum${checksumNames[checksum.algorithm]}`, checksum.value)];
}

export const typeText = (type: Checksum["type"]): string => (type === "composite" ? "COMPOSITE" : "FULL_OBJECT");
