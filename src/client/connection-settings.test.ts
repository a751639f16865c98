import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { Authority } from "../host/tls/authority.ts";
import { DAY_MS } from "../host/tls/certificate.ts";
import { type ConnectionRequest, resolveConnection } from "./connection-settings.ts";

const root = mkdtempSync(path.join(tmpdir(), "althing-settings-"));
afterAll(() => rmSync(root, { recursive: true }));
afterEach(() => void vi.restoreAllMocks());

function write(name: string, content: string | object): string {
  const file = path.join(root, name);
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, typeof content === "string" ? content : JSON.stringify(content), { mode: 0o600 });
  return file;
}

const authority = Authority.create({ nowMs: Date.now() - 9 * DAY_MS });
const ca = authority.pair.cert;
const user = authority.issue({ type: "user", name: "Zoë" });
const files = { caFile: write("ca.crt", ca), certFile: write("u.crt", user.cert), keyFile: write("u.key", user.key) };
write("password", "pä ss\n");
const profile = write("profile.json", {
  endpoints: ["10.0.0.1:7400"],
  ...{ caFile: "ca.crt", certFile: "u.crt", keyFile: "u.key", passwordFile: "password" },
});
write("app/.althing/cluster.json", { endpoints: ["http://127.0.0.1:7777"], nodes: [] });
write("app/.althing/admin.token", "of-dev\n");
write("app/.althing/ca.crt", ca);

const resolve = (request: Partial<ConnectionRequest>, env: Record<string, string> = {}) =>
  resolveConnection({ endpoints: undefined, ...request }, env, path.join(root, "app", "src"));

test("a profile supplies endpoints, the CA, a client certificate and a password", () => {
  const expected = {
    endpoints: ["https://10.0.0.1:7400"],
    credentials: { ca, ...user, user: "Zoë", password: "pä ss" },
  };
  expect(resolve({ profile })).toMatchObject(expected);
  expect(resolve({}, { ALTHING_PROFILE: profile })).toMatchObject(expected);
});

test("a token file may be the output of `althing token create`", () => {
  const tokenFile = write("created.token", "ALTHING_TOKEN=alt_abc\n");
  expect(resolve({ tokenFile }).credentials.token).toBe("alt_abc");
});

test("the first source with a credential supplies all of them: options, then environment, then profile", () => {
  const env = { ALTHING_PROFILE: profile, ALTHING_TOKEN: "of-env" };
  expect(resolve({}, env).credentials).toEqual({ ca, token: "of-env", password: "pä ss" });
  expect(resolve({ token: "of-option" }, env).credentials.token).toBe("of-option");
  expect(resolve(files, env).credentials).toMatchObject({ token: undefined, user: "Zoë" });
});

test("the token of althing dev goes only to its own endpoints (credentials/only-to-their-cluster)", () => {
  const tokenFor = (...endpoints: string[]): unknown => resolve({ endpoints }).credentials.token;
  expect(resolve({})).toMatchObject({ endpoints: ["https://127.0.0.1:7777"], credentials: { ca, token: "of-dev" } });
  expect(["localhost:7777", "https://127.0.0.1:7777"].map((one) => tokenFor(one))).toEqual(["of-dev", "of-dev"]);
  expect(tokenFor("127.0.0.1:7778")).toBeUndefined();
  expect(tokenFor("127.0.0.1:7777", "10.0.0.1:7777")).toBeUndefined();
});

test("the token of althing dev is never sent in plaintext (credentials/only-to-their-cluster)", () => {
  const endpoints = ["localhost:7777", "http://localhost:7777", "https://127.0.0.1:7777"];
  expect(resolve({ endpoints }).endpoints).toEqual(["https://localhost:7777", "https://localhost:7777", endpoints[2]]);
  expect(resolve({ endpoints, token: "another" }).endpoints).toEqual(endpoints);
});

test("another user's directory of althing dev is ignored (profile/own-files-only)", () => {
  vi.spyOn(process, "getuid").mockReturnValue(54_321);
  expect(resolve({})).toEqual({ endpoints: ["127.0.0.1:7400"], credentials: {}, profile: undefined });
});

test.each([
  { endpoints: ["http://example.com:7400"], nodes: [] },
  { endpoints: ["http://127.0.0.1:1@example.com"], nodes: [] },
  { endpoints: ["http://127.0.0.1:7400"], tokenFile: "../../app/.althing/admin.token" },
])("a found profile cannot redirect a token or name other files: %j (profile/own-files-only)", (content) => {
  const file = write("cloned/.althing/cluster.json", content);
  const found = () => resolveConnection({ endpoints: undefined }, { ALTHING_TOKEN: "t" }, path.join(root, "cloned"));
  expect(found).toThrow("it does not describe a local cluster");
  expect(resolve({ profile: file }).endpoints).toEqual(content.endpoints);
});

test("an endpoint without a scheme gets TLS when it matters (credentials/tls-unless-declined)", () => {
  const endpoints = ["a", "[::1]:1", "http://a:1"];
  expect(resolve({ endpoints }).endpoints).toEqual(endpoints);
  const secured = ["https://a:7400", "[::1]:1", "http://a:1"];
  for (const secret of [{ token: "t" }, { accessKey: { id: "i", secret: "s" } }, { password: "p" }])
    expect(resolve({ endpoints, ...secret }).endpoints).toEqual(secured);
  expect(resolve({ endpoints }, { PGPASSWORD: "p" }).endpoints).toEqual(secured);
  expect(resolve({ endpoints, ca }).endpoints).toEqual(["https://a:7400", "https://[::1]:1", "http://a:1"]);
});

test("bad input is rejected with its cause", () => {
  const open = write("open.key", user.key);
  chmodSync(open, 0o644);
  const issuedAt = (days: number) =>
    authority.issue({ type: "user", name: "a" }, { days: 1, nowMs: Date.now() + days * DAY_MS });
  const cases: readonly (readonly [Partial<ConnectionRequest>, RegExp])[] = [
    [{ ...files, keyFile: open }, /open\.key: the file is accessible to other users$/],
    [{ ...files, key: authority.pair.key }, /it does not match the certificate .*u\.crt$/],
    [{ ...files, key: "x" }, /it contains no usable key$/],
    [{ cert: user.cert }, /set both it and its private key$/],
    [issuedAt(-3), /it expired on .* UTC, and this machine's clock shows/],
    [issuedAt(3), /it is valid only from .* UTC, and this machine's clock shows/],
    [{ ca: "ca.crt" }, /it contains no certificate$/],
    [{ caFile: path.join(root, "none") }, /none: it does not exist$/],
    [{ token: "a\nb" }, /one line of ASCII/],
    [{ accessKey: { id: "Schlüssel", secret: "s" } }, /its id must be ASCII/],
    [{ tokenFile: write("empty", "\n") }, /it is empty$/],
    [{ profile: write("typo.json", { endpoints: [], cafile: "x" }) }, /did you mean caFile/],
    [{ profile: write("list.json", "[]") }, /endpoints must be an array/],
  ];
  for (const [request, message] of cases) expect(() => resolve(request)).toThrow(message);
});
