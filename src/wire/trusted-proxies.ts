/**
 * The client behind a reverse proxy: its address, and whether it used TLS.
 * Source  `X-Forwarded-For` and `X-Forwarded-Proto` as nginx, HAProxy and Caddy send them; RFC 7239, section 8.1.
 *
 * proxy/trusted-hops. Forwarding headers are trusted only from the configured proxies, and `X-Forwarded-For` only from
 *     its end back to the first address that is not such a proxy. The client may have written everything before that.
 * proxy/never-guest. A forwarded request is never a guest's, whether or not its proxy is trusted. Otherwise a proxy on
 *     the node's machine would open a node that listens on loopback to the network.
 */
import { type IpNetwork, isInNetworks, parseNetwork } from "../base/ip-network.ts";

type Headers = Readonly<Record<string, string | readonly string[] | undefined>>;

export interface HttpClient {
  readonly address: string;
  /** The client used TLS, to this node or to a trusted proxy. */
  readonly isSecure: boolean;
}

const FORWARDING_HEADERS = ["x-forwarded-for", "x-forwarded-proto", "forwarded", "x-real-ip"] as const;

/** proxy/never-guest. `header` returns a header by its name in lower case. */
export function isForwarded(header: (name: string) => unknown): boolean {
  return FORWARDING_HEADERS.some((name) => header(name) !== undefined);
}

export class TrustedProxies {
  readonly #networks: readonly IpNetwork[];

  /** `networks` are validated with the configuration. */
  constructor(networks: readonly string[] = []) {
    this.#networks = networks.flatMap((text) => parseNetwork(text) ?? []);
  }

  /** proxy/trusted-hops. `peer` is the address of the connection, and `isEncrypted` whether it uses TLS. */
  clientOf(peer: string, headers: Headers, isEncrypted = false): HttpClient {
    if (this.#networks.length === 0 || !isInNetworks(peer, this.#networks))
      return { address: peer, isSecure: isEncrypted };
    const hops = listOf(headers["x-forwarded-for"]).map(withoutPort);
    const schemes = listOf(headers["x-forwarded-proto"]);
    return {
      address: hops.findLast((hop) => !isInNetworks(hop, this.#networks)) ?? hops[0] ?? peer,
      isSecure: schemes.length > 0 && schemes.every((scheme) => scheme.toLowerCase() === "https"),
    };
  }
}

function listOf(header: Headers[string]): readonly string[] {
  return header === undefined
    ? []
    : String(header)
        .split(",")
        .map((one) => one.trim());
}

/** Some proxies send `192.0.2.1:4711` or `[2001:db8::1]:4711`. */
const withoutPort = (hop: string): string => hop.replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, "$1$2");
