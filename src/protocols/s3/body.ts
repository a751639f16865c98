/**
 * Streams the body of a request into the store: decodes its chunks, counts its bytes, and verifies everything that the
 * client has declared about it.
 *
 * s3-body/verified-first. `receiveBody` returns only if every declared length, digest and signature is correct.
 *     Nothing may become visible before that.
 * s3-body/one-part-in-memory. At most one part of the body is in memory: the next one is read when the sink has
 *     consumed the previous one.
 */
import { ByteWriter, EMPTY_BYTES, textOfFile } from "../../base/bytes.ts";
import type { Checksum, ChecksumAlgorithm } from "../../fs/objects/object-store.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { UNSIGNED_PAYLOAD } from "../../wire/aws/signature.ts";
import { isForThread, startDigests, startSignedChunks } from "./body-digests.ts";
import {
  type BodyAlgorithm,
  checkChecksumText,
  checksumNames,
  type DeclaredChecksum,
  declaredChecksum,
  namedAlgorithm,
} from "./checksums.ts";
import { ChunkedBody, streamingPayloads } from "./chunked-body.ts";
import type { SignedChunks } from "./digest-thread.ts";
import type { S3Request } from "./s3-request.ts";

export interface ReceivedBody {
  readonly byteCount: number;
  /** In hexadecimal digits. */
  readonly md5: string;
  readonly checksum: Checksum | undefined;
}

export interface ReceiveOptions {
  readonly bytesMax: number;
  /** Default 0. */
  readonly bytesMin?: number;
  /** A checksum that is computed even if the client has not declared it. */
  readonly algorithm?: ChecksumAlgorithm | undefined;
}

type BodyRequest = Pick<S3Request, "headers" | "body" | "signer">;

/** Without chunk framing; undefined: unknown. Fails with MissingContentLength, InvalidArgument, EntityTooLarge. */
export function declaredLength({ headers }: Pick<BodyRequest, "headers">, bytesMax: number): number | undefined {
  const isChunked = streamingOf(headers["x-amz-content-sha256"] ?? "") !== undefined;
  const text = headers[isChunked ? "x-amz-decoded-content-length" : "content-length"];
  if (text === undefined) {
    if (headers["transfer-encoding"] === undefined && !isChunked) throw new S3Error("MissingContentLength");
    return undefined;
  }
  if (!/^\d{1,20}$/.test(text)) throw new S3Error("InvalidArgument", "The declared length is not a number");
  if (Number(text) > bytesMax) throw new S3Error("EntityTooLarge");
  return Number(text);
}

/** A part is valid only until `sink` resolves. Fails with S3's errors, and as `sink` does. */
export async function receiveBody(
  kernels: Kernels,
  request: BodyRequest,
  options: ReceiveOptions,
  sink: (part: Uint8Array) => Promise<void> | void,
): Promise<ReceivedBody> {
  const { headers, body } = request;
  const declared = declaredLength(request, options.bytesMax);
  const expectedMd5 = contentMd5(headers["content-md5"]);
  const clientChecksum = declaredChecksum(headers);
  const named = namedAlgorithm(headers["x-amz-sdk-checksum-algorithm"] ?? headers["x-amz-checksum-algorithm"]);
  const algorithm = clientChecksum?.algorithm ?? options.algorithm ?? named;
  const payload = headers["x-amz-content-sha256"] ?? "";
  const expectedBytes = declared ?? options.bytesMax;
  const signed = isForThread(expectedBytes) ? signedChunksOf(request, payload) : undefined;
  // The thread checks the signatures of a large body (s3-digest/signed-chunks), so here they are only skipped.
  const chunks = chunksOf(kernels, signed === undefined ? request : { headers, signer: undefined }, payload);

  const isHashed = isDigest(payload);
  const algorithms: BodyAlgorithm[] = ["md5"];
  if (isHashed) algorithms.push("sha256");
  if (algorithm !== undefined) algorithms.push(algorithm);
  const digests =
    signed === undefined ? startDigests(kernels, algorithms, expectedBytes) : startSignedChunks(algorithms, signed);
  let byteCount = 0;
  let trailers: ReadonlyMap<string, string> | undefined;
  try {
    for (let bytes = await body.next(); bytes !== undefined; bytes = await body.next()) {
      if (signed !== undefined) await digests.update(bytes);
      for (const part of chunks === undefined ? [bytes] : chunks.push(bytes)) {
        byteCount += part.length;
        if (byteCount > expectedBytes) {
          throw declared === undefined ? new S3Error("EntityTooLarge") : new S3Error("IncompleteBody", LENGTH_DIFFERS);
        }
        const isFull = signed === undefined ? digests.update(part) : undefined;
        if (isFull !== undefined) await isFull;
        await sink(part);
      }
    }
    trailers = chunks?.end();
    if (trailers !== undefined) checkTrailers(trailers, clientChecksum);
    if (declared !== undefined && byteCount !== declared) throw new S3Error("IncompleteBody", LENGTH_DIFFERS);
    if (byteCount < (options.bytesMin ?? 0)) throw new S3Error("EntityTooSmall");
  } catch (error) {
    digests.abandon();
    throw error;
  }

  const computed = await digests.digest();
  const [md5 = EMPTY_BYTES, sha256 = EMPTY_BYTES] = computed;
  if (isHashed && sha256.toHex() !== payload.toLowerCase()) throw new S3Error("XAmzContentSHA256Mismatch");
  const digest = md5.toHex();
  if (expectedMd5 !== undefined && expectedMd5 !== digest) {
    throw new S3Error("BadDigest", "The Content-MD5 you specified did not match what we received");
  }
  if (algorithm === undefined) return { byteCount, md5: digest, checksum: undefined };
  const value = Buffer.from(computed.at(-1) ?? EMPTY_BYTES).toString("base64");
  if (clientChecksum !== undefined) {
    const expected = clientChecksum.value ?? trailers?.get(`x-amz-checksum-${algorithm}`);
    if (expected === undefined) throw new S3Error("MalformedTrailerError");
    checkChecksumText(algorithm, expected);
    if (expected !== value) {
      throw new S3Error(
        "BadDigest",
        `The ${checksumNames[algorithm]} you specified did not match the calculated checksum`,
      );
    }
  }
  return { byteCount, md5: digest, checksum: { algorithm, value, type: "full-object" } };
}

