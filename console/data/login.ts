/** Starts and ends the console's session (`session.ts`). */
import type { Identity } from "../../src/protocols/api/login-routes.ts";
import { RequestError, request } from "./request.ts";
import { restoreToken, session, setToken, takeTokenFromFragment } from "./session.ts";

const RETRY_MS = 1_000;

/** Call it once, before anything reads the route. */
export function startSession(): void {
  if (!takeTokenFromFragment()) restoreToken();
  addEventListener("hashchange", () => {
    if (takeTokenFromFragment()) void identify();
  });
  void identify();
}

/** Retries while the node is unreachable. A response with the status 401 opens the login page. */
async function identify(): Promise<void> {
  try {
    session.set({ type: "active", identity: await request<Identity>("whoami") });
  } catch (error) {
    if (!(error instanceof RequestError && error.code === "UNAUTHENTICATED"))
      setTimeout(() => void identify(), RETRY_MS);
  }
}

/** Without a name, `secret` is a token. Fails with `RequestError`. */
export async function logIn(name: string, secret: string): Promise<void> {
  const body = { name, password: secret };
  setToken(name === "" ? secret.trim() : (await request<{ readonly token: string }>("login", { body })).token);
  try {
    session.set({ type: "active", identity: await request<Identity>("whoami") });
  } catch (error) {
    setToken(undefined);
    throw error;
  }
}

/** Reloads the page, so that it retains no data. */
export function logOut(): void {
  setToken(undefined);
  location.reload();
}
