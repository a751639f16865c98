/** The examples of the Amazon S3 API reference, and what must not pass. */
import { describe, expect, test } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { readClaim, SignatureVerifier, type SignedRequest } from "./signature.ts";

const SECRET = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
const EMPTY = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
const NOW_MS = Date.parse("2013-05-24T00:00:00Z");
const host = "examplebucket.s3.amazonaws.com";
const credential = "AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request";

function authorization(signedHeaders: string, signature: string): string {
  return `AWS4-HMAC-SHA256 Credential=${credential},SignedHeaders=${signedHeaders},Signature=${signature}`;
}

const getObject: SignedRequest = {
  method: "GET",
  path: "/test.txt",
  query: "",
  headers: {
    host,
    range: "bytes=0-9",
    "x-amz-content-sha256": EMPTY,
    "x-amz-date": "20130524T000000Z",
    authorization: authorization(
      "host;range;x-amz-content-sha256;x-amz-date",
      "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
    ),
  },
};

const examples: readonly (readonly [string, SignedRequest])[] = [
  ["GET Object", getObject],
  [
    "PUT Object",
    {
      method: "PUT",
      path: "/test$file.text",
      query: "",
      headers: {
        host,
        date: "Fri, 24 May 2013 00:00:00 GMT",
        "x-amz-date": "20130524T000000Z",
        "x-amz-storage-class": "REDUCED_REDUNDANCY",
        "x-amz-content-sha256": "44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072",
        authorization: authorization(
          "date;host;x-amz-content-sha256;x-amz-date;x-amz-storage-class",
          "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd",
        ),
      },
    },
  ],
  [
    "GET Bucket Lifecycle",
    {
      method: "GET",
      path: "/",
      query: "lifecycle",
      headers: {
        host,
        "x-amz-date": "20130524T000000Z",
        "x-amz-content-sha256": EMPTY,
        authorization: authorization(
          "host;x-amz-content-sha256;x-amz-date",
          "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543",
        ),
      },
    },
  ],
  [
    "List Objects",
    {
      method: "GET",
      path: "/",
      query: "max-keys=2&prefix=J",
      headers: {
        host,
        "x-amz-date": "20130524T000000Z",
        "x-amz-content-sha256": EMPTY,
        authorization: authorization(
          "host;x-amz-content-sha256;x-amz-date",
          "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
        ),
      },
    },
  ],
  [
    "a presigned URL",
    {
      method: "GET",
      path: "/test.txt",
      query: [
        "X-Amz-Algorithm=AWS4-HMAC-SHA256",
        `X-Amz-Credential=${encodeURIComponent(credential)}`,
        "X-Amz-Date=20130524T000000Z",
        "X-Amz-Expires=86400",
        "X-Amz-SignedHeaders=host",
        "X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404",
      ].join("&"),
      headers: { host },
    },
  ],
];

function check(request: SignedRequest, nowMs = NOW_MS, secret = SECRET): string {
  try {
    const claim = readClaim(request, nowMs);
    if (claim === undefined) return "anonymous";
    new SignatureVerifier(nodeKernels).verify(request, claim, secret);
    return claim.accessKeyId;
  } catch (error) {
    return (error as { readonly code: string }).code; // an S3 error
  }
}

describe.each(examples)("the example %s", (_, request) => {
  test("is signed by its key, in any encoding of the same path and query", () => {
    expect(check(request)).toBe("AKIAIOSFODNN7EXAMPLE");
    const encoded = (text: string): string => text.replaceAll("t", "%74").replaceAll("$", "%24");
    expect(check({ ...request, path: encoded(request.path) })).toBe("AKIAIOSFODNN7EXAMPLE");
    expect(check({ ...request, query: request.query.split("&").reverse().join("&") })).toBe("AKIAIOSFODNN7EXAMPLE");
  });

  test("sigv4/covers-request: is rejected after any change", () => {
    const { headers } = request;
    expect(check(request, NOW_MS, `${SECRET}x`)).toBe("SignatureDoesNotMatch");
    expect(check({ ...request, method: "HEAD" })).toBe("SignatureDoesNotMatch");
    expect(check({ ...request, path: `${request.path}x` })).toBe("SignatureDoesNotMatch");
    expect(check({ ...request, query: `${request.query}&x` })).toBe("SignatureDoesNotMatch");
    expect(check({ ...request, headers: { ...headers, host: "other" } })).toBe("SignatureDoesNotMatch");
    for (const name of ["range", "x-amz-content-sha256", "x-amz-storage-class"]) {
      if (headers[name] === undefined) continue;
      expect(check({ ...request, headers: { ...headers, [name]: `${headers[name]}0` } }), name).toBe(
        "SignatureDoesNotMatch",
      );
    }
  });
});

