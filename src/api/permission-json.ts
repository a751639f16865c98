/**
 * Permissions in the JSON API: `{ "actions": ["read"], "resource": "etcd:/app/*" }`. The command line and the console
 * use the same notation for resources.
 *
 *     cluster
 *     database:NAME  saga:NAME  queue:NAME      NAME may be *
 *     branch:NAME                               NAME may be *
 *     bucket:NAME    bucket:NAME/PREFIX         NAME may be *
 *     etcd:KEY       etcd:PREFIX*   etcd:FROM..TO   etcd:FROM..
 *     keyspace:*     keyspace:STRING   keyspace:PREFIX*   keyspace:["tuple",7]   keyspace:["tuple"]*
 *     keyspace:stored:FROM..TO                  the encoded keys, for a range that has no other notation
 *
 * In keys, `%XX` is a byte. `%`, `*`, a dot next to another dot, and a leading `[` or `stored:` must be written so.
 */

import * as v from "valibot";
import { actionsOf } from "../access/permissions.ts";
import { type Action, ALL_ETCD_KEYS, CLUSTER, type Permission, type Resource } from "../access/principal.ts";
import { BytesError, concatBytes, equalBytes, fromUtf8, utf8 } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import { encodeKey, encodeSpan, type Key } from "../database/database-key.ts";
import { EVERY_KEY, equalRanges, type KeyRange, prefixRange } from "../keyspace/key-range.ts";
import { fields, list, type Schema, text } from "./fields.ts";
import { keyToJson, tupleOf } from "./keys-json.ts";

export interface PermissionJson {
  readonly actions: readonly string[];
  readonly resource: string;
}

const FORMS =
  "cluster, etcd:KEYS, keyspace:KEYS, database:NAME, bucket:NAME[/PREFIX], saga:NAME, queue:NAME or branch:NAME";
const KEY_BYTES_MAX = 4_096;
const STORED = "stored:";

const permission: Schema<Permission, PermissionJson> = v.pipe(
  fields({ actions: list(text, "must be a list of actions"), resource: text }),
  v.rawTransform(({ dataset: { value }, addIssue, NEVER }): Permission => {
    try {
      const resource = parseResource(value.resource);
      return { actions: parseActions(value.actions, resource), resource };
    } catch (error) {
      if (!(error instanceof BytesError)) throw error;
      addIssue({ message: `is invalid: ${error.message}` });
      return NEVER;
    }
  }),
);

export const permissionList = list(permission, "must be a list of permissions");

export function permissionJson({ actions, resource }: Permission): PermissionJson {
  return { actions, resource: formatResource(resource) };
}

function parseActions(names: readonly string[], resource: Resource): readonly Action[] {
  const valid = actionsOf(resource);
  const unknown = names.find((name) => name !== "all" && !valid.some((action) => action === name));
  // saga-access/own-namespace
  const isOneSaga = resource.type === "saga" && resource.name !== "*" && !resource.name.endsWith("/*");
  if (isOneSaga && names.includes("work"))
    throw new BytesError("work applies to all sagas of a namespace: use saga:NAMESPACE/* or saga:*");
  const all = isOneSaga ? valid.filter((action) => action !== "work") : valid;
  if (unknown === undefined) return all.filter((action) => names.includes(action) || names.includes("all"));
  throw new BytesError(`the actions on ${resource.type} are ${valid.join(", ")} and all, not ${unknown.slice(0, 64)}`);
}

/** Throws `BytesError`. */
export function parseResource(given: string): Resource {
  if (given === "cluster") return CLUSTER;
  if (!given.isWellFormed()) throw new BytesError("the resource contains a lone surrogate");
  const [, type, rest = ""] = /^(\w+):(.*)$/s.exec(given) ?? [];
  if (isPattern(type, rest)) throw new BytesError("a name cannot be a pattern; give the whole name, or only * for all");
  switch (type) {
    case "database":
    case "saga":
    case "queue":
    case "branch":
      return { type, name: rest };
    case "bucket": {
      const [name = "", ...path] = rest.split("/");
      const prefix = path.join("/");
      if (prefix.endsWith("*")) throw new BytesError("the part after the bucket is a prefix, so omit the *");
      return { type, name, prefix };
    }
    case "etcd":
      return rest === "*" ? ALL_ETCD_KEYS : { type, ...parseBytes(rest) };
    case "keyspace":
      return { type, ...parseKeyspace(rest) };
    default:
      throw new BytesError(`a resource is ${FORMS}`);
  }
}

