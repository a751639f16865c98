/** Bugs of the S3 protocol: signatures that cover too little, missing permissions, and the ends of pages. */
import type { Mutant } from "./mutant.ts";

export const s3Mutants: readonly Mutant[] = [
  {
    name: "presigned-url-for-longer-names",
    engine: "unit",
    invariant: "presigned-url/one-request",
    test: "src/client/presigned-urls.test.ts",
    edits: [{ file: "src/protocols/s3/presigned-urls.ts", find: "` !== grant.path)", replace: '` === "")' }],
    why: "a URL also works for every file whose name begins with the signed one",
  },
  {
    name: "presigned-url-outlives-signer",
    engine: "unit",
    invariant: "presigned-url/within-signer",
    test: "src/client/presigned-urls.test.ts",
    edits: [
      {
        file: "src/protocols/s3/presigned-urls.ts",
        find: "access.issueToken(signer, {",
        replace: 'access.issueToken({ ...signer, credential: { type: "node" } }, {',
      },
    ],
    why: "a URL keeps working after its signer has lost the permission",
  },
  {
    name: "older-locked-version-removed",
    engine: "unit",
    invariant: "object-lock/write-once",
    test: "src/fs/objects/object-lock.test.ts",
    edits: [
      {
        file: "src/fs/objects/object-versions.ts",
        find: 'if (row.lock !== undefined) await this.locks.checkUnlocked(target, row.lock, "remove");',
        replace: "",
      },
    ],
    why: "a locked version can be deleted once it has been overwritten",
  },
  {
    name: "compliance-bypassed",
    engine: "unit",
    invariant: "object-lock/write-once",
    test: "src/fs/objects/object-lock.test.ts",
    edits: [
      {
        file: "src/fs/objects/object-lock.ts",
        find: 'mode === "governance" && bypassGovernance === true',
        replace: "bypassGovernance === true",
      },
    ],
    why: "an administrator deletes a version that is retained in compliance mode",
  },
  {
    name: "retention-mode-changed",
    engine: "unit",
    invariant: "object-lock/only-longer",
    test: "src/fs/objects/object-lock.test.ts",
    edits: [
      { file: "src/fs/objects/object-lock.ts", find: "next?.mode === old.mode &&", replace: "next !== undefined &&" },
    ],
    why: "a compliance retention becomes a governance one, which can be bypassed",
  },
  {
    name: "retention-ends-by-fastest-clock",
    engine: "unit",
    invariant: "object-lock/majority-time",
    test: "src/fs/objects/object-lock.test.ts",
    edits: [{ file: "src/fs/objects/object-lock.ts", find: ".earliestMs >= untilMs", replace: ".latestMs >= untilMs" }],
    why: "one clock that is ahead ends every retention while a voter is down",
  },
  {
    name: "public-acl-not-ignored",
    engine: "unit",
    invariant: "s3-public/ignored-when-used",
    test: "src/protocols/s3/protection.test.ts",
    edits: [{ file: "src/services/files/stored-acl.ts", find: "!ignoresPublic && (to", replace: "(to" }],
    why: "objects stay public after IgnorePublicAcls is set",
  },
  {
    name: "version-not-signed-in-old-urls",
    engine: "unit",
    invariant: "sigv2/signed-parts",
    test: "src/protocols/s3/signatures.test.ts",
    edits: [{ file: "src/protocols/s3/signature-v2.ts", find: '  "versionId",\n', replace: "" }],
    why: "a presigned URL of signature version 2 reads or deletes any version of its object",
  },
  {
    name: "copy-source-authorized-without-version",
    engine: "unit",
    invariant: "s3-access/default-deny",
    test: "src/protocols/s3/permission-matrix.test.ts",
    edits: [
      {
        file: "src/protocols/s3/s3-service.ts",
        find: '{ action: "s3:GetObject", bucket, key, versionId }',
        replace: '{ action: "s3:GetObject", bucket, key, versionId: versionId && undefined }',
      },
    ],
    why: "a user who may read only the current version copies an old one",
  },
  {
    name: "next-marker-in-utf16-order",
    engine: "unit",
    invariant: "s3-list/each-entry-once",
    test: "src/protocols/s3/documents.test.ts",
    edits: [
      { file: "src/protocols/s3/list-operations.ts", find: ".sort(compareUtf8).at(-1)", replace: ".sort().at(-1)" },
    ],
    why: "the next page of a listing repeats entries with characters above U+FFFF",
  },
  {
    name: "object-size-from-first-page-of-parts",
    engine: "unit",
    invariant: "s3-multipart/parts-match",
    test: "src/protocols/s3/checksums-and-conditions.test.ts",
    edits: [
      {
        file: "src/protocols/s3/multipart-operations.ts",
        find: "after = page.isTruncated ? page.parts.at(-1)?.partNumber : undefined;",
        replace: "after = undefined;",
      },
    ],
    why: "an upload with more than 1,000 parts is rejected although its announced size is right",
  },
];
