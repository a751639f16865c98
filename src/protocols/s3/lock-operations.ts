/**
 * Object lock in S3: its headers, documents and operations. The store enforces it (`fs/objects/object-lock.ts`).
 * Source  "Locking objects with Object Lock" of the Amazon S3 user guide.
 */
import type { S3Action } from "../../access/policy/actions.ts";
import { parseDate } from "../../access/policy/policy-conditions.ts";
import { requireObjectLock } from "../../fs/objects/object-lock.ts";
import type { BucketSettings, ObjectInfo } from "../../fs/objects/object-store.ts";
import type { BucketLock, Retention, RetentionMode, VersionLock } from "../../fs/objects/retention.ts";
import { decisionOf, decisionOn } from "../../services/files/permission.ts";
import { S3Error, type S3ErrorCode } from "../../wire/aws/s3-error.ts";
import { childOf, onlyChildren, readXml, textOf, type XmlElement } from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";
import { receiveText } from "./body.ts";
import { type S3Context, type S3Request, type S3Response, versionOf, versionText, xmlResponse } from "./s3-request.ts";

const XML_BYTES_MAX = 4 * 1024;

export const MODE_HEADER = "x-amz-object-lock-mode";
export const UNTIL_HEADER = "x-amz-object-lock-retain-until-date";
export const HOLD_HEADER = "x-amz-object-lock-legal-hold";

function modeOf(text: string | undefined, code: S3ErrorCode): RetentionMode {
  if (text === "GOVERNANCE") return "governance";
  if (text === "COMPLIANCE") return "compliance";
  throw new S3Error(code, "The mode of a retention must be GOVERNANCE or COMPLIANCE");
}

function holdOf(text: string | undefined, code: S3ErrorCode): boolean {
  if (text === "ON" || text === "OFF") return text === "ON";
  throw new S3Error(code, "The status of a legal hold must be ON or OFF");
}

/** Undefined: neither is given. `code` is the error for a malformed value. */
function retentionOf(
  { mode, until }: Readonly<Record<"mode" | "until", string | undefined>>,
  nowMs: number,
  code: S3ErrorCode,
): Retention | undefined {
  if (mode === undefined && until === undefined) return undefined;
  const retention = { mode: modeOf(mode, code), untilMs: parseDate(until ?? "") ?? Number.NaN };
  if (!(retention.untilMs < Date.UTC(10_000, 0)))
    throw new S3Error(code, "A retention needs a date in ISO 8601 format");
  if (retention.untilMs <= nowMs) throw new S3Error("InvalidArgument", "The date of a retention must be in the future");
  return retention;
}

/** The lock of an object that the request creates. Fails with InvalidArgument. */
export function lockOfHeaders({ headers, nowMs }: S3Request): VersionLock | undefined {
  const [mode, until, hold] = [headers[MODE_HEADER], headers[UNTIL_HEADER], headers[HOLD_HEADER]];
  if ((mode ?? until ?? hold) === undefined) return undefined;
  return {
    retention: retentionOf({ mode, until }, nowMs, "InvalidArgument"),
    legalHold: hold === undefined ? undefined : holdOf(hold, "InvalidArgument"),
  };
}

/** The body of PutObjectRetention. An empty element removes the retention. */
export async function readRetention({ kernels }: S3Context, request: S3Request): Promise<Retention | undefined> {
  const root = await readXml(await receiveText(kernels, request, XML_BYTES_MAX), "Retention");
  onlyChildren(root, ["Mode", "RetainUntilDate"]);
  return retentionOf(
    { mode: textOf(root, "Mode"), until: textOf(root, "RetainUntilDate") },
    request.nowMs,
    "MalformedXML",
  );
}

/** The body of PutObjectLegalHold. */
export async function readLegalHold({ kernels }: S3Context, request: S3Request): Promise<boolean> {
  const root = await readXml(await receiveText(kernels, request, XML_BYTES_MAX), "LegalHold");
  onlyChildren(root, ["Status"]);
  return holdOf(textOf(root, "Status"), "MalformedXML");
}

/** A header that is `true` or `false`. Fails with InvalidArgument. */
export function flagOf(headers: S3Request["headers"], name: string): boolean {
  const value = headers[name]?.toLowerCase() ?? "false";
  if (value !== "true" && value !== "false") throw new S3Error("InvalidArgument", `${name} must be true or false`);
  return value === "true";
}

/**
 * Whether the request bypasses governance retention, for which it must be authorized with the same `settings`. Tools
 * send the header to any bucket, so it needs no permission where nothing can be locked.
 */
export function bypassesGovernance({ headers }: S3Request, settings: BucketSettings | undefined): boolean {
  return flagOf(headers, "x-amz-bypass-governance-retention") && settings?.objectLock !== undefined;
}

