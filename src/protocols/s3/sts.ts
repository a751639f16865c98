/**
 * The requests of the Security Token Service that issue temporary credentials for S3 (design/security.md#principals).
 * Source  AssumeRole, GetSessionToken and GetCallerIdentity of the AWS Security Token Service API reference.
 *
 * sts/no-chaining. Temporary credentials cannot obtain others, which would be free of their expiry and their policy.
 * sts/own-roles-only. A role restricts the credentials to its permissions, and never adds one.
 */
import { hash, randomUUID } from "node:crypto";
import type { Authenticator } from "../../access/authenticator.ts";
import { MalformedPolicy } from "../../access/policy/malformed-policy.ts";
import { parsePolicy } from "../../access/policy/policy.ts";
import type { Role } from "../../access/users.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import type { S3Caller } from "../../services/files/permission.ts";
import type { SignedRequest } from "../../wire/aws/signature.ts";
import { element, field, plainDocument, type Xml, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";
import { whenCaughtUp } from "../aws/key-authentication.ts";
import type { Authentication } from "./authentication.ts";
import { receiveText } from "./body.ts";
import { s3Failure } from "./failure.ts";
import type { Domains } from "./s3-address.ts";
import { type ByteSource, type S3Response, xmlResponse } from "./s3-request.ts";

export interface StsOptions {
  readonly authenticator: Authenticator;
  readonly kernels: Kernels;
  readonly observer: Observer;
  readonly nowMs?: () => number;
}

type StsRequest = Parameters<Authentication["senderOf"]>[0] & { readonly body: ByteSource };

const BODY_BYTES_MAX = 16 * 1024;
/** As in AWS. With it the session token still fits into a header. */
const POLICY_BYTES_MAX = 2_048;
const SECONDS_MIN = 900;
const SECONDS_MAX = 36 * 3_600;
const SECONDS_DEFAULT = 3_600;
/** There are no accounts, but clients expect twelve digits. */
const ACCOUNT = "000000000000";

const parametersOf: ReadonlyMap<string, readonly string[]> = new Map([
  ["AssumeRole", ["DurationSeconds", "Policy", "RoleArn", "RoleSessionName"]],
  ["GetSessionToken", ["DurationSeconds"]],
  ["GetCallerIdentity", []],
]);

class StsError extends Error {
  readonly code: "AccessDenied" | "InvalidAction" | "MalformedPolicyDocument" | "ValidationError";

  constructor(code: StsError["code"], message: string) {
    super(message);
    this.code = code;
  }
}

/** S3 has no POST to the service. */
export function isStsRequest({ method, path, headers }: SignedRequest, domains: Domains | undefined): boolean {
  if (method !== "POST" || path !== "/" || domains?.bucketOf(headers["host"]) !== undefined) return false;
  return /^application\/x-www-form-urlencoded\b/i.test(headers["content-type"] ?? "");
}

/** Errors become responses too. Never fails, except by a failed assertion. */
export async function serveSts(
  { authenticator, kernels, observer, nowMs = Date.now }: StsOptions,
  authentication: Authentication,
  request: StsRequest,
): Promise<S3Response> {
  const requestId = field("RequestId", randomUUID());
  try {
    const text = await receiveText(kernels, { ...request, signer: undefined }, BODY_BYTES_MAX);
    const given = new Map([...new URLSearchParams(request.query), ...new URLSearchParams(text)]);
    const action = actionOf(given);
    const [target, stsPayload] = [{ query: new Map<string, string>(), bucketInHost: undefined }, hash("sha256", text)];
    const { caller } = await whenCaughtUp(authenticator.users, (isLast) =>
      authentication.senderOf(request, target, { nowMs: nowMs(), isLast, stsPayload }),
    );
    if (caller.type !== "user")
      throw new StsError("AccessDenied", `${action} must be signed with the access key of a user`);
    const { user } = caller.principal;
    const result =
      action === "GetCallerIdentity"
        ? [field("Arn", `arn:aws:iam::${ACCOUNT}:user/${user}`), field("UserId", user), field("Account", ACCOUNT)]
        : await issue(authenticator, caller, given);
    const parts = [element(`${action}Result`, result), element("ResponseMetadata", requestId)];
    return xmlResponse(xmlDocument(`${action}Response`, parts).replace(/xmlns="[^"]*"/, NAMESPACE));
  } catch (error) {
    const { code, message, status } =
      error instanceof StsError
        ? { code: error.code, message: error.message, status: error.code === "AccessDenied" ? 403 : 400 }
        : s3Failure(error, { path: "/", hasVersion: false, observer });
    const type = field("Type", status < 500 ? "Sender" : "Receiver");
    const failure = element("Error", type, field("Code", code), field("Message", message));
    return { ...xmlResponse(plainDocument("ErrorResponse", failure, requestId)), status };
  }
}

const NAMESPACE = 'xmlns="https://sts.amazonaws.com/doc/2011-06-15/"';

function actionOf(given: ReadonlyMap<string, string>): string {
  const action = given.get("Action") ?? "";
  const known = parametersOf.get(action);
  if (known === undefined)
    throw new StsError("InvalidAction", `The supported actions are ${[...parametersOf.keys()].join(", ")}`);
  const other = [...given.keys()].find((name) => name !== "Action" && name !== "Version" && !known.includes(name));
  if (other === undefined) return action;
  throw new StsError("ValidationError", `${action} does not support the parameter ${other.slice(0, 100)}`);
}

async function issue(
  authenticator: Authenticator,
  { principal, access, session }: S3Caller,
  given: ReadonlyMap<string, string>,
): Promise<readonly Xml[]> {
  // sts/no-chaining
  if (session !== undefined)
    throw new StsError("AccessDenied", "Temporary credentials cannot request others; use an access key");
  const seconds = Number(given.get("DurationSeconds") ?? SECONDS_DEFAULT);
  if (!Number.isInteger(seconds) || seconds < SECONDS_MIN || seconds > SECONDS_MAX)
    throw new StsError("ValidationError", `DurationSeconds must be from ${SECONDS_MIN} to ${SECONDS_MAX}`);
  const name = given.get("RoleSessionName") ?? principal.user;
  if (given.has("RoleSessionName") && !/^[\w+=,.@-]{2,64}$/.test(name))
    throw new StsError("ValidationError", "RoleSessionName must have 2 to 64 letters, digits or _+=,.@-");
  const policy = given.get("Policy");
  if (policy !== undefined) checkPolicy(policy);
  const arn = given.get("RoleArn");
  const role = arn === undefined ? undefined : await roleOf(authenticator, principal.user, arn);
  const key = authenticator.temporaryKeys.issue(principal, { ttlMs: seconds * 1_000, role, policy });
  const details = { role: arn, session: name, seconds };
  const event = { category: "permission", action: "temporary-key.issue", target: key.id, details } as const;
  access.record(principal, { ...event, outcome: "success" });
  const credentials = element(
    "Credentials",
    field("AccessKeyId", key.id),
    field("SecretAccessKey", key.secret),
    field("SessionToken", key.token),
    field("Expiration", xmlTime(key.expiresAtMs)),
  );
  if (given.get("Action") !== "AssumeRole") return [credentials];
  const assumed = field("Arn", `arn:aws:sts::${ACCOUNT}:assumed-role/${role?.name ?? principal.user}/${name}`);
  return [credentials, element("AssumedRoleUser", assumed, field("AssumedRoleId", `${key.id}:${name}`))];
}

/** sts/own-roles-only. Undefined: all that the user has. */
async function roleOf({ users, temporaryKeys }: Authenticator, user: string, arn: string): Promise<Role | undefined> {
  const [, kind, name = ""] = /^arn:aws:iam::\d*:(role|user)\/(.+)$/.exec(arn) ?? [];
  if (kind === undefined)
    throw new StsError("ValidationError", `RoleArn must be arn:aws:iam:::role/NAME or arn:aws:iam:::user/${user}`);
  if (kind === "user" && name === user) return undefined;
  await users?.refresh(); // the role may have been granted or changed just now
  const role = kind === "role" ? temporaryKeys.assumableRole(user, name) : undefined;
  if (role !== undefined) return role;
  const next = `'althing user show ${user}' prints the user's roles`;
  throw new StsError("AccessDenied", `User ${user} may not assume the ${kind} ${name.slice(0, 128)}: ${next}`);
}

/** policy/enforceable-only: some values are looked up only if the bucket's own policy asks for them. */
function checkPolicy(text: string): void {
  try {
    if (Buffer.byteLength(text) > POLICY_BYTES_MAX)
      throw new MalformedPolicy(`A session policy has at most ${POLICY_BYTES_MAX} bytes`);
    const key = [...parsePolicy(text, undefined).keys].find((one) => /objecttag|object-lock|server-side/.test(one));
    if (key !== undefined) throw new MalformedPolicy(`A session policy does not support the condition key ${key}`);
  } catch (error) {
    throw error instanceof MalformedPolicy ? new StsError("MalformedPolicyDocument", error.message) : error;
  }
}
