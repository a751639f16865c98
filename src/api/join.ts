/** How a new node obtains its certificate (design/security.md#certificates). */

import * as v from "valibot";
import { JOIN_TOKEN_MS_MAX } from "../access/join-tokens.ts";
import { CLUSTER } from "../access/principal.ts";
import { number, record, text } from "./fields.ts";
import { route } from "./route.ts";

const CONTENT_BYTES_MAX = 16 * 1024;

const claim = v.pipe(v.string(), v.regex(/^[\w-]{43}$/, "must be 32 bytes in base64url"));

export const joinRoutes = {
  /** The cluster's CA certificates in PEM. */
  ca: route("GET ca", "public", "read the CA", { response: record({ ca: text }) }),
  /** Replaces earlier tokens of that node. `ttlMs` is at most 7 days. */
  deposit: route("POST join-tokens", ["members", CLUSTER], "store the join token", {
    request: v.strictObject({
      claim,
      node: v.pipe(v.number(), v.safeInteger(), v.minValue(1)),
      content: v.pipe(v.string(), v.maxBytes(CONTENT_BYTES_MAX)),
      ttlMs: v.pipe(v.number(), v.minValue(1), v.maxValue(JOIN_TOKEN_MS_MAX)),
    }),
    response: record({ expiresAtMs: number }),
  }),
  /** Succeeds once. The claim is the credential. */
  claim: route("POST join", "public", "use the join token", {
    request: v.strictObject({ claim }),
    response: record({ node: number, content: text }),
  }),
};