/** The headers of GetObject. Each needs its own permission, and is omitted without it. */
export function lockHeaders(
  request: S3Request,
  info: ObjectInfo,
  settings: BucketSettings | undefined,
): Readonly<Record<string, string>> {
  const { retention, legalHold } = info.lock ?? {};
  const { bucket, key, query } = request;
  const may = (action: S3Action): boolean =>
    decisionOn(decisionOf(request, { action, bucket, key, ...versionOf(query) }, settings), info);
  return {
    ...(retention !== undefined &&
      may("s3:GetObjectRetention") && {
        [MODE_HEADER]: retention.mode.toUpperCase(),
        [UNTIL_HEADER]: xmlTime(retention.untilMs),
      }),
    ...(legalHold !== undefined && may("s3:GetObjectLegalHold") && { [HOLD_HEADER]: legalHold ? "ON" : "OFF" }),
  };
}

export async function getObjectLockConfiguration({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const { objectLock } = (await store.bucket(bucket)).settings;
  if (objectLock === undefined) throw new S3Error("ObjectLockConfigurationNotFoundError");
  const { defaultRetention: rule } = objectLock;
  const fields = rule && [
    field("Mode", rule.mode.toUpperCase()),
    field(rule.unit === "days" ? "Days" : "Years", rule.count),
  ];
  return xmlResponse(
    xmlDocument(
      "ObjectLockConfiguration",
      field("ObjectLockEnabled", "Enabled"),
      fields === undefined ? [] : element("Rule", element("DefaultRetention", fields)),
    ),
  );
}

export async function putObjectLockConfiguration(
  { store, kernels }: S3Context,
  request: S3Request,
): Promise<S3Response> {
  const root = await readXml(await receiveText(kernels, request, XML_BYTES_MAX), "ObjectLockConfiguration");
  onlyChildren(root, ["ObjectLockEnabled", "Rule"]);
  if (textOf(root, "ObjectLockEnabled") !== "Enabled") throw new S3Error("MalformedXML");
  const objectLock = bucketLockOf(childOf(root, "Rule"));
  await store.changeBucket(request.bucket, (settings) => ({ ...settings, objectLock }));
  return { status: 200 };
}

function bucketLockOf(rule: XmlElement | undefined): BucketLock {
  if (rule === undefined) return {};
  const retention = childOf(rule, "DefaultRetention");
  onlyChildren(rule, ["DefaultRetention"]);
  onlyChildren(retention, ["Mode", "Days", "Years"]);
  const mode = modeOf(textOf(retention, "Mode"), "MalformedXML");
  const [days, years] = [textOf(retention, "Days"), textOf(retention, "Years")];
  const count = days ?? years ?? "";
  if ((days !== undefined && years !== undefined) || !/^-?\d{1,10}$/.test(count)) {
    throw new S3Error("MalformedXML", "A default retention needs either Days or Years");
  }
  return { defaultRetention: { mode, count: Number(count), unit: days === undefined ? "years" : "days" } };
}

/** One part of a version's lock. The row is asked first, because the cached settings may not have object lock yet. */
async function lockPart<Part extends keyof VersionLock>(
  { store }: S3Context,
  { bucket, key, query }: S3Request,
  part: Part,
): Promise<NonNullable<VersionLock[Part]>> {
  const value = (await store.get({ bucket, key }, versionOf(query))).info.lock?.[part];
  if (value !== undefined) return value;
  requireObjectLock((await store.bucket(bucket)).settings, key);
  throw new S3Error("NoSuchObjectLockConfiguration");
}

export async function getObjectRetention(context: S3Context, request: S3Request): Promise<S3Response> {
  const { mode, untilMs } = await lockPart(context, request, "retention");
  return xmlResponse(
    xmlDocument("Retention", field("Mode", mode.toUpperCase()), field("RetainUntilDate", xmlTime(untilMs))),
  );
}

export async function putObjectRetention(
  context: S3Context,
  request: S3Request,
  settings?: BucketSettings,
): Promise<S3Response> {
  const { bucket, key, query, declared } = request;
  const retention = declared === undefined ? await readRetention(context, request) : declared.lock?.retention;
  const options = { ...versionOf(query), bypassGovernance: bypassesGovernance(request, settings) };
  const { versionId } = await context.store.setLock({ bucket, key }, { retention: retention ?? null }, options);
  return { status: 200, headers: { "x-amz-version-id": versionText(versionId) } };
}

export async function getObjectLegalHold(context: S3Context, request: S3Request): Promise<S3Response> {
  const isHeld = await lockPart(context, request, "legalHold");
  return xmlResponse(xmlDocument("LegalHold", field("Status", isHeld ? "ON" : "OFF")));
}

export async function putObjectLegalHold(context: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, key, query, declared } = request;
  const legalHold = declared?.lock?.legalHold ?? (await readLegalHold(context, request));
  const { versionId } = await context.store.setLock({ bucket, key }, { legalHold }, versionOf(query));
  return { status: 200, headers: { "x-amz-version-id": versionText(versionId) } };
}
