/** Every route of the HTTP API and of the console, and the binary calls of `althing/client`. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import type { GenericSchema } from "valibot";
import type { Prng } from "../../../src/base/prng.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import { API_PREFIX, CALLS_PATH } from "../../../src/database/remote/api-path.ts";
import { encodeCall, type TransactionCall } from "../../../src/database/remote/call-wire.ts";
import { call } from "../../../src/database/testing/arbitrary-calls.ts";
import { bucket, job, put, rows, run, staging } from "../../../src/server/testing/matrix-routes.ts";
import { matrixSchema } from "../../../src/server/testing/matrix-statements.ts";
import type { SecuredNode } from "../../../src/server/testing/secured-node.ts";
import { writePrefix } from "../../../src/wire/inode-wire.ts";
import { HttpClient, type HttpResponse, headerText, pathText, requestBytes } from "../lib/connection.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { edgeString, mutateBytes, mutateJson, mutateText, mutateValue } from "../lib/mutate.ts";
import { PgClient } from "../lib/pg-client.ts";
import { KnownValues, valueOf } from "../lib/schema-values.ts";
import { usedSchemas } from "../lib/schemas.ts";
import type { Outcome, Target } from "../lib/target.ts";

interface Route {
  readonly title: string;
  readonly method: string;
  /** It may contain `{}`. */
  readonly path: string;
  /** The body, or else the query. */
  readonly sample: object;
  readonly hasBody: boolean;
}

const listed = Object.entries(rows).flatMap(([title, row]): readonly Route[] => {
  const [kind = "", template = ""] = title.split(" ");
  if (kind === "RPC" || /\/v3|calls$/.test(template)) return [];
  const [, body, target = template] = typeof row === "string" ? [] : row;
  const [path = "", query] = (target.startsWith("/") ? target : API_PREFIX + target).split("?");
  const method = title.endsWith("/load") ? "PUT" : kind === "POST" || body !== undefined ? "POST" : "GET";
  const sample = method === "POST" ? (body ?? {}) : Object.fromEntries(new URLSearchParams(query));
  return [{ title, method, path, sample, hasBody: method === "POST" }];
});
const upload = { title: "PUT files", method: "PUT", path: `${API_PREFIX}files/aaa/file`, sample: {}, hasBody: false };
/** Routes that hash a password, collect a report or start a long task are rare. */
const routes = [...listed, upload].flatMap((route) =>
  new Array<Route>(/login|password|debug|metrics|scrub\/run|audit|users$/.test(route.title) ? 1 : 8).fill(route),
);
/** They wait for a change, a lock or another node, as long as the request says. */
const MAY_WAIT = /result$|events$|lock$|updates$|transactions\/.*(?:run|commit)$|job-sql\/load|tablets\/|drain$/;
const optionalHeaders = Object.entries({
  ...{ range: "bytes=1-3", "if-match": '"abc"', "if-none-match": "*", "last-event-id": "1", accept: "text/html" },
  ...{ "content-md5": "1B2M2Y8AsgTpgAmY7PhCfg==", "content-type": "text/plain", "idempotency-key": "k" },
  ...{ origin: "http://localhost:1", "x-forwarded-for": "192.0.2.1", cookie: "a=b", "accept-encoding": "gzip" },
});

