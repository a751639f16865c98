/**
 * Decodes an `aws-chunked` body. Most SDKs send uploads in this encoding, with a checksum after the content:
 *
 *     400;chunk-signature=ad80…⏎      the size in hexadecimal digits; the signature is omitted in unsigned bodies
 *     … 1,024 bytes …⏎
 *     0;chunk-signature=b6c6…⏎
 *     x-amz-checksum-crc32:AAAAAA==⏎  trailers, if the header x-amz-trailer declared them
 *     x-amz-trailer-signature:d81f…⏎
 *     ⏎
 *
 * Source  "Signature calculations for the authorization header: transferring payload in multiple chunks" of the Amazon
 *         S3 API reference.
 *
 * s3-chunks/signature-chain. Each signature covers the previous one, so chunks cannot be omitted, repeated or
 *     reordered. The content of a chunk is passed on before its signature is verified, because a chunk may be large:
 *     the caller makes nothing visible before `end` has returned.
 * s3-chunks/line-limit. The lines between the chunks have a length limit, so an endless line cannot exhaust memory.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter, fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Digest, Kernels } from "../../ports/kernels.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import {
  type SignatureClaim,
  type SignatureVerifier,
  scopeOf,
  timingSafeEqualStrings,
} from "../../wire/aws/signature.ts";

const LINE_BYTES_MAX = 4_096;
const TRAILERS_MAX = 16;
const EMPTY_DIGEST = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/** The values of `x-amz-content-sha256` that declare such a body. */
export const streamingPayloads: ReadonlyMap<string, { readonly signed: boolean; readonly trailers: boolean }> = new Map(
  [
    ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD", { signed: true, trailers: false }],
    ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER", { signed: true, trailers: true }],
    ["STREAMING-UNSIGNED-PAYLOAD-TRAILER", { signed: false, trailers: true }],
  ],
);

/** The credentials that sign the chunks. */
export interface ChunkSigner {
  readonly verifier: SignatureVerifier;
  readonly claim: SignatureClaim;
  readonly secret: string;
}

type State =
  | { readonly type: "size" }
  | { readonly type: "content"; left: number; readonly signature: string }
  | { readonly type: "content-end"; readonly signature: string }
  | { readonly type: "trailers" }
  | { readonly type: "end" };

export class ChunkedBody {
  readonly #kernels: Kernels;
  readonly #isSigned: boolean;
  readonly #signer: ChunkSigner | undefined;
  readonly #hasTrailers: boolean;
  readonly #trailers = new Map<string, string>();
  #state: State = { type: "size" };
  readonly #line = new ByteWriter();
  #digest: Digest;
  #previous: string;

  /** `signed` without a signer: the chunks' signatures cannot be verified, because the cluster has no users yet. */
  constructor(
    kernels: Kernels,
    options: { readonly signed: boolean; readonly signer: ChunkSigner | undefined; readonly trailers: boolean },
  ) {
    assert(options.signed || options.signer === undefined, "an unsigned body has no signer");
    this.#kernels = kernels;
    this.#isSigned = options.signed;
    this.#signer = options.signer;
    this.#hasTrailers = options.trailers;
    this.#digest = kernels.sha256();
    this.#previous = options.signer?.claim.signature ?? "";
  }

