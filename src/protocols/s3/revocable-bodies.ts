/** Ends an upload or a download before its next part once the caller's key or permission is revoked. */

import { type Access, hasOwnPermission, type S3Caller } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { S3Request, S3Response } from "./s3-request.ts";

/** `accesses`: all that the request needs, such as the permission for the ACL of an upload. */
export function revocableRequest(request: S3Request, accesses: readonly Access[]): S3Request {
  if ((request.method !== "PUT" && request.method !== "POST") || request.caller.type === "anonymous") return request;
  const check = revocationCheck(request.caller, accesses);
  const next = async (): Promise<Uint8Array | undefined> => {
    const part = await request.body.next();
    check();
    return part;
  };
  return { ...request, body: { next } };
}

/** `check` runs when the body has ended. If it fails, so does the reading of the body. */
export function checkedAtEnd(request: S3Request, check: () => Promise<void>): S3Request {
  const next = async (): Promise<Uint8Array | undefined> => {
    const part = await request.body.next();
    if (part === undefined) await check();
    return part;
  };
  return { ...request, body: { next } };
}

export function revocableResponse(request: S3Request, response: S3Response): S3Response {
  const { body } = response;
  if (typeof body !== "object" || body instanceof Uint8Array || request.caller.type === "anonymous") return response;
  const { caller, bucket, key } = request;
  const check = revocationCheck(caller, [{ action: "s3:GetObject", bucket, key }]);
  // Not a generator, because `return` must reach the source even if no part was read.
  const iterate = (): AsyncIterator<Uint8Array> => {
    const source = body.parts[Symbol.asyncIterator]();
    const end = async (): Promise<IteratorResult<Uint8Array>> =>
      (await source.return?.()) ?? { done: true, value: undefined };
    const next = async (): Promise<IteratorResult<Uint8Array>> => {
      try {
        check();
      } catch (error) {
        await end();
        throw error;
      }
      return await source.next();
    };
    return { next, return: end };
  };
  return { ...response, body: { ...body, parts: { [Symbol.asyncIterator]: iterate } } };
}

/** If a policy or an ACL has allowed an access, only the caller's key is checked. */
function revocationCheck(caller: S3Caller, accesses: readonly Access[]): () => void {
  const isPermitted = (access: Access): boolean => hasOwnPermission(caller, access);
  const used = accesses.filter(isPermitted);
  return () => {
    if (used.length > 0 ? used.every(isPermitted) : caller.access.isAuthenticated(caller.principal)) return;
    throw new S3Error("AccessDenied", "The access key or its permission was revoked during the transfer");
  };
}
