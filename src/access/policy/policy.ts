/**
 * Bucket policies, which allow or deny actions in addition to the users' permissions.
 * Source  "Policies and permissions in Amazon S3" of the Amazon S3 user guide, and the IAM JSON policy reference.
 *
 * policy/enforceable-only. A policy is rejected when it is stored if any part of it would not be enforced: an unknown
 *     element, action, principal, variable or condition, a malformed value, a duplicate key, or an action that applies
 *     to none of its resources.
 * policy/deny-overrides. A matching `Deny` overrides everything else.
 * policy/prefix-requests. For a request on all keys with a prefix, an `Allow` applies if it covers all of them, and a
 *     `Deny` if it may cover any. So a user who may not read `docs/secret/*` cannot rename `docs/` and read the files
 *     under their new names.
 */
import * as v from "valibot";
import { isUserName } from "../user-rows.ts";
import { type S3Action, s3Actions } from "./actions.ts";
import { MalformedPolicy } from "./malformed-policy.ts";
import {
  type ConditionContext,
  compileCondition,
  isFixedClient,
  type KeyName,
  keyNameOf,
} from "./policy-conditions.ts";
import { isLike, withVariables } from "./wildcards.ts";

export const POLICY_BYTES_MAX: number = 20 * 1024;

export interface PolicyRequest {
  /** The name of a user. Undefined: anonymous. */
  readonly user: string | undefined;
  /** The name had another holder when the policy was stored (users/name-confers-nothing). */
  readonly isSuccessor?: boolean;
  readonly action: S3Action;
  /** `bucket`, or `bucket/key`. */
  readonly resource: string;
  /** policy/prefix-requests: the request covers all keys with this prefix. */
  readonly isPrefix?: boolean;
  readonly conditionContext: ConditionContext;
  /** The statements that make the policy public allow nothing. */
  readonly ignoresPublic?: boolean;
}

const strings = v.union([
  v.pipe(
    v.string(),
    v.transform((one) => [one]),
  ),
  v.pipe(v.array(v.string()), v.nonEmpty()),
]);
const principal = v.union([
  v.pipe(
    v.literal("*"),
    v.transform(() => ["*"]),
  ),
  v.pipe(
    v.strictObject({ AWS: strings }),
    v.transform(({ AWS }) => AWS),
  ),
]);
const conditionValues = v.union([
  v.boolean(),
  v.number(),
  v.string(),
  v.pipe(v.array(v.union([v.boolean(), v.number(), v.string()])), v.nonEmpty()),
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
        Action: v.optional(strings),
        NotAction: v.optional(strings),
        Resource: v.optional(strings),
        NotResource: v.optional(strings),
        Condition: v.optional(v.record(v.string(), v.pipe(v.record(v.string(), conditionValues), v.minEntries(1)))),
      }),
    ),
    v.nonEmpty(),
  ),
});

type Statement = v.InferOutput<typeof schema>["Statement"][number];

export interface BucketPolicy {
  /**
   * Undefined: no statement matches. `aliases` are the same request with other names of its data. A `Deny` applies if
   * it matches one of them, and an `Allow` does not if it excludes one.
   */
  evaluate(request: PolicyRequest, aliases?: readonly PolicyRequest[]): "allow" | "deny" | undefined;
  /** Whether an `Allow` is for all principals, without a condition on the user's name or a small network. */
  readonly isPublic: boolean;
  /** The names of its principals. */
  readonly users: ReadonlySet<string>;
  /** The keys of its conditions. */
  readonly keys: ReadonlySet<KeyName>;
}

const RESOURCE_PREFIX = "arn:aws:s3:::";

const malformed = (reason: string): MalformedPolicy => new MalformedPolicy(reason);

/**
 * Fails with MalformedPolicy, which names the reason. Without `bucket` it is the session policy of temporary
 * credentials, which has no principals, and may name any bucket.
 */