test("sigv4/required-headers: a header that must be signed and is not makes the request invalid", () => {
  const headers = { ...getObject.headers, "x-amz-acl": "public-read" };
  expect(check({ ...getObject, headers })).toBe("AccessDenied");
  const { authorization: old = "", ...others } = getObject.headers;
  expect(check({ ...getObject, headers: { ...others, authorization: old.replace("host;", "") } })).toBe("AccessDenied");
  expect(check({ ...getObject, headers: { host } })).toBe("anonymous");
});

test("sigv4/validity-period: a request is valid for 15 minutes, a presigned URL as long as it says", () => {
  const minute = 60_000;
  for (const offset of [-15, 15]) expect(check(getObject, NOW_MS + offset * minute)).toBe("AKIAIOSFODNN7EXAMPLE");
  for (const offset of [-16, 16]) expect(check(getObject, NOW_MS + offset * minute)).toBe("RequestTimeTooSkewed");
  const presigned = examples[4]?.[1] ?? getObject;
  expect(check(presigned, NOW_MS + 24 * 60 * minute)).toBe("AKIAIOSFODNN7EXAMPLE");
  expect(check(presigned, NOW_MS + 24 * 60 * minute + 1)).toBe("AccessDenied");
  expect(check(presigned, NOW_MS - 16 * minute)).toBe("RequestTimeTooSkewed");
  expect(check({ ...presigned, query: presigned.query.replace("86400", "604801") })).toBe(
    "AuthorizationQueryParametersError",
  );
});

test.each([
  ["another algorithm", "AWS AKIAIOSFODNN7EXAMPLE:frJIUN8DYpKDtOLCwo//yllqDzg=", "InvalidRequest"],
  ["no fields", "AWS4-HMAC-SHA256 ", "AuthorizationHeaderMalformed"],
  ["another service", authorization("host", "0".repeat(64)).replace("/s3/", "/ec2/"), "AuthorizationHeaderMalformed"],
  [
    "another day",
    authorization("host", "0".repeat(64)).replace("20130524", "20130525"),
    "AuthorizationHeaderMalformed",
  ],
  ["a short signature", authorization("host", "0".repeat(63)), "AuthorizationHeaderMalformed"],
  ["no signed headers", authorization("", "0".repeat(64)), "AuthorizationHeaderMalformed"],
])("%s is rejected with S3's code", (_, value, code) => {
  expect(check({ ...getObject, headers: { ...getObject.headers, authorization: value } })).toBe(code);
});

test("a header whose signer was read before is checked as strictly as the first one", () => {
  expect(check(getObject)).toBe("AKIAIOSFODNN7EXAMPLE");
  const changed = (headers: SignedRequest["headers"]): string =>
    check({ ...getObject, headers: { ...getObject.headers, ...headers } });
  const signedHeaders = "host;range;x-amz-content-sha256;x-amz-date";
  expect(changed({ authorization: authorization(signedHeaders, "0".repeat(64)) })).toBe("SignatureDoesNotMatch");
  expect(changed({ authorization: authorization(signedHeaders, "g".repeat(64)) })).toBe("AuthorizationHeaderMalformed");
  expect(changed({ "x-amz-date": "20130525T000000Z" })).toBe("AuthorizationHeaderMalformed");
  expect(changed({ "x-amz-date": "20130524T990000Z" })).toBe("AuthorizationHeaderMalformed");
  expect(changed({ "x-amz-content-sha256": undefined })).toBe("InvalidRequest");
});

test("paths have the same signature exactly if they decode to the same name", () => {
  const claim = readClaim(getObject, NOW_MS);
  const verifier = new SignatureVerifier(nodeKernels);
  const names = [
    ["/a/%C3%A9!", "/%61%2f%c3%a9%21"],
    ["/a%252F%25", "/a%252F%"],
    ["/a/%25", "/a%2F%"],
    ["/%EF%BF%BD", "/%C3"],
  ];
  const signatures = names.map((paths) => [
    ...new Set(paths.map((path) => claim && verifier.signatureOf({ ...getObject, path }, claim, SECRET))),
  ]);
  expect(signatures.map(({ length }) => length)).toEqual([1, 1, 1, 1]);
  expect(new Set(signatures.flat()).size).toBe(names.length);
});
