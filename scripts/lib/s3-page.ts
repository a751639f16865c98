/** The reference page of S3's operations, generated from their table in `src/protocols/s3/operations.ts`. */
import { s3Actions } from "../../src/access/policy/actions.ts";
import { laterFeatures, type Operation, operations } from "../../src/protocols/s3/operations.ts";
import { conditionKeys, conditionOperators } from "../../src/access/policy/policy-conditions.ts";

export const s3PagePath = "docs/reference/s3.md";

/** The text of the page, with a line feed at its end. */
export function s3Page(): string {
  const later = [...new Set(Object.values(laterFeatures))].sort();
  const lines = [
    "# S3",
    "",
    "<!-- Written by scripts/generate.ts from src/protocols/s3/operations.ts; a test compares the two, and demands a test of each operation. -->",
    "",
    "Every node serves Amazon's S3 protocol on its public port, over one set of buckets. Any S3 client works with the address of a node as its",
    "endpoint:",
    "",
    "```",
    "aws --endpoint-url http://127.0.0.1:7400 s3 cp photo.jpg s3://photos/",
    "```",
    "",
    "Buckets are found in the path (`/photos/a.jpg`), and in the host under a [configured domain](../guide/s3.md#domains-and-proxies). Requests are",
    "signed with version 4 in headers, presigned URLs, HTML forms and chunked bodies; URLs and forms may have version 2, which boto3 still makes. Any",
    "region is accepted.",
    "",
    "## Who may do what",
    "",
    "A request is allowed if the [rights of its user](../guide/users.md), the policy of the bucket or a canned ACL allow it. A `Deny` in a policy is",
    "stronger than all of them, but not for administrators. Requests without a signature need a policy or an ACL. As long as the cluster has no users,",
    "everybody on the machine of the node may do everything, and nobody else anything.",
    "",
    "GetObjectAttributes needs `s3:GetObject` as well as `s3:GetObjectAttributes`, or both actions for versions.",
    "A public ACL on a new object also needs `s3:PutObjectAcl`, and tags need `s3:PutObjectTagging`. A copy needs permission to",
    "read its source. `x-amz-expected-bucket-owner` is compared with the name of the user who created the bucket.",
    "",
    "Pages of other origins may read public objects. Anything else needs a signature or a CORS rule of the bucket;",
    "an unsigned copy also needs a rule of the source bucket that allows GET. Every object",
    "is sent with `Content-Security-Policy: sandbox`, so a stored page has no access to the console or the HTTP API.",
    "",
    "## Policies",
    "",
    "A policy is rejected with `MalformedPolicy` unless all of it is enforced.",
    "In a bucket that never had versions, a `Deny` for an object also applies to `?versionId=null`.",
    "",
    "| Element | May contain |",
    "|---|---|",
    "| `Principal` | `*`, a user name, `arn:aws:iam:::user/NAME` |",
    "| `Action` | the actions below except those on the service (`s3:CreateBucket`, `s3:ListAllMyBuckets`), `s3:ManageBucket` for quotas, snapshots and the trash, and patterns that match one of them |",
    "| `Resource` | `arn:aws:s3:::BUCKET` for actions on the bucket, `arn:aws:s3:::BUCKET/PATTERN` for actions on objects |",
    "| variables | `${aws:username}`, in resources and string conditions |",
    `| condition operators | ${codes([...conditionOperators.keys()])}, each also with \`IfExists\`; \`Null\` |`,
    `| condition keys, in any case | ${codes(Object.keys(conditionKeys))} |`,
    "",
    "## Operations",
    "",
    "| Operation | Request | Right | Action in policies |",
    "|---|---|---|---|",
    ...operations.map(row),
    "",
    "Also: CORS preflights (`OPTIONS`), ranges, conditional reads and writes (`If-Match`, `If-None-Match`, dates), `versionId` on every operation of an",
    "object, and the checksums CRC32, CRC32C, CRC64NVME, SHA-1 and SHA-256, which are verified, stored and sent again.",
    "Deletes also take conditions on size and time. Objects that a lifecycle rule will expire have `x-amz-expiration`.",
    "",
    "## Limits",
    "",
    "| | |",
    "|---|---|",
    "| a bucket's name | 3 to 63 characters, and not `v3beta`. An unsigned `GET /metrics` without S3 parameters is the node's own endpoint, as are `/health`, `/version`, `/livez` and `/readyz`; `/metrics/` is the bucket |",
    "| a key | 1,024 bytes |",
    "| an object in one request, a part | 5 GiB |",
    "| parts of an upload | 10,000, each but the last with 5 MiB or more |",
    "| metadata of an object | 2 KiB; 10 tags |",
    "| a client that sends or takes nothing | is given up after 60 s. Uploads may take any time |",
    "",
    "## Not implemented",
    "",
    `Answered with \`NotImplemented\`: ${later.join(", ")}.`,
    "",
    "Also rejected: ACLs that are not canned, storage classes other than `STANDARD`, the checksums SHA-512, MD5 (use `Content-MD5`)",
    "and XXHASH, temporary credentials, and any other parameter, condition or `x-amz-` header of a write",
    "([ADR 64](../adr/0064-s3-rejects-what-it-does-not-enforce.md)).",
    "",
    "Accepted without effect, because the features that they modify cannot be switched on: `x-amz-request-payer`,",
    "`x-amz-bypass-governance-retention`, `x-amz-transition-default-minimum-object-size`, `x-amz-optional-object-attributes`.",
    "",
    "Header values are stored as bytes. The file API shows metadata that was sent through S3 with one character for each byte.",
  ];
  return `${lines.join("\n")}\n`;
}

const codes = (names: readonly string[]): string => names.map((name) => `\`${name}\``).join(", ");

function row({ name, method, on, query = [], header, action }: Operation): string {
  const { right, version: versionAction } = s3Actions[action];
  const path = { service: "/", bucket: "/bucket", object: "/bucket/key" }[on];
  const request = `${method} ${path}${query.length === 0 ? "" : `?${query.join("&")}`}`;
  const more = header === undefined ? "" : ` with \`${header}\``;
  const actions = [action, ...(versionAction === undefined ? [] : [versionAction])].map((one) => `\`${one}\``);
  return `| ${name} | \`${request}\`${more} | ${right} | ${actions.join(", ")} |`;
}
