/** The reference page of S3's operations, generated from their table in `src/protocols/s3/operations.ts`. */
import { s3Actions } from "../../src/access/policy/actions.ts";
import { conditionKeys, conditionOperators } from "../../src/access/policy/policy-conditions.ts";
import { operations, type S3Operation, unsupportedFeatures } from "../../src/protocols/s3/operations.ts";

export const s3PagePath = "docs/reference/s3.md";

/** Returns the page's Markdown, with a trailing newline. */
export function s3Page(): string {
  const later = [...new Set(Object.values(unsupportedFeatures))].sort();
  const lines = [
    "# S3 compatibility",
    "",
    "<!-- Written by scripts/generate.ts from src/protocols/s3/operations.ts; a test compares the two, and demands a test of each operation. -->",
    "",
    "Every node serves the Amazon S3 API on its public port, for the same set of buckets. Use the address of any node as the",
    "endpoint of an [S3 client](../guide/s3.md):",
    "",
    "```",
    "aws --endpoint-url http://127.0.0.1:7400 s3 cp photo.jpg s3://photos/",
    "```",
    "",
    "Requests can be path-style (`/photos/a.jpg`), or virtual-hosted-style under a",
    "[configured domain](../guide/s3.md#domains-and-proxies). Signature Version 4 is supported in headers, presigned URLs,",
    "HTML forms and chunked bodies. URLs and forms may also use version 2, which boto3 still generates. Any region is",
    "accepted.",
    "",
    "## Access control",
    "",
    "A request is allowed if the [user's permissions](../guide/users.md), the bucket policy or an ACL allow it. An",
    "explicit `Deny` in a policy overrides all three, except for administrators. Anonymous requests need a policy or an ACL.",
    "While the cluster has no users, [guests](../guide/users.md#guests) have full access, and other clients have none.",
    "",
    "GetObjectAttributes requires both `s3:GetObject` and `s3:GetObjectAttributes`, or their equivalents for versions. A",
    "public ACL on a new object also requires `s3:PutObjectAcl`, and tags require `s3:PutObjectTagging`. A copy requires",
    "permission to read its source. `x-amz-expected-bucket-owner` is compared with the name of the bucket's creator.",
    "",
    "An ACL may name users and the groups `AllUsers` and `AuthenticatedUsers`. A grant to the bucket's creator allows",
    "nothing: use permissions. A retention on a new object also requires `s3:PutObjectRetention`, a legal hold",
    "`s3:PutObjectLegalHold`, and `x-amz-bypass-governance-retention` requires `s3:BypassGovernanceRetention` in a bucket",
    "with [object lock](../guide/s3.md#object-lock). The ACL, ownership and object lock of a new bucket require the",
    "actions that set them later.",
    "",
    "Cross-origin pages may read public objects. Other cross-origin requests need a signature or a CORS rule on the bucket;",
    "an unsigned copy also needs a rule on the source bucket that allows GET. Objects are served with",
    "`Content-Security-Policy: sandbox`, so a stored page cannot access the console or the HTTP API.",
    "",
    "## Policies",
    "",
    "A policy with any element that Althing does not enforce is rejected with `MalformedPolicy`. In a bucket that has never",
    "been versioned, a `Deny` for an object also applies to `?versionId=null`. Tag names in condition keys are",
    "case-sensitive. While a policy tests `s3:ExistingObjectTag`, only administrators may rename folders or empty the trash.",
    "",
    "A `Deny`, and what an `Allow` excludes with `NotResource` or a negated condition, also apply to the same files in",
    "snapshots. There, conditions see the tags that a file had when the snapshot was taken. Object ACLs allow nothing below",
    "`.snapshot/NAME/`, even if a client has stored an object under such a key.",
    "For forms, and for presigned URLs without a digest, `s3:x-amz-content-sha256` is `UNSIGNED-PAYLOAD`.",
    "",
    "CopyObject needs `s3:PutObjectTagging` to copy tags to another key. While a policy tests tags, every copy and",
    "rename through the file API needs it too. Conditions on `s3:RequestObjectTag` do not see the tags that these take",
    "along. A rename through a mount needs no permission for tags.",
    "",
    "| Element | Allowed values |",
    "|---|---|",
    "| `Principal` | `*`, a user name, `arn:aws:iam:::user/NAME` |",
    "| `Action` | the actions below except those on the service (`s3:CreateBucket`, `s3:ListAllMyBuckets`), `s3:BypassGovernanceRetention`, `s3:ManageBucket` for quotas, snapshots and the trash, and patterns that match one of them |",
    "| `Resource` | `arn:aws:s3:::BUCKET` for actions on the bucket, `arn:aws:s3:::BUCKET/PATTERN` for actions on objects |",
    "| variables | `${aws:username}`, in resources and string conditions |",
    `| condition operators | ${codes([...conditionOperators.keys()])}, each also with \`IfExists\`; \`Null\` |`,
    `| condition keys (case-insensitive) | ${codes(Object.keys(conditionKeys))} |`,
    "",
    "## Operations",
    "",
    "| Operation | Request | Permission | Action in policies |",
    "|---|---|---|---|",
    ...operations.map(row),
    "",
    "Also supported:",
    "",
    "- CORS preflight requests (`OPTIONS`), range requests, and `versionId` on every object operation.",
    "- Conditional reads and writes (`If-Match`, `If-None-Match`, dates). Deletes also accept size and time conditions.",
    "  As RFC 9110 requires, a date that cannot be parsed is ignored.",
    "- The checksums CRC32, CRC32C, CRC64NVME, SHA-1 and SHA-256, which are verified, stored and returned.",
    "- `x-amz-expiration` on objects that a lifecycle rule will expire.",
    "- [Server-side encryption](../guide/encryption.md) with SSE-S3 and SSE-C.",
    "- [Temporary credentials](../guide/s3.md#temporary-credentials): AssumeRole, GetSessionToken and GetCallerIdentity of STS.",
    "",
    "[Results of ceph/s3-tests](s3-conformance.md) lists the differences that this test suite finds.",
    "",
    "## Limits",
    "",
    "See [limits](limits.md#other-fixed-limits) for the sizes of keys, objects, parts and metadata.",
    "",
    "- Bucket names have 3 to 63 characters, and `v3beta` is reserved.",
    "- An unsigned GET of `/metrics`, `/health`, `/version`, `/livez` or `/readyz` without S3 parameters addresses the node,",
    "  not a bucket. `/metrics/` addresses the bucket.",
    "- Every part of a multipart upload except the last must be at least 5 MiB.",
    "- Continue ListObjectVersions with `NextVersionIdMarker`, which is not always a version id. The marker `null`",
    "  repeats the newer versions of its key if that version was deleted or replaced meanwhile.",
    "- A client that sends or reads nothing for 60 s is disconnected. Uploads have no overall timeout.",
    "",
    "## Not implemented",
    "",
    `These features return \`NotImplemented\`: ${later.join(", ")}.`,
    "",
    "Also rejected are ACL grants by email address, storage classes other than `STANDARD`, the checksums SHA-512, MD5 (use `Content-MD5`)",
    "and XXHASH, SSE-KMS, and unknown parameters, conditions and `x-amz-` headers on writes",
    "([ADR 64](../adr/0064-s3-rejects-what-it-does-not-enforce.md)).",
    "",
    "These headers are accepted without effect, because the features that they modify cannot be enabled:",
    "`x-amz-request-payer`, `x-amz-transition-default-minimum-object-size` and",
    "`x-amz-optional-object-attributes`.",
    "",
    "Header values are stored as bytes. The file API returns metadata that was set through S3 with one character per byte.",
  ];
  return `${lines.join("\n")}\n`;
}

const codes = (names: readonly string[]): string => names.map((name) => `\`${name}\``).join(", ");

function row({ name, method, on, query, header, action }: S3Operation): string {
  const { permission, version: versionAction } = s3Actions[action];
  const path = { service: "/", bucket: "/bucket", object: "/bucket/key" }[on];
  const request = `${method} ${path}${query.length === 0 ? "" : `?${query.join("&")}`}`;
  const more = header === undefined ? "" : ` with \`${header}\``;
  const actions = [action, ...(versionAction === undefined ? [] : [versionAction])].map((one) => `\`${one}\``);
  return `| ${name} | \`${request}\`${more} | ${permission} | ${actions.join(", ")} |`;
}
