/** Identifies the sender of a request: the user whose key signed it, by header, URL or form, or an anonymous client. */
import type { Authenticator, Client } from "../../access/authenticator.ts";
import { ANONYMOUS, atAddress } from "../../access/principal.ts";
import { type ClusterSettings, defaultSettings } from "../../config/cluster-settings.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { type S3Caller, s3CallerOf } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { formClaim, readClaim, SignatureVerifier, type SignedRequest } from "../../wire/aws/signature.ts";
import { type Attempt, principalOfKey, sessionOfKey } from "../aws/key-authentication.ts";
import type { ChunkSigner } from "./chunked-body.ts";
import { withAllHoistedHeaders } from "./request-checks.ts";
import { readV2Claim, v2UrlRejected, verifyV2Text, verifyV2Url } from "./signature-v2.ts";

export interface Sender {
  readonly caller: S3Caller;
  /** The signer of the body's chunks, if they are signed. */
  readonly signer: ChunkSigner | undefined;
}

const TOKEN = "x-amz-security-token";

export class Authentication {
  readonly #authenticator: Authenticator;
  readonly #verifier: SignatureVerifier;
  readonly #settings: ClusterSettings;

  constructor(authenticator: Authenticator, kernels: Kernels, settings: ClusterSettings = defaultSettings) {
    this.#settings = settings;
    this.#authenticator = authenticator;
    this.#verifier = new SignatureVerifier(kernels);
  }

  /** Fails with S3's signature errors. */
  senderOf(
    request: SignedRequest & Pick<Client, "address" | "isForwarded" | "isForeign">,
    target: { readonly query: ReadonlyMap<string, string>; readonly bucketInHost: string | undefined },
    { nowMs, isLast, stsPayload }: { readonly nowMs: number; readonly isLast: boolean; readonly stsPayload?: string },
  ): Sender {
    const { users, access } = this.#authenticator;
    if (users?.isEmpty === true && access.branch === undefined) {
      // S3 clients always sign, so any key is accepted until there can be a real one.
      const caller = s3CallerOf(access, this.#authenticator.guest(request));
      if (caller.type === "guest") return { caller, signer: undefined };
      throw new S3Error("AccessDenied", "This cluster has no users yet. Create a user and an access key first");
    }
    const attempt: Attempt = { protocol: "s3", address: request.address, isLast };
    const anonymous = (): Sender => ({
      caller: s3CallerOf(access, atAddress(ANONYMOUS, request.address)),
      signer: undefined,
    });
    // The preflight of a presigned URL has a signature that is for another method.
    if (request.method === "OPTIONS") return anonymous();
    const claim = readClaim(request, nowMs, stsPayload);
    const token = request.headers[TOKEN] ?? target.query.get("X-Amz-Security-Token") ?? target.query.get(TOKEN);
    if (claim !== undefined) {
      let signer: ChunkSigner | undefined;
      const caller = this.#callerOf(claim.accessKeyId, token, attempt, (secret) => {
        this.#verifier.verify(request, claim, secret);
        signer = { verifier: this.#verifier, claim, secret };
      });
      return { caller, signer };
    }
    const old = readV2Claim(target.query, nowMs);
    if (old === undefined) return anonymous();
    if (this.#settings.get("s3.presigned_urls_v2") === "off") throw v2UrlRejected();
    const signed = { ...request, headers: withAllHoistedHeaders(request.headers, target.query) };
    const verify = (secret: string): void => verifyV2Url(signed, target, { signature: old.signature, secret });
    return { caller: this.#callerOf(old.accessKeyId, token, attempt, verify), signer: undefined };
  }

  /** A form is signed in its fields. `sender`: the caller of the HTTP request itself. */
  callerOfForm(sender: S3Caller, fields: ReadonlyMap<string, string>, isLast: boolean): S3Caller {
    if (sender.type !== "anonymous") return sender;
    const attempt: Attempt = { protocol: "s3", address: sender.principal.address, isLast };
    const [policy, token] = [fields.get("policy") ?? "", fields.get(TOKEN)];
    const [oldId, oldSignature] = [fields.get("awsaccesskeyid"), fields.get("signature")];
    if (oldId !== undefined && oldSignature !== undefined) {
      if (policy === "") throw new S3Error("InvalidArgument", "A signed form needs a policy");
      return this.#callerOf(oldId, token, attempt, (secret) => verifyV2Text(policy, oldSignature, secret));
    }
    if (oldId !== undefined) throw new S3Error("InvalidArgument", "A form with AWSAccessKeyId needs a signature");
    const claim = formClaim(fields);
    if (claim === undefined) return sender;
    return this.#callerOf(claim.accessKeyId, token, attempt, (secret) =>
      this.#verifier.verifyText(policy, claim, secret),
    );
  }

  #callerOf(id: string, token: string | undefined, attempt: Attempt, verify: (secret: string) => void): S3Caller {
    const { access } = this.#authenticator;
    if (token === undefined || token === "")
      return s3CallerOf(access, principalOfKey(this.#authenticator, id, attempt, verify));
    const { principal, policy } = sessionOfKey(this.#authenticator, { id, token }, attempt, verify);
    return { ...s3CallerOf(access, principal), session: { policy } };
  }
}
