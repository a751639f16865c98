/** Details of responses on which clients of Amazon S3 rely. */
// @slow
import { createHmac } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";
import {
  FORM_HEADERS,
  formBody,
  SAMPLE_PATH,
  type SampleBucket,
  sampleBucket,
  sampleRequest,
  withHeaders,
} from "../testing/s3-samples.ts";

let rig: S3Rig;
let sample: SampleBucket;
beforeAll(async () => {
  rig = await S3Rig.open();
  sample = await sampleBucket(rig.store);
});
afterAll(() => rig.close());

const send = (call: RawCall): Promise<RawResponse> => rawCall(rig.endpoint, { key: rig.admin, ...call });

test("the preflight request of a presigned URL is served from the CORS rules", async () => {
  const preflight = async (headers: Readonly<Record<string, string>>): Promise<number> => {
    const tamper: RawCall["tamper"] = (request) =>
      Object.assign(request, { method: "OPTIONS", headers: { ...request.headers, ...headers } });
    return (await send({ path: `/${sample.bucket}/${SAMPLE_PATH}`, isPresigned: true, tamper })).status;
  };
  const origin = "https://a.test";
  expect(await preflight({ origin, "access-control-request-method": "GET" })).toBe(200);
  expect(await preflight({ origin, "access-control-request-method": "PUT" })).toBe(403);
  expect([await preflight({ origin }), await preflight({})]).toEqual([400, 400]);
});

test("a malformed form is a bad request, and a good one gets XML without a namespace", async () => {
  const post = (
    more: readonly unknown[],
    { expiration = "2999-01-01T00:00:00Z", isSigned = true } = {},
  ): Promise<RawResponse> => {
    const fields = { key: "form", success_action_status: "201" };
    const policy = btoa(JSON.stringify({ expiration, conditions: [{ bucket: sample.bucket }, fields, ...more] }));
    const signature = createHmac("sha1", rig.admin.secret).update(policy).digest("base64");
    const body = formBody({ ...fields, AWSAccessKeyId: rig.admin.id, policy, ...(isSigned && { signature }) });
    return rawCall(rig.endpoint, { method: "POST", path: `/${sample.bucket}`, headers: FORM_HEADERS, body });
  };
  expect((await post([])).text).toContain("<PostResponse><Location>");
  const wrong = [
    post([{}]),
    post([["content-length-range", 0]]),
    post([], { expiration: "2999-01-01 00:00" }),
    post([], { isSigned: false }),
  ];
  expect((await Promise.all(wrong)).map(({ status }) => status)).toEqual([400, 400, 400, 400]);
});

test("a lifecycle rule is returned in the form in which it was written", async () => {
  const path = `/${sample.bucket}?lifecycle`;
  const ruleOf = (filter: string, id = "a", days = 1): string =>
    `<Rule><ID>${id}</ID>${filter}<Status>Enabled</Status><Expiration><Days>${days}</Days></Expiration></Rule>`;
  const put = (rule: string): Promise<RawResponse> =>
    send({ method: "PUT", path, body: `<LifecycleConfiguration>${rule}</LifecycleConfiguration>` });
  for (const rule of [ruleOf("<Prefix>x/</Prefix>"), ruleOf("<Filter><Prefix>x/</Prefix></Filter>")]) {
    await put(rule);
    expect((await send({ path })).text).toContain(rule);
  }
  for (const rule of [ruleOf("", "a".repeat(256)), ruleOf("", "a", 0)])
    expect((await put(rule)).code).toBe("InvalidArgument");
});

test("Content-Encoding is returned as it was sent", async () => {
  const path = `/${sample.bucket}/encoded`;
  await send({ method: "PUT", path, body: "x", headers: { "content-encoding": "deflate, gzip" } });
  expect((await send({ method: "HEAD", path })).headers["content-encoding"]).toBe("deflate, gzip");
});

test("a copied range beyond the source is InvalidRange", async () => {
  const call = withHeaders(sampleRequest(sample, "UploadPartCopy"), { "x-amz-copy-source-range": "bytes=0-99" });
  expect((await send(call)).code).toBe("InvalidRange");
});
