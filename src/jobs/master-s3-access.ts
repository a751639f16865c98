/** The access to S3 of a local executor. Only its master has the environment in which credentials are found. */
import { AlthingError } from "../base/errors.ts";
import type { S3Access, S3Source } from "../client/s3-client.ts";
import type { S3AccessRequest, S3AccessResponse } from "./executor-messages.ts";

export class MasterS3Access {
  readonly #waiting = new Map<number, (access: S3AccessResponse["access"]) => void>();
  #count = 0;

  /** Fails with CONFIG_INVALID. It needs no time limit, because the executor exits with its master. */
  readonly source: S3Source = async (expiredToken): Promise<S3Access> => {
    if (process.send === undefined) return {}; // a confined executor gets its access when it is loaded
    const request: S3AccessRequest = { type: "s3-access", id: this.#count++, expiredToken };
    const { promise, resolve } = Promise.withResolvers<S3AccessResponse["access"]>();
    this.#waiting.set(request.id, resolve);
    process.send(request);
    const access = await promise;
    if (typeof access === "string") throw new AlthingError("CONFIG_INVALID", access);
    return access;
  };

  receive({ id, access }: S3AccessResponse): void {
    this.#waiting.get(id)?.(access);
    this.#waiting.delete(id);
  }
}
