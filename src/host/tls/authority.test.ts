/** OpenSSL parses what the authority writes. The tests of the two ports verify its certificates in handshakes. */
import { createHash, X509Certificate } from "node:crypto";
import { expect, test } from "vitest";
import { Authority } from "./authority.ts";
import { anchorOf, channelBindingOf, commonNameOf, DAY_MS, expiryOf, hostsOf, nodeOf } from "./certificate.ts";

const authority = Authority.create();
const node = { cluster: "Zürich, 'a':b", nodeId: 12 };
const forHosts = (hosts: readonly string[]): X509Certificate =>
  new X509Certificate(authority.issue({ type: "node", node, hosts }).cert);

test("a node's certificate names its cluster, its id and its hosts", () => {
  const certificate = forHosts(["10.0.0.1", "::1", "2001:db8::", "::ffff:1.2.3.4", "bücher.example", "*.s3.example"]);
  expect(nodeOf(certificate)).toEqual(node);
  for (const ip of ["10.0.0.1", "::1", "2001:db8::", "::ffff:102:304"]) expect(certificate.checkIP(ip)).toBe(ip);
  expect(hostsOf(certificate).slice(-2)).toEqual(["xn--bcher-kva.example", "*.s3.example"]);
  expect(hostsOf(forHosts(hostsOf(certificate)))).toEqual(hostsOf(certificate));
  expect(certificate.ca).toBe(false);
  expect(anchorOf([certificate], [Authority.create().certificate, authority.certificate])).toBe(authority.certificate);
  expect(anchorOf([certificate], [Authority.create().certificate])).toBeUndefined();
  expect(channelBindingOf(certificate)).toEqual(createHash("sha256").update(certificate.raw).digest());
});

test.each(["", "a b", "a/b", "a, URI:urn:althing:node:x:1", "1.2.3", "a..b"])("the host %j is rejected", (host) => {
  expect(() => forHosts([host])).toThrow("neither an IP address nor a domain name");
});

test.each(["Zoë", "a,CN=b", "URI:urn:althing:node:althing:1", "x".repeat(64)])("a certificate for user %j", (name) => {
  const certificate = new X509Certificate(authority.issue({ type: "user", name }).cert);
  expect([commonNameOf(certificate), nodeOf(certificate)]).toEqual([name, undefined]);
  expect(certificate.keyUsage).toEqual(["1.3.6.1.5.5.7.3.2"]); // it cannot serve clients
});

test("a certificate expires after its days, also beyond 2049, but never after its CA", () => {
  const nowMs = Date.UTC(2049, 11, 30);
  const old = Authority.create({ nowMs, days: 10 });
  const expiry = (days: number): number =>
    expiryOf(new X509Certificate(old.issue({ type: "user", name: "a" }, { nowMs, days }).cert));
  expect([1, 5, 99].map(expiry)).toEqual([1, 5, 10].map((days) => nowMs + days * DAY_MS));
});
