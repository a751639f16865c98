import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { CommandContext } from "./context.ts";
import { parseEndpoints, resolveEndpoints } from "./endpoints.ts";
import { type Profile, readProfile, writeProfile } from "./profile.ts";

describe("parseEndpoints()", () => {
  test("takes host:port, hosts, URLs and IPv6, and drops repetitions", () => {
    expect(parseEndpoints("127.0.0.1:7400, http://a:1 ,b,[::1]:80,a:1", "--endpoints")).toEqual([
      "http://127.0.0.1:7400",
      "http://a:1",
      "http://b:7400",
      "http://[::1]:80",
    ]);
  });

  test.each(["", " , ", "http://a:1/path", "ftp://a:1", "a:0", "http://user:secret@a:1", "a b"])(
    "rejects %j",
    (text) => {
      expect(() => parseEndpoints(text, "--endpoints")).toThrow(/^Cannot use/);
    },
  );
});

describe("resolveEndpoints()", () => {
  let root = "";
  const profile: Profile = { version: 1, consensus: "raft", endpoints: ["http://127.0.0.1:7777"], nodes: [] };
  beforeAll(async () => {
    root = await mkdtemp(path.join(os.tmpdir(), "althing-endpoints-"));
    await writeProfile(path.join(root, ".althing"), profile);
    await mkdir(path.join(root, "a", "b"), { recursive: true });
  });
  afterAll(() => rm(root, { recursive: true }));

  test("uses the flag, else ALTHING_ENDPOINTS, ETCDCTL_ENDPOINTS, the nearest profile, the default", () => {
    const below = path.join(root, "a", "b");
    const both = { ALTHING_ENDPOINTS: "a:1", ETCDCTL_ENDPOINTS: "b:2" };
    expect(resolveEndpoints({ endpoints: "c:3" }, both, below).urls).toEqual(["http://c:3"]);
    expect(resolveEndpoints({}, both, below).urls).toEqual(["http://a:1"]);
    expect(resolveEndpoints({}, { ETCDCTL_ENDPOINTS: "b:2" }, below).urls).toEqual(["http://b:2"]);
    expect(resolveEndpoints({}, {}, below)).toMatchObject({
      urls: ["http://127.0.0.1:7777"],
      source: "the profile",
    });
    expect(resolveEndpoints({}, {}, os.tmpdir()).urls).toEqual(["http://127.0.0.1:7400"]);
  });

  test("other endpoints keep the branch of a variable, unless they name one", () => {
    const env = { ALTHING_URL: "a:1?branch=pr" };
    const branchAt = (endpoints: string) => resolveEndpoints({ endpoints }, env, root).credentials.branch;
    expect(["b:2", "b:2?branch=other", "b:2?branch=main"].map(branchAt)).toEqual(["pr", "other", undefined]);
    expect(resolveEndpoints({}, { ...env, ALTHING_ENDPOINTS: "b:2" }, root).credentials.branch).toBe("pr");
  });

  test("an access key from the environment requires TLS, unless the endpoint declines it", () => {
    const env = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
    expect(resolveEndpoints({ endpoints: "a:1,http://b:2" }, env, root)).toMatchObject({
      urls: ["https://a:1", "http://b:2"],
      credentials: { accessKey: { id: "id", secret: "secret" } },
    });
  });

  test("a credential in the environment is never replaced by the local administrator's token", async () => {
    const token = "t".repeat(40);
    await writeFile(path.join(root, ".althing", "admin.token"), token, { mode: 0o600 });
    const identityWith = (env: CommandContext["env"]) => {
      const { credentials } = resolveEndpoints({}, env, root);
      return credentials.token ?? credentials.accessKey?.id;
    };
    const env = { AWS_ACCESS_KEY_ID: `AL${"X".repeat(18)}`, AWS_SECRET_ACCESS_KEY: "secret" };
    expect(identityWith(env)).toBe(env.AWS_ACCESS_KEY_ID);
    expect(identityWith({ ...env, ALTHING_TOKEN: "u" })).toBe("u");
    expect(identityWith({ ...env, AWS_ACCESS_KEY_ID: `AKIA${"X".repeat(16)}` })).toBe(token);
    expect(identityWith({ ...env, AWS_ENDPOINT_URL: profile.endpoints[0] })).toBe(env.AWS_ACCESS_KEY_ID);
    for (const AWS_ENDPOINT_URL of ["https://backups.example", "http://127.0.0.1:1"])
      expect(identityWith({ ...env, AWS_ENDPOINT_URL })).toBe(token);
    expect(() => identityWith({ ...env, AWS_SECRET_ACCESS_KEY: undefined })).toThrow("set AWS_SECRET_ACCESS_KEY too");
    expect(() => identityWith({ ALTHING_TOKEN: "" })).toThrow("ALTHING_TOKEN: it is empty");
    await writeFile(path.join(root, ".althing", "credentials"), `aws_access_key_id = ${env.AWS_ACCESS_KEY_ID}\n`);
    expect(identityWith(env)).toBe(token);
    await rm(path.join(root, ".althing", "admin.token"));
  });

  test("ETCDCTL_ENDPOINTS does not redirect a named profile", () => {
    const [file, env] = [path.join(root, ".althing", "cluster.json"), { ETCDCTL_ENDPOINTS: "http://etcd:2379" }];
    expect(resolveEndpoints({ profile: file }, env, root).urls).toEqual(profile.endpoints);
    expect(resolveEndpoints({}, { ...env, ALTHING_PROFILE: file }, root).urls).toEqual(profile.endpoints);
  });

  test("a broken profile is an error that names the file", async () => {
    const directory = path.join(root, "broken");
    await mkdir(directory);
    await writeFile(path.join(directory, "cluster.json"), "{");
    await expect(readProfile(directory)).rejects.toThrow("it is not JSON");
    await writeFile(path.join(directory, "cluster.json"), '{"version":2}');
    await expect(readProfile(directory)).rejects.toThrow("version");
  });

  test("a profile that was written is read back", async () => {
    expect(await readProfile(path.join(root, ".althing"))).toEqual(profile);
  });
});
