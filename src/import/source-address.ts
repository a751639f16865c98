/**
 * Connection strings of libpq, as URLs and as `key=value` pairs.
 * Source  PostgreSQL's documentation, section 32.1.1.
 *
 * import/no-secrets. No error, listing or log shows a password or a key. So errors here never quote the string.
 */
import * as v from "valibot";
import { type Source, sourceSchema } from "../api/imports.ts";
import { AlthingError } from "../base/errors.ts";

const FILES = { sslrootcert: "ca", sslcert: "cert", sslkey: "key" } as const;
const KEYS = ["host", "port", "dbname", "user", "password", "sslmode", ...Object.keys(FILES)];

const invalid = (reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot use the connection string: ${reason}`);

function pairsOfUrl(text: string): Map<string, string> {
  try {
    const url = new URL(text);
    if (url.hash !== "") throw new URIError("it has a fragment");
    const { username: user, password, port } = url;
    const parts = { host: url.hostname.replace(/^\[|\]$/g, ""), port, dbname: url.pathname.slice(1), user, password };
    const query = url.search.slice(1).split("&");
    const pairs = [...Object.entries(parts), ...query.map((pair) => pair.split(/=(.*)/s))];
    return new Map(pairs.flatMap(([key = "", value = ""]) => (value === "" ? [] : [[key, decodeURIComponent(value)]])));
  } catch {
    throw invalid("it must look like postgres://user@host:5432/database, with special characters percent-encoded");
  }
}

function pairsOfWords(text: string): Map<string, string> {
  const pair = /\s*(\w+)\s*=\s*(?:'((?:\\.|[^\\'])*)'|((?:\\.|[^\\\s'])*))\s*/gsy;
  if (text.replace(pair, "").trim() !== "") throw invalid("it must be a URL, or pairs such as host=db user=postgres");
  const found = [...text.matchAll(pair)];
  return new Map(found.map(([, key = "", quoted, plain = ""]) => [key, (quoted ?? plain).replace(/\\(.)/gs, "$1")]));
}

/** `readFile` reads the certificates and the key. Fails with REQUEST_INVALID. */
export async function parseSource(text: string, readFile: (path: string) => Promise<string>): Promise<Source> {
  const pairs = /^postgres(ql)?:\/\//.test(text) ? pairsOfUrl(text) : pairsOfWords(text);
  if (pairs.keys().some((key) => !KEYS.includes(key))) throw invalid(`its parameters can only be ${KEYS.join(", ")}`);
  const { host, user, password, port = "5432", dbname = user, sslrootcert, sslmode } = Object.fromEntries(pairs);
  if (host === undefined || user === undefined) throw invalid("it needs a host and a user");
  const source: Record<string, unknown> = {
    ...{ host, port: Number(port), database: dbname, user, ...(password !== undefined && { password }) },
    sslMode: sslmode ?? (sslrootcert === "system" ? "verify-full" : "prefer"),
  };
  if (sslrootcert === "system") pairs.delete("sslrootcert");
  for (const [key, field] of Object.entries(FILES)) {
    const path = pairs.get(key);
    if (path !== undefined) source[field] = await readFile(path);
  }
  const parsed = v.safeParse(sourceSchema, source);
  if (parsed.success) return parsed.output;
  throw invalid(`${v.getDotPath(parsed.issues[0]) ?? "it"} ${parsed.issues[0].message}`);
}

/** import/no-secrets */
export function sourceUrl({ host, port, database, user, sslMode }: Source): string {
  const address = `${host.includes(":") ? `[${host}]` : host}:${port}`;
  const query = sslMode === "prefer" ? "" : `?sslmode=${sslMode}`;
  return `postgres://${encodeURIComponent(user)}@${address}/${encodeURIComponent(database)}${query}`;
}
