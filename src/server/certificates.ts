/**
 * Which addresses a node may listen on with its certificates, and what it reports about them
 * (design/security.md#certificates).
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { AlthingError } from "../base/errors.ts";
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import { type CertificateFiles, type CertificateReport, NodeCertificates } from "../host/tls/node-certificates.ts";
import type { NodeIdentity } from "../ports/network.ts";
import type { Observer } from "../ports/observer.ts";
import { isLoopback, parseAddress } from "../wire/address.ts";
import { metric } from "./monitoring/metric.ts";

/** The default of `certsDir`, in the data directory. A node that joins with a token stores its certificates there. */
export const CERTS_DIRECTORY = "certs";

export interface CertificateSettings extends CertificateFiles {
  /** The data directory. Undefined: there is none. */
  readonly dir: string | undefined;
  /** `host:port` of the public port; false: there is none. */
  readonly listen: string | false;
  readonly peerListen: string;
  readonly insecure: boolean;
}

/** Fails with CONFIG_INVALID, or with ADDRESS_UNSAFE if a port needs a certificate. Writes nothing. */
export function openCertificates(
  node: NodeIdentity,
  settings: CertificateSettings,
  observer: Observer,
): NodeCertificates {
  const { dir, listen, peerListen, insecure, publicCertFile, publicKeyFile, clientCaFile } = settings;
  const stored = dir === undefined ? undefined : join(dir, CERTS_DIRECTORY);
  const certsDir = settings.certsDir ?? (stored !== undefined && existsSync(stored) ? stored : undefined);
  const needy = [publicCertFile === undefined && listen, peerListen].filter((address) => address !== false);
  const exposed = needy.find((address) => !isLoopback(parseAddress(address).host));
  if (exposed !== undefined && certsDir === undefined && !insecure) {
    const reason = "other machines can reach that address, so it requires TLS, and this node has no certificate";
    const token = listen === false ? "" : ", give a joining node a token from `althing member token ID`";
    const next = `create one with \`althing init\` and set certsDir (--certs-dir)${token}, or listen on 127.0.0.1`;
    const otherwise = listen === false ? "" : "; insecure (--insecure) turns off TLS for clients";
    throw new AlthingError("ADDRESS_UNSAFE", `Cannot listen on ${exposed}: ${reason}; ${next}${otherwise}`);
  }
  return new NodeCertificates(node, { certsDir, publicCertFile, publicKeyFile, clientCaFile, observer });
}

export function certificateMetrics({ certificates: inUse, reloadError }: CertificateReport): readonly SampledMetric[] {
  return [
    metric(
      "althing_certificate_expiry_timestamp_seconds",
      "When a certificate that is in use expires, in seconds since 1970.",
      inUse.map(({ use, expiresAtMs }) => ({ labels: { use }, value: expiresAtMs / 1_000 })),
    ),
    metric(
      "althing_certificate_reload_failed",
      "1 if the certificate files have changed and cannot be used.",
      Number(reloadError !== undefined),
    ),
  ];
}
