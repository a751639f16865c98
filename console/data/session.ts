/**
 * The console's credentials and the identity that they give.
 *
 * console/token-in-header. The token is sent in a header and never as a cookie, because cookies ignore ports and would
 *     also go to stored files. It is kept in `sessionStorage`, so it ends with the tab.
 * console/token-in-fragment. A link carries the token in its fragment, which browsers do not send. The page removes it
 *     from the address bar and the history before it renders.
 * console/token-per-origin. The page's own token is never sent to another origin. Each other node gets one that only it
 *     accepts (design/security.md#browsers). Those are not stored, because the next program on this port can read the
 *     storage.
 */
import type { PermissionJson } from "../../src/api/permission-json.ts";
import type { Identity } from "../../src/api/users.ts";
import { Observable } from "./observable.ts";
import { MAIN, route } from "./route.ts";

export type Session =
  | { readonly type: "starting" }
  /** The node has not said who the user is. An acceptor never does. */
  | { readonly type: "unknown" }
  /** `reason`: why the previous credentials are no longer accepted. */
  | { readonly type: "login"; readonly reason?: string }
  | { readonly type: "active"; readonly identity: Identity; readonly permissions: readonly PermissionJson[] };

const STORAGE_KEY = "althing-token";

export const session: Observable<Session> = new Observable<Session>({ type: "starting" });

let token: string | undefined;

/** console/token-per-origin */
export const tokensByOrigin: Map<string, { readonly instance: string; readonly token: string }> = new Map();

const tokenFor = (origin: string): string | undefined =>
  origin === location.origin ? token : tokensByOrigin.get(origin)?.token;

export const hasToken = (): boolean => token !== undefined;

const bearer = (sent: string): Readonly<Record<string, string>> =>
  sent === "" ? {} : { authorization: `Bearer ${sent}` };

/** Credentials select a branch (design/security.md#branches). Those of a guest are only this suffix. */
export const suffixOf = (branch: string): string => (branch === MAIN ? "" : `~${encodeURIComponent(branch)}`);

/** The headers of a request for a branch's data (console/token-in-header). */
export const authorization = (branch: string = route.value.branch): Readonly<Record<string, string>> =>
  bearer((token ?? "") + suffixOf(branch));

/** The headers of a request about the cluster, to the node at this origin. */
export const authorizationAt = (origin: string): Readonly<Record<string, string>> => bearer(tokenFor(origin) ?? "");

/** A link to the console of another node, with that node's token. `hash` begins with `#`. */
export function linkTo(origin: string, hash: string): string {
  const sent = tokenFor(origin);
  const parameter = sent === undefined ? "" : `${hash.includes("?") ? "&" : "?"}token=${encodeURIComponent(sent)}`;
  return `${origin}${location.pathname}${hash}${parameter}`;
}

export function setToken(value: string | undefined): void {
  token = value;
  tokensByOrigin.clear();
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

/** `tryFailOver` is true if the page moves to another node, for which it has a token. */
export const afterRestart = { tryFailOver: (): boolean => false };

/** Called for each response with the status 401. */
export function requireLogin({ message, reason }: { readonly message: string; readonly reason?: unknown }): void {
  if (session.value.type === "login" || (reason === "other-instance" && afterRestart.tryFailOver())) return;
  session.set(token === undefined ? { type: "login" } : { type: "login", reason: message });
  setToken(undefined);
}

/** Whether the user may perform this action on the cluster. True if the node does not tell. */
export function mayAdminister(action: string): boolean {
  const now = session.value;
  return now.type === "unknown" || (now.type === "active" && now.identity.cluster.includes(action));
}
