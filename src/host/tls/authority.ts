/**
 * A certificate authority (CA) that issues the certificates of nodes and users (design/security.md#certificates). All
 * keys are ECDSA P-256, and all signatures use SHA-256, which every client supports and for which SCRAM's channel
 * binding is defined.
 * Source  RFC 5280, section 4; RFC 5758, section 3.2 (ECDSA with SHA-256).
 */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from "node:crypto";
import { isIP } from "node:net";
import { domainToASCII } from "node:url";
import { AlthingError } from "../../base/errors.ts";
import type { NodeIdentity } from "../../ports/network.ts";
import { BACKDATE_MS, commonNameOf, DAY_MS, expiryOf, type KeyPair, nodeUri } from "./certificate.ts";
import * as der from "./der.ts";

export type Subject =
  /** `hosts`: the names and IP addresses at which clients reach the node. */
  | { readonly type: "node"; readonly node: NodeIdentity; readonly hosts: readonly string[] }
  | { readonly type: "user"; readonly name: string };

export interface IssueOptions {
  /** Default `CERTIFICATE_DAYS`, or `AUTHORITY_DAYS` for a CA. A certificate never outlasts its CA. */
  readonly days?: number | undefined;
  /** The subject's private key in PEM. Default: a new one. */
  readonly key?: string | undefined;
  /** The time of issue. Default: now. */
  readonly nowMs?: number;
}

const AUTHORITY_DAYS = 3_650;
/** Apple's systems reject server certificates that are valid for more than 825 days. */
const CERTIFICATE_DAYS = 730;
export const LOOPBACK_HOSTS: readonly string[] = ["localhost", "127.0.0.1", "::1"];

const ECDSA_WITH_SHA256 = der.sequence(der.objectId("1.2.840.10045.4.3.2"));
const SERVER_AUTH = der.objectId("1.3.6.1.5.5.7.3.1");
const CLIENT_AUTH = der.objectId("1.3.6.1.5.5.7.3.2");
const extensionIds = {
  subjectKeyId: "2.5.29.14",
  keyUsage: "2.5.29.15",
  subjectAltName: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  authorityKeyId: "2.5.29.35",
  extendedKeyUsage: "2.5.29.37",
} as const;

export class Authority {
  readonly certificate: X509Certificate;
  readonly #key: KeyObject;

  /** `certificate` must come from `Authority.create`, and `key` must match it. */
  constructor(certificate: X509Certificate, key: KeyObject) {
    this.certificate = certificate;
    this.#key = key;
  }

  static create({ days = AUTHORITY_DAYS, nowMs = Date.now() }: Omit<IssueOptions, "key"> = {}): Authority {
    const key = newKey();
    // Clients look up an issuer by name, and trust two CAs during a rotation.
    const name = `Althing CA ${randomBytes(4).toString("hex")}`;
    const extensions = [
      extension("basicConstraints", der.sequence(der.TRUE, der.integer(Uint8Array.of(0))), true),
      extension("keyUsage", der.bitString(Uint8Array.of(0x06), 1), true), // keyCertSign, cRLSign
    ];
    const self = { name, key };
    return new Authority(signed(self, self, { nowMs, toMs: nowMs + days * DAY_MS }, extensions), key);
  }

