/**
 * Bucket policies: who may do what, beyond the rights of the users.
 * Source  "Policies and permissions in Amazon S3" of the Amazon S3 user guide, and the IAM JSON policy reference.
 *
 * Y1. A statement with an element, condition or key that this file does not know is refused when the policy is stored. Otherwise a condition
 *     that somebody relies on would be ignored.
 * Y2. A `Deny` that matches is stronger than everything else.
 * Y3. For all keys with a prefix, an `Allow` counts if it has all of them, and a `Deny` if it may have one. So who may not read `docs/secret/*` cannot rename
 *     `docs/`, and read the files under their new names.
 */
import * as v from "valibot";
import { S3Error } from "./s3-error.ts";

export const POLICY_BYTES_MAX: number = 20 * 1024;

/** The texts that conditions compare, by their keys in lower case: `aws:sourceip`, `s3:prefix`, …. */
export type PolicyFacts = ReadonlyMap<string, string>;

export interface PolicyQuestion {
  /** The name of a user. Undefined: anonymous. */
  readonly user: string | undefined;
  /** As in `s3:GetObject`. */
  readonly action: string;
  /** `bucket`, or `bucket/key`. */
  readonly resource: string;
  /** Y3: the question is about all keys that begin so. */
  readonly isPrefix?: boolean;
  readonly facts: PolicyFacts;
}

const texts = v.union([
  v.pipe(
    v.string(),
    v.transform((one) => [one]),
  ),
  v.array(v.string()),
]);
const principal = v.union([
  v.pipe(
    v.literal("*"),
    v.transform(() => ["*"]),
  ),
  v.pipe(
    v.strictObject({ AWS: texts }),
    v.transform(({ AWS }) => AWS),
  ),
]);
const conditionValues = v.union([
  v.boolean(),
  v.number(),
  v.string(),
  v.array(v.union([v.boolean(), v.number(), v.string()])),
]);

const schema = v.strictObject({
  Version: v.optional(v.picklist(["2012-10-17", "2008-10-17"])),
  Id: v.optional(v.string()),
  Statement: v.pipe(
    v.union([
      v.array(v.unknown()),
      v.pipe(
        v.unknown(),
        v.transform((one) => [one]),
      ),
    ]),
    v.array(
      v.strictObject({
        Sid: v.optional(v.string()),
        Effect: v.picklist(["Allow", "Deny"]),
        Principal: v.optional(principal),
        NotPrincipal: v.optional(principal),
        Action: v.optional(texts),
        NotAction: v.optional(texts),
        Resource: v.optional(texts),
        NotResource: v.optional(texts),
        Condition: v.optional(v.record(v.string(), v.record(v.string(), conditionValues))),
      }),
    ),
  ),
});

type Statement = v.InferOutput<typeof schema>["Statement"][number];

export interface BucketPolicy {
  /** Undefined: the policy says nothing about it. */
  judge(question: PolicyQuestion): "allow" | "deny" | undefined;
  /** Whether it allows something to everybody without a condition. */
  readonly isPublic: boolean;
}

const RESOURCE_PREFIX = "arn:aws:s3:::";

/** Fails with MalformedPolicy, which names the reason. */
export function parsePolicy(text: string, bucket: string): BucketPolicy {
  let json: unknown;
  try {
    json = JSON.parse(text, (name, value: unknown) => {
      // valibot leaves them out of records, and a condition that is left out would allow too much (Y1).
      if (name === "__proto__" || name === "constructor" || name === "prototype") throw new SyntaxError(name);
      return value;
    });
  } catch {
    throw new S3Error("MalformedPolicy", "Policies must be valid JSON");
  }
  const parsed = v.safeParse(schema, json);
  if (!parsed.success) {
    const [issue] = parsed.issues;
    throw new S3Error("MalformedPolicy", `${v.getDotPath(issue) ?? "The policy"}: ${issue.message}`);
  }
  const statements = parsed.output.Statement;
  for (const statement of statements) checkStatement(statement, bucket);
  const judge = (question: PolicyQuestion): "allow" | "deny" | undefined => {
    const matching = statements.filter((statement) => isAbout(statement, question));
    if (matching.some(({ Effect }) => Effect === "Deny")) return "deny"; // Y2
    return matching.length > 0 ? "allow" : undefined;
  };
  const isPublic = statements.some(
    ({ Effect, Principal, Condition }) =>
      Effect === "Allow" && Principal?.includes("*") === true && Condition === undefined,
  );
  return { judge, isPublic };
}