/** `*` is a whole name, or the last part of one in a namespace. */
function isPattern(type: string | undefined, rest: string): boolean {
  if (type === "etcd" || type === "keyspace") return false;
  const name = type === "bucket" ? rest.replace(/\/.*/s, "") : type === "database" ? rest : rest.replace(/\/\*$/, "");
  return name !== "*" && name.includes("*");
}

type Keys = { readonly key: Uint8Array } | KeyRange;

function parseBytes(given: string): Keys {
  const [from = "", to, ...more] = given.split("..");
  if (more.length > 0) throw new BytesError("a range has one ..; write a dot in a key as %2E");
  if (to !== undefined) return { from: unescaped(from), to: to === "" ? undefined : unescaped(to) };
  return given.endsWith("*") ? prefixRange(unescaped(given.slice(0, -1))) : { key: unescaped(given) };
}

function parseKeyspace(given: string): Keys {
  if (given === "*") return EVERY_KEY;
  if (given.startsWith(STORED)) return parseBytes(given.slice(STORED.length));
  const isPrefix = given.endsWith("*");
  const body = isPrefix ? given.slice(0, -1) : given;
  if (!body.startsWith("[") && body.includes("..")) throw new BytesError("use a key or a prefix, not a range");
  try {
    const key: Key = body.startsWith("[") ? tupleOf(JSON.parse(body) as unknown[]) : fromUtf8(unescaped(body));
    return isPrefix
      ? encodeSpan("grant", { prefix: key }, KEY_BYTES_MAX)
      : { key: encodeKey("grant", key, KEY_BYTES_MAX) };
  } catch (error) {
    const isInvalid = hasCode(error, "REQUEST_INVALID") || hasCode(error, "REQUEST_TOO_LARGE");
    if (isInvalid || error instanceof SyntaxError) throw new BytesError(`${body.slice(0, 64)} is not a valid key`);
    throw error;
  }
}

function unescaped(given: string): Uint8Array {
  if (/\*|%(?![0-9a-f]{2})/i.test(given)) throw new BytesError("write * and % in a key as %2A and %25");
  const parts = given.split(/%([0-9a-f]{2})/i);
  return concatBytes(parts.map((part, i) => (i % 2 === 0 ? utf8(part) : Uint8Array.of(Number.parseInt(part, 16)))));
}

/** `parseResource` returns the same resource for the result. */
export function formatResource(resource: Resource): string {
  switch (resource.type) {
    case "cluster":
      return "cluster";
    case "database":
    case "saga":
    case "queue":
    case "branch":
      return `${resource.type}:${resource.name}`;
    case "bucket":
      return `bucket:${resource.name}${resource.prefix === "" ? "" : `/${resource.prefix}`}`;
    case "etcd":
      return `etcd:${"from" in resource && isAllEtcdKeys(resource) ? "*" : formatBytes(resource)}`;
    case "keyspace":
      return `keyspace:${formatKeyspace(resource)}`;
  }
}

const isAllEtcdKeys = ({ from, to }: KeyRange): boolean => to === undefined && from.length === 1 && from[0] === 0;

function formatBytes(keys: Keys): string {
  if ("key" in keys) return escaped(keys.key);
  if (keys.from.length > 0 && equalRanges(prefixRange(keys.from), keys)) return `${escaped(keys.from)}*`;
  return `${escaped(keys.from).replace(/\.$/, "%2E")}..${keys.to === undefined ? "" : escaped(keys.to).replace(/^\./, "%2E")}`;
}

function formatKeyspace(keys: Keys): string {
  if ("from" in keys && equalRanges(keys, EVERY_KEY)) return "*";
  const json = keyToJson("key" in keys ? keys.key : keys.from);
  const body = "tuple" in json ? JSON.stringify(json.tuple) : "text" in json ? escaped(utf8(json.text)) : undefined;
  const short = "key" in keys || body === undefined ? body : `${body}*`;
  return short !== undefined && denotes(short, keys) ? short : STORED + formatBytes(keys);
}

function denotes(notation: string, keys: Keys): boolean {
  try {
    const parsed = parseKeyspace(notation);
    if ("key" in parsed) return "key" in keys && equalBytes(parsed.key, keys.key);
    return "from" in keys && equalRanges(parsed, keys);
  } catch (error) {
    if (error instanceof BytesError) return false;
    throw error;
  }
}

function escaped(bytes: Uint8Array): string {
  const escape = (some: Uint8Array): string =>
    Array.from(some, (byte) => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`).join("");
  const decoded = fromUtf8(bytes);
  if (!equalBytes(utf8(decoded), bytes)) return escape(bytes);
  return decoded.replace(/[%*\p{C}]|\.(?=\.)|(?<=\.)\.|^\[|^s(?=tored:)/gu, (one) => escape(utf8(one)));
}
