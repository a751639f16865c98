import { expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { addressOf, S3Client, type S3Request } from "./s3-client.ts";
import { type MockResponse, MockS3, s3Error } from "./testing/mock-s3.ts";

const accessKey = { id: "key", secret: "secret" };
const rejected: S3Request["rejected"] = (_, reason) => new AlthingError("REQUEST_INVALID", reason);
const put = { action: "write", bucket: "b", method: "PUT", target: "/a", body: Buffer.from("a"), rejected };
const regionsAt = ({ requests }: MockS3) => requests.map(({ headers }) => headers.authorization?.split("/")[2]);

test.each<Required<MockResponse>>([
  [301, s3Error("PermanentRedirect"), { "x-amz-bucket-region": "eu-west-1" }],
  [400, s3Error("AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>"), {}],
])("S3Client moves to the region that a response with %i names, and stays there", async (status, body, more) => {
  await using s3 = await MockS3.start();
  s3.intercept = ({ headers }) =>
    headers.authorization?.includes("/eu-west-1/") === true ? undefined : [status, body, more];
  const client = new S3Client({ endpoint: s3.endpoint, accessKey });
  await client.download(put);
  await client.download(put);
  expect(regionsAt(s3)).toEqual(["us-east-1", "eu-west-1", "eu-west-1"]);
});

test("S3Client follows one redirect, and only to the name of a region", async () => {
  await using s3 = await MockS3.start();
  const client = new S3Client({ endpoint: s3.endpoint, accessKey });
  s3.intercept = () => [301, "", { "x-amz-bucket-region": "not/a.region" }];
  await expect(client.send(put)).rejects.toThrow(/responded with 301$/);
  s3.intercept = () => [301, "", { "x-amz-bucket-region": `region-${s3.requests.length}` }];
  await expect(client.send(put)).rejects.toThrow("it names the region region-3");
  expect(regionsAt(s3)).toEqual(["us-east-1", "us-east-1", "region-2"]);
});

test("S3Client asks its source once for another token if the server reports that it has expired", async () => {
  await using s3 = await MockS3.start();
  const expired: MockResponse = [400, s3Error("ExpiredToken")];
  s3.intercept = ({ headers }) => (headers["x-amz-security-token"] === "after old" ? undefined : expired);
  const access = { endpoint: s3.endpoint, accessKey, sessionToken: "old" };
  await new S3Client(async (token) =>
    token === undefined ? access : { ...access, sessionToken: `after ${token}` },
  ).download(put);
  await expect(new S3Client(access).send(put)).rejects.toThrow("400, ExpiredToken");
  expect(s3.requests).toHaveLength(4);
});

test("S3Client says that a denied request had no credentials", async () => {
  await using s3 = await MockS3.start();
  s3.intercept = () => [403, s3Error("AccessDenied")];
  await expect(new S3Client({ endpoint: s3.endpoint }).send(put)).rejects.toThrow("the request was not signed");
});

test("addressOf() knows the domains of the regions in China and of the European Sovereign Cloud", () => {
  expect(addressOf({ region: "cn-north-1" }, "b").url).toBe("https://b.s3.cn-north-1.amazonaws.com.cn");
  expect(addressOf({ region: "eusc-de-east-1" }, "a.b").url).toBe("https://s3.eusc-de-east-1.amazonaws.eu");
});