/** Y1 */
function checkStatement(statement: Statement, bucket: string): void {
  const { Principal, NotPrincipal, Action, NotAction, Resource, NotResource, Condition = {} } = statement;
  const refuse = (why: string): never => {
    throw new S3Error("MalformedPolicy", why);
  };
  if ((Principal === undefined) === (NotPrincipal === undefined)) refuse("Missing required field Principal");
  if ((Action === undefined) === (NotAction === undefined)) refuse("Missing required field Action");
  if ((Resource === undefined) === (NotResource === undefined)) refuse("Missing required field Resource");
  if ((Action ?? NotAction ?? []).some((one) => !/^(\*|s3:[\w*?]+)$/i.test(one))) refuse("Policy has invalid action");
  for (const resource of Resource ?? NotResource ?? []) {
    const path = resource.startsWith(RESOURCE_PREFIX) ? resource.slice(RESOURCE_PREFIX.length) : "";
    if (path !== bucket && !path.startsWith(`${bucket}/`)) refuse("Policy has invalid resource");
  }
  for (const [operator, keys] of Object.entries(Condition)) {
    if (comparisonOf(operator) === undefined) refuse(`Policy has an unsupported condition: ${operator}`);
    for (const key of Object.keys(keys)) {
      if (!conditionKeys.has(key.toLowerCase())) refuse(`Policy has an unsupported condition key: ${key}`);
    }
  }
}

function isAbout(statement: Statement, { user, action, resource, isPrefix, facts }: PolicyQuestion): boolean {
  const { Principal, NotPrincipal, Action, NotAction, Resource, NotResource, Condition = {} } = statement;
  const names = Principal ?? NotPrincipal ?? [];
  if (names.some((name) => isPrincipal(name, user)) !== (Principal !== undefined)) return false;
  const asked = action.toLowerCase();
  if ((Action ?? NotAction ?? []).some((one) => isLike(one.toLowerCase(), asked)) !== (Action !== undefined))
    return false;
  const path = `${RESOURCE_PREFIX}${resource}`;
  const needsAll = (statement.Effect === "Allow") === (Resource !== undefined);
  const has = isPrefix !== true ? isLike : needsAll ? hasAll : mayHaveOne;
  if ((Resource ?? NotResource ?? []).some((one) => has(one, path)) !== (Resource !== undefined)) return false;
  return Object.entries(Condition).every(([operator, keys]) =>
    Object.entries(keys).every(([key, values]) => {
      const expected = (Array.isArray(values) ? values : [values]).map(String);
      return comparisonOf(operator)?.(facts.get(key.toLowerCase()), expected) === true;
    }),
  );
}

/** Y3: the pattern has every text that begins with `prefix`. */
const hasAll = (pattern: string, prefix: string): boolean => pattern.endsWith("*") && isLike(pattern, prefix);

/** Y3. Looks only at what stands before the first wildcard. */
function mayHaveOne(pattern: string, prefix: string): boolean {
  const [fixed = ""] = pattern.split(/[*?]/, 1);
  return fixed.startsWith(prefix) || (fixed !== pattern && prefix.startsWith(fixed));
}

