/** Bugs in server-side encryption and temporary credentials. */
import type { Mutant } from "./mutant.ts";

export const encryptionMutants: readonly Mutant[] = [
  {
    name: "keystream-reused",
    engine: "unit",
    invariant: "encryption/fresh-keystream",
    test: "src/fs/encryption/encryption.test.ts",
    edits: [
      {
        file: "src/fs/encryption/encrypted-contents.ts",
        find: "random.bytes(SALT_BYTES).toBase64()",
        replace: "random.bytes(SALT_BYTES).fill(0).toBase64()",
      },
    ],
    why: "two ciphertexts with one key reveal the XOR of their plaintexts",
  },
  {
    name: "block-position-ignored",
    engine: "unit",
    invariant: "encryption/authenticated",
    test: "src/fs/encryption/encryption.test.ts",
    edits: [{ file: "src/fs/encryption/sealed-blobs.ts", find: "BigInt(position))", replace: "BigInt(0 * position))" }],
    why: "the blocks of a file can be reordered on disk without an error",
  },
  {
    name: "compaction-decrypts",
    engine: "unit",
    invariant: "encryption/marked-means-encrypted",
    test: "src/fs/encryption/encryption.test.ts",
    edits: [
      {
        file: "src/fs/objects/owned-content.ts",
        find: "extents.some(isEncrypted) ? MANAGED : undefined",
        replace: "undefined",
      },
    ],
    why: "compaction writes the plaintext of an encrypted file to disk",
  },
  {
    name: "plaintext-appended",
    engine: "unit",
    invariant: "encryption/marked-means-encrypted",
    test: "src/fs/encryption/encryption.test.ts",
    edits: [{ file: "src/fs/encryption/object-encryption.ts", find: "? !isPlaintext(it) :", replace: "? true :" }],
    why: "a node without the master key appends plaintext to an encrypted file",
  },
  {
    name: "customer-key-unchecked",
    engine: "unit",
    invariant: "encryption/customer-key-not-stored",
    test: "src/protocols/s3/encryption.test.ts",
    edits: [
      {
        file: "src/fs/encryption/object-encryption.ts",
        find: "if (this.matches(mark, key)) return key;",
        replace: "if (isCustomerMark(mark)) return key;",
      },
    ],
    why: "a read with a wrong key returns garbage instead of an error",
  },
  {
    name: "session-policy-ignored",
    engine: "unit",
    invariant: "s3-access/session-policy",
    test: "src/protocols/s3/sts.test.ts",
    edits: [
      {
        file: "src/services/files/permission.ts",
        find: "if (!isWithinSession(context, access, settings)) return false;",
        replace: "",
      },
    ],
    why: "temporary credentials have all permissions of their issuer",
  },
  {
    name: "temporary-keys-chained",
    engine: "unit",
    invariant: "sts/no-chaining",
    test: "src/protocols/s3/sts.test.ts",
    edits: [{ file: "src/protocols/s3/sts.ts", find: "if (session !== undefined)", replace: "if (false)" }],
    why: "temporary credentials are exchanged for some without their policy",
  },
];