  /** The content in `bytes`, as views. Fails with SignatureDoesNotMatch, InvalidRequest, MalformedTrailerError. */
  push(bytes: Uint8Array): readonly Uint8Array[] {
    const content: Uint8Array[] = [];
    let at = 0;
    while (at < bytes.length) {
      const state = this.#state;
      if (state.type === "content") {
        const part = bytes.subarray(at, at + state.left);
        at += part.length;
        state.left -= part.length;
        if (this.#signer !== undefined) this.#digest.update(part);
        content.push(part);
        if (state.left === 0) this.#state = { type: "content-end", signature: state.signature };
        continue;
      }
      if (state.type === "end") throw new S3Error("InvalidRequest", "The body continues after its last chunk");
      const end = bytes.indexOf(0x0a, at);
      this.#appendToLine(bytes.subarray(at, end < 0 ? bytes.length : end + 1));
      if (end < 0) break;
      at = end + 1;
      this.#parseLine(this.#consumeLine());
    }
    return content;
  }

  /** Called when the body has ended. Returns the trailers, with names in lower case. Fails with IncompleteBody. */
  end(): ReadonlyMap<string, string> {
    if (this.#state.type === "end") return this.#trailers;
    throw new S3Error("IncompleteBody", "You did not provide the number of bytes specified by the chunks of the body");
  }

  /** s3-chunks/line-limit. */
  #appendToLine(part: Uint8Array): void {
    if (this.#line.length + part.length > LINE_BYTES_MAX)
      throw new S3Error("InvalidRequest", "A line between the chunks is too long");
    this.#line.raw(part);
  }

  #consumeLine(): string {
    const text = fromUtf8(this.#line.finish());
    this.#line.clear();
    if (!text.endsWith("\r\n"))
      throw new S3Error("InvalidRequest", "A line between the chunks does not end with CR LF");
    return text.slice(0, -2);
  }

  #parseLine(line: string): void {
    const state = this.#state;
    if (state.type === "size") this.#parseSize(line);
    else if (state.type === "content-end") {
      if (line !== "") throw new S3Error("InvalidRequest", "A chunk is longer than its size");
      this.#checkChunk(state.signature);
      this.#state = { type: "size" };
    } else if (line === "") this.#finish();
    else this.#parseTrailer(line);
  }

  #parseSize(line: string): void {
    const match = /^([0-9a-fA-F]{1,13})(?:;chunk-signature=([0-9a-f]{64}))?$/.exec(line);
    const signature = match?.[2] ?? "";
    if (match === null || this.#isSigned !== (signature !== "")) {
      throw new S3Error("InvalidRequest", "A chunk must begin with its size and, in a signed body, its signature");
    }
    const left = Number.parseInt(match[1] ?? "", 16);
    if (left > 0) {
      this.#state = { type: "content", left, signature };
      return;
    }
    this.#checkChunk(signature);
    this.#state = { type: "trailers" };
  }

  #parseTrailer(line: string): void {
    const at = line.indexOf(":");
    if (!this.#hasTrailers || at < 1 || this.#trailers.size >= TRAILERS_MAX) {
      throw new S3Error("MalformedTrailerError", "The request contained trailing data that was not well-formed");
    }
    this.#trailers.set(line.slice(0, at).toLowerCase(), line.slice(at + 1).trim());
  }

  #finish(): void {
    const signature = this.#trailers.get("x-amz-trailer-signature");
    this.#trailers.delete("x-amz-trailer-signature");
    if (this.#signer !== undefined && this.#hasTrailers) {
      const lines = [...this.#trailers].map(([name, value]) => `${name}:${value}\n`).join("");
      const digest = this.#kernels.sha256();
      digest.update(utf8(lines));
      this.#check("AWS4-HMAC-SHA256-TRAILER", [digest.digest().toHex()], signature ?? "");
    }
    this.#state = { type: "end" };
  }

  /** s3-chunks/signature-chain. */
  #checkChunk(signature: string): void {
    if (this.#signer === undefined) return;
    const digest = this.#digest.digest().toHex();
    this.#digest = this.#kernels.sha256();
    this.#check("AWS4-HMAC-SHA256-PAYLOAD", [EMPTY_DIGEST, digest], signature);
  }

  #check(kind: string, digests: readonly string[], signature: string): void {
    const signer = this.#signer;
    if (signer === undefined) return;
    const { claim, secret, verifier } = signer;
    const text = [kind, claim.time, scopeOf(claim), this.#previous, ...digests].join("\n");
    const expected = verifier.sign(claim, secret, text);
    if (!timingSafeEqualStrings(expected, signature)) {
      throw new S3Error(
        "SignatureDoesNotMatch",
        "The signature of a chunk does not match. Check your key and signing method",
      );
    }
    this.#previous = expected;
  }
}
