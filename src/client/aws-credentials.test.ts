/** Every source of credentials is a server of this file. */
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { findS3Access, s3SourceOf } from "./aws-credentials.ts";

const MINUTE_MS = 60_000;
const ROLES = "/latest/meta-data/iam/security-credentials/";
const expiration = (): string => new Date(Date.now() + 60 * MINUTE_MS).toISOString();
let issued = 0;
let isDown = false;

const json = (AccessKeyId: string): string =>
  JSON.stringify({ AccessKeyId, SecretAccessKey: "s", Token: `token-${++issued}`, Expiration: expiration() });

/** The key is named after the action. */
function stsResponse(action: string | null): string {
  const key = `<AccessKeyId>${action}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>`;
  const credentials = `<Credentials>${key}<Expiration>${expiration()}</Expiration></Credentials>`;
  return `<${action}Response><${action}Result>${credentials}</${action}Result></${action}Response>`;
}

const server = createServer((request, response) => {
  const { method, url, headers } = request;
  const hasToken = headers["x-aws-ec2-metadata-token"] === "session";
  if (isDown) response.writeHead(403).end();
  else if (method === "PUT") response.end("session");
  else if (method === "POST")
    void text(request).then((body) => response.end(stsResponse(new URLSearchParams(body).get("Action"))));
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
    ...["[profile process]", `credential_process = echo '{"Version":1,"AccessKeyId":"process","SecretAccessKey":"s"}'`],
    ...["[profile base]", "aws_access_key_id = base", "aws_secret_access_key = s"],
    ...["[profile role]", "role_arn = arn:aws:iam::1:role/backup", "source_profile = base", "region = eu-west-1"],
    ...["[profile broken]", "credential_process = exit 3"],
  ];
  await writeFile(join(home, ".aws/config"), config.join("\r\n"));
  await writeFile(join(home, ".aws/credentials"), "[größe]\naws_access_key_id=file\naws_secret_access_key=a#b\n");
  await writeFile(join(home, "token"), "pod");
  await once(server.listen(0, "127.0.0.1"), "listening");
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(async () => {
  server.close();
  await rm(home, { recursive: true });
});

function setEnv(variables: Readonly<Record<string, string | undefined>>): void {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
}

beforeEach(() => {
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  setEnv({ HOME: home, AWS_EC2_METADATA_DISABLED: "true" });
  setEnv({ AWS_EC2_METADATA_SERVICE_ENDPOINT: url, AWS_ENDPOINT_URL_STS: url });
});
afterEach(() => {
  isDown = false;
  vi.unstubAllEnvs();
  vi.useRealTimers();
});

test("findS3Access() tries the sources in the order of the AWS SDKs", async () => {
  expect(await findS3Access(process.env)).toEqual({ access: { region: "eu-west-1" } });
  const token = join(home, "token");
  const sources = {
    instance: { AWS_EC2_METADATA_DISABLED: undefined },
    container: { AWS_CONTAINER_CREDENTIALS_FULL_URI: url, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: token },
    AssumeRoleWithWebIdentity: { AWS_WEB_IDENTITY_TOKEN_FILE: token, AWS_ROLE_ARN: "arn:aws:iam::1:role/pod" },
    AssumeRole: { AWS_PROFILE: "role" },
    process: { AWS_PROFILE: "process" },
    file: { AWS_PROFILE: "größe" },
    environment: { AWS_ACCESS_KEY_ID: "environment", AWS_SECRET_ACCESS_KEY: "s" },
  };
  for (const [id, variables] of Object.entries(sources)) {
    setEnv(variables);
    const { access, expiresAtMs } = await findS3Access(process.env);
    expect(access.accessKey).toEqual({ id, secret: id === "file" ? "a#b" : "s" });
    expect(expiresAtMs === undefined, id).toBe(["process", "file", "environment"].includes(id));
  }
  expect((await findS3Access(process.env)).access).toMatchObject({ endpoint: "http://s3", region: undefined });
});

test("findS3Access() fails if a configured source does, and does not fall back to another identity", async () => {
  setEnv({ AWS_EC2_METADATA_DISABLED: undefined, AWS_PROFILE: "none" });
  await expect(findS3Access(process.env)).rejects.toThrow("the profile none: it does not exist");
  setEnv({ AWS_PROFILE: "broken" });
  await expect(findS3Access(process.env)).rejects.toThrow("the profile broken: Command failed: exit 3");
});

test("s3SourceOf() renews credentials before they expire, and once for all requests that were rejected", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  setEnv({ AWS_EC2_METADATA_DISABLED: undefined });
  const source = s3SourceOf(process.env);
  const tokenAfter = async (minutes: number, expired?: string): Promise<string | undefined> => {
    vi.advanceTimersByTime(minutes * MINUTE_MS);
    return (await source(expired)).sessionToken;
  };
  issued = 0;
  expect([await tokenAfter(0), await tokenAfter(54), await tokenAfter(2)]).toEqual(["token-1", "token-1", "token-2"]);
  expect(await Promise.all([tokenAfter(0, "token-2"), tokenAfter(0, "token-2")])).toEqual(["token-3", "token-3"]);
  expect(await tokenAfter(0, "token-2")).toBe("token-3");
  isDown = true;
  expect(await tokenAfter(57), "they are still valid").toBe("token-3");
  await expect(tokenAfter(4)).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  isDown = false;
  expect(await tokenAfter(0)).toBe("token-4");
});
