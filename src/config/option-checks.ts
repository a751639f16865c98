/**
 * Checks the options that an embedding program passes. Their types say the same, but JavaScript, a cast or a parsed
 * file can pass anything. A wrong limit must be refused by name before anything is opened, and not be found by an
 * assertion later.
 * Leaves  rules between fields to `node-config.ts`; files, flags and variables to `server/config/`.
 */
import { AlthingError } from "../base/errors.ts";
import { parseNetwork } from "../base/ip-network.ts";
import { suggest } from "../base/suggest.ts";

/** Throws `OptionError` for a wrong value. `at` is its place in the options, such as `limits.keyBytesMax`. */
export type Check = (value: unknown, at: string) => void;

/** Says which field is wrong, and why. */
export class OptionError extends Error {
  readonly at: string;

  constructor(at: string, why: string) {
    super(why);
    this.name = "OptionError";
    this.at = at;
  }
}

/** Fails with CONFIG_INVALID. The message and `details.field` name the first wrong field. */
export function checkOptions(options: unknown, doing: string, check: Check): void {
  try {
    check(options, "");
  } catch (error) {
    if (!(error instanceof OptionError)) throw error;
    throw new AlthingError("CONFIG_INVALID", `Cannot ${doing}: ${error.message}`, { details: { field: error.at } });
  }
}

export const isText: Check = (value, at) => {
  if (typeof value !== "string" || value === "") throw mustBe(at, "a text that is not empty", value);
};

/** The path of a folder. */
export const isPath: Check = (value, at) => {
  isText(value, at);
  if (String(value).includes("\0")) throw mustBe(at, "a path, without a zero byte", value);
};

/** A host and a port. An IPv6 host has brackets. Whether the node can listen there is found out later. */
export const isAddress: Check = (value, at) => {
  const port =
    typeof value === "string" ? /^(?:\[[0-9a-fA-F:.%]+\]|[^\s:[\]/@]+):(\d{1,5})$/.exec(value)?.[1] : undefined;
  if (port === undefined || Number(port) > 65_535) throw mustBe(at, "host:port, as 127.0.0.1:7400", value);
};

/** A DNS name without scheme, port or wildcard. The last label starts with a letter, so it is not an IP address. */
export function isDomainName(text: string): boolean {
  return /^([a-z0-9_-]{1,63}\.)*[a-z][a-z0-9_-]{0,62}$/i.test(text);
}

export const isDomain: Check = (value, at) => {
  if (typeof value !== "string" || !isDomainName(value)) throw mustBe(at, "a domain, as s3.example.com", value);
};

export const isNetwork: Check = (value, at) => {
  if (typeof value === "string" && parseNetwork(value) !== undefined) return;
  throw mustBe(at, "an IP address or a network, as 10.0.0.0/8", value);
};

export const isFlag: Check = (value, at) => {
  if (typeof value !== "boolean") throw mustBe(at, "true or false", value);
};

export function isIntegerFrom(least: number): Check {
  return (value, at) => {
    if (!Number.isSafeInteger(value) || Number(value) < least) throw mustBe(at, `a whole number from ${least}`, value);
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
    if (!Array.isArray(value)) throw mustBe(at, "a list", value);
    value.forEach((one: unknown, i) => check(one, `${at}[${i}]`));
  };
}

export function optional(check: Check): Check {
  return (value, at) => {
    if (value !== undefined) check(value, at);
  };
}

/** An object with these fields and no others. */
export function hasFields(fields: Readonly<Record<string, Check>>): Check {
  return (value, at) => {
    const record = onlyKeys(value, at, Object.keys(fields));
    for (const [key, check] of Object.entries(fields)) check(Reflect.get(record, key), below(at, key));
  };
}

/**
 * An object with some of the fields of `defaults`, all of them numbers. `undefined` is refused, because it would
 * replace the default.
 */
export function someNumbersOf(defaults: object): Check {
  return (value, at) => {
    const record = onlyKeys(value, at, Object.keys(defaults));
    for (const [key, number] of Object.entries(record)) isIntegerFrom(0)(number, below(at, key));
  };
}

function onlyKeys(value: unknown, at: string, known: readonly string[]): object {
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw mustBe(at, "an object", value);
  for (const key of Object.keys(value)) {
    if (known.includes(key)) continue;
    const near = suggest(key, known);
    const hint = near === undefined ? "" : ` (did you mean ${below(at, near)}?)`;
    throw new OptionError(below(at, key), `there is no option ${below(at, key)}${hint}`);
  }
  return value;
}

function below(at: string, key: string): string {
  return at === "" ? key : `${at}.${key}`;
}

function mustBe(at: string, what: string, value: unknown): OptionError {
  const name = at === "" ? "the options" : at;
  if (value === undefined) return new OptionError(at, `${name} must be ${what}, and is missing`);
  return new OptionError(at, `${name} must be ${what}, not ${show(value)}`);
}

const SHOWN_MAX = 80;

function show(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value.slice(0, SHOWN_MAX));
  if (typeof value === "bigint") return `${value}n`;
  if (value === null || typeof value === "number" || typeof value === "boolean") return String(value);
  if (Array.isArray(value)) return "a list";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}
