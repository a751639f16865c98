/**
 * Who may use the file API. The rights of users, policies and ACLs count as for S3; this API has no other way around them.
 *
 * | The request comes from | |
 * |---|---|
 * | the node's own machine, unsigned | may do everything, as with the rest of `/_althing/` |
 * | another machine, unsigned | is refused |
 * | anywhere, signed with an access key | may do what its user may |
 *
 * Source  AWS Signature Version 4, as for S3 (`s3/signature.ts`). So no secret travels, although there is no TLS yet.
 *
 * G1. Every call needs a permission for each path that it names, before anything of it is done.
 */
import type { IncomingMessage } from "node:http";
import type { Action, Users } from "../../access/users.ts";
import { AlthingError } from "../../base/errors.ts";
import { bucketAndPrefix } from "../../fs/files/file-path.ts";
import type { FileCallName, FileCalls } from "../../fs/files/file-service.ts";
import type { ObjectStore } from "../../fs/objects/object-store.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { isFromHere } from "../address.ts";
import { keyOf, whenCaughtUp } from "../s3/authentication.ts";
import { factsOf, isAllowed } from "../s3/permission.ts";
import type { PolicyFacts } from "../s3/policy.ts";
import { S3Error } from "../s3/s3-error.ts";
import type { Caller } from "../s3/s3-request.ts";
import { readClaim, SignatureVerifier } from "../s3/signature.ts";

/** What somebody wants to do with a path. `action`: what a policy calls it, if that is not the usual one. `isPrefix`: with all files that begin so. */
export type FileWish = readonly [
  right: Action,
  path: string,
  how?: { readonly action?: string; readonly isPrefix?: boolean },
];

/** What S3 calls these actions, for the policies of buckets. */
const s3Actions: Readonly<Record<Action, string>> = {
  read: "s3:GetObject",
  write: "s3:PutObject",
  delete: "s3:DeleteObject",
  list: "s3:ListBucket",
  manage: "s3:ManageBucket", // quotas, snapshots and the trash, which S3 does not have
};

const CREATE = "s3:CreateBucket";

type Wishes = { readonly [Name in FileCallName]: (request: FileCalls[Name]["request"]) => readonly FileWish[] };

/** G1. Complete for every call: a new one does not compile without its wishes. */
export const wishesOf: Wishes = {
  buckets: () => [], // `FileGuard.known` leaves out the others
  "create-bucket": ({ bucket }) => [["manage", bucket, { action: CREATE }]],
  "remove-bucket": ({ bucket }) => [["manage", bucket, { action: "s3:DeleteBucket" }]],
  stat: ({ path }) => [["read", path]],
  list: ({ path }) => [["list", path]],
  copy: ({ from, to }) => [
    ["read", from],
    ["write", to],
  ],
  rename: ({ from, to }) => {
    const how = { isPrefix: from.endsWith("/") || to.endsWith("/") };
    return [
      ["read", from, how],
      ["delete", from, how],
      ["write", to, how],
    ];
  },
  remove: ({ paths }) => paths.map((path): FileWish => ["delete", path]),
  usage: ({ path }) => [["list", path]],
  quota: ({ path, bytes, files }) => [[bytes === undefined && files === undefined ? "list" : "manage", path]],
  quotas: ({ path }) => [["list", path]],
  snapshots: ({ path }) => [["list", path]],
  "make-snapshot": ({ path }) => [["manage", path]],
  "remove-snapshot": ({ path }) => [["manage", path]],
  "trash-days": ({ bucket, days }) => [[days === undefined ? "list" : "manage", bucket]],
  trash: ({ path }) => [["list", path]],
  restore: ({ path }) => [
    ["read", path],
    ["write", path],
  ],
  "empty-trash": ({ path }) => [["delete", path, { isPrefix: true }]],
  locate: ({ path }) => [["read", path]],
  health: () => [], // it names no files
  uploads: ({ path }) => [["list", path]],
  "start-upload": ({ path }) => [["write", path]],
  parts: ({ path }) => [["write", path]],
  "complete-upload": ({ path }) => [["write", path]],
  "abort-upload": ({ path }) => [["write", path]],
};

