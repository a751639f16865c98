/** The routes of the JSON API with which a new node obtains its certificate (design/security.md#certificates). */

import * as v from "valibot";
import type { Authorizer } from "../../access/authorizer.ts";
import { JOIN_TOKEN_MS_MAX, type JoinTokens } from "../../access/join-tokens.ts";
import { CLUSTER, isUser } from "../../access/principal.ts";
import { hasCode } from "../../base/errors.ts";
import { none, parseRequest } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

export interface JoinService {
  readonly tokens: JoinTokens;
  /** The cluster's CA certificates, in PEM. */
  readonly ca: () => string;
}

const CONTENT_BYTES_MAX = 16 * 1024;

const claim = v.pipe(v.string(), v.regex(/^[\w-]{43}$/, "must be 32 bytes in base64url"));
const claimRequest = v.strictObject({ claim });
const depositRequest = v.strictObject({
  claim,
  node: v.pipe(v.number(), v.safeInteger(), v.minValue(1)),
  content: v.pipe(v.string(), v.maxBytes(CONTENT_BYTES_MAX)),
  ttlMs: v.pipe(v.number(), v.minValue(1), v.maxValue(JOIN_TOKEN_MS_MAX)),
});

export function joinRoutes({ tokens, ca }: JoinService, access: Authorizer): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "ca",
      rule: "public",
      handle: ({ input }) => {
        parseRequest(none, input, "read the CA");
        return Promise.resolve({ ca: ca() });
      },
    },
    {
      method: "POST",
      path: "join-tokens",
      rule: ["members", CLUSTER],
      handle: async ({ input, principal }) => {
        const request = parseRequest(depositRequest, input, "store the join token");
        const event = { category: "membership", action: "join-token.create", target: String(request.node) } as const;
        const creator = isUser(principal) ? access.ownerOf(principal) : undefined; // join/ends-with-creator
        const deposit = (): Promise<number> => tokens.deposit(request.claim, request, request.ttlMs, creator);
        return { expiresAtMs: await access.audited(principal, event, deposit) };
      },
    },
    {
      method: "POST",
      path: "join",
      rule: "public", // the claim is the credential
      handle: async ({ input, principal }) => {
        const request = parseRequest(claimRequest, input, "use the join token");
        const event = { category: "membership", action: "join-token.use" } as const;
        const deposit = await tokens.claim(request.claim).catch((error: unknown) => {
          if (hasCode(error, "ACCESS_DENIED")) access.record(principal, { ...event, outcome: "denied" });
          throw error;
        });
        access.record(principal, { ...event, outcome: "success", target: String(deposit.node) });
        return deposit;
      },
    },
  ];
}
