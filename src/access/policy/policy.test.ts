import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { parsePolicy } from "./policy.ts";
import { isLike } from "./wildcards.ts";

const resource = "arn:aws:s3:::photos/*";
const allow = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: resource };
const policyOf = (...Statement: readonly object[]): ReturnType<typeof parsePolicy> =>
  parsePolicy(JSON.stringify({ Version: "2012-10-17", Statement }), "photos");
const request = (
  conditionContext: Readonly<Record<string, string | undefined>> = {},
  more: object = {},
): Parameters<ReturnType<typeof parsePolicy>["evaluate"]>[0] => ({
  user: undefined,
  action: "s3:GetObject",
  resource: "photos/a",
  conditionContext: (key) => conditionContext[key],
  ...more,
});

describe("parsePolicy()", () => {
  test("policy/deny-overrides: a Deny is stronger than an Allow", () => {
    const policy = policyOf(allow, { ...allow, Effect: "Deny", Resource: "arn:aws:s3:::photos/secret*" });
    expect(policy.evaluate(request())).toBe("allow");
    expect(policy.evaluate(request({}, { resource: "photos/secret.txt" }))).toBe("deny");
    expect(policy.evaluate(request({}, { action: "s3:PutObject" }))).toBeUndefined();
  });

  test.each([
    [{ IpAddress: { "aws:SourceIp": ["10.0.0.0/8", "192.168.1.7"] } }, "aws:sourceip", "10.200.3.4", "11.0.0.1"],
    [{ IpAddress: { "aws:SourceIp": "127.0.0.1/32" } }, "aws:sourceip", "::ffff:127.0.0.1", "127.0.0.2"],
    [{ IpAddress: { "aws:SourceIp": "2001:DB8::/32" } }, "aws:sourceip", "2001:db8:0:1::7", "2001:db9::7"],
    [{ NotIpAddress: { "aws:SourceIp": "::1" } }, "aws:sourceip", "::2", "0:0:0:0:0:0:0:1"],
    [{ StringLike: { "s3:prefix": "猫/?" } }, "s3:prefix", "猫/😀", "猫/ab"],
    [{ StringLike: { "s3:x-amz-copy-source": "/a/*" } }, "s3:x-amz-copy-source", "a/b", "b/a"],
    [{ NumericGreaterThan: { "s3:max-keys": "10" } }, "s3:max-keys", "11", "10"],
    [
      { DateGreaterThanEquals: { "aws:CurrentTime": "2030-01-01" } },
      "aws:currenttime",
      "2030-01-01T00:00:00.000Z",
      "2029-12-31T23:59:59.999Z",
    ],
    [{ Null: { "s3:prefix": "False" } }, "s3:prefix", "", undefined],
    [{ StringLike: { "s3:prefix": "a/*/c?" } }, "s3:prefix", "a/b/b/cd", "a/b/c"],
    [{ StringNotEquals: { "s3:prefix": ["a", "b"] } }, "s3:prefix", "c", "b"],
    [{ NumericLessThanEquals: { "s3:max-keys": 10 } }, "s3:max-keys", "10", "11"],
    [
      { DateLessThan: { "aws:CurrentTime": "2030-01-01T00:00:00Z" } },
      "aws:currenttime",
      "2029-12-31T23:59:59Z",
      "2030-01-01T00:00:00Z",
    ],
    [{ Bool: { "aws:SecureTransport": false } }, "aws:securetransport", "false", "true"],
  ])("has the condition %j", (Condition, name, permission, wrong) => {
    const policy = policyOf({ ...allow, Condition });
    expect([policy.evaluate(request({ [name]: permission })), policy.evaluate(request({ [name]: wrong }))]).toEqual([
      "allow",
      undefined,
    ]);
  });

  test("a missing value fulfils only …IfExists, Null and negations", () => {
    const evaluate = (Condition: object): unknown => policyOf({ ...allow, Condition }).evaluate(request());
    expect(evaluate({ StringEquals: { "s3:prefix": "a" } })).toBeUndefined();
    expect(evaluate({ StringEqualsIfExists: { "s3:prefix": "a" } })).toBe("allow");
    expect(evaluate({ Null: { "s3:prefix": "true" } })).toBe("allow");
    expect(evaluate({ StringNotEquals: { "s3:prefix": "a" } })).toBe("allow");
  });

  test.each([
    ["an unknown element", { ...allow, Conditions: {} }],
    ["an unknown condition: policy/enforceable-only", { ...allow, Condition: { StringSounds: { "s3:prefix": "a" } } }],
    [
      "an unknown key: policy/enforceable-only",
      { ...allow, Condition: { StringEquals: { "aws:PrincipalOrgID": "o-1" } } },
    ],
    ["a name of every object as a condition", { ...allow, Condition: { constructor: { "s3:prefix": "a" } } }],
    ["no principal", { ...allow, Principal: undefined }],
    ["another bucket", { ...allow, Resource: "arn:aws:s3:::photos2/*" }],
    ["an action of another service", { ...allow, Action: "ec2:Run" }],
    ...["s3:DeleteObjects", "s3:GetObjct*", "s3:RestoreObject", "s3:CreateBucket", "s3:ListBucket", []].map(
      (Action): [string, object] => [`the action ${String(Action)}`, { ...allow, Action }],
    ),
    ["a misspelt action among others", { ...allow, Action: undefined, NotAction: ["s3:GetObject", "s3:PutObjects"] }],
    ["an action of objects on the bucket", { ...allow, Resource: "arn:aws:s3:::photos" }],
    ["both Action and NotAction", { ...allow, NotAction: "s3:PutObject" }],
    ...["arn:aws:iam::1:root", "arn:aws:iam::1:role/a", "arn:aws:iam::1:user/*", "111122223333", "a*", ""].map(
      (AWS): [string, object] => [`the principal ${AWS}`, { ...allow, Principal: { AWS } }],
    ),
    ...["${aws:userid}", "${aws:username", "${*}"].map((name): [string, object] => [
      `the variable ${name}`,
      { ...allow, Resource: `${resource}${name}` },
    ]),
    ...[
      ...["10.1.1.1/", "10.0.0.0/33", "10.0.0", "::/129", "example.com", []].map((value) => ({
        IpAddress: { "aws:SourceIp": value },
      })),
      ...["tomorrow", "2030-02-30", "2030-01-01T00:00:00"].map((value) => ({
        DateLessThan: { "aws:CurrentTime": value },
      })),
      { NumericLessThan: { "s3:max-keys": "" } },
      { Bool: { "aws:SecureTransport": "no" } },
      { Null: { "s3:prefix": "maybe" } },
      { NullIfExists: { "s3:prefix": "true" } },
      { StringEquals: { "aws:SourceIp": "10.0.0.0/8" } },
      { IpAddress: { "aws:Referer": "10.0.0.0/8" } },
      { StringEquals: { "s3:prefix": "${aws:userid}" } },
      { StringEquals: {} },
    ].map((Condition): [string, object] => [`the condition ${JSON.stringify(Condition)}`, { ...allow, Condition }]),
  ])("rejects %s", (_, statement) => {
    expect(() => policyOf(statement)).toThrow(expect.objectContaining({ name: "MalformedPolicy" }));
  });

  test("policy/enforceable-only: rejects a duplicate key, no statement, and a variable in a version without variables", () => {
    const text = JSON.stringify({ Statement: [{ ...allow, Sid: 'a":\\' }] });
    expect(parsePolicy(text, "photos").isPublic).toBe(true);
    const old = JSON.stringify({
      Version: "2008-10-17",
      Statement: { ...allow, Resource: `${resource}\${aws:username}` },
    });
    for (const wrong of [text.replace('"Effect"', '"Effect":"Deny","Effect"'), '{"Statement":[]}', old]) {
      expect(() => parsePolicy(wrong, "photos")).toThrow(expect.objectContaining({ name: "MalformedPolicy" }));
    }
  });

  test.each(["Allow", "Deny"])("substitutes the user's name in the resources and conditions of an %s", (Effect) => {
    const home = policyOf({ ...allow, Effect, Resource: "arn:aws:s3:::photos/home/${aws:username}/*" });
    const listing = policyOf({
      ...allow,
      Effect,
      Condition: { StringLike: { "s3:prefix": "home/${AWS:UserName}/*" } },
    });
    for (const user of ["ann", "bob", undefined]) {
      for (const owner of ["ann", "", "${aws:username}"]) {
        const asked = request(
          { "aws:username": user, "s3:prefix": `home/${owner}/` },
          { user, resource: `photos/home/${owner}/é` },
        );
        const expected = user === owner ? Effect.toLowerCase() : undefined;
        expect([home.evaluate(asked), listing.evaluate(asked)]).toEqual([expected, expected]);
      }
    }
  });
});

test("isLike() is fast for patterns that make others slow", () => {
  expect(isLike(`${"*a".repeat(500)}b`, "a".repeat(1_000))).toBe(false);
  expect(isLike("*.example.com", "a.b.example.com")).toBe(true);
});

test("isLike() agrees with a regular expression over code points", async () => {
  const strings = (...units: string[]): fc.Arbitrary<string> =>
    fc.string({ unit: fc.constantFrom(...units), maxLength: 5 });
  const agrees = fc.property(strings("a", "é", "😀", "*", "?"), strings("a", "é", "😀", "😁"), (pattern, text) => {
    return (
      isLike(pattern, text) === new RegExp(`^${pattern.replaceAll("?", ".").replaceAll("*", ".*")}$`, "u").test(text)
    );
  });
  await fc.assert(agrees, { seed: 1, numRuns: 3_000 });
});
