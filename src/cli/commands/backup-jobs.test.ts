import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { MockS3 } from "../../client/testing/mock-s3.ts";
import { runInProcess } from "../testing/run-in-process.ts";

test("--timeout ends the listing of a target that does not respond", async () => {
  const silent = createServer((socket) => socket.on("error", () => undefined).resume()).listen(0, "127.0.0.1");
  onTestFinished(() => void silent.close());
  await once(silent, "listening");
  vi.stubEnv("AWS_ENDPOINT_URL", `http://127.0.0.1:${(silent.address() as AddressInfo).port}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const result = await runInProcess(["backup", "list", "s3://backups/all", "--timeout", "200ms"]);
  expect(result).toMatchObject({ code: 8, stderr: expect.stringContaining("timed out after 200 ms") as unknown });
});

/** An S3 server, and an environment whose only AWS settings name it. */
async function withAwsFiles(credentials: string): Promise<MockS3> {
  const s3 = await MockS3.start();
  const folder = await mkdtemp(join(tmpdir(), "althing-aws-"));
  onTestFinished(() => rm(folder, { recursive: true }).finally(() => vi.unstubAllEnvs()));
  await writeFile(join(folder, "credentials"), credentials);
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  vi.stubEnv("HOME", folder).stubEnv("AWS_SHARED_CREDENTIALS_FILE", join(folder, "credentials"));
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true").stubEnv("AWS_ENDPOINT_URL", s3.endpoint);
  return s3;
}

test("a target is read with the key of AWS_PROFILE", async () => {
  await using s3 = await withAwsFiles("[ops]\naws_access_key_id = of-ops\naws_secret_access_key = secret\n");
  vi.stubEnv("AWS_PROFILE", "ops");
  await runInProcess(["backup", "list", "s3://backups/all"]);
  expect(s3.requests[0]?.headers.authorization).toContain("Credential=of-ops/");
});

test("a schedule does not get credentials that expire", async () => {
  await using s3 = await withAwsFiles("");
  const Expiration = new Date(Date.now() + 3_600_000);
  s3.intercept = () => [200, JSON.stringify({ AccessKeyId: "k", SecretAccessKey: "s", Token: "t", Expiration })];
  vi.stubEnv("AWS_CONTAINER_CREDENTIALS_FULL_URI", s3.endpoint);
  const create = ["backup", "schedule", "create", "daily", "s3://backups/all", "--cron", "@daily"];
  const { code, stderr } = await runInProcess([...create, "--endpoints", s3.endpoint]);
  expect([code, stderr]).toEqual([2, expect.stringContaining("--node-credentials")]);
});
