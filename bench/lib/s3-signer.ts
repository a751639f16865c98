/**
 * Signs requests for S3, so that a load generator can do it before the load begins.
 * Source  "Authenticating Requests (AWS Signature Version 4)" of the Amazon S3 API reference.
 */
import { createHash, createHmac } from "node:crypto";

export interface S3Key {
  readonly id: string;
  readonly secret: string;
}

export interface UnsignedRequest {
  readonly method: string;
  /** `host:port`. */
  readonly host: string;
  /** Not percent-encoded. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  /** The bytes of the body, and their digest in hexadecimal digits or `UNSIGNED-PAYLOAD`. */
  readonly bodyBytes: number;
  readonly payload: string;
}

const REGION = "us-east-1";
const SIGNED_HEADERS = "host;x-amz-content-sha256;x-amz-date";
export const UNSIGNED = "UNSIGNED-PAYLOAD";

export const sha256Hex = (data: string | Uint8Array): string => createHash("sha256").update(data).digest("hex");
export const EMPTY_SHA256: string = sha256Hex("");

/** Signs for one moment. Servers accept the requests for 15 minutes. */
export class S3Signer {
  readonly #key: S3Key;
  readonly #time: string;
  readonly #signingKey: Uint8Array;

  constructor(key: S3Key, at: Date = new Date()) {
    this.#key = key;
    this.#time = at.toISOString().replaceAll(/[-:]|\.\d+/g, "");
    const mac = (secret: Uint8Array, part: string): Uint8Array => createHmac("sha256", secret).update(part).digest();
    this.#signingKey = [this.#day, REGION, "s3", "aws4_request"].reduce(mac, Buffer.from(`AWS4${key.secret}`));
  }

  get #day(): string {
    return this.#time.slice(0, 8);
  }

  /** The head of the request as it goes over the connection, with the empty line at its end. */
  head({ method, host, path: plain, query = {}, bodyBytes, payload }: UnsignedRequest): string {
    const path = plain.split("/").map(encode).join("/");
    const pairs = Object.entries(query).map(([name, value]) => `${encode(name)}=${encode(value)}`);
    const search = pairs.sort().join("&");
    const signed = `host:${host}\nx-amz-content-sha256:${payload}\nx-amz-date:${this.#time}\n`;
    const canonical = [method, path, search, signed, SIGNED_HEADERS, payload].join("\n");
    const scope = `${this.#day}/${REGION}/s3/aws4_request`;
    const text = ["AWS4-HMAC-SHA256", this.#time, scope, sha256Hex(canonical)].join("\n");
    const signature = createHmac("sha256", this.#signingKey).update(text).digest("hex");
    return [
      `${method} ${path}${search === "" ? "" : `?${search}`} HTTP/1.1`,
      `Host: ${host}`,
      `x-amz-date: ${this.#time}`,
      `x-amz-content-sha256: ${payload}`,
      `Authorization: AWS4-HMAC-SHA256 Credential=${this.#key.id}/${scope}, SignedHeaders=${SIGNED_HEADERS}, Signature=${signature}`,
      ...(method === "PUT" ? [`Content-Length: ${bodyBytes}`] : []),
      "\r\n",
    ].join("\r\n");
  }
}

const encode = (text: string): string =>
  encodeURIComponent(text).replaceAll(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);
