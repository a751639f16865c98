/** Every operation of S3 and STS. A request is mutated and then signed, and sometimes mutated again. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assert } from "../../../src/base/assert.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { RawCall } from "../../../src/protocols/testing/s3-rig.ts";
import {
  FORM_HEADERS,
  formBody,
  type SampleBucket,
  sampleBucket,
  sampleRequests,
} from "../../../src/protocols/testing/s3-samples.ts";
import { HttpClient, type HttpRequest, headerText, pathText, requestBytes } from "../lib/connection.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { edgeNumberText, edgeString, mutateBytes, mutateJson, mutateText } from "../lib/mutate.ts";
import { fullBodies, listParameters, objectParameters, optionalHeaders, policyOf } from "../lib/s3-documents.ts";
import { S3Signer } from "../lib/s3-signing.ts";
import type { Target } from "../lib/target.ts";

/** After so many requests little is left of a sample bucket. */
const BUCKET_INPUTS = 100;

/** Usually keeps the XML well-formed: it changes the content of an element, or repeats or removes one. */
function mutateXml(random: Prng, xml: string): string {
  const elements = [...xml.matchAll(/(?=(<(\w+)>(.*?)<\/\2>))/g)];
  if (elements.length === 0 || random.chance(0.2)) return mutateText(random, xml);
  const { 1: whole = "", 2: name, 3: text = "", index } = random.pick(elements);
  const other = /^\d+$/.test(text)
    ? edgeNumberText(random)
    : random.chance(0.5)
      ? edgeString(random)
      : mutateText(random, text);
  const changed =
    text.includes("<") || random.chance(0.3) ? whole.repeat(random.pick([0, 0, 2, 11])) : `<${name}>${other}</${name}>`;
  return xml.slice(0, index) + changed + xml.slice(index + whole.length);
}

const sometimes = (random: Prng, probability: number, text: string): string =>
  random.chance(probability) ? mutateText(random, text) : text;

function mutateFields(
  random: Prng,
  fields: Readonly<Record<string, string>>,
  probability: number,
): Record<string, string> {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, sometimes(random, probability, value)]),
  );
}

/** All operations, those with documents or many parameters, and those with many headers. */
const GROUPS = [/./, /^(?:ListObject.*|.*Upload.*|Put.*)$/, /^(?:(?:Get|Put|Copy|Head)Object|UploadPart.*)$/];

type Sample = SampleBucket & { readonly groups: readonly (readonly [string, RawCall])[][] };

function withRequests(sample: SampleBucket): Sample {
  const all = Object.entries(sampleRequests(sample));
  return { ...sample, groups: GROUPS.map((group) => all.filter(([name]) => group.test(name))) };
}

function operationRequest(random: Prng, sample: Sample): readonly [string, HttpRequest] {
  const [name, { method = "GET", path, headers = {}, body: short = "" }] = random.pick(random.pick(sample.groups));
  let body = (random.chance(0.7) ? fullBodies[name] : undefined) ?? Buffer.from(short).toString();
  if (name === "PutBucketPolicy") body = mutateJson(random, policyOf(sample.bucket, false));
  else if (body !== "" && random.chance(0.7)) body = mutateXml(random, body);
  const [resource = "", query] = path.split("?");
  const optional = name.startsWith("List") ? listParameters : [...objectParameters, `versionId=${sample.versionId}`];
  const added = random.chance(name.startsWith("List") || name === "GetObject" ? 0.7 : 0.1) ? random.between(1, 2) : 0;
  const parameters = [
    ...(query === undefined ? [] : [query]),
    ...Array.from({ length: added }, () => random.pick(optional)),
  ]
    .join("&")
    .replaceAll(/(?<==)[^&]*/g, (value) => sometimes(random, 0.3, value));
  const [, bucket = "", ...key] = resource.split("/");
  const target = [sometimes(random, 0.03, bucket), ...key.map((part) => sometimes(random, 0.08, part))].join("/");
  const groups = Array.from(
    { length: key.length > 0 && query === undefined ? random.pick([0, 1, 1, 2]) : Number(random.chance(0.1)) },
    () => random.pick(optionalHeaders),
  );
  const fields = [headers, ...groups].flatMap((group) => Object.entries(mutateFields(random, group, 0.4)));
  return [
    name,
    {
      method: random.chance(0.02) ? random.pick(["OPTIONS", "HEAD", "POST", "PUT", "PATCH"]) : method,
      path: pathText(`/${target}${parameters === "" ? "" : "?"}${parameters}`),
      headers: Object.fromEntries(fields.map(([field, value]) => [field, headerText(value).trim()])),
      body,
    },
  ];
}

