/**
 * The console's credentials and the identity that they give.
 *
 * console/token-in-header. The token is sent in a header and never as a cookie, because cookies ignore ports and would
 *     also go to stored files. It is kept in `sessionStorage`, so it ends with the tab.
 * console/token-in-fragment. A link carries the token in its fragment, which browsers do not send. The page removes it
 *     from the address bar and the history before it renders.
 */
import type { Identity } from "../../src/protocols/api/login-routes.ts";
import { Observable } from "./observable.ts";

export type Session =
  | { readonly type: "unknown" }
  /** `reason`: why the previous credentials are no longer accepted. */
  | { readonly type: "login"; readonly reason?: string }
  | { readonly type: "active"; readonly identity: Identity };

const STORAGE_KEY = "althing-token";

export const session: Observable<Session> = new Observable<Session>({ type: "unknown" });

let token: string | undefined;

export const hasToken = (): boolean => token !== undefined;

/** console/token-in-header */
export const authorization = (): Readonly<Record<string, string>> =>
  token === undefined ? {} : { authorization: `Bearer ${token}` };

/** Adds the token to a link to the console of another node. */
export function withToken(url: string): string {
  return token === undefined ? url : `${url}${url.includes("?") ? "&" : "?"}token=${encodeURIComponent(token)}`;
}

export function setToken(value: string | undefined): void {
  token = value;
  try {
    if (value === undefined) sessionStorage.removeItem(STORAGE_KEY);
    else sessionStorage.setItem(STORAGE_KEY, value);
  } catch {
    // Without storage, a reload asks for the login again.
  }
}

/** console/token-in-fragment. True if the fragment had a token. */
export function takeTokenFromFragment(): boolean {
  const [place = "", query = ""] = location.hash.split("?", 2);
  const search = new URLSearchParams(query);
  const given = search.get("token");
  if (given === null) return false;
  search.delete("token");
  history.replaceState(null, "", search.size === 0 ? place : `${place}?${search.toString()}`);
  setToken(given);
  return true;
}

export function restoreToken(): void {
  try {
    token = sessionStorage.getItem(STORAGE_KEY) ?? undefined;
  } catch {
    // As in `setToken`.
  }
}

/** Called for each response with the status 401. */
export function requireLogin(reason: string): void {
  if (session.value.type === "login") return;
  session.set(token === undefined ? { type: "login" } : { type: "login", reason });
  setToken(undefined);
}

/** Whether the user may perform this action on the cluster. True until that is known. */
export function mayAdminister(action: string): boolean {
  const now = session.value;
  return now.type === "unknown" || (now.type === "active" && now.identity.cluster.includes(action));
}
