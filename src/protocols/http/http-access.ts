/**
 * Authenticates and authorizes the HTTP requests under `/_althing/` and for metrics. A request has a bearer token, a
 * signature with an access key (`wire/aws/signature.ts`), a client certificate, or no credentials.
 *
 * http-access/rule-first. Every route has a rule, which is checked before any part of the request's body is read. The
 *     client decides when the body ends, so the rule is checked again before the request is executed.
 * http-access/no-presigned-urls. A presigned URL is rejected. An application may presign a key that its user chooses,
 *     such as `_althing/v1/users`, and the URL does not sign the body.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { type AccessRule, MONITOR, type Requirement } from "../../access/access-rule.ts";
import { type Authenticator, fileAudience } from "../../access/authenticator.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { ANONYMOUS, atAddress, type Principal } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { readClaim, SignatureVerifier } from "../../wire/aws/signature.ts";
import type { TrustedProxies } from "../../wire/trusted-proxies.ts";
import { joinedHeaders, principalOfKey, whenCaughtUp } from "../aws/key-authentication.ts";
import { chargeConnectionTo } from "../client-connections.ts";
import { httpClientOf } from "../request-credentials.ts";

/** A token in this query parameter authorizes the download of a file, for links in a browser. */
const TOKEN_PARAMETER = /[?&]access_token=([\w-]+(?:~[\w.-]+)?)/;

export class HttpAccess {
  readonly authenticator: Authenticator;
  readonly access: Authorizer;
  readonly proxies: TrustedProxies;
  readonly #verifier: SignatureVerifier;

  constructor(authenticator: Authenticator, proxies: TrustedProxies, kernels: Kernels) {
    this.authenticator = authenticator;
    this.access = authenticator.access;
    this.proxies = proxies;
    this.#verifier = new SignatureVerifier(kernels);
  }

  /**
   * Applies the rule (http-access/rule-first). `file`: the URL may have the token of a link to this path. Fails with
   * UNAUTHENTICATED, ACCESS_DENIED, GROUP_OVERLOADED (too many failed logins or connections), and as
   * `Users.refresh` does.
   */
  async authorize(request: IncomingMessage, rule: AccessRule, operation: string, file?: string): Promise<Principal> {
    if (rule === "public") return atAddress(ANONYMOUS, httpClientOf(request, this.proxies).address);
    const identified = this.#identify(request, file);
    const principal = identified instanceof Promise ? await identified : identified;
    const rejection = chargeConnectionTo(request.socket, principal, this.access);
    if (rejection !== undefined) throw new AlthingError("GROUP_OVERLOADED", `Cannot ${operation}: ${rejection}`);
    const isAllowed = this.#satisfies(principal, rule);
    // A node reports its state even if it cannot catch up.
    if (isAllowed && (rule === "authenticated" || rule === MONITOR)) return principal;
    const catchingUp = this.access.whenCurrent(principal, isAllowed);
    if (catchingUp !== undefined) await catchingUp;
    this.require(principal, rule, operation);
    return principal;
  }

  /** Applies the rule to a known principal. Throws UNAUTHENTICATED or ACCESS_DENIED. */
  require(principal: Principal, rule: AccessRule, operation: string): void {
    if (rule === "public" || this.#satisfies(principal, rule)) return;
    throw this.access.denial(principal, operation, typeof rule === "string" ? undefined : rule);
  }

  /** Aborts the connection when the principal's credential, or one of these permissions that it has now, is revoked. */
  abortOnRevocation(response: ServerResponse, principal: Principal, used: readonly Requirement[]): void {
    if (response.destroyed) return;
    const held = used.filter((one) => this.#satisfies(principal, one));
    const isAllowed = (): boolean => held.every((one) => this.#satisfies(principal, one));
    response.once(
      "close",
      this.access.watch(principal, isAllowed, () => response.destroy()),
    );
  }

  #satisfies(principal: Principal, rule: AccessRule): boolean {
    return typeof rule === "string" ? this.access.isAuthenticated(principal) : this.access.allow(principal, ...rule);
  }

  #identify(request: IncomingMessage, file: string | undefined): Principal | Promise<Principal> {
    const client = httpClientOf(request, this.proxies);
    const { url = "" } = request;
    const isSigned = client.token === undefined ? /[?&]X-Amz-Signature=/.test(url) : client.token.startsWith("AWS");
    if (isSigned) return this.#signer(request, client.address);
    const token = client.token === undefined ? TOKEN_PARAMETER.exec(url)?.[1] : undefined;
    if (token === undefined || file === undefined) return this.authenticator.identify(client, "http");
    // URLs appear in logs, so other tokens are not accepted in them.
    return this.authenticator.identify({ ...client, token, audience: fileAudience(file) }, "http");
  }

  async #signer(request: IncomingMessage, address: string): Promise<Principal> {
    const { authenticator } = this;
    const { method = "", url = "" } = request;
    const [path = "", ...query] = url.split("?");
    const signed = { method, path, query: query.join("?"), headers: joinedHeaders(request.headers) };
    try {
      if (new URLSearchParams(signed.query).has("X-Amz-Credential"))
        throw new S3Error("AccessDenied", "only the S3 API accepts presigned URLs; sign the request in its headers");
      const claim = readClaim(signed, Date.now());
      if (claim === undefined) throw new S3Error("AccessDenied", "the signature is incomplete");
      const verify = (secret: string): void => this.#verifier.verify(signed, claim, secret);
      return await whenCaughtUp(authenticator.users, (isLast) =>
        principalOfKey(authenticator, claim.accessKeyId, { protocol: "http", address, isLast }, verify),
      );
    } catch (cause) {
      if (!(cause instanceof S3Error)) throw cause;
      throw new AlthingError("UNAUTHENTICATED", `Cannot authenticate: ${cause.message}`, { cause });
    }
  }
}
