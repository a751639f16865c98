/** HTTP requests to services outside the cluster. `host/` checks the addresses that their names resolve to. */
export interface OutboundRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
  readonly signal: AbortSignal;
  /** A longer response fails with REQUEST_TOO_LARGE, which has its `status` in the details. */
  readonly responseBytesMax: number;
}

export interface OutboundResponse {
  readonly status: number;
  /** With names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  /** Decoded from the declared charset, or from UTF-8, without a byte order mark. Empty if `bytes` is set. */
  readonly body: string;
  /** The body, if it is not text in that encoding. */
  readonly bytes?: Uint8Array;
  /** The header Retry-After, whether it was a number or a date. */
  readonly retryAfterMs: number | undefined;
}

export interface Outbound {
  /**
   * Redirects are returned, not followed. Fails with AlthingError ACCESS_DENIED if the address is private and not
   * allowed, REQUEST_TOO_LARGE for an oversized response, and with the system's error if there is no response.
   */
  send(request: OutboundRequest): Promise<OutboundResponse>;
}