export function parsePolicy(text: string, bucket: string | undefined): BucketPolicy {
  const parsed = v.safeParse(schema, parseJson(text));
  if (!parsed.success) {
    const [issue] = parsed.issues;
    throw malformed(`${v.getDotPath(issue) ?? "The policy"}: ${issue.message}`);
  }
  const { Version, Statement: statements } = parsed.output;
  if (Version === "2008-10-17" && JSON.stringify(statements).includes("${")) {
    throw malformed("Policy variables need the Version 2012-10-17");
  }
  const compiled = statements.map((statement) => ({
    effect: statement.Effect,
    ...compileStatement(statement, bucket),
    isPublic: isPublicStatement(statement),
  }));
  const [denies, allows] = [
    compiled.filter(({ effect }) => effect === "Deny"),
    compiled.filter(({ effect }) => effect === "Allow"),
  ];
  const evaluate = (request: PolicyRequest, aliases: readonly PolicyRequest[] = []): "allow" | "deny" | undefined => {
    // policy/deny-overrides
    if (denies.some(({ matches }) => matches(request) || aliases.some(matches))) return "deny";
    const { ignoresPublic = false } = request;
    return allows.some(
      ({ matches, excludes, isPublic }) => !(ignoresPublic && isPublic) && matches(request) && !aliases.some(excludes),
    )
      ? "allow"
      : undefined;
  };
  const keys = new Set(statements.flatMap(conditionsOf).map(([, key]) => keyNameOf(key)));
  const users = new Set(compiled.flatMap((one) => one.users));
  return { evaluate, isPublic: allows.some(({ isPublic }) => isPublic), users, keys };
}

function conditionsOf({ Condition = {} }: Statement): readonly Parameters<typeof compileCondition>[] {
  return Object.entries(Condition).flatMap(([operator, keys]) =>
    Object.entries(keys).map(
      ([key, values]): Parameters<typeof compileCondition> => [operator, key, [values].flat().map(String)],
    ),
  );
}

/** Source  "The meaning of public" in "Blocking public access" of the Amazon S3 user guide. */
function isPublicStatement(statement: Statement): boolean {
  const { Principal, NotPrincipal } = statement;
  const isForAll = Principal?.includes("*") ?? NotPrincipal?.includes("*") === false;
  return isForAll && !conditionsOf(statement).some((condition) => isFixedClient(...condition));
}

/** policy/enforceable-only: `JSON.parse` drops duplicate keys, and valibot the keys of `Object.prototype`. */
function parseJson(text: string): unknown {
  let keyCount = -1; // the reviver is also called for the root
  let json: unknown;
  try {
    json = JSON.parse(text, function (this: unknown, name, value: unknown) {
      if (name === "__proto__" || name === "constructor" || name === "prototype") throw new SyntaxError(name);
      if (!Array.isArray(this)) keyCount++;
      return value;
    });
  } catch {
    throw malformed("Policies must be valid JSON");
  }
  const colonCount = text.replaceAll(/"(?:[^"\\]|\\.)*"|[^:]/g, "").length;
  if (colonCount !== keyCount) throw malformed("Policy has the same key twice in one object");
  return json;
}

interface CompiledStatement {
  readonly users: readonly string[];
  readonly matches: (request: PolicyRequest) => boolean;
  /** Whether `NotResource` or a negated condition keeps the statement from applying. */
  readonly excludes: (request: PolicyRequest) => boolean;
}