function formRequest(random: Prng, signer: S3Signer, bucket: string): HttpRequest {
  const fields = {
    key: "dir/${filename}",
    success_action_redirect: "https://a.test/?a",
    "x-amz-meta-a": "é",
    ...signer.formFields,
  };
  const conditions = [
    { bucket },
    ["content-length-range", 1, 9],
    ...Object.keys(fields).map((name) => ["starts-with", `$${name}`, ""]),
  ];
  const policy = { expiration: "2200-01-01T00:00:00Z", conditions };
  const json = random.chance(0.4) ? mutateJson(random, policy) : JSON.stringify(policy);
  const form = formBody(
    { ...mutateFields(random, fields, 0.15), ...signer.signedPolicy(json) },
    sometimes(random, 0.3, "a.txt"),
  );
  const headers = { "content-type": headerText(sometimes(random, 0.05, FORM_HEADERS["content-type"])) };
  return { method: "POST", path: `/${bucket}`, headers, body: sometimes(random, 0.2, form) };
}

function stsRequest(random: Prng, bucket: string): HttpRequest {
  const Policy = random.chance(0.6)
    ? mutateJson(random, policyOf(bucket, true))
    : JSON.stringify(policyOf(bucket, true));
  const role = { RoleArn: "arn:aws:iam::000000000000:role/reader", RoleSessionName: "name", Policy };
  const fields = random.pick([
    { Action: "AssumeRole", DurationSeconds: "900", ...role },
    { Action: "AssumeRole", ...role },
    { Action: "GetSessionToken", DurationSeconds: "900" },
    { Action: "GetCallerIdentity" },
  ]) as Readonly<Record<string, string>>; // no field is undefined
  const body = String(new URLSearchParams(mutateFields(random, { ...fields, Version: "2011-06-15" }, 0.1)));
  return { method: "POST", path: "/", headers: { "content-type": "application/x-www-form-urlencoded" }, body };
}

/** Changes what the signature covers or consists of, so that the parsers before the check get bad input too. */
function tamper(random: Prng, request: HttpRequest): HttpRequest {
  const [name, value] = random.pick(Object.entries(request.headers));
  if (random.chance(0.3)) return { ...request, path: `/${pathText(mutateText(random, request.path.slice(1)))}` };
  const isV2 = random.chance(0.2);
  const changed = headerText(mutateText(random, isV2 ? `AWS key:${btoa("signature")}` : value));
  return { ...request, headers: { ...request.headers, [isV2 ? "authorization" : name]: changed } };
}

export const s3: Target = async (probe) => {
  const directory = await mkdtemp(join(tmpdir(), "althing-fuzz-"));
  const masterKeyFile = join(directory, "master.key");
  await writeFile(masterKeyFile, "7".repeat(64), { mode: 0o600 });
  const node = await openDurableNode(probe, { masterKeyFile });
  const store = node.server.node.files?.objects;
  assert(store !== undefined, "the node stores files");
  await node.administer("users", { name: "ada", admin: true });
  await node.administer("roles", { name: "reader" });
  const key = await node.users.createKey("ada");
  const [client, host] = [new HttpClient(node.server.address), node.server.address];
  let [sample, inputs] = [withRequests(await sampleBucket(store)), 0];
  const signedRequest = (random: Prng): readonly [string, HttpRequest] => {
    const withHost = (request: HttpRequest): HttpRequest => ({ ...request, headers: { host, ...request.headers } });
    const signer = new S3Signer(key);
    if (random.chance(0.05)) return ["form", withHost(formRequest(random, signer, sample.bucket))];
    if (random.chance(0.05))
      return ["STS", new S3Signer(key, "sts").inHeader(withHost(stsRequest(random, sample.bucket)))];
    const [name, unsigned] = operationRequest(random, sample);
    const request = withHost(unsigned);
    if (request.body !== "" && random.chance(/^(?:PutObject|UploadPart)$/.test(name) ? 0.6 : 0.05)) {
      const { body = "", ...head } = signer.inChunks(request, random.chance(0.5));
      const changed = random.chance(0.5) ? mutateText(random, body.toString()) : mutateBytes(random, Buffer.from(body));
      return [`${name} in chunks`, { ...head, body: random.chance(0.4) ? body : changed }];
    }
    if (random.chance(0.1)) return [name, request]; // anonymous, so that policies and ACLs are evaluated
    return [name, random.chance(0.15) ? signer.inQuery(request) : signer.inHeader(request)];
  };
  return {
    run: async (random) => {
      if (++inputs % BUCKET_INPUTS === 0)
        sample = withRequests(
          await sampleBucket(store, random.pick(["never", "enabled", "suspended", "locked"] as const)),
        );
      const [name, request] = signedRequest(random);
      const bytes = requestBytes(random.chance(0.07) ? tamper(random, request) : request);
      probe.sending(bytes);
      const { status, text } = await client.send(bytes);
      if (status === 500 || text.includes("<Code>InternalError<")) throw new Error(`${name} fails with ${text}`);
      const code = /<Code>(\w+)</.exec(text)?.[1] ?? "";
      return { isAccepted: status > 0 && status < 400, name: `${name} ${status} ${code}` };
    },
    check: async () => {
      const request = new S3Signer(key).inHeader({ method: "GET", path: "/?max-buckets=1", headers: { host } });
      const { status, text } = await client.send(requestBytes(request));
      if (status !== 200) throw new Error(`ListBuckets fails with ${status} ${text}`);
    },
    close: async () => {
      client.close();
      await node.close();
      await rm(directory, { recursive: true });
    },
  };
};
