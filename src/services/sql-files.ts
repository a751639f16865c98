/**
 * The files of SQL transactions, with the permissions of S3 and of the file API.
 *
 * sql-files/both-users. After SET ROLE, and in a function with SECURITY DEFINER, both the client and the current user
 *     need the permission.
 */
import type { Authorizer } from "../access/authorizer.ts";
import { type JoiningStore, StagedFiles } from "../fs/files/staged-files.ts";
import type { BucketIdentity } from "../fs/objects/object-store.ts";
import type { FileClient, SqlFiles, TransactionFiles } from "../sql/contract/sql-files.ts";
import { accessesToMatch, fileDenial } from "./files/file-denial.ts";

export class NodeSqlFiles implements SqlFiles {
  readonly #store: JoiningStore;
  readonly #access: Authorizer;

  constructor(store: JoiningStore, access: Authorizer) {
    this.#store = store;
    this.#access = access;
  }

  async authorize(
    { principal, role, connection }: FileClient,
    action: "write" | "delete",
    path: string,
    ifMatch?: string,
  ): Promise<void> {
    const address = principal?.address ?? connection.address ?? ""; // the connection may be that of a proxy
    const sender = () => ({ address, isSecure: connection.tls !== undefined, headers: {} });
    const needed = [action === "write" ? "s3:PutObject" : "s3:DeleteObject", path] as const;
    const accesses = [needed, ...accessesToMatch(path, ifMatch)];
    const admitting = new Map<string, BucketIdentity>();
    const onAdmitted = (bucket: BucketIdentity): void => void admitting.set(bucket.id, bucket);
    for (const user of [principal, role === undefined ? undefined : this.#access.principalOf(role)]) {
      const deny = user && (await fileDenial(this.#access, this.#store, user, sender, accesses, onAdmitted));
      if (deny !== undefined) throw deny();
    }
    for (const bucket of admitting.values()) await this.#store.requireBucket(bucket); // pinned-bucket/same-bucket
  }

  begin(): TransactionFiles {
    return new StagedFiles(this.#store);
  }
}
