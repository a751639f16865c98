/** Objects of an S3 as the input of jobs: from the S3 of a node, and from a server that fails. */
// @slow
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { openHttpFiles } from "../client/http-files.ts";
import { addressOf, type S3Access, S3Client, textIn } from "../client/s3-client.ts";
import { MockS3, s3Error } from "../client/testing/mock-s3.ts";
import type { Files } from "../fs/files/files.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../protocols/testing/memory-keyspace.ts";
import { S3Rig } from "../protocols/testing/s3-rig.ts";
import { ClusterStorage } from "./cluster-storage.ts";
import { LocalStorage } from "./local-storage.ts";
import { runJobFile } from "./run-job.ts";
import { S3Sink } from "./s3-sink.ts";
import { S3Storage } from "./s3-storage.ts";

const ODD = "in/a b+ü&(1)?.txt";

let keyspace: MemoryKeyspace;
let rig: S3Rig;
let files: Files;
let s3: S3Access;
beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace });
  s3 = { endpoint: rig.endpoint, region: "eu-west-1", accessKey: { id: rig.admin.id, secret: rig.admin.secret } };
  files = openHttpFiles([rig.endpoint], { accessKey: rig.admin });
  await files.createBucket("logs");
  await files.write(`logs/${ODD}`, "one two\n".repeat(40));
  await files.write("logs/in/more/b.gz", gzipSync("two three\n"));
  for (const name of ["in/_SUCCESS", "in.txt", "index"]) await files.write(`logs/${name}`, "no\n");
});
afterAll(async () => {
  files.close();
  await rig.close();
  await keyspace.close();
});

async function textOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  let text = "";
  for await (const chunk of chunks) text += Buffer.from(chunk).toString();
  return text;
}

async function namesBelow(folder: string): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const { path } of files.list(folder)) names.push(path.slice(folder.length));
  return names;
}

test("s3-output/claimed s3-output/success-last a delivery that stops at any request is resumed or withdrawn", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-s3-sink-"));
  await mkdir(join(folder, "_bad"));
  const contents = { "_bad/map.jsonl": "{}\n", "part-00000": "größe\n", "part-00001": "" };
  for (const [name, text] of Object.entries(contents)) await writeFile(join(folder, name), text);
  const output = { storage: new LocalStorage(), folder };
  const complete = ["_SUCCESS", ...Object.keys(contents)];
  await files.createBucket("sink");
  const real = Reflect.get(S3Client.prototype, "send");
  const send = vi.spyOn(S3Client.prototype, "send");
  const outcomes = new Set<string>();
  for (let point = 0, isReached = true; isReached; point++) {
    const path = `sink/${point}`;
    const sink = new S3Sink(s3, `s3://${path}`);
    let count = 0;
    send.mockImplementation(function (this: S3Client, request) {
      return count++ < point ? real.call(this, request) : Promise.reject(new Error("crashed"));
    });
    isReached = await sink.deliver("job", output, undefined).then(
      () => false,
      () => true,
    );
    send.mockImplementation(real);
    const before = await namesBelow(`${path}/`);
    if (before.includes("_SUCCESS")) expect(before).toEqual(expect.arrayContaining(complete));
    else if (before.length > 0) await expect(new S3Storage(s3).list(`s3://${path}`)).rejects.toThrow("not finished");
    if (before.length > 0) {
      await expect(sink.deliver("other", output, undefined)).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
      expect(await sink.withdraw("other")).toBe("withdrawn");
      expect(await namesBelow(`${path}/`), "another job changes nothing").toEqual(before);
    }
    if (point % 2 === 0) await sink.deliver("job", output, undefined);
    await files.write(`${path}/notes.txt`, "of another client");
    const outcome = await sink.withdraw("job");
    expect(await files.text(`${path}/notes.txt`)).toBe("of another client");
    await files.remove(`${path}/notes.txt`);
    outcomes.add(outcome);
    const after = (await namesBelow(`${path}/`)).filter((name) => outcome === "withdrawn" || name !== "_STARTED");
    expect(after, `point ${point}`).toEqual(outcome === "delivered" ? complete : []);
    if (outcome === "delivered") expect(await files.text(`${path}/part-00000`)).toBe(contents["part-00000"]);
  }
  send.mockRestore();
  expect(outcomes.size).toBe(2);
  const call = { action: "list", bucket: "sink", target: "/?uploads=", rejected: () => expect.unreachable() };
  expect(await textIn(await new S3Client(s3).send(call)), "no upload is left").not.toContain("<Upload>");
  await rm(folder, { recursive: true });
}, 180_000);

