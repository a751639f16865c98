/**
 * The header with which a client names a write or a removal in all its attempts: `TOKEN`, or `TOKEN RELEASED`.
 * Leaves  what a node does with it to `objects/receipts.ts`.
 */
import { AlthingError } from "../../base/errors.ts";
import type { RequestToken } from "../objects/object-store.ts";

/** Nodes of 0.1.0 ignore it, but would reject a name that begins with `x-althing-`. */
export const TOKEN_HEADER = "althing-token";

export class RequestTokens {
  readonly #client: string;
  #count = 0;
  /** At most one for each concurrent request. */
  readonly #released: string[] = [];

  /** `client`: 128 random bits in hexadecimal, so that no other client can take or release a token. */
  constructor(client: string) {
    this.#client = client;
  }

  next(): { readonly token: string; readonly header: string } {
    const token = `${this.#client}.${++this.#count}`;
    const released = this.#released.pop();
    return { token, header: released === undefined ? token : `${token} ${released}` };
  }

  /** file-receipt/retained. Only if the request's single attempt has responded. */
  release(token: string): void {
    this.#released.push(token);
  }
}

/** Fails with REQUEST_INVALID. */
export function requestTokenIn(header: string | readonly string[] | undefined): RequestToken | undefined {
  if (header === undefined) return undefined;
  const [, token, released] = /^([\da-f]{32}\.\d{1,16})(?: ([\da-f]{32}\.\d{1,16}))?$/.exec(String(header)) ?? [];
  if (token !== undefined) return { token, released };
  throw new AlthingError("REQUEST_INVALID", `Cannot read the header ${TOKEN_HEADER}: it is malformed; omit it`);
}
