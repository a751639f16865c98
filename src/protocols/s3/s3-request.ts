/** A request and its response as the operations see them, independent of `node:http`. */
import { isUser } from "../../access/principal.ts";
import type { ObjectStore } from "../../fs/objects/object-store.ts";
import type { Subscriptions } from "../../node/events/subscriptions.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { DeclaredValues, S3Caller } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { HttpClient } from "../../wire/trusted-proxies.ts";
import type { ChunkSigner } from "./chunked-body.ts";

/** Received bytes. `next` is called only after the previous ones are consumed, which applies backpressure. */
export interface ByteSource {
  /** Valid until the next call; undefined at the end. Fails with IncompleteBody (disconnect) or RequestTimeout. */
  next(): Promise<Uint8Array | undefined>;
}

export interface S3Request extends HttpClient {
  readonly method: string;
  /** Empty: the request is about the service. */
  readonly bucket: string;
  /** Empty: the request is about the bucket. */
  readonly key: string;
  /** The host names the bucket. */
  readonly isVirtualHosted: boolean;
  readonly query: ReadonlyMap<string, string>;
  /** By their names in lower case. A presigned URL may have some of them in its query. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly caller: S3Caller;
  readonly nowMs: number;
  readonly body: ByteSource;
  /** The signer of the body's chunks, if they are signed. */
  readonly signer: ChunkSigner | undefined;
  /** The ACL of the object that the request creates, as it is stored. */
  readonly acl?: string;
  /** Only if the bucket's policy tests them. A body that has them has been read. */
  readonly declared?: DeclaredValues;
}

export interface S3Response {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string | undefined>>;
  readonly body?: string | Uint8Array | S3ResponseBody;
}

export interface S3ResponseBody {
  readonly byteCount: number;
  readonly parts: AsyncIterable<Uint8Array>;
  /** Called with a part that the socket has written completely, so that the next read can reuse its memory. */
  readonly sent?: (part: Uint8Array) => void;
}

/** The dependencies of the operations. */
export interface S3Context {
  readonly store: ObjectStore;
  readonly kernels: Kernels;
  /** The region that `?location` returns. */
  readonly region: string;
  /** As `Authorizer.labelOf`. Undefined: there is no such user. */
  readonly labelOf: (name: string) => string | undefined;
  readonly subscriptions?: Pick<Subscriptions, "notifications" | "setNotifications"> | undefined;
}

/** The owner name for resources that a caller creates. */
export function nameOf(caller: S3Caller): string {
  return isUser(caller.principal) ? caller.principal.user : "";
}

/** The URL of the request's object, as the client reaches it. */
export function locationOf({ bucket, key, headers, isSecure, isVirtualHosted }: S3Request): string {
  const path = key.toWellFormed().split("/").map(encodeURIComponent).join("/");
  return `${isSecure ? "https" : "http"}://${headers["host"] ?? ""}/${isVirtualHosted ? "" : `${bucket}/`}${path}`;
}

/** Header values have one character for each byte. Converts a string from a query or a form into its UTF-8 bytes. */
export function headerBytes(text: string): string {
  return Buffer.from(text).toString("latin1");
}

export function xmlResponse(body: string, headers: Readonly<Record<string, string | undefined>> = {}): S3Response {
  return { status: 200, headers: { "content-type": "application/xml", ...headers }, body };
}

/** Our upload ids are shorter. A very long one would not fit into a database key. */
export const UPLOAD_ID_MAX = 128;

export const noContent: S3Response = { status: 204 };

/** A version's id as S3 writes it. Undefined: the bucket never had versions. */
export function versionText(versionId: string | null | undefined): string | undefined {
  return versionId === null ? "null" : versionId;
}

/** The version that `?versionId=…` selects. */
export function versionOf(query: ReadonlyMap<string, string>): { readonly versionId?: string | null } {
  const text = query.get("versionId");
  if (text === undefined) return {};
  if (text === "") throw new S3Error("InvalidArgument", "Version id cannot be the empty string");
  // It is returned in a header.
  if (!/^[ -~]+$/.test(text)) throw new S3Error("InvalidArgument", "Invalid version id specified");
  return { versionId: text === "null" ? null : text };
}

/** An integer query parameter. Fails with InvalidArgument. */
export function numberIn(
  query: ReadonlyMap<string, string>,
  name: string,
  bounds: { readonly min: number; readonly max: number },
): number | undefined {
  const text = query.get(name);
  if (text === undefined || text === "") return undefined;
  const value = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
  if (!(value >= bounds.min && value <= bounds.max)) {
    throw new S3Error(
      "InvalidArgument",
      `${name} must be an integer between ${bounds.min} and ${bounds.max}, inclusive`,
    );
  }
  return value;
}
