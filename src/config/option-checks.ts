/**
 * Combinators that validate options at run time. Types are not enough, because JavaScript, a cast or a parsed file can
 * supply anything. An invalid option must be rejected by name before anything is opened.
 * Leaves  the options themselves to `node-options.ts`, and rules between options to `node-config.ts`.
 */
import { AlthingError } from "../base/errors.ts";
import { parseNetwork } from "../base/ip-network.ts";
import { splitAddress } from "../base/split-address.ts";
import { suggest } from "../base/suggest.ts";

/** Throws `OptionError` for an invalid value. `at` is the path of the option, such as `limits.keyBytesMax`. */
export type Check = (value: unknown, at: string) => void;

export class OptionError extends Error {
  readonly at: string;

  constructor(at: string, reason: string) {
    super(reason);
    this.name = "OptionError";
    this.at = at;
  }
}

/** Fails with CONFIG_INVALID. The message and `details.field` name the first invalid option. */
export function checkOptions(options: unknown, action: string, check: Check): void {
  try {
    check(options, "");
  } catch (error) {
    if (!(error instanceof OptionError)) throw error;
    throw new AlthingError("CONFIG_INVALID", `Cannot ${action}: ${error.message}`, { details: { field: error.at } });
  }
}

/** Checks one argument of a call. Fails with REQUEST_INVALID. */
export function checkArgument(action: string, name: string, value: unknown, check: Check): void {
  try {
    check(value, name);
  } catch (error) {
    if (!(error instanceof OptionError)) throw error;
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${error.message}`);
  }
}

export const isString: Check = (value, at) => {
  if (typeof value !== "string" || value === "") throw mustBe(at, "a non-empty string", value);
};

export const isPath: Check = (value, at) => {
  isString(value, at);
  if (String(value).includes("\0")) throw mustBe(at, "a path without a null byte", value);
  // SQLite's name for a database in memory. As a path it would silently keep the data of tests.
  if (value === ":memory:") throw mustBe(at, "a path (for a node in memory, start() has memory: true)", value);
};

/** `host:port`, with brackets around an IPv6 host. Does not check that the node can listen there. */
export const isAddress: Check = (value, at) => {
  if (typeof value === "string" && splitAddress(value) !== undefined) return;
  throw mustBe(at, "host:port, for example 127.0.0.1:7400", value);
};

/** A DNS name without scheme, port or wildcard. The last label starts with a letter, which excludes IP addresses. */
export const isDomain: Check = (value, at) => {
  if (typeof value === "string" && /^([a-z0-9_-]{1,63}\.)*[a-z][a-z0-9_-]{0,62}$/i.test(value)) return;
  throw mustBe(at, "a domain, for example s3.example.com", value);
};

export const isNetwork: Check = (value, at) => {
  if (typeof value === "string" && parseNetwork(value) !== undefined) return;
  throw mustBe(at, "an IP address or a network, for example 10.0.0.0/8", value);
};

export const isBoolean: Check = (value, at) => {
  if (typeof value !== "boolean") throw mustBe(at, "true or false", value);
};

export const isDuration: Check = (value, at) => {
  if (typeof value !== "number" || !(value >= 0)) throw mustBe(at, "a non-negative number", value);
};

/** Both bounds are inclusive. */
export function isIntegerFrom(min: number, max?: number): Check {
  const expected = max === undefined ? `an integer of at least ${min}` : `an integer from ${min} to ${max}`;
  return (value, at) => {
    const valid = Number.isSafeInteger(value) && Number(value) >= min && (max === undefined || Number(value) <= max);
    if (!valid) throw mustBe(at, expected, value);
  };
}

export function isOneOf(words: readonly string[]): Check {
  return (value, at) => {
    if (typeof value === "string" && words.includes(value)) return;
    throw mustBe(at, words.map((word) => `"${word}"`).join(" or "), value);
  };
}

/** An object with these methods. It may have others too. */
export function hasMethods(names: readonly string[]): Check {
  return (value, at) => {
    if (typeof value !== "object" || value === null) throw mustBe(at, "an object", value);
    for (const name of names) {
      if (typeof Reflect.get(value, name) !== "function") throw new OptionError(at, `${at} has no method ${name}`);
    }
  };
}

export function isListOf(check: Check): Check {
  return (value, at) => {
    if (!Array.isArray(value)) throw mustBe(at, "an array", value);
    value.forEach((one: unknown, i) => check(one, `${at}[${i}]`));
  };
}

export function optional(check: Check): Check {
  return (value, at) => {
    if (value !== undefined) check(value, at);
  };
}

/** An object with these fields and no others. `nameOf` gives the name of a field in messages, such as its flag. */
export function hasFields(
  fields: Readonly<Record<string, Check>>,
  nameOf?: (key: string) => string | undefined,
): Check {
  return (value, at) => {
    const record = onlyKeys(value, at, Object.keys(fields));
    for (const [key, check] of Object.entries(fields))
      check(Reflect.get(record, key), nameOf?.(key) ?? childPath(at, key));
  };
}

/** Some of the fields of `defaults`, all numbers. `undefined` is rejected, because it would replace the default. */
export function someNumbersOf(defaults: object): Check {
  return (value, at) => {
    const record = onlyKeys(value, at, Object.keys(defaults));
    for (const [key, number] of Object.entries(record)) isIntegerFrom(0)(number, childPath(at, key));
  };
}

function onlyKeys(value: unknown, at: string, known: readonly string[]): object {
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw mustBe(at, "an object", value);
  for (const key of Object.keys(value)) {
    if (known.includes(key)) continue;
    const suggestion = renamed(key).find((name) => known.includes(name)) ?? suggest(key, known);
    const hint = suggestion === undefined ? "" : ` (did you mean ${childPath(at, suggestion)}?)`;
    throw new OptionError(childPath(at, key), `there is no option ${childPath(at, key)}${hint}`);
  }
  return value;
}

/** The same option under its name in another source (file or `start()`) or in another convention. */
const synonyms: readonly (readonly string[])[] = [
  ["dir", "dataDir", "directory", "folder"],
  ["initialCluster", "initialMembers", "members", "peers"],
  ["peer", "address"],
  ["listen", "port", "host"],
  ["memory", "inMemory"],
];

function renamed(key: string): readonly string[] {
  const [, first, rest] = /^max([A-Z])(.*)$/.exec(key) ?? []; // `maxKeyBytes` for `keyBytesMax`
  if (first !== undefined) return [`${first.toLowerCase()}${rest}Max`];
  return synonyms.find((names) => names.includes(key)) ?? [];
}

function childPath(at: string, key: string): string {
  return at === "" ? key : `${at}.${key}`;
}

export function mustBe(at: string, what: string, value: unknown): OptionError {
  const name = at === "" ? "the options" : at;
  if (value === undefined) return new OptionError(at, `${name} must be ${what}, and is missing`);
  return new OptionError(at, `${name} must be ${what}, not ${show(value)}`);
}

const QUOTED_LENGTH_MAX = 80;

function show(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value.slice(0, QUOTED_LENGTH_MAX));
  if (typeof value === "bigint") return `${value}n`;
  if (value === null || typeof value === "number" || typeof value === "boolean") return String(value);
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}
