/**
 * The certificates of one node, and the TLS settings of its two ports (design/security.md#certificates).
 * Source  RFC 9325 (recommendations for TLS); RFC 7301 (ALPN).
 *
 * certificates/reload-on-use. Before a handshake or a report, the files are checked for changes, at most once per
 *     `checkMs`. So rotation needs neither a restart nor a signal, and an idle node needs no timer. Established
 *     connections are not affected.
 * certificates/keep-last-good. Changed files are used only if all of them are valid together. Until then the node keeps
 *     its previous certificates, and reports the problem. So a certificate may be replaced before its key.
 */
import { constants, type X509Certificate } from "node:crypto";
import { statSync } from "node:fs";
import path from "node:path";
import type { SecureContext, SecureContextOptions } from "node:tls";
import { AlthingError, messageOf } from "../../base/errors.ts";
import type { NodeIdentity } from "../../ports/network.ts";
import { noopObserver, type Observer } from "../../ports/observer.ts";
import { fileError } from "../private-file.ts";
import { LOOPBACK_HOSTS } from "./authority.ts";
import {
  anchorOf,
  type Chain,
  channelBindingOf,
  checkValidity,
  DAY_MS,
  expiryOf,
  type KeyPair,
  nodeOf,
  nodeUri,
  parseCertificates,
  pemOf,
  readCertificates,
  readKeyPair,
} from "./certificate.ts";
import { localAuthorityFile, readLocalAuthority } from "./local-authority.ts";
import { TlsAcceptor } from "./tls-acceptor.ts";

/** The files in `certsDir`. A Kubernetes secret of cert-manager has the same names. */
export const CA_FILE = "ca.crt";
export const CERT_FILE = "tls.crt";
export const KEY_FILE = "tls.key";

export interface CertificateFiles {
  /** A directory with `ca.crt`, `tls.crt` and `tls.key`. Default: a certificate from the user's local CA. */
  readonly certsDir?: string | undefined;
  /** Another certificate for the public port, such as one from ACME, and its key. Default: the node's own. */
  readonly publicCertFile?: string | undefined;
  readonly publicKeyFile?: string | undefined;
  /** The CAs whose client certificates identify users. Default: `ca.crt`. */
  readonly clientCaFile?: string | undefined;
}

export interface NodeCertificatesOptions extends CertificateFiles {
  readonly observer?: Observer;
  /** Default 1 s. */
  readonly checkMs?: number;
}

export interface CertificateExpiry {
  readonly use: "node" | "ca" | "public" | "client-ca";
  readonly file: string;
  /** In milliseconds since 1970. */
  readonly expiresAtMs: number;
}

export interface CertificateReport {
  /** Without those of the local CA, which renew themselves. */
  readonly certificates: readonly CertificateExpiry[];
  /** Why the changed files are not in use (certificates/keep-last-good). */
  readonly reloadError: string | undefined;
}

export interface PublicTls {
  readonly acceptor: TlsAcceptor;
  readonly channelBinding: Uint8Array | undefined;
}

/** One consistent set of certificates. */
interface Loaded {
  /** The paths that were read, and their state before that. */
  readonly files: readonly string[];
  readonly stamp: string;
  readonly renewAtMs: number;
  readonly ca: string;
  readonly expiries: readonly CertificateExpiry[];
  readonly peerContext: () => SecureContext;
  readonly peerAcceptor: () => TlsAcceptor;
  readonly publicTls: () => PublicTls;
}

const SETTINGS: SecureContextOptions = {
  // AES-128 is the fastest. TLS 1.2 gets only authenticated encryption with forward secrecy.
  ciphers: "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:ECDHE+AESGCM:ECDHE+CHACHA20",
  honorCipherOrder: true,
  // A resumed session would skip the verification of certificates.
  secureOptions: constants.SSL_OP_NO_TICKET,
};

/** HTTP/1.1 comes before HTTP/2, which carries only gRPC. Browsers and curl offer both, and gRPC clients only `h2`. */
const APPLICATION_PROTOCOLS = ["postgresql", "http/1.1", "http/1.0", "h2"];

const APPEND_ROOT = "append the certificate of the root CA, if every certificate under that root may be trusted";

export class NodeCertificates {
  /** Called when changed files are in use, or with the reason why they are not. A lasting failure is reported once. */
  onReload: ((error: string | undefined) => void) | undefined;
  readonly #node: NodeIdentity;
  readonly #options: NodeCertificatesOptions;
  #loaded: Loaded | undefined;
  #checkedAtMs = 0;
  #reloadError: string | undefined;

