/**
 * The `Condition` element of a bucket policy. An operator must fit the type of its key, and each value must be valid
 * for that type (policy/enforceable-only).
 * Source  "IAM JSON policy elements: Condition operators" of the IAM user guide.
 */
import { isInNetworks, parseNetwork } from "../../base/ip-network.ts";
import { MalformedPolicy } from "./malformed-policy.ts";
import { isLike, withVariables } from "./wildcards.ts";

/** In lower case, except for the name of a tag. */
export type ConditionKey = KeyName | `s3:${"existing" | "request"}objecttag/${string}`;

/** All keys of tags count as one. */
export type KeyName =
  | `s3:${"existing" | "request"}objecttag/KEY`
  | `s3:object-lock-${"mode" | "retain-until-date" | "remaining-retention-days" | "legal-hold"}`
  | `s3:x-amz-grant-${"read" | "write" | "read-acp" | "write-acp" | "full-control"}`
  | `aws:${"sourceip" | "securetransport" | "currenttime" | "referer" | "useragent" | "username"}`
  | `s3:x-amz-server-side-encryption${"" | "-customer-algorithm"}`
  | `s3:${"prefix" | "delimiter" | "max-keys" | "versionid"}`
  | `s3:x-amz-${"acl" | "copy-source" | "metadata-directive" | "storage-class" | "content-sha256"}`;

/** The value of a key in one request. Undefined: the request has none. */
export type ConditionContext = (key: ConditionKey) => string | undefined;

type ValueType = "string" | "number" | "date" | "boolean" | "address";

/** The types of operators that each key can be used with. */
export const conditionKeys: Readonly<Record<KeyName, readonly ValueType[]>> = {
  "aws:sourceip": ["address"],
  "aws:securetransport": ["boolean", "string"],
  "aws:currenttime": ["date"],
  "aws:referer": ["string"],
  "aws:useragent": ["string"],
  "aws:username": ["string"],
  "s3:prefix": ["string"],
  "s3:delimiter": ["string"],
  "s3:max-keys": ["number", "string"],
  "s3:versionid": ["string"],
  "s3:existingobjecttag/KEY": ["string"],
  "s3:requestobjecttag/KEY": ["string"],
  "s3:object-lock-mode": ["string"],
  "s3:object-lock-retain-until-date": ["date"],
  "s3:object-lock-remaining-retention-days": ["number"],
  "s3:object-lock-legal-hold": ["string"],
  "s3:x-amz-grant-read": ["string"],
  "s3:x-amz-grant-write": ["string"],
  "s3:x-amz-grant-read-acp": ["string"],
  "s3:x-amz-grant-write-acp": ["string"],
  "s3:x-amz-grant-full-control": ["string"],
  "s3:x-amz-acl": ["string"],
  "s3:x-amz-copy-source": ["string"],
  "s3:x-amz-metadata-directive": ["string"],
  "s3:x-amz-storage-class": ["string"],
  "s3:x-amz-content-sha256": ["string"],
  "s3:x-amz-server-side-encryption": ["string"],
  "s3:x-amz-server-side-encryption-customer-algorithm": ["string"],
};

/** Whether the value of a request matches one of the policy's values. */
type Matcher = (value: string, conditionContext: ConditionContext) => boolean;

interface Operator {
  readonly type: ValueType;
  /** Fails with MalformedPolicy. */
  readonly compile: (values: readonly string[]) => Matcher;
  readonly isNegated?: boolean;
}

const malformed = (reason: string): MalformedPolicy => new MalformedPolicy(`Policy has ${reason}`);

function parseAll<T>(values: readonly string[], what: string, parse: (text: string) => T | undefined): readonly T[] {
  return values.map((text) => {
    const value = parse(text);
    if (value === undefined) throw malformed(`a condition value that is not ${what}: ${text}`);
    return value;
  });
}

const parseBooleans = (values: readonly string[]): readonly string[] =>
  parseAll(values, "true or false", (text) => (/^(true|false)$/i.test(text) ? text.toLowerCase() : undefined));

const parseNumber = (text: string): number | undefined => (/^-?\d+(\.\d+)?$/.test(text) ? Number(text) : undefined);