/** 520 is an unknown outcome, as after a timeout that the request has asked for. */
function outcomeOf(title: string, { status, text }: HttpResponse): Outcome {
  const code = /^\{"error":\{"code":"(\w+)"/.exec(text)?.[1] ?? "";
  if (status === 500 || code === "INTERNAL")
    throw new Error(`${title} has the status ${status}: ${text.slice(0, 300)}`);
  return { isAccepted: status > 0 && status < 400, name: `${title} ${status} ${code}` };
}

async function checkApi(node: SecuredNode): Promise<void> {
  await node.administer("transactions/run", { statements: [{ ...put.statements[0], key: { text: "~alive" } }] });
}

/** Creates what the samples name. */
async function populate(node: SecuredNode, known: KnownValues): Promise<void> {
  const sql = new PgClient(node);
  await sql.require(matrixSchema.slice(0, 2).join(";"));
  sql.close();
  await node.administer("files/create-bucket", bucket);
  for (const name of ["users", "roles"]) await node.administer(name, { name: "999" });
  await node.administer("job-uploads", staging);
  await node.administer("jobs", { header: job });
  await node.administer("sagas/start", run);
  for (const { sample } of listed) known.add(sample);
}

/** The fields with which a request for an inode reaches a file. Earlier inputs may have removed or locked it. */
async function liveInodes(node: SecuredNode): Promise<object> {
  await node.post(node.root, "files/create-bucket", bucket);
  await node.fetch(node.root, "files/aaa/file", { method: "PUT", body: "content" });
  const referenceTo = async (path: string): Promise<object> => {
    const { json } = await node.post(node.root, "inodes/resolve", { ...bucket, path });
    return { path, inode: (json["attributes"] as { readonly inode: string } | undefined)?.inode };
  };
  const { json } = await node.post(node.root, "inodes/open-session", { ...bucket, client: "fuzz" });
  const [file, parent] = [await referenceTo("file"), await referenceTo("")];
  return { ...bucket, session: json["session"], file, parent, directory: parent };
}

/** What exists, by the segment of the path that precedes its name. */
const existing: Readonly<Record<string, string>> = { tablets: "1000", nodes: "1", sagas: "run", "saga-runs": "run" };

/** Learned from the handlers, which have the same schemas in every episode. */
const schemas = new Map<string, GenericSchema | undefined>();

export const api: Target = async (probe) => {
  const node = await openDurableNode(probe, {
    dev: { around: (network) => network, states: {}, request: () => undefined },
  });
  const client = new HttpClient(node.server.address);
  const known = new KnownValues();
  await populate(node, known);
  const base = { host: node.server.address, authorization: `Bearer ${node.root.token}` };
  for (const { title, method, path, hasBody } of listed.filter((route) => !schemas.has(route.title))) {
    usedSchemas.length = 0;
    const unknownField = hasBody ? { path, body: '{"?":1}' } : { path: `${path}?%3F=1` };
    await client.send(requestBytes({ method, headers: base, ...unknownField }));
    schemas.set(title, usedSchemas.at(-1)); // the one that has rejected the field
  }
  let [live, sequence]: [object, number] = [{}, 0];
  const inSession = (random: Prng, { title }: Route, value: unknown): unknown => {
    if (!title.includes("inodes/") || value instanceof Uint8Array) return value;
    const fields = Object.entries({ ...live, sequence: ++sequence });
    const given = value as object; // a sample, or generated from the schema of an object
    return { ...given, ...Object.fromEntries(fields.filter(([name]) => name in given && random.chance(0.95))) };
  };
  const inputOf = (random: Prng, route: Route): unknown => {
    const { title, sample } = route;
    const schema = schemas.get(title);
    const isGenerated = schema !== undefined && (sample instanceof Uint8Array || random.chance(0.8));
    return inSession(random, route, isGenerated ? valueOf(random, schema, sample, known) : sample);
  };
  const directory = await mkdtemp(join(tmpdir(), "althing-fuzz-"));
  const bodyOf = (random: Prng, { title }: Route, input: unknown): string | Uint8Array => {
    // The node acts on these URLs, so they must not name another directory or another host.
    const url = title.includes("webhook") ? "http://127.0.0.1:1" : directory;
    if (/backups|webhook/.test(title)) {
      const changed = random.chance(0.4) ? mutateValue(random, input) : input;
      return JSON.stringify(changed, (name, value: unknown) => (name === "url" ? url : value));
    }
    if (input instanceof Uint8Array) return mutateBytes(random, input);
    return random.chance(0.4) ? mutateJson(random, input) : JSON.stringify(input);
  };
  return {
    run: async (random) => {
      const route = random.pick(routes);
      const name = (_: string, at: number): string => {
        const usual = existing[route.path.slice(0, at).split("/").at(-2) ?? ""];
        if (usual !== undefined && random.chance(0.8)) return usual;
        const field = route.path.includes("transactions/") ? "handle" : random.pick(["id", "name", "session"]);
        const value = random.pick([known.pick(random, field), known.pick(random, field), "999", 1, edgeString(random)]);
        return pathText(typeof value === "string" || typeof value === "number" ? String(value) : "2");
      };
      let path = route.path.replaceAll("{}", name);
      const isPathChanged = random.chance(0.05);
      if (isPathChanged) path = path.replace(/(?<=\/)[^/]*$/, (last) => pathText(mutateText(random, last)));
      const input = inputOf(random, route);
      let body = route.hasBody
        ? bodyOf(random, route, input)
        : route.method === "PUT"
          ? mutateText(random, "1\n2\n")
          : "";
      if (typeof body === "string" && path.endsWith("inodes/write"))
        body = Buffer.concat([writePrefix(input as never), Buffer.alloc(random.below(3))]); // any JSON
      if (!route.hasBody) {
        const query = random.chance(0.3) ? mutateValue(random, input, true) : input;
        path += `?${queryText(query)}`;
      }
      const [header, value] = random.pick(optionalHeaders);
      const headers = random.chance(0.15) ? { ...base, [header]: headerText(mutateText(random, value)) } : base;
      const bytes = requestBytes({ method: route.method, path, headers, body });
      probe.sending(bytes);
      const response = await client.send(bytes, isPathChanged || MAY_WAIT.test(route.title));
      if (response.status === 200 && /^\{.{0,2000}\}\n$/.test(response.text)) known.add(JSON.parse(response.text));
      return outcomeOf(route.title, response);
    },
    check: async () => {
      await checkApi(node);
      live = await liveInodes(node);
    },
    close: async () => {
      client.close();
      await node.close();
      await rm(directory, { recursive: true });
    },
  };
};

/** Replaces keys and values by few, so that calls meet the rows of earlier ones. */
function withFewKeys(random: Prng, value: unknown): unknown {
  if (value instanceof Uint8Array) return random.chance(0.9) ? encodeKey("fuzz", `k${random.below(8)}`, 100) : value;
  if (Array.isArray(value)) return value.map((item) => withFewKeys(random, item));
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, withFewKeys(random, field)]));
}

