/** Ends an upload or a download before its next part once the caller's key or permission is revoked. */
import type { ActionOn } from "../../access/principal.ts";
import { S3Error } from "../aws/s3-error.ts";
import type { S3Request, S3Response } from "./s3-request.ts";

/** `action`: the permission that the request's operation needs. */
export function revocableRequest(request: S3Request, action: ActionOn<"bucket">): S3Request {
  if ((request.method !== "PUT" && request.method !== "POST") || request.caller.type === "anonymous") return request;
  const check = revocationCheck(request, action);
  const next = async (): Promise<Uint8Array | undefined> => {
    const part = await request.body.next();
    check();
    return part;
  };
  return { ...request, body: { next } };
}

export function revocableResponse(request: S3Request, response: S3Response): S3Response {
  const { body } = response;
  if (typeof body !== "object" || body instanceof Uint8Array || request.caller.type === "anonymous") return response;
  const check = revocationCheck(request, "read");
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

/** If a policy or an ACL has allowed the request, only the caller's key is checked. */
function revocationCheck({ caller, bucket, key }: S3Request, action: ActionOn<"bucket">): () => void {
  const { access, principal } = caller;
  const resource = { type: "bucket", name: bucket, prefix: key } as const;
  const wasPermitted = access.allow(principal, action, resource);
  return () => {
    if (wasPermitted ? access.allow(principal, action, resource) : access.isAuthenticated(principal)) return;
    throw new S3Error("AccessDenied", "The access key or its permission was revoked during the transfer");
  };
}
