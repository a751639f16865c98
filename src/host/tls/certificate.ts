/**
 * Reads certificates, and checks them before use, so that a mistake is reported with its file and not as a failed
 * handshake on another machine.
 * Source  RFC 5280; RFC 5929, section 4 (`tls-server-end-point`).
 */
import { createHash, createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import type { NodeIdentity } from "../../ports/network.ts";
import { fileError, readPrivateFile, readPublicFile } from "../private-file.ts";

/** In PEM, with the field names of `node:tls`. `cert` may be followed by intermediate certificates. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

export type Chain = readonly [X509Certificate, ...X509Certificate[]];

export const DAY_MS: number = 24 * 60 * 60 * 1_000;

export const expiryOf = (certificate: X509Certificate): number => Date.parse(certificate.validTo);

/** As in `2028-12-27 06:15 UTC`. */
export const showTime = (ms: number): string => `${new Date(ms).toISOString().slice(0, 16).replace("T", " ")} UTC`;

/** Undefined: the subject has none, or several. */
export function commonNameOf(certificate: X509Certificate): string | undefined {
  // In Node.js 26, `toLegacyObject` breaks `node:tls` through an import cycle unless that module is loaded first.
  process.getBuiltinModule("node:tls");
  const name: unknown = certificate.toLegacyObject().subject?.CN;
  return typeof name === "string" ? name : undefined;
}

/** The subject alternative name that makes a certificate that of a node. */
export function nodeUri({ cluster, nodeId }: NodeIdentity): string {
  return `urn:althing:node:${encodeURIComponent(cluster).replaceAll("'", "%27")}:${nodeId}`;
}

/** Node.js escapes commas within a name, so one name cannot be parsed as two. */
const alternativeNames = (certificate: X509Certificate): readonly string[] =>
  certificate.subjectAltName?.split(", ") ?? [];

/** Undefined: the certificate names no node, or several. */
export function nodeOf(certificate: X509Certificate): NodeIdentity | undefined {
  const uris = alternativeNames(certificate).filter((name) => name.startsWith("URI:urn:althing:node:"));
  const [, cluster, id] = /^URI:urn:althing:node:([^:]*):([1-9]\d{0,15})$/.exec(uris[0] ?? "") ?? [];
  if (uris.length !== 1 || cluster === undefined) return undefined;
  try {
    return { cluster: decodeURIComponent(cluster), nodeId: Number(id) };
  } catch {
    return undefined; // malformed percent-encoding
  }
}

/** The host names and IP addresses for which the certificate is valid. */
export function hostsOf(certificate: X509Certificate): readonly string[] {
  return alternativeNames(certificate).flatMap((name) => /^(?:DNS|IP Address):(.+)$/.exec(name)?.[1] ?? []);
}

/** Fails with CONFIG_INVALID unless `pem` has at least one certificate. `what` and `file` are for the message. */
export function parseCertificates(what: string, file: string, pem: string): Chain {
  const next = "use a certificate in PEM format";
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  const [first, ...others] = blocks.map((block) => {
    try {
      return new X509Certificate(block);
    } catch (error) {
      throw fileError(what, file, "it contains a malformed certificate", next, error);
    }
  });
  if (first === undefined) throw fileError(what, file, "it contains no certificate", next);
  return [first, ...others];
}

/** Fails with CONFIG_INVALID. */
export const readCertificates = (what: string, file: string): Chain =>
  parseCertificates(what, file, readPublicFile(what, file));

export const pemOf = (certificates: readonly X509Certificate[]): string => certificates.map(String).join("");

/** Fails with CONFIG_INVALID. */
export function parsePrivateKey(file: string, pem: string): KeyObject {
  try {
    return createPrivateKey({ key: pem, passphrase: "" }); // without a passphrase, OpenSSL could prompt for one
  } catch (error) {
    throw fileError("private key", file, "it contains no usable key", "use an unencrypted key in PEM format", error);
  }
}

/** Fails with CONFIG_INVALID unless the key belongs to the certificate, and the certificate is valid now. */
export function checkKeyPair({ cert, key }: KeyPair, certFile: string, keyFile: string): Chain {
  const chain = parseCertificates("certificate", certFile, cert);
  if (!chain[0].checkPrivateKey(parsePrivateKey(keyFile, key))) {
    const next = "use the key that the certificate was issued for, or issue a new pair with `althing cert issue`";
    throw fileError("private key", keyFile, `it does not match the certificate ${certFile}`, next);
  }
  for (const certificate of chain) checkValidity("certificate", certFile, certificate);
  return chain;
}

/** Fails as `checkKeyPair` and `readPrivateFile` do. */
export function readKeyPair(certFile: string, keyFile: string): KeyPair & { readonly chain: Chain } {
  const pair = { cert: readPublicFile("certificate", certFile), key: readPrivateFile("private key", keyFile) };
  return { ...pair, chain: checkKeyPair(pair, certFile, keyFile) };
}

/** Fails with CONFIG_INVALID. */
export function checkValidity(what: string, file: string, certificate: X509Certificate): void {
  const nowMs = Date.now();
  const [fromMs, toMs] = [Date.parse(certificate.validFrom), expiryOf(certificate)];
  const clock = `this machine's clock shows ${showTime(nowMs)}`;
  if (nowMs < fromMs)
    throw fileError(what, file, `it is valid only from ${showTime(fromMs)}, and ${clock}`, "synchronize the clocks");
  if (nowMs <= toMs) return;
  const next = `replace it; \`althing cert ${certificate.ca ? "rotate-ca" : "renew"}\` issues a new one`;
  throw fileError(what, file, `it expired on ${showTime(toMs)}, and ${clock}`, next);
}

/** The one of `authorities` that has signed a certificate of the chain. */
export function anchorOf(chain: Chain, authorities: readonly X509Certificate[]): X509Certificate | undefined {
  return authorities.find((ca) => chain.some((one) => one.checkIssued(ca) && one.verify(ca.publicKey)));
}

/** The hashes of the signature algorithms with ECDSA and RSA, by their object identifiers in DER. */
const signatureHashes: Readonly<Record<string, string>> = {
  "2a8648ce3d040302": "sha256",
  "2a8648ce3d040303": "sha384",
  "2a8648ce3d040304": "sha512",
  "2a864886f70d01010b": "sha256",
  "2a864886f70d01010c": "sha384",
  "2a864886f70d01010d": "sha512",
};

/** The `tls-server-end-point` data. Undefined for other signature algorithms; Ed25519 defines no hash. */
export function channelBindingOf({ raw }: X509Certificate): Uint8Array | undefined {
  // The algorithm follows the version and the serial number, so it begins within the first 40 bytes.
  const head = raw.subarray(0, 56).toString("hex");
  const [, hash] = Object.entries(signatureHashes).find(([id]) => head.includes(id)) ?? [];
  return hash === undefined ? undefined : createHash(hash).update(raw).digest();
}

/** A new certificate is valid on machines whose clocks are behind by up to this much. */
export const BACKDATE_MS: number = 60 * 60 * 1_000;
