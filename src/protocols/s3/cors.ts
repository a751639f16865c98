/**
 * Cross-origin requests: which web pages of other origins may use a bucket from a browser.
 * Source  "Using cross-origin resource sharing (CORS)" of the Amazon S3 user guide; the Fetch standard, section 3.2.
 */

import { isLike, withinMatchLimit } from "../../access/policy/wildcards.ts";
import type { CorsRule } from "../../fs/files/browser-access.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childrenOf, numberOf, onlyChildren, readXml, textOf, type XmlElement } from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument } from "../../wire/aws/xml-writer.ts";

const RULES_MAX = 100;
const methods: ReadonlySet<string> = new Set(["GET", "PUT", "POST", "DELETE", "HEAD"]);

const ruleElements = ["ID", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader", "MaxAgeSeconds"];

/** Fails with MalformedXML, InvalidRequest, NotImplemented. */
export async function readCors(text: string): Promise<readonly CorsRule[]> {
  const root = await readXml(text, "CORSConfiguration");
  onlyChildren(root, ["CORSRule"]);
  for (const rule of root.children) onlyChildren(rule, ruleElements);
  const rules = childrenOf(root, "CORSRule").map((rule) => ({
    id: textOf(rule, "ID"),
    origins: stringsOf(rule, "AllowedOrigin"),
    methods: stringsOf(rule, "AllowedMethod"),
    headers: stringsOf(rule, "AllowedHeader"),
    exposed: stringsOf(rule, "ExposeHeader"),
    maxAgeSeconds: numberOf(rule, "MaxAgeSeconds"),
  }));
  if (rules.length === 0 || rules.length > RULES_MAX) throw new S3Error("MalformedXML");
  for (const rule of rules) {
    if (rule.origins.length === 0 || rule.methods.length === 0) throw new S3Error("MalformedXML");
    const unknown = rule.methods.find((method) => !methods.has(method));
    if (unknown !== undefined) {
      throw new S3Error(
        "InvalidRequest",
        `Found unsupported HTTP method in CORS config. Unsupported method is ${unknown}`,
      );
    }
    const exposed = rule.exposed.find((name) => /[^\x20-\x7e]/.test(name)); // it is sent in a header
    if (exposed !== undefined) throw new S3Error("InvalidRequest", `ExposeHeader "${exposed}" is not a header name`);
    const multiWildcard = [...rule.origins, ...rule.headers].find((one) => one.split("*").length > 2);
    if (multiWildcard !== undefined)
      throw new S3Error("InvalidRequest", `"${multiWildcard}" can not have more than one wildcard`);
  }
  return rules;
}

const stringsOf = (rule: XmlElement, name: string): readonly string[] =>
  childrenOf(rule, name).map(({ text }) => text.trim());

export function corsDocument(rules: readonly CorsRule[]): string {
  return xmlDocument(
    "CORSConfiguration",
    rules.map((rule) =>
      element(
        "CORSRule",
        field("ID", rule.id),
        rule.origins.map((one) => field("AllowedOrigin", one)),
        rule.methods.map((one) => field("AllowedMethod", one)),
        (rule.headers ?? []).map((one) => field("AllowedHeader", one)),
        (rule.exposed ?? []).map((one) => field("ExposeHeader", one)),
        field("MaxAgeSeconds", rule.maxAgeSeconds),
      ),
    ),
  );
}

/** The CORS headers of a response to a page of `origin`. Undefined: no rule allows it. */
export function corsHeaders(
  rules: readonly CorsRule[],
  request: { readonly origin: string; readonly method: string; readonly headers?: readonly string[] },
): Readonly<Record<string, string>> | undefined {
  const { origin, method, headers = [] } = request;
  const names = headers.map((name) => name.toLowerCase());
  const matches = (one: CorsRule): boolean =>
    one.origins.some((pattern) => isLike(pattern, origin)) &&
    one.methods.includes(method) &&
    names.every((name) => (one.headers ?? []).some((pattern) => isLike(pattern.toLowerCase(), name)));
  const rule = withinMatchLimit(() => rules.find(matches), undefined);
  if (rule === undefined) return undefined;
  const { exposed = [] } = rule;
  const isWildcard = rule.origins.includes("*");
  return {
    "access-control-allow-origin": isWildcard ? "*" : origin,
    ...(isWildcard ? {} : { "access-control-allow-credentials": "true" }),
    "access-control-allow-methods": rule.methods.join(", "),
    ...(headers.length === 0 ? {} : { "access-control-allow-headers": headers.join(", ") }),
    ...(exposed.length === 0 ? {} : { "access-control-expose-headers": exposed.join(", ") }),
    ...(rule.maxAgeSeconds === undefined ? {} : { "access-control-max-age": String(rule.maxAgeSeconds) }),
    vary: "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
  };
}
