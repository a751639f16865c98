import { X509Certificate } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Authority } from "../../host/tls/authority.ts";
import { ClusterDirectory } from "../certs/cluster-directory.ts";
import type { CommandContext } from "../context.ts";
import { issue, renew, rotateCa } from "./cert.ts";

const ignore = (): void => undefined;
const output = { record: ignore, table: ignore, note: ignore };
const context = { env: {}, output } as unknown as CommandContext; // nothing else is used

test("renewal keeps a key under the same CA, and replaces it under a new one", async () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-cert-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const directory = new ClusterDirectory(dir);
  directory.addAuthority([]);
  const subject = { type: "node", node: { cluster: "althing", nodeId: 1 }, hosts: ["localhost"] } as const;
  const stolen = directory.issue(subject).key;
  const key = (): string => readFileSync(directory.filesOf(subject).keyFile, "utf8");

  await renew(context, { dir });
  expect(key()).toBe(stolen);
  await rotateCa(context, { dir });
  await renew(context, { dir });
  expect(key()).not.toBe(stolen);
  await rotateCa(context, { dir, finish: true });
  expect(directory.trusted()).toHaveLength(1);
});

test.each([
  [2, 2],
  [1_000, 1_000],
])("a user's certificate for %i days is renewed for %i", async (days, renewed) => {
  const dir = mkdtempSync(join(tmpdir(), "althing-cert-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const directory = new ClusterDirectory(dir);
  directory.addAuthority([]);
  await issue(context, { dir, user: "anna", days });
  await renew(context, { dir });
  const { validToDate } = new X509Certificate(readFileSync(directory.issued()[0]?.certFile ?? ""));
  expect(Math.round((validToDate.getTime() - Date.now()) / 86_400_000)).toBe(renewed);
});

test("a rotation that was interrupted before it stored the new key cannot be finished, and starts again", async () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-cert-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const directory = new ClusterDirectory(dir);
  const stolen = directory.addAuthority([]).certificate;
  directory.issue({ type: "user", name: "anna" });
  directory.trust([Authority.create().certificate, stolen]);

  await expect(rotateCa(context, { dir, finish: true })).rejects.toThrow("none is in progress");
  await rotateCa(context, { dir });
  await expect(rotateCa(context, { dir })).rejects.toMatchObject({ next: expect.stringContaining("cert renew") });
  await renew(context, { dir });
  await rotateCa(context, { dir, finish: true });
  expect(directory.trusted().map(({ fingerprint256 }) => fingerprint256 === stolen.fingerprint256)).toEqual([false]);
});

test("the end of a rotation can be repeated if it failed to replace the CAs of a node", async () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-cert-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const directory = new ClusterDirectory(dir);
  directory.addAuthority([]);
  directory.issue({ type: "node", node: { cluster: "althing", nodeId: 1 }, hosts: ["localhost"] });
  await rotateCa(context, { dir });
  await renew(context, { dir });
  const file = directory.file("node-1", "certs", "ca.crt");
  rmSync(file);
  mkdirSync(file);

  await expect(rotateCa(context, { dir, finish: true })).rejects.toThrow("EISDIR");
  rmSync(file, { recursive: true });
  await rotateCa(context, { dir, finish: true });
  expect(readFileSync(file, "utf8").match(/BEGIN/g)).toHaveLength(1);
});

test("the hint for an existing certificate renews only that one, in the same directory", async () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-cert-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const directory = new ClusterDirectory(dir);
  directory.addAuthority([]);
  directory.issue({ type: "user", name: "anna" });
  await expect(issue({ env: {} } as CommandContext, { dir, user: "anna" })).rejects.toMatchObject({
    next: expect.stringContaining(`cert renew --user anna --dir ${dir} `),
  });
});
