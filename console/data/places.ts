/** The parts of the data that a user with limited permissions may open, and where each page starts for that user. */

import { useObservable } from "./observable.ts";
import { nameOf } from "./names.ts";
import { hrefOf, route } from "./route.ts";
import { session } from "./session.ts";
import { DEFAULT_DATABASE } from "./sql-api.ts";
import { sqlMemory } from "./sql-history.ts";

/** The actions with which a page can show something. */
const opening = {
  etcd: ["read"],
  database: ["connect"],
  bucket: ["list"],
  saga: ["read", "work"],
  branch: ["connect"],
};

type PlaceType = keyof typeof opening;

/** The resources without their type, such as `photos/2024/`. Only `*` if the user may open all of them. */
function placesOf(type: PlaceType): readonly string[] {
  const now = session.value;
  if (now.type !== "active" || now.identity.admin || now.identity.credential === "guest") return ["*"];
  const places = now.permissions
    .filter(
      ({ actions, resource }) => resource.startsWith(`${type}:`) && opening[type].some((a) => actions.includes(a)),
    )
    .map(({ resource }) => resource.slice(type.length + 1));
  return places.includes("*") ? ["*"] : [...new Set(places)];
}

export function usePlaces(type: PlaceType): readonly string[] {
  useObservable(session);
  return placesOf(type);
}

/** The deepest folder that contains all of these paths. */
function commonFolder([first = "", ...others]: readonly string[]): string {
  let folder = first.slice(0, first.lastIndexOf("/") + 1);
  while (others.some((path) => !path.startsWith(folder))) folder = folder.replace(/[^/]*\/$/, "");
  return folder;
}

/** The bytes of a key in the notation of `api/permission-json.ts`. */
const unescaped = (text: string): string =>
  nameOf(text).replace(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));

export function keysHref(): string {
  const folder = commonFolder(placesOf("etcd").flatMap((place) => place.split("..").map(unescaped)));
  return hrefOf("data", folder === "" ? "keys" : `keys/${folder}`);
}

function filesHref(): string {
  const [only = "*", ...others] = placesOf("bucket");
  const folder = only.includes("/") ? only : `${only}/`;
  return hrefOf("files", others.length === 0 && !only.startsWith("*") && folder.endsWith("/") ? folder : "");
}

export function firstDatabase(): string {
  const places = placesOf("database");
  const [database = "*"] = places;
  return database === "*" || places.includes(DEFAULT_DATABASE) ? DEFAULT_DATABASE : database;
}

/** The editor keeps its text, so the link keeps its database: the text must not run in another one unnoticed. */
export function sqlHref(branch = route.value.branch): string {
  const { page, query } = route.value;
  const database = (page === "sql" ? query.get("database") : sqlMemory().database) ?? firstDatabase();
  return hrefOf("sql", "", { ...(database !== DEFAULT_DATABASE && { database }), branch });
}

function sagasHref(): string {
  const [namespace, name] = placesOf("saga")[0]?.split("/") ?? [];
  return hrefOf("sagas", "", namespace === undefined || name === undefined ? {} : { namespace });
}

const starts = new Map<string, readonly [PlaceType, href: () => string]>([
  ["sql", ["database", sqlHref]],
  ["files", ["bucket", filesHref]],
  ["data", ["etcd", keysHref]],
  ["sagas", ["saga", sagasHref]],
]);

/** Where the navigation opens this page. */
export const startOf = (page: string): string => starts.get(page)?.[1]() ?? hrefOf(page);

/** The first page with data that the user may see. Undefined: there is none. */
export const firstPlace = (): string | undefined =>
  [...starts.values()].find(([type]) => placesOf(type).length > 0)?.[1]();
