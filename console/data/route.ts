/** Hash routing. Every view has a shareable URL, such as `#/files/photos/2024/?branch=pr-142`. */
import { Observable, useObservable } from "./observable.ts";

export const MAIN = "main";

export interface Route {
  /** The branch whose data the page shows. It may not exist. */
  readonly branch: string;
  readonly page: string;
  /** The decoded path after the page name. */
  readonly rest: string;
  readonly query: URLSearchParams;
}

export const route: Observable<Route> = new Observable(read(""));

export function watchRoute(): void {
  route.set(read(location.hash)); // without the token that a link may have had
  addEventListener("hashchange", () => route.set(read(location.hash)));
}

/** The link stays in the current branch, unless `query.branch` names another one. */
export function hrefOf(page: string, rest = "", query: Readonly<Record<string, string>> = {}): string {
  const { branch = route.value.branch, ...others } = query;
  const search = new URLSearchParams(branch === MAIN ? others : { ...others, branch }).toString();
  const path = rest === "" ? "" : `/${rest.split("/").map(encodeURIComponent).join("/")}`;
  return `#/${page}${path}${search === "" ? "" : `?${search}`}`;
}

export function navigate(page: string, rest = "", query: Readonly<Record<string, string>> = {}): void {
  location.hash = hrefOf(page, rest, query);
}

/** The current view in another branch. */
export function hrefInBranch(branch: string): string {
  const { page, rest, query } = route.value;
  return hrefOf(page, rest, { ...Object.fromEntries(query), branch });
}

/** A filter or a selection that is kept in the URL, so that a link, a reload and Back restore it. Empty: absent. */
export function useQuery(name: string): readonly [value: string, set: (value: string) => void] {
  const set = (value: string): void => {
    const { page, rest, query } = route.value;
    const entries = Object.entries({ ...Object.fromEntries(query), [name]: value });
    const href = hrefOf(page, rest, Object.fromEntries(entries.filter(([, text]) => text !== "")));
    history.replaceState(null, "", href); // typing adds no entries to the history
    route.set(read(href));
  };
  return [useObservable(route).query.get(name) ?? "", set];
}

function read(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split("?", 2);
  const slash = path.indexOf("/");
  const page = slash === -1 ? path : path.slice(0, slash);
  const search = new URLSearchParams(query);
  return {
    branch: search.get("branch") ?? MAIN,
    page: page === "" ? "overview" : page,
    rest: slash === -1 ? "" : decoded(path.slice(slash + 1)),
    query: search,
  };
}

/** A malformed escape sequence opens the page at its top level. */
function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return "";
  }
}
