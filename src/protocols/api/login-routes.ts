/** Logins, short-lived tokens and the admission of guests in the JSON API. See `docs/reference/http-api.md`. */
import { type Authenticator, LOGIN_TTL_MS } from "../../access/authenticator.ts";
import { checkPermissions } from "../../access/permissions.ts";
import { actionsOn, CLUSTER, type Principal } from "../../access/principal.ts";
import { USER_PERMISSIONS_MAX } from "../../access/user-rows.ts";
import type { Users } from "../../access/users.ts";
import { fields, integer, none, parseRequest, text } from "./fields.ts";
import { permissionList } from "./permission-json.ts";
import type { ApiRoute } from "./route.ts";
import { MANAGE_USERS } from "./user-routes.ts";

/** The response to `GET whoami`. */
export interface Identity {
  readonly user: string;
  readonly credential: Principal["credential"]["type"];
  readonly admin: boolean;
  /** The actions that the caller may perform on the cluster. */
  readonly cluster: readonly string[];
  readonly expiresAtMs: number | null;
  /** The permissions of clients without credentials on this node. */
  readonly guests: Authenticator["guestAccess"];
}

const loginFields = fields({ name: text, password: text });
const narrowFields = fields({ ttlMs: integer(1, LOGIN_TTL_MS), permissions: permissionList });

export function loginRoutes(authenticator: Authenticator, users: Users): readonly ApiRoute[] {
  const { access } = authenticator;
  const setAuth = (verb: "enable" | "disable", work: () => Promise<void>): ApiRoute => ({
    method: "POST",
    path: `auth/${verb}`,
    rule: MANAGE_USERS,
    handle: async ({ input, principal }) => {
      parseRequest(none, input, `${verb} authentication`);
      await access.audited(principal, { category: "permission", action: `auth.${verb}` }, work);
      return { enabled: verb === "enable" };
    },
  });
  return [
    {
      method: "POST",
      path: "login",
      rule: "public",
      handle: async ({ input, principal: { address } }) => {
        const { name, password } = parseRequest(loginFields, input, "log in");
        const principal = await authenticator.logIn(name, password, { protocol: "http", address });
        return { token: access.issueToken(principal, { ttlMs: LOGIN_TTL_MS }), ttlMs: LOGIN_TTL_MS };
      },
    },
    {
      method: "GET",
      path: "whoami",
      rule: "authenticated",
      handle: ({ input, principal }): Promise<Identity> => {
        parseRequest(none, input, "identify the caller");
        return Promise.resolve({
          user: principal.user,
          credential: principal.credential.type,
          admin: access.isAdministrator(principal),
          cluster: actionsOn.cluster.filter((action) => access.allow(principal, action, CLUSTER)),
          expiresAtMs: principal.expiresAtMs ?? null,
          guests: authenticator.admitsGuests ? authenticator.guestAccess : "none",
        });
      },
    },
    {
      method: "POST",
      path: "tokens/narrow",
      rule: "handler",
      handle: async ({ input, principal }) => {
        const operation = "issue a token";
        access.requireIdentity(principal, operation);
        const request = parseRequest(narrowFields, input, operation);
        checkPermissions(request.permissions, USER_PERMISSIONS_MAX, operation);
        return { token: access.issueToken(principal, request) };
      },
    },
    {
      method: "POST",
      path: "tokens/rotate-key",
      rule: MANAGE_USERS,
      handle: async ({ input, principal }) => {
        parseRequest(none, input, "rotate the token signing key");
        const event = { category: "permission", action: "token-key.rotate" } as const;
        await access.audited(principal, event, () => users.rotateTokenKey());
        return { rotated: true };
      },
    },
    setAuth("enable", () => users.setAuthEnabled(true)),
    setAuth("disable", () => authenticator.disableAuth()),
  ];
}