/** One transaction is open at a time, so that only a watch can wait. */
export const calls: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const client = new HttpClient(node.server.address);
  const headers = { host: node.server.address, authorization: `Bearer ${node.root.token}` };
  const post = (body: Uint8Array, mayWait: boolean): Promise<HttpResponse> =>
    client.send(requestBytes({ method: "POST", path: CALLS_PATH, headers, body }), mayWait);
  let open: TransactionCall | undefined;
  const abort = async (): Promise<void> => {
    if (open !== undefined) await post(encodeCall({ ...open, number: 0, action: { type: "abort" } }), false);
    open = undefined;
  };
  return {
    run: async (random) => {
      const [drawn] = await fc.sample(call, { seed: random.u32(), numRuns: 1 });
      if (drawn === undefined) throw new Error("Cannot generate a call");
      const action = withFewKeys(random, drawn.action) as TransactionCall["action"]; // only bytes have changed
      const isStep = action.type === "run" || action.type === "commit";
      if (action.type === "read" || action.type === "watch" || random.chance(0.1)) await abort();
      const number = drawn.number === 0 ? 0 : (open?.number ?? 0) + 1;
      const next = { ...drawn, ...open, number, action, isRetry: random.chance(0.05) };
      if (isStep) open = next;
      const valid = encodeCall(next);
      // The handle stays, or the transaction would keep its locks until it expires.
      const head = 1 + next.handle.length;
      const bytes = random.chance(0.4)
        ? Buffer.concat([valid.subarray(0, head), mutateBytes(random, valid.subarray(head))])
        : valid;
      probe.sending(bytes);
      const response = await post(bytes, action.type === "watch" || bytes !== valid);
      open ??= bytes === valid ? undefined : next;
      if (action.type !== "run" || response.status !== 200) await abort();
      return outcomeOf("step" in action ? `${action.type} ${action.step.type}` : action.type, response);
    },
    check: () => checkApi(node),
    close: () => {
      client.close();
      return node.close();
    },
  };
};

/** Other values become strings. A mutation may leave one that cannot, such as an object with the key `toString`. */
function queryText(query: unknown): string {
  try {
    return String(new URLSearchParams(query as Record<string, string>));
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    return String(new URLSearchParams({ query: JSON.stringify(query) }));
  }
}