/** policy/enforceable-only */
function compileStatement(statement: Statement, bucket: string | undefined): CompiledStatement {
  const { Effect, NotPrincipal, Action, NotAction, Resource, NotResource } = statement;
  if (bucket === undefined && (statement.Principal ?? NotPrincipal) !== undefined)
    throw malformed("A session policy has no Principal");
  const Principal = bucket === undefined ? ["*"] : statement.Principal;
  const users = oneOf("Principal", Principal, NotPrincipal).map(userOf);
  const paths = oneOf("Resource", Resource, NotResource).map((resource) => pathOf(resource, bucket));
  const kinds =
    bucket === undefined
      ? ["service", "bucket", "object"]
      : Action === undefined || Resource === undefined
        ? undefined
        : paths.map((path) => (path === bucket ? "bucket" : "object"));
  const actions = new Set(oneOf("Action", Action, NotAction).flatMap((pattern) => actionsOf(pattern, kinds)));
  const pathsFor = withVariables(paths);
  const conditions = conditionsOf(statement).map((condition) => compileCondition(...condition));
  const hasPrefix = (Effect === "Allow") === (Resource !== undefined) ? matchesAll : mayMatchAny;
  const negations = conditionsOf(statement).flatMap(([operator], i) =>
    operator.includes("Not") ? (conditions[i] ?? []) : [],
  );
  const namesResource = ({ user, resource, isPrefix }: PolicyRequest): boolean =>
    pathsFor(user).some((pattern) => (isPrefix === true ? hasPrefix : isLike)(pattern, resource));
  const isNamingAFavor = (Effect === "Allow") === (Principal !== undefined);
  const namesUser = ({ user, isSuccessor = false }: PolicyRequest): boolean =>
    users.some((name) => name === "*" || (name === user && !(isSuccessor && isNamingAFavor)));
  return {
    users,
    matches: (request) =>
      actions.has(request.action) === (Action !== undefined) &&
      namesUser(request) === (Principal !== undefined) &&
      namesResource(request) === (Resource !== undefined) &&
      conditions.every((holds) => holds(request.conditionContext)),
    excludes: (request) =>
      (Resource === undefined && namesResource(request)) || negations.some((holds) => !holds(request.conditionContext)),
  };
}

function oneOf(
  name: string,
  plain: readonly string[] | undefined,
  negated: readonly string[] | undefined,
): readonly string[] {
  if (plain !== undefined && negated !== undefined) throw malformed(`A statement has both ${name} and Not${name}`);
  const given = plain ?? negated;
  if (given === undefined) throw malformed(`Missing required field ${name}`);
  return given;
}

/** `*`, or the user of `NAME` or `arn:aws:iam::ACCOUNT:user/NAME`. There are no accounts, roles or services. */
function userOf(principal: string): string {
  if (principal === "*") return principal;
  const name = principal.replace(/^arn:aws:iam::[^:]*:user\//, "");
  if (isUserName(name) && !/^\d{12}$/.test(principal)) return name;
  throw malformed(`Invalid principal in policy: ${principal}. Use *, a user name, or arn:aws:iam:::user/NAME`);
}

function pathOf(resource: string, bucket: string | undefined): string {
  if (bucket === undefined && resource === "*") return resource;
  const path = resource.startsWith(RESOURCE_PREFIX) ? resource.slice(RESOURCE_PREFIX.length) : "";
  if (bucket === undefined ? path !== "" : path === bucket || path.startsWith(`${bucket}/`)) return path;
  throw malformed(`Policy has invalid resource: ${resource}`);
}

/** The actions that a pattern matches. One of them must apply to one of the `kinds` of resources in its statement. */
function actionsOf(pattern: string, kinds: readonly string[] = ["bucket", "object"]): readonly string[] {
  const found = Object.entries(s3Actions).filter(([name]) => isLike(pattern.toLowerCase(), name.toLowerCase()));
  if (found.length === 0) throw malformed(`Policy has invalid action: ${pattern} is not an action of this server`);
  if (!found.some(([, { on }]) => kinds.includes(on))) {
    throw malformed(`Action does not apply to any resource(s) in statement: ${pattern}`);
  }
  return found.map(([name]) => name);
}

/** policy/prefix-requests: whether the pattern matches every string that begins with `prefix`. */
const matchesAll = (pattern: string, prefix: string): boolean => pattern.endsWith("*") && isLike(pattern, prefix);

/** policy/prefix-requests. Considers only the part before the first wildcard. */
function mayMatchAny(pattern: string, prefix: string): boolean {
  const [fixed = ""] = pattern.split(/[*?]/, 1);
  return fixed.startsWith(prefix) || (fixed !== pattern && prefix.startsWith(fixed));
}
