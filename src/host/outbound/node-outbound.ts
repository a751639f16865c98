/**
 * HTTP requests to other services, for `ctx.http` of sagas.
 * Owns    address validation: URLs may come from customers.
 * Source  OWASP, Server-Side Request Forgery Prevention.
 *
 * outbound/resolve-once. A host name is resolved once, each of its addresses is checked, and the connection goes to one
 *     of these. So DNS rebinding has no effect. Connections that other code has opened are not reused, because their
 *     addresses were not checked.
 * outbound/no-redirects. Redirects are not followed.
 */
import { isUtf8 } from "node:buffer";
import { lookup } from "node:dns";
import type { Agent, IncomingMessage, RequestOptions } from "node:http";
import { isIP, type LookupFunction } from "node:net";
import { AlthingError } from "../../base/errors.ts";
import type { Outbound, OutboundRequest, OutboundResponse } from "../../ports/outbound.ts";
import { http } from "../node-http.ts";
import { isPrivate } from "./private-address.ts";

/** Connections that are idle for this long are closed. Node.js's own agent does the same. */
const IDLE_MS = 5_000;

export interface NodeOutboundOptions {
  /** Origins whose addresses may be private, as in `http://127.0.0.1:4000`; true: all. Default: none. */
  readonly allowPrivate?: boolean | readonly string[];
}

export class NodeOutbound implements Outbound {
  readonly #allowed: boolean | readonly string[];
  /** By protocol. Node.js would share its own with the whole process. */
  readonly #agents = new Map<string, Agent>();

  constructor({ allowPrivate = false }: NodeOutboundOptions = {}) {
    this.#allowed = allowPrivate;
  }

  async send(request: OutboundRequest): Promise<OutboundResponse> {
    const url = new URL(request.url);
    const isAllowed = typeof this.#allowed === "boolean" ? this.#allowed : this.#allowed.includes(url.origin);
    const host = url.hostname.replace(/^\[|\]$/g, "");
    // Node.js does not look up an address
    if (!isAllowed && isIP(host) !== 0 && isPrivate(host)) throw privateAddressError(url, host);
    const { method, headers, body, signal, responseBytesMax } = request;
    const options: RequestOptions = {
      method,
      headers: { ...headers, "content-length": Buffer.byteLength(body ?? "") },
      signal,
      agent: this.#agentFor(url.protocol), // outbound/resolve-once
    };
    if (!isAllowed) options.lookup = checkedLookup(url);
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const requested = (url.protocol === "https:" ? https() : http).request(url, options, resolve);
      requested.on("error", reject);
      // After the status 101, Node.js closes the request without a response or an error.
      requested.on("close", () => reject(new Error("the connection was closed without a final response")));
      requested.end(body);
    });
    return await read(response, url, responseBytesMax);
  }

  #agentFor(protocol: string): Agent {
    const known = this.#agents.get(protocol);
    if (known !== undefined) return known;
    const options = { keepAlive: true, timeout: IDLE_MS };
    const agent = protocol === "https:" ? new (https().Agent)(options) : new http.Agent(options);
    this.#agents.set(protocol, agent);
    return agent;
  }
}

/** Loaded on first use, because it adds to the startup time. */
const https = (): typeof import("node:https") => process.getBuiltinModule("node:https");

/** outbound/resolve-once */
const checkedLookup =
  (url: URL): LookupFunction =>
  (name, options, callback) => {
    lookup(name, { ...options, all: true }, (error, found) => {
      if (error !== null) {
        callback(error, "", 0);
        return;
      }
      const blocked = found.find(({ address }) => isPrivate(address));
      const [first] = found;
      if (blocked !== undefined) callback(privateAddressError(url, blocked.address), "", 0);
      else if (options.all === true) callback(null, found);
      else callback(null, first?.address ?? "", first?.family ?? 0);
    });
  };

function privateAddressError(url: URL, address: string): AlthingError {
  const next = `if it is a service of yours, name ${url.origin} in \`allowPrivate\``;
  return new AlthingError("ACCESS_DENIED", `Cannot call ${url.origin}: ${address} is a private address; ${next}`);
}

async function read(response: IncomingMessage, url: URL, bytesMax: number): Promise<OutboundResponse> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    size += chunk.length;
    if (size > bytesMax) {
      response.destroy();
      throw new AlthingError(
        "REQUEST_TOO_LARGE",
        `Cannot read the response of ${url.origin}: it has more than ${bytesMax} bytes`,
        { details: { status: response.statusCode ?? 0 } },
      );
    }
    chunks.push(chunk);
  }
  const headers: Record<string, string> = {};
  for (const [name, value] of Object.entries(response.headers))
    headers[name] = Array.isArray(value) ? value.join(", ") : (value ?? "");
  return {
    status: response.statusCode ?? 0,
    headers,
    ...decoded(Buffer.concat(chunks), headers["content-type"]),
    retryAfterMs: retryAfter(headers["retry-after"]),
  };
}

/** Valid UTF-8 is read as such whatever the header says, because many servers declare a wrong default. */
function decoded(body: Buffer, contentType = ""): Pick<OutboundResponse, "body" | "bytes"> {
  const [, charset = "utf-8"] = /;\s*charset="?([^";\s]+)/i.exec(contentType) ?? [];
  const encoding = isUtf8(body) && !/^utf-16/i.test(charset) ? "utf-8" : charset;
  try {
    return { body: new TextDecoder(encoding, { fatal: true }).decode(body) };
  } catch {
    return { body: "", bytes: new Uint8Array(body) };
  }
}

/** Seconds, or a date. */
function retryAfter(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const ms = /^\d+$/.test(text) ? Number(text) * 1_000 : Date.parse(text) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.max(0, ms);
}
