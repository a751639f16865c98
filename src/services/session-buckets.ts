/**
 * The files of the cluster for one SQL client.
 *
 * bucket-sql/as-caller. Each listing, read and write is checked like an S3 request of the client: its permissions, the
 *     restrictions of its token, and the bucket's policy with the client's address.
 */
import type { Authorizer } from "../access/authorizer.ts";
import { s3Actions } from "../access/policy/actions.ts";
import { isJobToken } from "../access/principal.ts";
import { concatBytes } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { Compression } from "../formats/compression.ts";
import { bucketAndPrefix, fileName, symbolicLinkError } from "../fs/files/file-path.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import { nodeCompression } from "../host/node-compression.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { unpacked } from "../host/unpacked.ts";
import { checkPattern, fixedPart, isHidden, patternOf } from "../mapreduce/job-storage.ts";
import type { BucketFile, SqlBuckets } from "../sql/buckets/sql-buckets.ts";
import type { SqlSessionOptions } from "../sql/contract/sql-session.ts";
import { type FileAccess, fileDenial } from "./files/file-denial.ts";

/** The names that are matched in one step. */
const BATCH_FILES = 100;
const RECHECK_BYTES = 8 * 1024 * 1024;

export class SessionBuckets implements SqlBuckets {
  readonly compression: Compression = nodeCompression;
  readonly #files: StoredFiles;
  readonly #objects: ObjectStore;
  readonly #access: Authorizer;
  readonly #client: Pick<SqlSessionOptions, "permissions" | "connection">;

  constructor(objects: ObjectStore, access: Authorizer, client: Pick<SqlSessionOptions, "permissions" | "connection">) {
    this.#files = new StoredFiles(objects, nodeKernels);
    this.#objects = objects;
    this.#access = access;
    this.#client = client;
  }

  /**
   * Returns the service for this access (bucket-sql/as-caller). Fails with ACCESS_DENIED, and with NOT_FOUND if there
   * is no such bucket.
   */
  async #check(needed: FileAccess): Promise<StoredFiles> {
    const { permissions, connection } = this.#client;
    if (permissions === undefined) return this.#files; // an application in the node's own process
    const { principal } = permissions;
    const sender = () => ({ address: principal.address, isSecure: connection?.tls !== undefined, headers: {} });
    let files = this.#files;
    const deny = await fileDenial(this.#access, this.#objects, principal, sender, [needed], (bucket) => {
      files = files.pinnedTo([bucket]);
    });
    if (deny === undefined) return files;
    const denial = deny();
    const [action, path] = needed;
    const { bucket: name, key: prefix } = bucketAndPrefix("use", path);
    const resource = { type: "bucket", name, prefix } as const;
    const isInScope = this.#access.isWithinRestrictions(principal, s3Actions[action].permission, resource);
    if (isInScope || !isJobToken(principal) || denial.code !== "ACCESS_DENIED") throw denial;
    const cause = "the SQL of a job on the nodes can use only the job's own input and output";
    const next = "make the file an input, copy it into a table, or run the job with --here";
    throw new AlthingError("ACCESS_DENIED", `Cannot use ${path}: ${cause}; ${next}`, { cause: denial });
  }

  async stat(path: string): Promise<BucketFile> {
    const files = await this.#check(["s3:GetObject", path]);
    const { size, etag } = await files.call("stat", { path });
    return { path, size, etag };
  }

  async *find(pattern: string): AsyncGenerator<readonly BucketFile[], void, undefined> {
    checkPattern(pattern);
    const hasStars = pattern.includes("*");
    const folder = hasStars ? fixedPart(pattern) : pattern;
    await this.#check(["s3:ListBucket", folder]);
    const wanted = patternOf(pattern);
    const matches = ({ path }: BucketFile): boolean =>
      !path.endsWith("/") && !isHidden(path.slice(folder.length)) && (!hasStars || wanted.test(path));
    const prefix = hasStars ? pattern.slice(0, pattern.indexOf("*")) : folder;
    let next: string | undefined;
    do {
      const page = await this.#files.call("list", { path: prefix, ...(next === undefined ? {} : { next }) });
      for (let at = 0; at < page.files.length; at += BATCH_FILES)
        yield page.files
          .slice(at, at + BATCH_FILES)
          .filter(matches)
          .map(({ path, size, etag }) => ({ path, size, etag }));
      next = page.next;
    } while (next !== undefined);
  }

  async read(file: BucketFile, from: number, to: number): Promise<Uint8Array> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.#bytes(file, from, to)) chunks.push(new Uint8Array(chunk));
    return concatBytes(chunks);
  }

  contents(file: BucketFile): AsyncIterable<Uint8Array> {
    return unpacked(file.path, this.#bytes(file, 0, file.size));
  }

  async *#bytes(
    { path, size, etag }: BucketFile,
    from: number,
    to: number,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const files = await this.#check(["s3:GetObject", path]);
    let unchecked = 0;
    if (size === 0 && (await this.#objects.get(fileName("read", path))).posix?.type === "symlink")
      throw symbolicLinkError(path);
    for await (const chunk of (await files.open({ path, from, to, ifMatch: etag })).bytes) {
      // A revocation ends a long read.
      if ((unchecked += chunk.length) > RECHECK_BYTES) {
        await this.#check(["s3:GetObject", path]);
        unchecked = 0;
      }
      yield new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length); // `slice` of a Buffer would not copy
    }
  }

  async write(path: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const check = (): Promise<StoredFiles> => this.#check(["s3:PutObject", path]);
    async function* checked(): AsyncGenerator<Uint8Array, void, undefined> {
      yield* chunks;
      await check(); // the query may have run for hours
    }
    const files = await check();
    await files.receive({ type: "file", path }, checked());
  }
}
