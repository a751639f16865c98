/** Backups to S3 with the AWS role of the node. */
// @slow
import { devNull } from "node:os";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { MockS3, s3Error } from "../client/testing/mock-s3.ts";
import { SecuredNode } from "./testing/secured-node.ts";

let node: SecuredNode;
let s3: MockS3;
let Token = "first";
const target = { url: "s3://b/backups", s3: { nodeCredentials: true } };

beforeAll(async () => {
  s3 = await MockS3.start();
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  vi.stubEnv("AWS_CONFIG_FILE", devNull).stubEnv("AWS_SHARED_CREDENTIALS_FILE", devNull);
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true").stubEnv("AWS_ENDPOINT_URL", s3.endpoint);
  vi.stubEnv("AWS_CONTAINER_CREDENTIALS_FULL_URI", `${s3.endpoint}/role/credentials`);
  s3.intercept = ({ key, headers }) => {
    const Expiration = new Date(Date.now() + 3_600_000);
    if (key === "credentials")
      return [200, JSON.stringify({ AccessKeyId: "k", SecretAccessKey: "s", Token, Expiration })];
    if (s3.objects.size > 0) Token = "second";
    return headers["x-amz-security-token"] === Token ? undefined : [400, s3Error("ExpiredToken")];
  };
  node = await SecuredNode.open();
  await node.addUser("root", "admin");
});
afterAll(async () => {
  await node.close();
  await s3[Symbol.asyncDispose]();
  vi.unstubAllEnvs();
});

test("a backup uses the role of the node, and renews it", async () => {
  const { id } = await node.administer("backups/jobs", { target });
  const job = async (): Promise<unknown> => await (await node.fetch(node.root, `backups/jobs/${String(id)}`)).json();
  await expect.poll(job, { interval: 100 }).toMatchObject({ state: "succeeded" });
  expect(s3.requests.filter(({ key }) => key === "credentials")).toHaveLength(2);
});

test("backup-routes/node-credentials: they need the permission operate, and go to no server that the caller names", async () => {
  await using other = await MockS3.start();
  expect((await node.post(await node.addUser("clerk", "backup cluster"), "backups/jobs", { target })).status).toBe(403);
  const elsewhere = { ...target, s3: { ...target.s3, endpoint: other.endpoint } };
  expect((await node.post(node.root, "backups/jobs", { target: elsewhere })).status).toBe(400);
  expect(other.requests).toEqual([]);
});

test("backup-schedule/owner-permitted: a schedule with the role of the node stops if its owner loses operate", async () => {
  const operator = await node.addUser("operator", "backup,operate cluster");
  const schedule = { name: "often", cron: "* * * * * *", target: { ...target, url: "s3://b/scheduled" } };
  expect((await node.post(operator, "backups/schedules", schedule)).status).toBe(200);
  await node.revoke(operator, "operate cluster");
  const schedules = async (): Promise<string> => await (await node.fetch(node.root, "backups/schedules")).text();
  await expect.poll(schedules, { interval: 100 }).toContain("operator lacks the permission operate");
});
