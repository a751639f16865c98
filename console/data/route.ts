/** Hash routing. Every view has a shareable URL, such as `#/files/photos/2024/?from=1`. */
import { Observable } from "./observable.ts";

export interface Route {
  readonly page: string;
  /** The decoded path after the page name. */
  readonly rest: string;
  readonly query: URLSearchParams;
}

export const route: Observable<Route> = new Observable(read());

export function watchRoute(): void {
  route.set(read()); // without the token that a link may have had
  addEventListener("hashchange", () => route.set(read()));
}

export function hrefOf(page: string, rest = "", query: Readonly<Record<string, string>> = {}): string {
  const search = new URLSearchParams(query).toString();
  const path = rest === "" ? "" : `/${rest.split("/").map(encodeURIComponent).join("/")}`;
  return `#/${page}${path}${search === "" ? "" : `?${search}`}`;
}

export function navigate(page: string, rest = "", query: Readonly<Record<string, string>> = {}): void {
  location.hash = hrefOf(page, rest, query);
}

function read(): Route {
  const [path = "", query = ""] = location.hash.replace(/^#\/?/, "").split("?", 2);
  const slash = path.indexOf("/");
  const page = slash === -1 ? path : path.slice(0, slash);
  return {
    page: page === "" ? "overview" : page,
    rest: slash === -1 ? "" : decoded(path.slice(slash + 1)),
    query: new URLSearchParams(query),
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
