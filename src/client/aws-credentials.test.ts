import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { findS3Access } from "./aws-credentials.ts";

const json = (id: string): string => JSON.stringify({ AccessKeyId: id, SecretAccessKey: "s", Token: "t" });
const ROLES = "/latest/meta-data/iam/security-credentials/";

const server = createServer(({ method, url, headers }, response) => {
  const hasToken = headers["x-aws-ec2-metadata-token"] === "session";
  if (method === "PUT") response.end("session");
  else if (method === "POST") response.end("<AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey>");
  else if (url === ROLES && hasToken) response.end("role\n");
  else if (url === `${ROLES}role` && hasToken) response.end(json("instance"));
  else if (headers.authorization === "pod") response.end(json("container"));
  else response.writeHead(403).end();
});
let home: string;
let url: string;

beforeAll(async () => {
  home = await mkdtemp(join(tmpdir(), "althing-aws-"));
  await mkdir(join(home, ".aws"));
  const config = [
    ...["[default]", "region = eu-west-1 # a comment", "ec2 =", "  endpoint_url = http://other"],
    ...["[profile größe]", "aws_access_key_id = config", "endpoint_url = http://s3"],
    ...["[profile process]", `credential_process = echo '${json("process")}'`],
    ...["[profile sso]", "sso_session = company"],
  ];
  await writeFile(join(home, ".aws/config"), config.join("\r\n"));
  await writeFile(join(home, ".aws/credentials"), "[größe]\naws_access_key_id=file\naws_secret_access_key=a#b\n");
  await writeFile(join(home, "token"), "pod\n");
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(async () => {
  server.close();
  await rm(home, { recursive: true });
});

test("findS3Access() tries the sources in the order of the AWS SDKs", async () => {
  let env: Record<string, string> = { HOME: home, AWS_EC2_METADATA_DISABLED: "true" };
  expect(await findS3Access(env)).toEqual({ region: "eu-west-1" });
  const token = join(home, "token");
  const sources = {
    instance: { AWS_EC2_METADATA_DISABLED: "", AWS_EC2_METADATA_SERVICE_ENDPOINT: url },
    container: { AWS_CONTAINER_CREDENTIALS_FULL_URI: url, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: token },
    web: { AWS_WEB_IDENTITY_TOKEN_FILE: token, AWS_ROLE_ARN: "arn", AWS_ENDPOINT_URL_STS: url },
    process: { AWS_PROFILE: "process" },
    file: { AWS_PROFILE: "größe" },
    environment: { AWS_ACCESS_KEY_ID: "environment", AWS_SECRET_ACCESS_KEY: "s" },
  };
  for (const [id, more] of Object.entries(sources)) {
    env = { ...env, ...more };
    expect((await findS3Access(env)).accessKey).toEqual({ id, secret: id === "file" ? "a#b" : "s" });
  }
  expect(await findS3Access(env)).toMatchObject({ endpoint: "http://s3", region: undefined });
});

test("findS3Access() fails if a configured source does, and does not fall back to another identity", async () => {
  const find = (env: object): Promise<unknown> => findS3Access({ HOME: home, PATH: home, ...env });
  await expect(find({ AWS_PROFILE: "none" })).rejects.toThrow("the profile none: it does not exist");
  await expect(find({ AWS_PROFILE: "sso" })).rejects.toThrow("needs version 2 of the AWS CLI");
  await expect(find({ AWS_CONTAINER_CREDENTIALS_FULL_URI: url })).rejects.toThrow("responded with 403");
  await expect(find({ AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://example.com" })).rejects.toThrow("neither local");
});