/** `*`, the name of a user, or `arn:aws:iam::…:user/NAME`. */
function isPrincipal(name: string, user: string | undefined): boolean {
  if (name === "*") return true;
  return (
    user !== undefined && (name === user || (/^arn:aws:iam::[^:]*:user\//.test(name) && name.endsWith(`:user/${user}`)))
  );
}

/** `*` stands for any characters, `?` for one. Takes at most the product of both lengths, whatever the pattern. */
export function isLike(pattern: string, text: string): boolean {
  let [at, from] = [0, 0];
  let star = -1;
  let starFrom = 0;
  while (from < text.length) {
    if (pattern[at] === "*") {
      star = at++;
      starFrom = from;
    } else if (at < pattern.length && (pattern[at] === "?" || pattern[at] === text[from])) {
      at++;
      from++;
    } else if (star >= 0) {
      at = star + 1;
      from = ++starFrom;
    } else return false;
  }
  while (pattern[at] === "*") at++;
  return at === pattern.length;
}

// ---------------------------------------------------------------- conditions

const conditionKeys: ReadonlySet<string> = new Set([
  "aws:sourceip",
  "aws:securetransport",
  "aws:referer",
  "aws:useragent",
  "aws:username",
  "aws:currenttime",
  "s3:prefix",
  "s3:delimiter",
  "s3:max-keys",
  "s3:versionid",
  "s3:x-amz-acl",
  "s3:x-amz-copy-source",
  "s3:x-amz-metadata-directive",
  "s3:x-amz-storage-class",
  "s3:x-amz-content-sha256",
]);

type Comparison = (value: string | undefined, expected: readonly string[]) => boolean;

const numberIs =
  (compare: (a: number, b: number) => boolean): Comparison =>
  (value, expected) =>
    value !== undefined && expected.some((one) => compare(Number(value), Number(one)));
const timeIs =
  (compare: (a: number, b: number) => boolean): Comparison =>
  (value, expected) =>
    value !== undefined && expected.some((one) => compare(Date.parse(value), Date.parse(one)));
const some =
  (compare: (value: string, one: string) => boolean): Comparison =>
  (value, expected) =>
    value !== undefined && expected.some((one) => compare(value, one));
const not =
  (comparison: Comparison): Comparison =>
  (value, expected) =>
    !comparison(value, expected);

const stringEquals = some((value, one) => value === one);
const stringEqualsIgnoreCase = some((value, one) => value.toLowerCase() === one.toLowerCase());
const stringLike = some((value, one) => isLike(one, value));
const ipAddress = some((value, one) => isInNetwork(value, one));

const comparisons: Readonly<Record<string, Comparison>> = {
  StringEquals: stringEquals,
  StringNotEquals: not(stringEquals),
  StringEqualsIgnoreCase: stringEqualsIgnoreCase,
  StringNotEqualsIgnoreCase: not(stringEqualsIgnoreCase),
  StringLike: stringLike,
  StringNotLike: not(stringLike),
  NumericEquals: numberIs((a, b) => a === b),
  NumericNotEquals: not(numberIs((a, b) => a === b)),
  NumericLessThan: numberIs((a, b) => a < b),
  NumericLessThanEquals: numberIs((a, b) => a <= b),
  NumericGreaterThan: numberIs((a, b) => a > b),
  NumericGreaterThanEquals: numberIs((a, b) => a >= b),
  DateLessThan: timeIs((a, b) => a < b),
  DateLessThanEquals: timeIs((a, b) => a <= b),
  DateGreaterThan: timeIs((a, b) => a > b),
  DateGreaterThanEquals: timeIs((a, b) => a >= b),
  Bool: stringEqualsIgnoreCase,
  IpAddress: ipAddress,
  NotIpAddress: not(ipAddress),
  Null: (value, expected) => expected.includes(String(value === undefined)),
};

/** `…IfExists`: true also if the request has no such value. */
function comparisonOf(operator: string): Comparison | undefined {
  const name = operator.replace(/IfExists$/, "");
  const comparison = Object.hasOwn(comparisons, name) ? comparisons[name] : undefined;
  if (comparison === undefined || name === operator) return comparison;
  return (value, expected) => value === undefined || comparison(value, expected);
}

/** Whether an address is in a network such as `10.0.0.0/8`. */
function isInNetwork(address: string, network: string): boolean {
  const [base = "", length] = network.split("/");
  const [a, b] = [ipv4Of(address), ipv4Of(base)];
  if (a === undefined || b === undefined) return length === undefined && address === base;
  const shift = 2 ** (32 - Number(length ?? 32));
  return Math.floor(a / shift) === Math.floor(b / shift);
}

function ipv4Of(address: string): number | undefined {
  const parts = /^(?:::ffff:)?(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/.exec(address)?.slice(1).map(Number);
  return parts?.every((part) => part < 256) === true ? parts.reduce((sum, part) => sum * 256 + part, 0) : undefined;
}
