/**
 * The POST policy of a form, which limits what a page may upload with another party's signature.
 * Source  "Creating a POST policy" of the Amazon S3 API reference.
 *
 * s3-form/every-field-allowed. Each field of the form must be allowed by a condition, or the person who fills it in
 *     could add one. So must the bucket, or the signed form could be sent to any bucket of its signer.
 */
import * as v from "valibot";
import { parseDate } from "../../access/policy/policy-conditions.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { checksumAlgorithms } from "./checksums.ts";

const schema = v.object({
  expiration: v.pipe(v.string(), v.transform(parseDate), v.number()),
  conditions: v.array(
    v.union([
      v.strictTuple([v.pipe(v.string(), v.toLowerCase(), v.picklist(["eq", "starts-with"])), v.string(), v.string()]),
      v.strictTuple([v.literal("content-length-range"), v.number(), v.number()]),
      v.pipe(
        v.unknown(),
        v.check((one) => !Array.isArray(one)), // `record` accepts arrays
        v.record(v.string(), v.union([v.string(), v.number()])),
        v.minEntries(1),
      ),
    ]),
  ),
});

/** Fields that need no condition, because they are the policy itself, do not reach the object, or only verify it. */
const exemptFields: ReadonlySet<string> = new Set([
  "policy",
  "x-amz-signature",
  "signature",
  "awsaccesskeyid",
  "file",
  "filename",
  ...checksumAlgorithms.map((algorithm) => `x-amz-checksum-${algorithm}`),
]);

export interface SizeRange {
  readonly min: number;
  readonly max: number;
}

/**
 * `policy` is the field, in base64. Returns how large the file may be. Fails with AccessDenied, MalformedPOSTRequest.
 */
export function checkPostPolicy(
  policy: string,
  fields: ReadonlyMap<string, string>,
  { bucket, nowMs }: { readonly bucket: string; readonly nowMs: number },
): SizeRange | undefined {
  const { expiration, conditions } = parsePostPolicy(policy);
  if (expiration <= nowMs) throw new S3Error("AccessDenied", "Invalid according to Policy: Policy expired.");
  const values = new Map(fields).set("bucket", bucket);
  const covered = new Set<string>();
  let size: SizeRange | undefined;
  const check = (isTrue: boolean, condition: unknown): void => {
    if (isTrue) return;
    throw new S3Error(
      "AccessDenied",
      `Invalid according to Policy: Policy Condition failed: ${JSON.stringify(condition)}`,
    );
  };
  for (const condition of conditions) {
    if (!Array.isArray(condition)) {
      for (const [name, value] of Object.entries(condition)) {
        covered.add(name.toLowerCase());
        check(values.get(name.toLowerCase()) === String(value), condition);
      }
      continue;
    }
    const [operator, first, second] = condition;
    if (operator === "content-length-range") {
      size = { min: Math.max(size?.min ?? 0, Number(first)), max: Math.min(size?.max ?? Infinity, Number(second)) };
      continue;
    }
    const name = String(first).replace(/^\$/, "").toLowerCase();
    covered.add(name);
    const value = values.get(name) ?? "";
    // Browsers use the last of several types, so `image/png,text/html` does not start with `image/`.
    const items = name === "content-type" ? value.split(/, */) : [value];
    check(operator === "eq" ? value === second : items.every((item) => item.startsWith(String(second))), condition);
  }
  const extra = [...values.keys()].find(
    (name) => !covered.has(name) && !exemptFields.has(name) && !name.startsWith("x-ignore-"),
  );
  if (extra !== undefined)
    // s3-form/every-field-allowed
    throw new S3Error("AccessDenied", `Invalid according to Policy: Extra input fields: ${extra}`);
  return size;
}

function parsePostPolicy(policy: string): v.InferOutput<typeof schema> {
  try {
    const parsed = v.safeParse(schema, JSON.parse(Buffer.from(policy, "base64").toString()));
    if (parsed.success) return parsed.output;
  } catch {
    // not JSON
  }
  throw new S3Error("MalformedPOSTRequest", "Invalid Policy: Invalid JSON or unexpected fields");
}
