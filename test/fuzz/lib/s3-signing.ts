/** Signs any S3 request, however malformed, so that it gets past authentication: headers, URLs, chunks and forms. */
import { hash } from "node:crypto";
import type { AccessKey } from "../../../src/access/users.ts";
import { nodeKernels } from "../../../src/host/node-kernels.ts";
import { ALGORITHM, SignatureVerifier, scopeOf, UNSIGNED_PAYLOAD } from "../../../src/wire/aws/signature.ts";
import type { HttpRequest } from "./connection.ts";

const verifier = new SignatureVerifier(nodeKernels);
const sha256 = (bytes: string | Uint8Array): string => hash("sha256", bytes);

export class S3Signer {
  readonly #secret: string;
  readonly #claim;

  constructor(key: AccessKey, service?: "sts") {
    const time = new Date().toISOString().replaceAll(/[-:]|\.\d{3}/g, "");
    const scope = {
      accessKeyId: key.id,
      day: time.slice(0, 8),
      region: "us-east-1",
      ...(service !== undefined && { service }),
    };
    this.#secret = key.secret;
    this.#claim = { ...scope, time, signedHeaders: ["host"], payload: UNSIGNED_PAYLOAD };
  }

  get #credential(): string {
    return `${this.#claim.accessKeyId}/${scopeOf(this.#claim)}`;
  }

  /** `payload` is the value of `x-amz-content-sha256`. */
  inHeader(request: HttpRequest, payload: string = sha256(request.body ?? "")): HttpRequest {
    const headers = { ...request.headers, "x-amz-date": this.#claim.time, "x-amz-content-sha256": payload };
    const names = Object.keys(headers).sort().join(";");
    const signature = this.#signature({ ...request, headers }, payload);
    const authorization = `${ALGORITHM} Credential=${this.#credential}, SignedHeaders=${names}, Signature=${signature}`;
    return { ...request, headers: { ...headers, authorization } };
  }

  inQuery(request: HttpRequest): HttpRequest {
    const query = new URLSearchParams({
      ...{ "X-Amz-Algorithm": ALGORITHM, "X-Amz-Credential": this.#credential, "X-Amz-Date": this.#claim.time },
      ...{ "X-Amz-Expires": "600", "X-Amz-SignedHeaders": Object.keys(request.headers).sort().join(";") },
    });
    const path = `${request.path}${request.path.includes("?") ? "&" : "?"}${String(query)}`;
    return { ...request, path: `${path}&X-Amz-Signature=${this.#signature({ ...request, path }, UNSIGNED_PAYLOAD)}` };
  }

  /** With the body in `aws-chunked` encoding, and its SHA-256 as a trailer. */
  inChunks(request: HttpRequest, isSigned: boolean): HttpRequest {
    const content = Buffer.from(request.body ?? "");
    const declared = {
      "x-amz-decoded-content-length": String(content.length),
      "x-amz-trailer": "x-amz-checksum-sha256",
    };
    const payload = `STREAMING-${isSigned ? ALGORITHM : "UNSIGNED"}-PAYLOAD-TRAILER`;
    const head = this.inHeader({ ...request, headers: { ...declared, ...request.headers } }, payload);
    let previous = head.headers["authorization"]?.slice(-64) ?? "";
    const next = (kind: string, ...digests: readonly string[]): string =>
      (previous = this.#sign(
        [`${ALGORITHM}-${kind}`, this.#claim.time, scopeOf(this.#claim), previous, ...digests].join("\n"),
      ));
    const line = (part: Buffer): string =>
      `${part.length.toString(16)}${isSigned ? `;chunk-signature=${next("PAYLOAD", sha256(""), sha256(part))}` : ""}\r\n`;
    const parts = [content.subarray(0, 2), content.subarray(2)].filter((part) => part.length > 0);
    const chunks = parts.map((part) => `${line(part)}${part.toString("latin1")}\r\n`).join("") + line(Buffer.alloc(0));
    const trailer = `x-amz-checksum-sha256:${hash("sha256", content, "base64")}`;
    const signature = isSigned ? `x-amz-trailer-signature:${next("TRAILER", sha256(`${trailer}\n`))}\r\n` : "";
    return { ...head, body: Buffer.from(`${chunks}${trailer}\r\n${signature}\r\n`, "latin1") };
  }

  /** The fields of a form that its policy must cover. */
  get formFields(): Readonly<Record<string, string>> {
    return { "x-amz-algorithm": ALGORITHM, "x-amz-credential": this.#credential, "x-amz-date": this.#claim.time };
  }

  signedPolicy(json: string): Readonly<Record<string, string>> {
    const policy = Buffer.from(json).toString("base64");
    return { policy, "x-amz-signature": this.#sign(policy) };
  }

  #sign(text: string): string {
    return verifier.sign(this.#claim, this.#secret, text);
  }

  #signature({ method, path: url, headers }: HttpRequest, payload: string): string {
    const [path = "", ...query] = url.split("?");
    const claim = { ...this.#claim, payload, signedHeaders: Object.keys(headers).sort() };
    return verifier.signatureOf({ method, path, query: query.join("?"), headers }, claim, this.#secret);
  }
}
