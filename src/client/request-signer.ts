/**
 * Signs requests with an access key, so that a node can authenticate the user. The secret is never sent.
 * Source  AWS Signature Version 4, "Create a signed AWS API request".
 *
 * The body is not signed, but its `content-md5` header is.
 */
import { nodeKernels } from "../host/node-kernels.ts";
import { ALGORITHM, SignatureVerifier, scopeOf, UNSIGNED_PAYLOAD } from "../wire/aws/signature.ts";

/** Create one with `althing key create`. */
export interface AccessKey {
  readonly id: string;
  readonly secret: string;
}

export interface UnsignedRequest {
  readonly method: string;
  /** The path and the query. */
  readonly path: string;
  /** Header names must be in lower case, and must include `host`. */
  readonly headers: Readonly<Record<string, string>>;
}

export class RequestSigner {
  readonly #key: AccessKey;
  readonly #region: string;
  readonly #signer = new SignatureVerifier(nodeKernels);

  /** Althing nodes accept any region. */
  constructor(key: AccessKey, region = "us-east-1") {
    this.#key = key;
    this.#region = region;
  }

  /** Returns the request's headers plus the signature headers. */
  signed(
    { method, path: url, headers }: UnsignedRequest,
    nowMs: number = Date.now(),
  ): Readonly<Record<string, string>> {
    const time = new Date(nowMs).toISOString().replaceAll(/[-:]|\.\d{3}/g, "");
    const all = { ...headers, "x-amz-date": time, "x-amz-content-sha256": UNSIGNED_PAYLOAD };
    const [path = "", query = ""] = url.split("?", 2);
    const claim = {
      accessKeyId: this.#key.id,
      day: time.slice(0, 8),
      region: this.#region,
      time,
      signedHeaders: Object.keys(all).sort(),
      payload: UNSIGNED_PAYLOAD,
    };
    const signature = this.#signer.signatureOf({ method, path, query, headers: all }, claim, this.#key.secret);
    const credential = `Credential=${claim.accessKeyId}/${scopeOf(claim)}`;
    const signedHeaders = `SignedHeaders=${claim.signedHeaders.join(";")}`;
    return { ...all, authorization: `${ALGORITHM} ${credential}, ${signedHeaders}, Signature=${signature}` };
  }
}