/** A trailer that was not declared has not been computed, and so cannot be verified. */
function checkTrailers(trailers: ReadonlyMap<string, string>, clientChecksum: DeclaredChecksum | undefined): void {
  const expected =
    clientChecksum === undefined || clientChecksum.value !== undefined
      ? ""
      : `x-amz-checksum-${clientChecksum.algorithm}`;
  const other = [...trailers.keys()].find((name) => name !== expected);
  if (other !== undefined) throw new S3Error("MalformedTrailerError", `The trailer ${other} is not in x-amz-trailer`);
}

const LENGTH_DIFFERS = "You did not provide the number of bytes that you declared";

/**
 * Reads a short body, such as XML or JSON, as a string. Fails with MaxMessageLengthExceeded, and as `receiveBody` does.
 */
export async function receiveText(kernels: Kernels, request: BodyRequest, bytesMax: number): Promise<string> {
  const text = new ByteWriter(); // a list of parts could have an object for each byte
  try {
    await receiveBody(kernels, request, { bytesMax }, (part) => void text.raw(part));
  } catch (error) {
    const isLarge = error instanceof S3Error && error.code === "EntityTooLarge";
    throw isLarge ? new S3Error("MaxMessageLengthExceeded") : error;
  }
  const decoded = textOfFile(text.finish()); // a replaced byte would name another key
  if (decoded === undefined) throw new S3Error("InvalidRequest", "The body is not valid UTF-8");
  return decoded;
}

/** Like `receiveText`, for an operation whose body is optional. A request without a length has an empty body. */
export async function receiveOptionalText(kernels: Kernels, request: BodyRequest, bytesMax: number): Promise<string> {
  return hasBody(request) ? await receiveText(kernels, request, bytesMax) : "";
}

export const hasBody = ({ headers }: Pick<BodyRequest, "headers">): boolean =>
  (headers["content-length"] ?? headers["transfer-encoding"]) !== undefined;

/** Most payloads are digests, which the map would have to hash. */
const streamingOf = (payload: string): ReturnType<typeof streamingPayloads.get> =>
  payload.startsWith("STREAMING-") ? streamingPayloads.get(payload) : undefined;

const isDigest = (payload: string): boolean => /^[0-9a-f]{64}$/i.test(payload);

/** Undefined: the body has no signatures that could be checked. */
function signedChunksOf({ signer }: BodyRequest, payload: string): SignedChunks | undefined {
  const streaming = streamingOf(payload);
  if (streaming?.signed !== true || signer === undefined) return undefined;
  return { claim: signer.claim, secret: signer.secret, trailers: streaming.trailers };
}

/** Undefined: not chunked. An unverifiable body fails with NotImplemented, InvalidRequest or InvalidArgument. */
function chunksOf(
  kernels: Kernels,
  { headers, signer }: Omit<BodyRequest, "body">,
  payload: string,
): ChunkedBody | undefined {
  const streaming = streamingOf(payload);
  if (streaming !== undefined)
    return new ChunkedBody(kernels, { ...streaming, signer: streaming.signed ? signer : undefined });
  if (payload.startsWith("STREAMING-")) {
    throw new S3Error("NotImplemented", `The payload ${payload.slice(0, 100)} is not supported: use AWS4-HMAC-SHA256`);
  }
  if (headers["content-encoding"]?.split(",").some((one) => one.trim() === "aws-chunked") === true) {
    throw new S3Error("InvalidRequest", "An aws-chunked body needs the header x-amz-content-sha256: STREAMING-…");
  }
  if (payload !== "" && payload !== UNSIGNED_PAYLOAD && !isDigest(payload)) {
    const kinds = `${UNSIGNED_PAYLOAD}, ${[...streamingPayloads.keys()].join(", ")}, or a valid sha256 value`;
    throw new S3Error("InvalidArgument", `x-amz-content-sha256 must be ${kinds}`);
  }
  return undefined;
}

/** In hexadecimal digits. */
function contentMd5(value: string | undefined): string | undefined {
  if (value === undefined) return undefined;
  const bytes = Buffer.from(value, "base64");
  if (bytes.length !== 16) throw new S3Error("InvalidDigest");
  return bytes.toHex();
}