  /** Fails with CONFIG_INVALID if a configured file is unusable. The local CA is not read until it is needed. */
  constructor(node: NodeIdentity, options: NodeCertificatesOptions = {}) {
    this.#node = node;
    this.#options = options;
    if ((options.publicCertFile === undefined) !== (options.publicKeyFile === undefined))
      throw new AlthingError("CONFIG_INVALID", "Cannot start the node: set both publicCertFile and publicKeyFile");
    if (this.isConfigured) this.#current();
  }

  /** Whether the operator has provided any file. */
  get isConfigured(): boolean {
    const { certsDir, publicCertFile, clientCaFile } = this.#options;
    return (certsDir ?? publicCertFile ?? clientCaFile) !== undefined;
  }

  /** The cluster's CA certificates in PEM. This and the next three fail with CONFIG_INVALID if the local CA does. */
  get ca(): string {
    return this.#current().ca;
  }

  /** For dialling a node. */
  peerContext(): SecureContext {
    return this.#current().peerContext();
  }

  peerAcceptor(): TlsAcceptor {
    return this.#current().peerAcceptor();
  }

  publicTls(): PublicTls {
    return this.#current().publicTls();
  }

  report(): CertificateReport {
    const certificates = this.isConfigured ? this.#current().expiries : [];
    return { certificates, reloadError: this.#reloadError };
  }

  /** certificates/reload-on-use */
  #current(): Loaded {
    const { checkMs = 1_000, observer = noopObserver } = this.#options;
    const loaded = (this.#loaded ??= load(this.#node, this.#options));
    const nowMs = performance.now();
    if (nowMs - this.#checkedAtMs < checkMs) return loaded;
    this.#checkedAtMs = nowMs;
    if (stampOf(loaded.files) === loaded.stamp && Date.now() < loaded.renewAtMs) {
      this.#reloadError = undefined;
      return loaded;
    }
    try {
      this.#loaded = load(this.#node, this.#options);
      this.#reloadError = undefined;
      observer.observe({ type: "certificates-reloaded", level: "info" });
      this.onReload?.(undefined);
      return this.#loaded;
    } catch (error) {
      // certificates/keep-last-good
      if (!(error instanceof AlthingError)) throw error;
      if (this.#reloadError === undefined) {
        observer.observe({ type: "certificates-not-reloaded", level: "warn", why: error.message });
        this.onReload?.(error.message);
      }
      this.#reloadError = error.message;
      return loaded;
    }
  }
}

/** Follows symbolic links, because Kubernetes and certbot replace those. */
function stampOf(files: readonly string[]): string {
  const stamp = (file: string): string => {
    try {
      const { ino, size, ctimeNs } = statSync(file, { bigint: true });
      return `${ino} ${size} ${ctimeNs}`;
    } catch {
      return "unreadable"; // `load` reports why
    }
  };
  return files.map(stamp).join();
}

interface Identity extends KeyPair {
  readonly chain: Chain;
}

function load(node: NodeIdentity, options: CertificateFiles): Loaded {
  const { certsDir, publicCertFile, publicKeyFile, clientCaFile } = options;
  const ownFiles =
    certsDir === undefined
      ? [localAuthorityFile()]
      : [CA_FILE, CERT_FILE, KEY_FILE].map((one) => path.join(certsDir, one));
  const files = [...ownFiles, publicCertFile, publicKeyFile, clientCaFile].filter((file) => file !== undefined);
  const stamp = stampOf(files);
  const expiries: CertificateExpiry[] = [];
  const { own, ca } = certsDir === undefined ? issueLocally(node) : readOwn(node, certsDir, expiries);
  let served = own;
  if (publicCertFile !== undefined && publicKeyFile !== undefined) {
    served = readKeyPair(publicCertFile, publicKeyFile);
    expiries.push({ use: "public", file: publicCertFile, expiresAtMs: Math.min(...served.chain.map(expiryOf)) });
  }
  let clientCa = ca;
  if (clientCaFile !== undefined) {
    const authorities = readAuthorities("client CA", clientCaFile);
    clientCa = pemOf(authorities);
    expiries.push({ use: "client-ca", file: clientCaFile, expiresAtMs: Math.max(...authorities.map(expiryOf)) });
  }
  const peer: SecureContextOptions = { ...SETTINGS, minVersion: "TLSv1.3", ca, cert: own.cert, key: own.key };
  const loaded: Loaded = {
    ...{ files, stamp, ca, expiries },
    renewAtMs: certsDir === undefined ? Date.now() + 30 * DAY_MS : Number.POSITIVE_INFINITY,
    peerContext: once(() => process.getBuiltinModule("node:tls").createSecureContext(peer)),
    peerAcceptor: once(() => new TlsAcceptor(peer)),
    publicTls: once(() => ({
      acceptor: new TlsAcceptor({
        ...SETTINGS,
        ...{ minVersion: "TLSv1.2", ca: clientCa, cert: served.cert, key: served.key },
        ALPNProtocols: APPLICATION_PROTOCOLS,
      }),
      channelBinding: channelBindingOf(served.chain[0]),
    })),
  };
  // OpenSSL has requirements of its own, such as a minimum key size.
  if (certsDir !== undefined) requireUsable(path.join(certsDir, CERT_FILE), loaded.peerContext);
  if (publicCertFile !== undefined) requireUsable(publicCertFile, loaded.publicTls);
  return loaded;
}

function issueLocally(node: NodeIdentity): { readonly own: Identity; readonly ca: string } {
  const authority = readLocalAuthority();
  const pair = authority.issue({ type: "node", node, hosts: [...LOOPBACK_HOSTS, "*.s3.localhost", "s3.localhost"] });
  const chain = parseCertificates("certificate", "of the local CA", pair.cert);
  return { own: { ...pair, chain }, ca: authority.certificate.toString() };
}

function readOwn(
  node: NodeIdentity,
  directory: string,
  expiries: CertificateExpiry[],
): { readonly own: Identity; readonly ca: string } {
  const [caFile, certFile] = [path.join(directory, CA_FILE), path.join(directory, CERT_FILE)];
  const authorities = readAuthorities("CA certificate", caFile);
  const own = readKeyPair(certFile, path.join(directory, KEY_FILE));
  const named = nodeOf(own.chain[0]);
  if (named?.nodeId !== node.nodeId || named.cluster !== node.cluster) {
    const actual =
      named === undefined ? "it names no node" : `it is that of node ${named.nodeId} of cluster ${named.cluster}`;
    const next = `use a certificate with the URI ${nodeUri(node)}, as \`althing cert issue --id ${node.nodeId} --alt-names HOST\` writes it`;
    throw fileError("certificate", certFile, `${actual}, and this is node ${node.nodeId} of ${node.cluster}`, next);
  }
  const anchor = anchorOf(own.chain, authorities);
  if (anchor === undefined)
    throw fileError("certificate", certFile, `no CA in ${caFile} has signed it`, "add its CA to that file first");
  const rooted = authorities.filter((ca) => hasRoot(ca, authorities));
  if (anchorOf(own.chain, rooted) === undefined)
    throw fileError("CA certificate", caFile, `it lacks the root of the CA that has signed ${certFile}`, APPEND_ROOT);
  checkValidity("CA certificate", caFile, anchor);
  expiries.push(
    { use: "node", file: certFile, expiresAtMs: Math.min(...own.chain.map(expiryOf)) },
    { use: "ca", file: caFile, expiresAtMs: expiryOf(anchor) },
  );
  return { own, ca: pemOf(authorities) };
}

/** Unlike Go, OpenSSL trusts an intermediate CA only together with its root. Otherwise every handshake fails. */
function readAuthorities(what: string, file: string): Chain {
  const authorities = readCertificates(what, file);
  if (authorities.some((ca) => namesIssuer(ca, ca))) return authorities;
  throw fileError(what, file, "it contains no root certificate", APPEND_ROOT);
}

/** Whether `authorities` contains every issuer above `certificate`. */
function hasRoot(certificate: X509Certificate, authorities: readonly X509Certificate[]): boolean {
  if (namesIssuer(certificate, certificate)) return true;
  const others = authorities.filter((ca) => ca !== certificate);
  return others.some((ca) => namesIssuer(certificate, ca) && hasRoot(ca, others));
}

/** `checkIssued` ignores case, as a handshake does, but rejects a self-signed certificate that may not sign others. */
const namesIssuer = (certificate: X509Certificate, ca: X509Certificate): boolean =>
  certificate.issuer === ca.subject || certificate.checkIssued(ca);

function requireUsable(file: string, create: () => unknown): void {
  try {
    create();
  } catch (error) {
    throw fileError("certificate", file, messageOf(error), "use an ECDSA key, or RSA with at least 2,048 bits", error);
  }
}

function once<T>(create: () => T): () => T {
  let value: T | undefined;
  return () => (value ??= create());
}