export interface FileGuardOptions {
  readonly users: Users;
  readonly objects: ObjectStore;
  readonly kernels: Kernels;
}

export class FileGuard {
  readonly #options: FileGuardOptions;
  readonly #verifier: SignatureVerifier;

  constructor(options: FileGuardOptions) {
    this.#options = options;
    this.#verifier = new SignatureVerifier(options.kernels);
  }

  /** G1. Fails with ACCESS_DENIED, and with NOT_FOUND if there is no such bucket. */
  async check(request: IncomingMessage, wishes: readonly FileWish[]): Promise<void> {
    const caller = await this.#callerOf(request);
    if (caller.type === "everybody") return;
    for (const [right, path, { action = s3Actions[right], isPrefix = false } = {}] of wishes) {
      const { bucket, key } = bucketAndPrefix("use", path);
      const isAboutBucket = right === "manage" || right === "list";
      const settings = action === CREATE ? undefined : (await this.#options.objects.bucket(bucket)).settings;
      const listed = right === "list" ? { prefix: key } : {};
      const wish = { caller, action, right, bucket, key: isAboutBucket ? "" : key, isPrefix, ...listed, settings };
      const facts = (): PolicyFacts =>
        factsOf({
          ...S3_REQUEST,
          query: new Map(Object.entries(listed)),
          caller,
          headers: joined(request),
          address: addressOf(request),
          nowMs: Date.now(),
        });
      if (await isAllowed({ ...wish, facts })) continue;
      throw new AlthingError("ACCESS_DENIED", `Cannot ${right} ${path}: the user of this access key may not do so`);
    }
  }

  /** For the contents of all files, or of all tables, at once. Fails with ACCESS_DENIED. */
  async checkAll(request: IncomingMessage, doing = "save all files"): Promise<void> {
    const caller = await this.#callerOf(request, doing);
    if (caller.type === "everybody" || (caller.type === "user" && caller.user.isAdmin)) return;
    throw new AlthingError("ACCESS_DENIED", `Cannot ${doing}: the user of this access key is no administrator`);
  }

  /** The buckets that the sender of the request may hear of. */
  async known<Bucket extends { readonly name: string }>(
    request: IncomingMessage,
    buckets: readonly Bucket[],
  ): Promise<readonly Bucket[]> {
    const caller = await this.#callerOf(request);
    if (caller.type !== "user" || caller.user.isAdmin) return buckets;
    return buckets.filter(({ name }) => caller.user.rights.some(({ bucket }) => bucket === "*" || bucket === name));
  }

  /** Fails with ACCESS_DENIED, and as `Users.refresh` does. */
  async #callerOf(request: IncomingMessage, doing = "use files here"): Promise<Caller> {
    const { users } = this.#options;
    const { method = "", url = "" } = request;
    const [path = "", query = ""] = url.split("?", 2);
    const signed = { method, path, query, headers: joined(request) };
    try {
      const claim = readClaim(signed, Date.now());
      if (claim === undefined) {
        if (isFromHere(request.socket)) return { type: "everybody" };
        const why = "requests from other machines must be signed with an access key";
        throw new AlthingError("ACCESS_DENIED", `Cannot ${doing}: ${why}`);
      }
      const { caller, secret } = await whenCaughtUp(users, () => keyOf(users, claim.accessKeyId));
      this.#verifier.verify(signed, claim, secret);
      return caller;
    } catch (cause) {
      if (!(cause instanceof S3Error)) throw cause;
      throw new AlthingError("ACCESS_DENIED", `Cannot ${doing}: ${cause.message}`, { cause });
    }
  }
}

/** What facts for policies need of a request of S3, where this API has nothing of the kind. */
const S3_REQUEST = {
  method: "",
  bucket: "",
  key: "",
  signer: undefined,
  body: { next: () => Promise.resolve(undefined) },
} as const;

const addressOf = ({ socket }: IncomingMessage): string => (socket.remoteAddress ?? "").replace(/^::ffff:/, "");

const joined = ({ headers }: IncomingMessage): Readonly<Record<string, string | undefined>> =>
  Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [name, Array.isArray(value) ? value.join(",") : value]),
  );
