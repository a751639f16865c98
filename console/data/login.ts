/** Starts and ends the console's session (`session.ts`). */

import type { Identity } from "../../src/api/users.ts";
import { API, call, RequestError } from "./request.ts";
import { hasToken, restoreToken, session, setToken, takeTokenFromFragment, tokensByOrigin } from "./session.ts";
import { deleteStoredHistory, forgetSql } from "./sql-history.ts";

const RETRY_MS = 1_000;
/** Any user of the machine can listen at such an origin after its node has exited. */
const UNAUTHENTICATED_ORIGIN = /^http:\/\/(?:127\.[\d.]+|\[::1\]|(?:.+\.)?localhost)(?::\d+)?$/;

/** Call it once, before anything reads the route. */
export function startSession(): void {
  if (!takeTokenFromFragment()) restoreToken();
  deleteStoredHistory();
  addEventListener("hashchange", () => {
    if (takeTokenFromFragment()) void identify();
  });
  void identify();
}

/** Retries while the node is unreachable. A response with the status 401 opens the login page. */
async function identify(): Promise<void> {
  try {
    const before = session.value;
    const { user } = await activate();
    // A link with another user's token can arrive while a page shows the previous user's data.
    if (before.type === "active" && before.identity.user !== user) location.reload();
  } catch (error) {
    if (error instanceof RequestError && error.code === "UNAUTHENTICATED") return;
    if (session.value.type === "starting") session.set({ type: "unknown" });
    setTimeout(() => void identify(), RETRY_MS);
  }
}

async function activate(): Promise<Identity> {
  const identity = await call("GET whoami", {});
  const isLimited = !identity.admin && identity.credential !== "guest";
  const { permissions } = isLimited ? await call("GET console/permissions", {}) : { permissions: [] };
  if (hasToken() && UNAUTHENTICATED_ORIGIN.test(location.origin))
    setToken((await call("POST console/token", {})).token); // console/token-ends-with-node
  session.set({ type: "active", identity, permissions });
  return identity;
}

/** Obtains a token for the process that now listens at another node's origin. Fails if either node is unreachable. */
export async function logInAt(origin: string, signal: AbortSignal): Promise<void> {
  const response = await fetch(`${origin}${API}node/instance`, { signal });
  const { instance } = (await response.json()) as { readonly instance: string }; // the own node validates it
  if (tokensByOrigin.get(origin)?.instance === instance) return;
  const { token } = await call("POST console/token", { node: { origin, instance } }, { signal });
  tokensByOrigin.set(origin, { instance, token });
}

/** Without a name, `secret` is a token. Fails with `RequestError`. */
export async function logIn(name: string, secret: string): Promise<void> {
  setToken(name === "" ? secret.trim() : (await call("POST login", { name, password: secret })).token);
  try {
    await activate();
  } catch (error) {
    setToken(undefined);
    throw error;
  }
}

/** Reloads the page, so that it retains no data. */
export function logOut(): void {
  forgetSql(); // so that the browser does not offer to stay
  setToken(undefined);
  location.reload();
}
