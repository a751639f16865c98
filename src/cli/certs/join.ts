/**
 * Join tokens: `althing member add` creates one, and `althing node` exchanges it for the node's certificate
 * (design/security.md#certificates).
 * Source  the bootstrap tokens of kubeadm, which also pin the CA by its hash.
 *
 * join/pinned-ca. The new node presents its claim only to a server that the CA in the token has certified, or a public
 *     CA for that host. It accepts only a response that is encrypted with the token's key.
 */

import { createHash, randomBytes, type X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { get } from "node:https";
import path from "node:path";
import { rootCertificates } from "node:tls";
import * as v from "valibot";
import { JOIN_TOKEN_MS_MAX } from "../../access/join-tokens.ts";
import { joinRoutes } from "../../api/join.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { fieldOf, jsonOf } from "../../client/http/response-error.ts";
import { reasonOf } from "../../client/socket-error.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { makeDirectory } from "../../host/make-directory.ts";
import { NodeDisk } from "../../host/node-disk.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { PRIVATE_MODE, replaceFile } from "../../host/private-file.ts";
import { LOOPBACK_HOSTS, type Subject } from "../../host/tls/authority.ts";
import { hostsOf, parseCertificates, pemOf, readCertificates } from "../../host/tls/certificate.ts";
import { CA_FILE, CERT_FILE, KEY_FILE } from "../../host/tls/node-certificates.ts";
import { openStoppedDirectory } from "../../node/data-directory.ts";
import { CERTS_DIRECTORY } from "../../server/certificates.ts";
import type { NodeSettings } from "../../server/config/node-config.ts";
import { requireNoOtherUse } from "../../server/foreign-directory.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import type { ClusterDirectory } from "./cluster-directory.ts";

const PREFIX = "althing-join.";
const TIMEOUT_MS = 15_000;
const CA_BYTES_MAX = 1024 * 1024;

const tokenSchema = v.object({
  cluster: v.string(),
  node: v.number(),
  endpoints: v.pipe(v.array(v.pipe(v.string(), v.url())), v.nonEmpty()),
  /** SHA-256 of each trusted CA's certificate. During a rotation, nodes may have a certificate from either. */
  ca: v.array(v.string()),
  secret: v.string(),
});
type JoinToken = v.InferOutput<typeof tokenSchema>;

const filesSchema = v.object({ ca: v.string(), cert: v.string(), key: v.string() });

const hashOf = ({ raw }: X509Certificate): string => createHash("sha256").update(raw).digest("base64url");

/** The cluster learns `claim`, and never the key. Each key encrypts one message, so the nonce may be constant. */
function derive(secret: string): {
  readonly claim: string;
  readonly cipher: Parameters<typeof nodeKernels.encrypt>[0];
} {
  const keyFor = (purpose: string): Uint8Array => nodeKernels.hmacSha256(utf8(secret), utf8(purpose));
  const cipher = { key: keyFor("key"), nonce: new Uint8Array(12), context: utf8(PREFIX) };
  return { claim: Buffer.from(keyFor("claim")).toString("base64url"), cipher };
}

export interface NewToken {
  readonly node: number;
  /** The host of its peer address. */
  readonly host: string;
  /** Further names and addresses for its certificate. Default: those of its previous one. */
  readonly altNames: readonly string[] | undefined;
  readonly ttlMs: number;
}

function subjectOf(directory: ClusterDirectory, { node, host, altNames }: NewToken): Subject {
  const subject = { type: "node", node: { cluster: directory.cluster, nodeId: node }, hosts: [] } as const;
  const { certFile } = directory.filesOf(subject);
  const names = altNames ?? (existsSync(certFile) ? hostsOf(readCertificates("certificate", certFile)[0]) : []);
  return { ...subject, hosts: [host, ...names, ...LOOPBACK_HOSTS] };
}

/** Fails if `createJoinToken` would reject these options, and changes nothing. */
export function checkJoinToken(directory: ClusterDirectory, token: NewToken): void {
  if (token.ttlMs > JOIN_TOKEN_MS_MAX)
    throw new CliFailure("usage", "Cannot create a join token: --expires-in is at most 7d; nothing was changed");
  directory.sign(subjectOf(directory, token));
}

/**
 * Issues the node's certificate, and deposits it in the cluster. Only then does it replace the node's files in
 * `directory`, which a running node may use. Fails with `AlthingError`.
 */
export async function createJoinToken(
  client: ApiClient,
  directory: ClusterDirectory,
  request: NewToken,
): Promise<{ readonly token: string; readonly expiresAtMs: number }> {
  const { cluster } = directory;
  const { node, ttlMs } = request;
  const subject = subjectOf(directory, request);
  const pair = directory.sign(subject);
  const secret = randomBytes(32).toString("base64url");
  const { claim, cipher } = derive(secret);
  const files = JSON.stringify({ ca: pemOf(directory.trusted()), ...pair });
  const content = Buffer.from(nodeKernels.encrypt(cipher, utf8(files))).toString("base64");
  const { expiresAtMs } = await client.call(joinRoutes.deposit, { claim, node, content, ttlMs });
  directory.store(subject, pair);
  const endpoints = client.endpoints.map((url) => url.replace(/^http:/, "https:"));
  const token: JoinToken = { cluster, node, endpoints, ca: directory.trusted().map(hashOf), secret };
  return { token: PREFIX + Buffer.from(JSON.stringify(token)).toString("base64url"), expiresAtMs };
}

/** Does nothing if the node has a certificate, so the token may stay in its settings. */
export async function fetchCertificates({ signal }: CommandContext, settings: NodeSettings): Promise<void> {
  const directory = settings.certificates.certsDir ?? path.join(settings.dir, CERTS_DIRECTORY);
  if (existsSync(path.join(directory, CERT_FILE))) return;
  const token = parseToken(settings.joinToken ?? "");
  const { id, cluster } = settings.node;
  if (token.node !== id || token.cluster !== cluster) {
    const reason = `it is for node ${token.node} of cluster ${token.cluster}, and this is node ${id} of ${cluster}`;
    throw new CliFailure("usage", `Cannot use the join token: ${reason}`, { next: "correct --id and --cluster" });
  }
  await requireOwnDirectory(settings);
  const ca = await pinnedAuthority(token, signal);
  // Before the claim, so that a directory that cannot be written does not use up the token.
  await makeDirectory(directory, { mode: 0o700 });
  replaceFile(path.join(directory, CA_FILE), ca);
  const { claim, cipher } = derive(token.secret);
  const credentials = { ca: [ca, ...rootCertificates].join("\n") };
  const client = new ApiClient(token.endpoints, { timeoutMs: TIMEOUT_MS, signal, credentials });
  const { content } = await client.call(joinRoutes.claim, { claim });
  const plain = nodeKernels.decrypt(cipher, Buffer.from(content, "base64")); // join/pinned-ca
  if (plain === undefined)
    throw new CliFailure("permission", "Cannot join: the response was not made for this token", { next: NEW_TOKEN });
  const files = v.parse(filesSchema, JSON.parse(fromUtf8(plain)));
  replaceFile(path.join(directory, CA_FILE), files.ca);
  replaceFile(path.join(directory, KEY_FILE), files.key, PRIVATE_MODE);
  replaceFile(path.join(directory, CERT_FILE), files.cert); // last, because it marks the directory as complete
}

/** The node rejects such a directory too, but only after the token was used up and its key was written there. */
async function requireOwnDirectory({ dir, node }: NodeSettings): Promise<void> {
  requireNoOtherUse(dir);
  const found = await openStoppedDirectory(new NodeDisk(path.resolve(dir)));
  if (found === undefined) return;
  await found.lock.close();
  const { nodeId, cluster } = found.identity;
  if (nodeId === node.id && cluster === node.cluster) return;
  const reason = `${dir} belongs to node ${nodeId} of cluster ${cluster}; the token was not used`;
  throw new CliFailure("usage", `Cannot join: ${reason}`, { next: "choose an empty directory with --dir" });
}

const NEW_TOKEN = "an administrator creates a new token with `althing member token ID`";

function parseToken(text: string): JoinToken {
  const json = text.startsWith(PREFIX) ? jsonOf(Buffer.from(text.slice(PREFIX.length), "base64url")) : undefined;
  const parsed = v.safeParse(tokenSchema, json);
  if (parsed.success) return parsed.output;
  const next = `copy all of it; it begins with ${PREFIX}`;
  throw new CliFailure("usage", "Cannot use the join token: it is malformed", { next });
}

/** Returns the certificates that have one of the token's hashes, in PEM. */
async function pinnedAuthority({ endpoints, ca: hashes }: JoinToken, signal: AbortSignal): Promise<string> {
  const failures: string[] = [];
  for (const endpoint of endpoints) {
    try {
      const offered = parseCertificates("CA", `of ${endpoint}`, await unverifiedAuthorities(endpoint, signal));
      const pinned = offered.filter((certificate) => hashes.includes(hashOf(certificate))); // join/pinned-ca
      if (pinned.length > 0) return pemOf(pinned);
      failures.push(`${endpoint}: its CA is not the one in the token`);
    } catch (error) {
      failures.push(`${endpoint}: ${reasonOf(error)}`);
    }
  }
  const next = "check that this machine reaches the cluster at those addresses; the token was not used";
  throw new CliFailure("unreachable", `Cannot join: ${failures.join("; ")}`, { next });
}

/** Sends no secret, and the caller verifies the result. */
function unverifiedAuthorities(endpoint: string, stop: AbortSignal): Promise<string> {
  const signal = AbortSignal.any([stop, AbortSignal.timeout(TIMEOUT_MS / 3)]);
  return new Promise((resolve, reject) => {
    const request = get(
      `${endpoint}${API_PREFIX}ca`,
      { rejectUnauthorized: false, agent: false, signal },
      (response) => {
        let body = Buffer.alloc(0);
        response.on("data", (chunk: Buffer) => {
          body = Buffer.concat([body, chunk]);
          if (body.length > CA_BYTES_MAX) request.destroy(new Error("its response is too large"));
        });
        response.on("error", reject).on("end", () => resolve(String(fieldOf(jsonOf(body), "ca"))));
      },
    );
    request.on("error", reject).on("upgrade", (_, socket) => {
      socket.destroy();
      reject(new Error("it switches to another protocol"));
    });
  });
}
