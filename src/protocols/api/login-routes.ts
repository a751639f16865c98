/** Logins, short-lived tokens and the admission of guests in the JSON API. See `docs/reference/http-api.md`. */

import { LOGIN_TTL_MS } from "../../access/access-rule.ts";
import type { Authenticator } from "../../access/authenticator.ts";
import { checkPermissions } from "../../access/permissions.ts";
import { actionsOn, CLUSTER } from "../../access/principal.ts";
import { USER_PERMISSIONS_MAX } from "../../access/user-rows.ts";
import type { Users } from "../../access/users.ts";
import type { loginRoutes } from "../../api/users.ts";
import type { ApiCall, Handlers } from "./route.ts";

export function loginHandlers(authenticator: Authenticator, users: Users): Handlers<typeof loginRoutes> {
  const { access } = authenticator;
  const setAuth =
    (verb: "enable" | "disable", work: () => Promise<void>) =>
    async ({ principal }: ApiCall) => {
      await access.audited(principal, { category: "permission", action: `auth.${verb}` }, work);
      return { enabled: verb === "enable" };
    };
  return {
    logIn: async ({ input: { name, password }, principal: { address } }) => {
      const principal = await authenticator.logIn(name, password, { protocol: "http", address });
      return { token: access.issueToken(principal, { ttlMs: LOGIN_TTL_MS }), ttlMs: LOGIN_TTL_MS };
    },
    whoami: ({ principal }) => ({
      user: principal.user,
      credential: principal.credential.type,
      admin: access.isAdministrator(principal),
      cluster: actionsOn.cluster.filter((action) => access.allow(principal, action, CLUSTER)),
      expiresAtMs: principal.expiresAtMs ?? null,
      guests: authenticator.admitsGuests ? authenticator.guestAccess : "none",
    }),
    narrow: {
      authorize: ({ principal }) => access.requireIdentity(principal, "issue a token"),
      handle: ({ input, principal }) => {
        checkPermissions(input.permissions, USER_PERMISSIONS_MAX, "issue a token", users.features);
        return { token: access.issueToken(principal, input) };
      },
    },
    rotateKey: async ({ principal }) => {
      await access.audited(principal, { category: "permission", action: "token-key.rotate" }, () =>
        users.rotateTokenKey(),
      );
      return { rotated: true };
    },
    enable: setAuth("enable", () => users.setAuthEnabled(true)),
    disable: setAuth("disable", () => authenticator.disableAuth()),
  };
}
