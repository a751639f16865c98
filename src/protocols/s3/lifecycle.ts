/**
 * Lifecycle rules as XML. The file system executes them.
 * Source  "Lifecycle configuration elements" of the Amazon S3 user guide.
 */
import { expiryOf } from "../../fs/objects/lifecycle-rules.ts";
import type { BucketSettings, LifecycleRule, ObjectInfo } from "../../fs/objects/object-store.ts";
import { pathsOutsideSnapshots } from "../../fs/objects/snapshots.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import {
  childOf,
  childrenOf,
  numberOf,
  onlyChildren,
  readXml,
  requiredText,
  textOf,
  type XmlElement,
} from "../../wire/aws/xml-reader.ts";
import { element, field, type Xml, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";
import { httpDate } from "./http-date.ts";

const RULES_MAX = 1_000;
const ID_MAX = 255;

/** Fails with MalformedXML, InvalidArgument, NotImplemented. */
export async function readLifecycle(text: string): Promise<readonly LifecycleRule[]> {
  const root = await readXml(text, "LifecycleConfiguration");
  onlyChildren(root, ["Rule"]);
  const rules = childrenOf(root, "Rule").map(readRule);
  if (rules.length === 0 || rules.length > RULES_MAX) throw new S3Error("MalformedXML");
  const ids = new Set(rules.map(({ id }) => id));
  if (ids.size < rules.length) throw new S3Error("InvalidArgument", "Rule ID must be unique");
  return rules;
}

function readRule(rule: XmlElement, index: number): LifecycleRule {
  const status = requiredText(rule, "Status");
  if (status !== "Enabled" && status !== "Disabled") throw new S3Error("MalformedXML");
  const transition = ["Transition", "NoncurrentVersionTransition"].find((name) => childrenOf(rule, name).length > 0);
  if (transition !== undefined)
    throw new S3Error("NotImplemented", `${transition} is not supported: there is one storage class`);
  const expiration = childOf(rule, "Expiration");
  const noncurrent = childOf(rule, "NoncurrentVersionExpiration");
  const uploads = childOf(rule, "AbortIncompleteMultipartUpload");
  if (expiration === undefined && noncurrent === undefined && uploads === undefined) {
    throw new S3Error("InvalidRequest", "At least one action needs to be specified in a rule");
  }
  const conditions = conditionsOf(rule);
  checkActions({ expiration, noncurrent, uploads }, conditions);
  const date = textOf(expiration, "Date");
  const id = textOf(rule, "ID") ?? `rule-${index + 1}`;
  if (id.length > ID_MAX) throw new S3Error("InvalidArgument", `The ID of a rule has at most ${ID_MAX} characters`);
  if (textOf(expiration, "Days") === "0") throw new S3Error("InvalidArgument", "Days must be a positive integer");
  return dropUndefined({
    id,
    hasBarePrefix: conditions === rule && childOf(rule, "Prefix") !== undefined ? true : undefined,
    isEnabled: status === "Enabled",
    prefix: childOf(conditions, "Prefix")?.text ?? "",
    tags: Object.fromEntries(childrenOf(conditions, "Tag").map((tag) => [tagText(tag, "Key"), tagText(tag, "Value")])),
    bytesOver: numberOf(conditions, "ObjectSizeGreaterThan"),
    bytesUnder: numberOf(conditions, "ObjectSizeLessThan"),
    expireAfterDays: numberOf(expiration, "Days", 1),
    expireAtMs: date === undefined ? undefined : midnightOf(date),
    removeLoneDeleteMarkers: textOf(expiration, "ExpiredObjectDeleteMarker") === "true" ? true : undefined,
    expireNoncurrentAfterDays: numberOf(noncurrent, "NoncurrentDays", 1),
    keepNoncurrent: numberOf(noncurrent, "NewerNoncurrentVersions", 1),
    abortUploadsAfterDays: numberOf(uploads, "DaysAfterInitiation", 1),
  });
}

/** Not trimmed, because spaces count in the tags of objects. Fails with MalformedXML. */
const tagText = (tag: XmlElement, name: string): string => childOf(tag, name)?.text ?? requiredText(tag, name);

const filters = ["Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"];

/** The element with a rule's filters. A filter that was ignored would make the rule delete too much. */
function conditionsOf(rule: XmlElement): XmlElement {
  const actions = ["Expiration", "NoncurrentVersionExpiration", "AbortIncompleteMultipartUpload"];
  onlyChildren(rule, ["ID", "Status", "Prefix", "Filter", ...actions]);
  const filter = childOf(rule, "Filter");
  const and = childOf(filter, "And");
  onlyChildren(filter, [...filters, "And"]);
  onlyChildren(and, filters);
  if ([filter, and].some((one) => one !== undefined && one.text.trim() !== ""))
    throw new S3Error("MalformedXML", "Filter and And contain elements such as Prefix, and no text");
  const conditions = and ?? filter ?? rule;
  const nameOf = (one: XmlElement): string => (one.name === "Tag" ? `Tag ${tagText(one, "Key")}` : one.name);
  const hasDuplicate = [rule, conditions].some(({ children }) => new Set(children.map(nameOf)).size < children.length);
  // Some clients send an empty Prefix in addition to the actual filter.
  const isOutside = (one: XmlElement): boolean =>
    filters.includes(one.name) && (one.text !== "" || one.children.length > 0);
  if (
    hasDuplicate ||
    [rule, filter].some((outer) => outer !== conditions && outer?.children.some(isOutside) === true)
  ) {
    throw new S3Error(
      "MalformedXML",
      "A rule may have each element once, and its filters in one of Prefix, Filter or And",
    );
  }
  return conditions;
}

type Actions = Readonly<Record<"expiration" | "noncurrent" | "uploads", XmlElement | undefined>>;

function checkActions({ expiration, noncurrent, uploads }: Actions, conditions: XmlElement): void {
  onlyChildren(expiration, ["Days", "Date", "ExpiredObjectDeleteMarker"]);
  onlyChildren(noncurrent, ["NoncurrentDays", "NewerNoncurrentVersions"]);
  onlyChildren(uploads, ["DaysAfterInitiation"]);
  if (expiration?.children.length === 0) throw new S3Error("MalformedXML");
  if (childOf(expiration, "Days") !== undefined && childOf(expiration, "Date") !== undefined)
    throw new S3Error("MalformedXML", "An Expiration has Days or Date, but not both");
  if (noncurrent !== undefined) requiredText(noncurrent, "NoncurrentDays");
  if (uploads === undefined) return;
  requiredText(uploads, "DaysAfterInitiation");
  if (conditions.children.some(({ name }) => name !== "Prefix" && filters.includes(name))) {
    throw new S3Error("InvalidRequest", "AbortIncompleteMultipartUpload cannot be combined with a tag or size filter");
  }
}

/** The header `x-amz-expiration` of an object's current version. Undefined: it does not expire. */
export function expirationOf(
  object: Pick<ObjectInfo, "key" | "tags" | "byteCount" | "modifiedMs">,
  settings: BucketSettings | undefined,
): string | undefined {
  if (settings === undefined || settings.lifecycle.length === 0) return undefined;
  const expiry = pathsOutsideSnapshots(object.key).length > 0 ? undefined : expiryOf(object, settings.lifecycle);
  if (expiry === undefined || Number.isNaN(new Date(expiry.atMs).getTime())) return undefined;
  return `expiry-date="${httpDate(expiry.atMs)}", rule-id="${encodeURIComponent(expiry.ruleId.toWellFormed())}"`;
}

function midnightOf(date: string): number {
  const ms = Date.parse(date);
  if (Number.isNaN(ms)) throw new S3Error("MalformedXML");
  if (ms % 86_400_000 !== 0) throw new S3Error("InvalidArgument", "'Date' must be at midnight GMT");
  return ms;
}

type WithUndefined<T> = { readonly [Name in keyof T]: T[Name] | undefined };

/** For optional fields, which must be absent instead of undefined. The caller gives every required one. */
function dropUndefined(rule: WithUndefined<Required<LifecycleRule>>): LifecycleRule {
  return Object.fromEntries(
    Object.entries(rule).filter(([, value]) => value !== undefined),
  ) as unknown as LifecycleRule;
}

export function lifecycleDocument(rules: readonly LifecycleRule[]): string {
  return xmlDocument(
    "LifecycleConfiguration",
    rules.map((rule) =>
      element(
        "Rule",
        field("ID", rule.id),
        filterXml(rule),
        field("Status", rule.isEnabled ? "Enabled" : "Disabled"),
        group("Expiration", [
          field("Days", rule.expireAfterDays),
          field("Date", rule.expireAtMs === undefined ? undefined : xmlTime(rule.expireAtMs)),
          field("ExpiredObjectDeleteMarker", rule.removeLoneDeleteMarkers),
        ]),
        group("NoncurrentVersionExpiration", [
          field("NoncurrentDays", rule.expireNoncurrentAfterDays),
          field("NewerNoncurrentVersions", rule.keepNoncurrent),
        ]),
        group("AbortIncompleteMultipartUpload", [field("DaysAfterInitiation", rule.abortUploadsAfterDays)]),
      ),
    ),
  );
}

const group = (name: string, fields: readonly Xml[]): readonly Xml[] =>
  fields.some((one) => one !== "") ? [element(name, fields)] : [];

/** Several conditions are wrapped in an `And`. */
function filterXml(rule: LifecycleRule): Xml {
  if (rule.hasBarePrefix === true) return field("Prefix", rule.prefix);
  const conditions = [
    ...(rule.prefix === "" ? [] : [field("Prefix", rule.prefix)]),
    ...Object.entries(rule.tags).map(([key, value]) => element("Tag", field("Key", key), field("Value", value))),
    ...(rule.bytesOver === undefined ? [] : [field("ObjectSizeGreaterThan", rule.bytesOver)]),
    ...(rule.bytesUnder === undefined ? [] : [field("ObjectSizeLessThan", rule.bytesUnder)]),
  ];
  if (conditions.length === 0) return element("Filter", field("Prefix", ""));
  return element("Filter", conditions.length === 1 ? conditions : element("And", conditions));
}