  get pair(): KeyPair {
    return { cert: this.certificate.toString(), key: exported(this.#key) };
  }

  /** Fails with CONFIG_INVALID for a host that is neither an IP address nor a domain name. */
  issue(subject: Subject, { days = CERTIFICATE_DAYS, key: pem, nowMs = Date.now() }: IssueOptions = {}): KeyPair {
    const key = pem === undefined ? newKey() : createPrivateKey(pem);
    const isNode = subject.type === "node";
    const extensions = [
      extension("basicConstraints", der.sequence(), true),
      extension("keyUsage", der.bitString(Uint8Array.of(0x80), 7), true), // digitalSignature
      extension("extendedKeyUsage", isNode ? der.sequence(SERVER_AUTH, CLIENT_AUTH) : der.sequence(CLIENT_AUTH)),
    ];
    if (isNode) {
      const uri = der.tagged(0x86, Buffer.from(nodeUri(subject.node)));
      extensions.push(extension("subjectAltName", der.sequence(...[...new Set(subject.hosts)].map(hostName), uri)));
    }
    const name = isNode ? `Althing node ${subject.node.nodeId}` : subject.name;
    const issuer = { name: commonNameOf(this.certificate) ?? "", key: this.#key };
    const toMs = Math.min(nowMs + days * DAY_MS, expiryOf(this.certificate));
    return { cert: signed({ name, key }, issuer, { nowMs, toMs }, extensions).toString(), key: exported(key) };
  }
}

interface Party {
  readonly name: string;
  readonly key: KeyObject;
}

function signed(
  subject: Party,
  issuer: Party,
  { nowMs, toMs }: { readonly nowMs: number; readonly toMs: number },
  extensions: readonly Uint8Array[],
): X509Certificate {
  const keyIds = [
    extension("subjectKeyId", der.octetString(keyIdOf(subject.key))),
    extension("authorityKeyId", der.sequence(der.tagged(0x80, keyIdOf(issuer.key)))),
  ];
  const body = der.sequence(
    der.tagged(0xa0, der.integer(Uint8Array.of(2))), // version 3
    der.integer(Buffer.concat([Uint8Array.of(1), randomBytes(16)])), // the serial number must be positive
    ECDSA_WITH_SHA256,
    distinguishedName(issuer.name),
    der.sequence(der.time(nowMs - BACKDATE_MS), der.time(toMs)),
    distinguishedName(subject.name),
    publicKeyOf(subject.key),
    der.tagged(0xa3, der.sequence(...extensions, ...keyIds)),
  );
  return new X509Certificate(der.sequence(body, ECDSA_WITH_SHA256, der.bitString(sign("sha256", body, issuer.key))));
}

const newKey = (): KeyObject => generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
const exported = (key: KeyObject): string => key.export({ type: "pkcs8", format: "pem" }).toString();
const publicKeyOf = (key: KeyObject): Buffer => createPublicKey(key).export({ type: "spki", format: "der" });
const keyIdOf = (key: KeyObject): Buffer => createHash("sha256").update(publicKeyOf(key)).digest().subarray(0, 20);

const distinguishedName = (commonName: string): Buffer =>
  der.sequence(der.set(der.sequence(der.objectId("2.5.4.3"), der.utf8String(commonName))));

function extension(name: keyof typeof extensionIds, value: Uint8Array, isCritical = false): Buffer {
  return der.sequence(der.objectId(extensionIds[name]), ...(isCritical ? [der.TRUE] : []), der.octetString(value));
}

function hostName(host: string): Buffer {
  if (isIP(host) === 4) return der.tagged(0x87, Uint8Array.from(host.split("."), Number));
  if (isIP(host) === 6 && !host.includes("%")) return der.tagged(0x87, ipv6Bytes(host));
  const name = /[/\\?#]/.test(host) ? "" : domainToASCII(host);
  if (/^(?:\*\.)?[\w-]+(?:\.[\w-]+)*$/.test(name) && isIP(name) === 0) return der.tagged(0x82, Buffer.from(name));
  const reason = "it is neither an IP address nor a domain name";
  throw new AlthingError("CONFIG_INVALID", `Cannot issue a certificate for ${JSON.stringify(host)}: ${reason}`);
}

function ipv6Bytes(host: string): Buffer {
  // The URL parser converts a dotted suffix to hexadecimal groups.
  const halves = new URL(`http://[${host}]`).hostname.slice(1, -1).split("::");
  const [head = "", tail = ""] = halves.map((half) =>
    half === "" ? "" : half.split(":").reduce((hex, group) => hex + group.padStart(4, "0"), ""),
  );
  return Buffer.from(head + tail.padStart(32 - head.length, "0"), "hex");
}
