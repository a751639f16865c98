import { X509Certificate } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, statSync } from "node:fs";
import path from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import type { ObservedEvent } from "../../ports/observer.ts";
import { channelBindingOf } from "./certificate.ts";
import { localAuthorityFile } from "./local-authority.ts";
import { NodeCertificates } from "./node-certificates.ts";
import { CertsDirectories, TestAuthority } from "./testing/test-certificates.ts";

const [ours, foreign] = [new TestAuthority(), new TestAuthority()];
const directories = new CertsDirectories();
afterAll(() => directories.remove());
afterEach(() => void vi.unstubAllEnvs());

const node = { cluster: "althing", nodeId: 1 };
const valid = { ca: ours.ca, ...ours.node(1) };
const bindingOf = (pem: string): unknown => channelBindingOf(new X509Certificate(pem));

/** Our CA with another issuer name of the same length. The check of `ca.crt` does not verify its signature. */
function issuedBy(name: (own: string) => string): string {
  const { raw, subject } = new X509Certificate(ours.ca);
  const own = subject.slice("CN=".length);
  return new X509Certificate(Buffer.from(raw.toString("latin1").replace(own, name(own)), "latin1")).toString();
}
const intermediate = issuedBy(() => new X509Certificate(foreign.ca).subject.slice("CN=".length));

test.each([
  [{ key: ours.node(1).key }, /tls\.key: it does not match the certificate .*tls\.crt$/, /althing cert issue/],
  [ours.node(1, -5), /tls\.crt: it expired on .*, and this machine's clock shows/, /althing cert renew/],
  [ours.node(1, 1), /tls\.crt: it is valid only from .*, and this machine's clock shows/, /synchronize the clocks/],
  [ours.node(2), /it is that of node 2 of cluster althing, and this is node 1 of/, /urn:althing:node:althing:1/],
  [ours.user("anna"), /it names no node/, /--id 1/],
  [{ ca: foreign.ca }, /no CA in .*ca\.crt has signed it$/, /add its CA/],
  [{ ca: valid.cert }, /ca\.crt: it contains no root certificate$/, /root CA/],
  [{ ca: new TestAuthority().ca + intermediate }, /ca\.crt: it lacks the root of the CA that has signed/, /root CA/],
  [{ ca: "" }, /ca\.crt: it contains no certificate$/, /PEM/],
  [{ cert: valid.cert.replace("MII", "AAA") }, /malformed certificate$/, /PEM/],
])("unusable files stop the start, with the cause and the next step (%#)", (change, message, next) => {
  const certsDir = directories.write("bad", { ...valid, ...change });
  expect(() => new NodeCertificates(node, { certsDir })).toThrow(
    expect.objectContaining({
      code: "CONFIG_INVALID",
      message: expect.stringMatching(message),
      details: expect.objectContaining({ next: expect.stringMatching(next) }),
    }),
  );
});

test.each([
  ["an intermediate CA with its root", intermediate + foreign.ca],
  ["a root beside a cross-signed copy", intermediate + ours.ca],
  ["a root whose issuer name differs in case", issuedBy((own) => own.toUpperCase())],
])("ca.crt may contain %s", (_, ca) => {
  expect(new NodeCertificates(node, { certsDir: directories.write("bundle", { ...valid, ca }) }).ca).toBe(ca);
});

test("a key that other users can read stops the start; one that the group can read does not", () => {
  const certsDir = directories.write("open", valid);
  chmodSync(path.join(certsDir, "tls.key"), 0o644);
  expect(() => new NodeCertificates(node, { certsDir })).toThrow("tls.key: the file is accessible to other users");
  chmodSync(path.join(certsDir, "tls.key"), 0o440);
  expect(new NodeCertificates(node, { certsDir }).report().certificates.map(({ use }) => use)).toEqual(["node", "ca"]);
});

test("changed files are used once they fit together (certificates/reload-on-use, certificates/keep-last-good)", () => {
  const events: ObservedEvent[] = [];
  const observer = { observe: (event: ObservedEvent) => void events.push(event) };
  const certificates = new NodeCertificates(node, { certsDir: directories.write("live", valid), checkMs: 0, observer });
  const reloads: unknown[] = [];
  certificates.onReload = (error) => void reloads.push(error);
  const first = certificates.peerAcceptor();
  expect(certificates.peerAcceptor()).toBe(first);
  const next = ours.node(1);
  directories.write("live", { cert: next.cert });
  expect(certificates.publicTls().channelBinding).toEqual(bindingOf(valid.cert));
  expect(certificates.report().reloadError).toMatch(/does not match/);
  directories.write("live", { key: next.key });
  expect(certificates.publicTls().channelBinding).toEqual(bindingOf(next.cert));
  expect(certificates.peerAcceptor()).not.toBe(first);
  expect(certificates.report().reloadError).toBeUndefined();
  expect(events.map(({ type }) => type)).toEqual(["certificates-not-reloaded", "certificates-reloaded"]);
  expect(reloads).toEqual([expect.stringContaining("does not match"), undefined]);
});

test("the public port can have a certificate from another CA", () => {
  const acme = foreign.node(9);
  const other = directories.write("acme", acme);
  const files = { publicCertFile: path.join(other, "tls.crt"), publicKeyFile: path.join(other, "tls.key") };
  const certificates = new NodeCertificates(node, { certsDir: directories.write("own", valid), ...files });
  expect(certificates.publicTls().channelBinding).toEqual(bindingOf(acme.cert));
  expect(certificates.report().certificates.map(({ use }) => use)).toEqual(["node", "ca", "public"]);
  expect(() => new NodeCertificates(node, { publicCertFile: files.publicCertFile })).toThrow("set both");
});

test("nodes without files share the user's local CA, which is created on first use (local-ca/created-once)", () => {
  const home = path.join(directories.root, "state");
  vi.stubEnv("XDG_STATE_HOME", home);
  const [one, two] = [1, 2].map((nodeId) => new NodeCertificates({ ...node, nodeId }));
  expect([one?.report().certificates, existsSync(home)]).toEqual([[], false]);
  expect(one?.ca).toBe(two?.ca);
  expect(one?.ca).not.toContain("PRIVATE");
  expect(statSync(localAuthorityFile()).mode & 0o777).toBe(0o600);
});

test("the local CA is not used from a directory that others can write (local-ca/own-directory)", () => {
  const home = path.join(directories.root, "shared");
  mkdirSync(path.join(home, "althing"), { recursive: true });
  chmodSync(path.join(home, "althing"), 0o777);
  vi.stubEnv("XDG_STATE_HOME", home);
  expect(() => localAuthorityFile()).toThrow("other users have access to the directory");
});

test.each(["", "relative"])(
  "XDG_STATE_HOME=%j is ignored, so the local CA is not in the working directory",
  (value) => {
    vi.stubEnv("XDG_STATE_HOME", value);
    expect(path.isAbsolute(localAuthorityFile())).toBe(true);
  },
);
