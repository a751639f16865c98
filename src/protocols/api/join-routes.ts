/** The routes of the JSON API with which a new node obtains its certificate (design/security.md#certificates). */

import type { Authorizer } from "../../access/authorizer.ts";
import type { JoinTokens } from "../../access/join-tokens.ts";
import { isUser } from "../../access/principal.ts";
import type { joinRoutes } from "../../api/join.ts";
import { hasCode } from "../../base/errors.ts";
import type { Handlers } from "./route.ts";

export interface JoinService {
  readonly tokens: JoinTokens;
  /** The cluster's CA certificates, in PEM. */
  readonly ca: () => string;
}

export function joinHandlers({ tokens, ca }: JoinService, access: Authorizer): Handlers<typeof joinRoutes> {
  return {
    ca: () => ({ ca: ca() }),
    deposit: async ({ input, principal }) => {
      const event = { category: "membership", action: "join-token.create", target: String(input.node) } as const;
      const creator = isUser(principal) ? access.ownerOf(principal) : undefined; // join/ends-with-creator
      const deposit = (): Promise<number> => tokens.deposit(input.claim, input, input.ttlMs, creator);
      return { expiresAtMs: await access.audited(principal, event, deposit) };
    },
    claim: async ({ input, principal }) => {
      const event = { category: "membership", action: "join-token.use" } as const;
      const deposit = await tokens.claim(input.claim).catch((error: unknown) => {
        if (hasCode(error, "ACCESS_DENIED")) access.record(principal, { ...event, outcome: "denied" });
        throw error;
      });
      access.record(principal, { ...event, outcome: "success", target: String(deposit.node) });
      return deposit;
    },
  };
}
