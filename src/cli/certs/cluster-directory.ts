/**
 * The directory that `althing init` creates. It stays with the operator; each machine gets only its own subdirectory.
 *
 *     ca.crt, ca.key           the CA; during a rotation `ca.crt` also has the previous one
 *     profile.json             for clients: the endpoints, the CA and the first administrator's certificate
 *     users/NAME.crt, .key     client certificates
 *     node-ID/node.json        a node's configuration
 *     node-ID/certs/           its `certsDir`
 */
import type { X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readdirSync } from "node:fs";
import path from "node:path";
import { readClientProfile } from "../../client/client-profile.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { fileError, PRIVATE_MODE, readPrivateFile, replaceFile } from "../../host/private-file.ts";
import { Authority, type IssueOptions, type Subject } from "../../host/tls/authority.ts";
import { checkValidity, type KeyPair, parsePrivateKey, pemOf, readCertificates } from "../../host/tls/certificate.ts";
import { CA_FILE, CERT_FILE, KEY_FILE } from "../../host/tls/node-certificates.ts";
import { CERTS_DIRECTORY } from "../../server/certificates.ts";

export const PROFILE_FILE = "profile.json";
export const CA_KEY_FILE = "ca.key";
export const USERS = "users";

export interface PairFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

export class ClusterDirectory {
  readonly path: string;

  constructor(directory: string) {
    this.path = directory;
  }

  file(...names: readonly string[]): string {
    return path.join(this.path, ...names);
  }

  get hasAuthority(): boolean {
    return existsSync(this.file(CA_KEY_FILE));
  }

  /** The cluster's name. */
  get cluster(): string {
    return readClientProfile(this.file(PROFILE_FILE)).cluster ?? nodeDefaults.cluster;
  }

  /** The CAs that nodes and clients trust. This and all methods fail with CONFIG_INVALID, or with system errors. */
  trusted(): readonly X509Certificate[] {
    return readCertificates("CA certificate", this.file(CA_FILE));
  }

  /** The CA whose key is here. */
  authority(): Authority {
    const file = this.file(CA_KEY_FILE);
    const key = parsePrivateKey(file, readPrivateFile("CA key", file));
    const certificate = this.trusted().find((one) => one.checkPrivateKey(key));
    if (certificate !== undefined) return new Authority(certificate, key);
    throw fileError("CA key", file, `it matches no certificate in ${CA_FILE}`, "restore both files from the same copy");
  }

  /** Replaces the trusted CAs of every node, and then those here, so that an interrupted step can be repeated. */
  trust(certificates: readonly X509Certificate[]): void {
    const directories = this.#nodes().map((name) => this.file(name, CERTS_DIRECTORY));
    for (const directory of [...directories, this.path])
      replaceFile(path.join(directory, CA_FILE), pemOf(certificates));
  }

  /** Makes a new CA the one that signs. Its certificate comes first, so that `ca.key` always matches one. */
  addAuthority(previous: readonly X509Certificate[]): Authority {
    const authority = Authority.create();
    this.trust([authority.certificate, ...previous]);
    replaceFile(this.file(CA_KEY_FILE), authority.pair.key, PRIVATE_MODE);
    return authority;
  }

  filesOf(subject: Subject): PairFiles {
    return subject.type === "node" ? this.#nodeFiles(`node-${subject.node.nodeId}`) : this.#userFiles(subject.name);
  }

  /** Issues a certificate and stores it, replacing an earlier one. */
  issue(subject: Subject, options: IssueOptions = {}): KeyPair {
    const pair = this.sign(subject, options);
    this.store(subject, pair);
    return pair;
  }

  /** Issues a certificate, and changes no file. */
  sign(subject: Subject, options: IssueOptions = {}): KeyPair {
    const authority = this.authority();
    checkValidity("CA certificate", this.file(CA_FILE), authority.certificate);
    return authority.issue(subject, options);
  }

  store(subject: Subject, pair: KeyPair): void {
    const { certFile, keyFile } = this.filesOf(subject);
    const directory = path.dirname(certFile);
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    if (subject.type === "node") replaceFile(path.join(directory, CA_FILE), pemOf(this.trusted()));
    replaceFile(keyFile, pair.key, PRIVATE_MODE);
    replaceFile(certFile, pair.cert);
  }

  /** The certificates of nodes, then those of users. */
  issued(): readonly PairFiles[] {
    const users = existsSync(this.file(USERS)) ? readdirSync(this.file(USERS)).sort() : [];
    return [
      ...this.#nodes().map((name) => this.#nodeFiles(name)),
      ...users.filter((name) => name.endsWith(".crt")).map((name) => this.#userFiles(name.slice(0, -".crt".length))),
    ];
  }

  #nodes(): readonly string[] {
    return readdirSync(this.path)
      .filter((name) => /^node-\d+$/.test(name) && existsSync(this.#nodeFiles(name).certFile))
      .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  }

  #nodeFiles(name: string): PairFiles {
    return {
      certFile: this.file(name, CERTS_DIRECTORY, CERT_FILE),
      keyFile: this.file(name, CERTS_DIRECTORY, KEY_FILE),
    };
  }

  #userFiles(name: string): PairFiles {
    return { certFile: this.file(USERS, `${name}.crt`), keyFile: this.file(USERS, `${name}.key`) };
  }
}
