/**
 * `POST console/token`: exchanges the caller's token for one that a single process of one node accepts
 * (design/security.md#browsers). Without TLS a browser cannot tell a node from another user's program that has taken
 * its port.
 *
 * console/token-ends-with-node. The token for an origin is valid only while the node of that origin holds its port. The
 *     instance comes from the program on that port, and may be another node's. So it must have the member's id.
 */

import { LOGIN_TTL_MS } from "../../access/access-rule.ts";
import type { Authenticator } from "../../access/authenticator.ts";
import type { consoleTokenRoutes } from "../../api/console-token.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Handlers } from "../api/route.ts";
import { type NodeReportOptions, originOf } from "./node-report.ts";

const OPERATION = "issue a token for the console";

export function consoleTokenHandlers(
  authenticator: Authenticator,
  members: NodeReportOptions["members"],
): Handlers<typeof consoleTokenRoutes> {
  const { access } = authenticator;
  return {
    issue: {
      authorize: ({ principal }) => {
        access.requireIdentity(principal, OPERATION);
        // Its token could change the user's credentials without the private key (user-api/self-service).
        if (principal.credential.type === "certificate" && principal.restrictions.length === 0)
          throw access.denial(principal, OPERATION, "a client with a certificate needs no token");
      },
      handle: async ({ input: { node }, principal, request }) => {
        if (node !== undefined) {
          const { host = "" } = request.headers;
          const isThere = (url: string): boolean => originOf(url, host).includes(node.origin);
          const member = (await members()).find(({ clientUrls }) => clientUrls.some(isThere));
          // console/token-ends-with-node
          if (member === undefined || !node.instance.startsWith(`${member.id}-`))
            throw new AlthingError(
              "NOT_FOUND",
              `Cannot ${OPERATION}: the instance is not of the member at that origin`,
            );
        }
        const audience = node?.instance ?? authenticator.instance;
        if (audience === undefined) throw new AlthingError("CLOSED", `Cannot ${OPERATION}: the node is shutting down`);
        return { token: access.issueToken(principal, { ttlMs: LOGIN_TTL_MS, audience }) };
      },
    },
  };
}