test("s3-output/success-last a master that wakes up after a withdrawal does not mark the folder as complete", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-s3-sink-"));
  await writeFile(join(folder, "part-00000"), "a\n");
  const output = { storage: new LocalStorage(), folder };
  await files.createBucket("late");
  const real = Reflect.get(S3Client.prototype, "send");
  const send = vi.spyOn(S3Client.prototype, "send");
  for (let point = 0, isReached = true; isReached; point++) {
    const path = `late/${point}`;
    let count = 0;
    send.mockImplementation(async function (this: S3Client, request) {
      if (count++ === point) await new S3Sink(s3, `s3://${path}`).withdraw("job");
      return await real.call(this, request);
    });
    await Promise.allSettled([new S3Sink(s3, `s3://${path}`).deliver("job", output, undefined)]);
    isReached = count > point;
    const names = await namesBelow(`${path}/`);
    if (names.includes("_SUCCESS") || !isReached) expect(names, `point ${point}`).toEqual(["_SUCCESS", "part-00000"]);
  }
  send.mockRestore();
  await rm(folder, { recursive: true });
}, 180_000);

test("a job reads a folder of an S3 in several splits, and writes another", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-s3-job-"));
  const file = join(directory, "job.ts");
  const code = `import { job, lines, sum, words } from "althing/mapreduce";
    export default job({ input: lines(), map(line, emit) { for (const word of words(line)) emit(word, 1); }, reduce: sum() });`;
  await writeFile(file, code);
  const options = { s3, input: "s3://logs/in", executors: 1, splitMb: 1e-4 };
  await runJobFile(file, { ...options, output: join(directory, "out") });
  expect(await readFile(join(directory, "out/part-00000"), "utf8")).toBe("one\t40\nthree\t1\ntwo\t41\n");
  await files.createBucket("results");
  const env = {
    AWS_ENDPOINT_URL: rig.endpoint,
    AWS_ACCESS_KEY_ID: rig.admin.id,
    AWS_SECRET_ACCESS_KEY: rig.admin.secret,
  };
  const toS3 = { env, input: "s3://logs/in", output: "s3://results/größe", executors: 1 };
  expect(await runJobFile(file, toS3)).toMatchObject({ output: toS3.output });
  expect(await namesBelow("results/größe/")).toEqual(["_SUCCESS", "part-00000"]);
  expect(await files.text("results/größe/part-00000")).toBe("one\t40\nthree\t1\ntwo\t41\n");
  await expect(runJobFile(file, toS3)).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  await rm(directory, { recursive: true });
}, 180_000);

test("a listing reports each file that it keeps, in S3 and in the cluster", async () => {
  for (const [storage, root] of [
    [new S3Storage(s3), "s3://"],
    [new ClusterStorage(files), ""],
  ] as const) {
    for (const path of ["logs/in/", "logs/**.txt"]) {
      const reported: unknown[] = [];
      expect(await storage.list(root + path, undefined, (file) => reported.push(file))).toEqual(reported);
      expect(reported).toHaveLength(2);
    }
  }
});

test("job-s3/one-version a path is an object, a folder or a pattern, and an object that changes is not read", async () => {
  const storage = new S3Storage(s3);
  const names = async (path: string): Promise<readonly string[]> =>
    (await storage.list(`s3://logs/${path}`)).map((file) => file.path.slice("s3://logs/".length));
  expect(await names(ODD)).toEqual([ODD]);
  expect(await names("in/")).toEqual([ODD, "in/more/b.gz"]);
  expect(await names("**.txt")).toEqual(["in.txt", ODD]);
  expect(await names("ind")).toEqual([]);
  const [file = expect.unreachable("it was written")] = await storage.list("s3://logs/index");
  expect(await textOf(storage.read(file, 1))).toBe("o\n");
  await files.write("logs/index", "on\n");
  await expect(textOf(storage.read(file, 1))).rejects.toThrow("it has changed or vanished");
  await files.remove("logs/index");
  await expect(textOf(storage.read(file, 1))).rejects.toThrow("it has changed or vanished");
  storage.close();
  const stranger = new S3Storage({ endpoint: rig.endpoint });
  await expect(stranger.list("s3://logs")).rejects.toThrow(/403, AccessDenied.*AWS_ACCESS_KEY_ID/);
  stranger.close();
});