/** ISO 8601. A time needs an offset, or its meaning would depend on the node's time zone. */
export function parseDate(text: string): number | undefined {
  const day = /^(\d{4}-\d\d-\d\d)(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/.exec(text)?.[1];
  /* oxlint-disable no-restricted-globals -- parses text, and reads no clock */
  if (day === undefined || Number.isNaN(Date.parse(text))) return undefined;
  return new Date(day).toISOString().startsWith(day) ? Date.parse(text) : undefined; // February 30 would be March 2
  /* oxlint-enable no-restricted-globals */
}

const strings = (matches: (value: string, expected: string) => boolean): Operator => ({
  type: "string",
  compile: (values) => {
    const valuesFor = withVariables(values);
    return (value, conditionContext) =>
      valuesFor(conditionContext("aws:username")).some((expected) => matches(value, expected));
  },
});

const not = (operator: Operator): Operator => ({ ...operator, isNegated: true });

function ordered(name: "Numeric" | "Date"): Readonly<Record<string, Operator>> {
  const parse = name === "Date" ? parseDate : parseNumber;
  const by = (holds: (difference: number) => boolean): Operator => ({
    type: name === "Date" ? "date" : "number",
    compile: (values) => {
      const expected = parseAll(values, name === "Date" ? "an ISO 8601 date" : "a number", parse);
      return (value) => expected.some((one) => holds((parse(value) ?? Number.NaN) - one));
    },
  });
  return {
    [`${name}Equals`]: by((difference) => difference === 0),
    [`${name}NotEquals`]: not(by((difference) => difference === 0)),
    [`${name}LessThan`]: by((difference) => difference < 0),
    [`${name}LessThanEquals`]: by((difference) => difference <= 0),
    [`${name}GreaterThan`]: by((difference) => difference > 0),
    [`${name}GreaterThanEquals`]: by((difference) => difference >= 0),
  };
}

const equals = strings((value, expected) => value === expected);
const equalsIgnoreCase = strings(
  // Lower case is at most twice as long. A header may have 16 KiB, and a policy thousands of values.
  (value, expected) => value.length <= 2 * expected.length && value.toLowerCase() === expected.toLowerCase(),
);
const like = strings((value, pattern) => isLike(pattern, value));
const ipAddress: Operator = {
  type: "address",
  compile: (values) => {
    const networks = parseAll(values, "an IP address or a network in CIDR notation", parseNetwork);
    return (value) => isInNetworks(value, networks);
  },
};
const bool: Operator = {
  type: "boolean",
  compile: (values) => {
    const expected = parseBooleans(values);
    return (value) => expected.includes(value);
  },
};

/** Each also exists with the suffix `IfExists`. `Null` is separate, because it ignores the value. */
export const conditionOperators: ReadonlyMap<string, Operator> = new Map(
  Object.entries({
    StringEquals: equals,
    StringNotEquals: not(equals),
    StringEqualsIgnoreCase: equalsIgnoreCase,
    StringNotEqualsIgnoreCase: not(equalsIgnoreCase),
    StringLike: like,
    StringNotLike: not(like),
    ...ordered("Numeric"),
    ...ordered("Date"),
    Bool: bool,
    IpAddress: ipAddress,
    NotIpAddress: not(ipAddress),
  }),
);

/** The entry of `conditionKeys` for a key as a policy spells it. Fails with MalformedPolicy. */
export function keyNameOf(given: string): KeyName {
  const name = given.toLowerCase().replace(/\/.+/s, "/KEY");
  if (!Object.hasOwn(conditionKeys, name)) throw malformed(`an unsupported condition key: ${given}`);
  return name as KeyName; // just checked
}

/** Whether a condition admits only certain clients, so that its statement is not public. It must be valid. */
export function isFixedClient(operator: string, given: string, values: readonly string[]): boolean {
  const name = keyNameOf(given);
  if (name === "aws:username") return operator === "StringEquals" && !values.some((one) => one.includes("${"));
  if (name !== "aws:sourceip" || operator !== "IpAddress") return false;
  // As in S3, a network that is larger than an IPv4 /8 or an IPv6 /32 is public.
  return values.map(parseNetwork).every((one) => one !== undefined && one.prefixLength >= one.bits / 4);
}

/** Fails with MalformedPolicy. */
export function compileCondition(
  name: string,
  keyName: string,
  values: readonly string[],
): (conditionContext: ConditionContext) => boolean {
  const known = keyNameOf(keyName);
  const key = known.replace("/KEY", () => keyName.slice(keyName.indexOf("/"))) as ConditionKey; // with the tag's name
  if (name === "Null") {
    const expected = parseBooleans(values);
    return (conditionContext) => expected.includes(String(conditionContext(key) === undefined));
  }
  const operator = conditionOperators.get(name.replace(/IfExists$/, ""));
  if (operator === undefined) throw malformed(`an unsupported condition: ${name}`);
  if (!conditionKeys[known].includes(operator.type))
    throw malformed(`a condition that does not fit ${keyName}: ${name}`);
  // Policies write the source of a copy with and without a leading slash.
  const matches = operator.compile(
    key === "s3:x-amz-copy-source" ? values.map((one) => one.replace(/^\//, "")) : values,
  );
  const { isNegated = false } = operator;
  const whenAbsent = isNegated || name.endsWith("IfExists");
  return (conditionContext) => {
    const value = conditionContext(key);
    return value === undefined ? whenAbsent : matches(value, conditionContext) !== isNegated;
  };
}