test("job-s3/one-version a busy server is retried, a list continues over pages, and a download where it broke off", async () => {
  const object = (key: string): string => `<Contents><Key>${key}</Key><Size>6</Size><ETag>"e"</ETag></Contents>`;
  const more = "<IsTruncated>true</IsTruncated><NextContinuationToken>a/=</NextContinuationToken>";
  let calls = 0;
  const server = createServer(({ url = "", headers: { range } }, response) => {
    if (calls++ % 2 === 0) response.writeHead(503).end();
    else if (url.endsWith("token=a%2F%3D")) response.end(`<ListBucketResult>${object("b")}</ListBucketResult>`);
    else if (range === undefined) response.end(`<ListBucketResult>${object("a")}${more}</ListBucketResult>`);
    else if (range === "bytes=0-") response.writeHead(206, { connection: "close" }).end("abcd");
    else response.writeHead(206).end("abcdef".slice(Number(/\d+/.exec(range))));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const storage = new S3Storage({ endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}` });
  const found = await storage.list("s3://bucket");
  expect(found.map(({ path }) => path)).toEqual(["s3://bucket/a", "s3://bucket/b"]);
  expect(await textOf(storage.read(found[0] ?? expect.unreachable("it is listed"), 0))).toBe("abcdef");
  storage.close();
  server.close();
});

test("a page that breaks off or times out is requested again, and a list that cannot be continued fails", async () => {
  const object = '<Contents><Key>a</Key><Size>6</Size><ETag>"e"</ETag></Contents>';
  let calls = 0;
  const server = createServer(({ url = "" }, response) => {
    // A server that has only ListObjects ignores `list-type=2`, and sends a marker instead of a token.
    const more = url.startsWith("/old/") ? "<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>" : "";
    if (calls++ === 0) response.write(`<ListBucketResult>${object}`, () => response.destroy());
    else if (calls === 2) response.writeHead(400).end("<Error><Code>RequestTimeout</Code></Error>");
    else response.end(`<ListBucketResult>${object}${more}</ListBucketResult>`);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const storage = new S3Storage({ endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}` });
  await expect.soft(storage.list("s3://bucket")).resolves.toMatchObject([{ path: "s3://bucket/a" }]);
  await expect(storage.list("s3://old")).rejects.toThrow("use a server that supports ListObjectsV2");
  storage.close();
  server.close();
});

test("a list fails if the server ignores its continuation token", async () => {
  const more = "<IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken>";
  const server = createServer((_, response) => response.end(`<ListBucketResult>${more}</ListBucketResult>`));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const storage = new S3Storage({ endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}` });
  await expect(storage.list("s3://bucket")).rejects.toThrow("has no new continuation token");
  storage.close();
  server.close();
});

test("addressOf() puts the bucket where the server looks for it", () => {
  expect(addressOf({ region: "eu-west-1" }, "b")).toEqual({ url: "https://b.s3.eu-west-1.amazonaws.com", front: "" });
  expect(addressOf({}, "a.b")).toEqual({ url: "https://s3.us-east-1.amazonaws.com", front: "/a.b" });
  expect(addressOf({ endpoint: "http://host:9000/s3/" }, "b")).toEqual({ url: "http://host:9000", front: "/s3/b" });
  expect(() => addressOf({ endpoint: "host:9000" }, "b")).toThrow("write it as http://");
});

test("a local job continues with new credentials when its first ones expire during a task", async () => {
  await using server = await MockS3.start();
  const folder = await mkdtemp(join(tmpdir(), "althing-s3-renewal-"));
  onTestFinished(() => rm(folder, { recursive: true }).finally(() => vi.unstubAllEnvs()));
  const program = `import { job, lines, sum } from "althing/mapreduce";
    export default job({ input: lines(), map: (line, emit) => emit(line, 1), reduce: sum() });`;
  await writeFile(join(folder, "count.mjs"), program);
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  vi.stubEnv("HOME", folder).stubEnv("AWS_EC2_METADATA_DISABLED", "true").stubEnv("AWS_ENDPOINT_URL", server.endpoint);
  vi.stubEnv("AWS_CONTAINER_CREDENTIALS_FULL_URI", `${server.endpoint}/role/credentials`);
  for (const name of "abcd") server.objects.set(`in/${name}`, Buffer.from("oak\n"));
  let Token = "first";
  server.intercept = ({ key, headers }) => {
    const Expiration = new Date(Date.now() + 3_600_000);
    if (key === "credentials")
      return [200, JSON.stringify({ AccessKeyId: "k", SecretAccessKey: "s", Token, Expiration })];
    if (key === "in/c") Token = "second";
    return headers["x-amz-security-token"] === Token ? undefined : [400, s3Error("ExpiredToken")];
  };
  await runJobFile(join(folder, "count.mjs"), {
    input: "s3://b/in",
    output: "s3://b/out",
    executors: 1,
    maxAttempts: 1,
  });
  expect(server.objects.get("out/part-00000")?.toString()).toBe("oak\t4\n");
  expect(server.requests.filter(({ key }) => key === "credentials")).toHaveLength(2);

  // Other machines would not renew them.
  const remote = { input: "s3://b/in", output: "s3://b/more" };
  for (const options of [
    { endpoints: [server.endpoint], sendKey: true, where: "nodes" },
    { engine: "spark", master: "local[1]" },
  ] as const)
    await expect(runJobFile(join(folder, "count.mjs"), { ...remote, ...options })).rejects.toThrow(
      /AWS credentials expire at .*, and only a local job renews them/,
    );
});
