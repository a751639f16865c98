/**
 * Services over HTTP: what their responses mean, signatures, and a participant that does each effect once. All in virtual
 * time.
 */
import * as v from "valibot";
import { expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { OutboundRequest, OutboundResponse } from "../../ports/outbound.ts";
import { crashEverywhere, rehearse } from "../../saga-testing.ts";
import { RetryLater, SagaAbort } from "../failure.ts";
import { type Handlers, responseOf } from "../participant/participant.ts";
import { MemoryBarrier } from "../participant/testing/memory-barrier.ts";
import type { ServiceReply } from "../rehearsal/rehearse.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";
import { branchSignature, readResponse } from "./branch-protocol.ts";
import { Participants } from "./participants.ts";

const shop = "https://shop.example";
const order = saga("order", async (ctx, cents: number) => {
  const receipt = await ctx.http<{ readonly id: string }>("charge", `${shop}/charge?currency=eur`, {
    body: { cents },
    compensate: `${shop}/refund`,
  });
  await ctx.http("ship", `${shop}/ship`, { compensate: ({ reason }) => ({ url: `${shop}/return`, body: { reason } }) });
  return receipt.id;
});

/** Services behind the request, as `participant()` serves them. */
async function served(
  request: OutboundRequest,
  barrier: MemoryBarrier,
  handlers: Handlers<string[]>,
): Promise<ServiceReply> {
  const { method, url, headers, body = "" } = request;
  const target = url.slice(shop.length);
  const response = await responseOf({ method, target, headers, body: utf8(body) }, { barrier }, handlers, 0);
  return { ...response, body: response.body === "" ? undefined : JSON.parse(response.body) };
}

it("a service with the barrier does each effect once, wherever the saga's process dies", async () => {
  await crashEverywhere(async (run) => {
    const barrier = new MemoryBarrier();
    const end = await run(order, 990, {
      services: (request) =>
        served(request, barrier, {
          action: ({ branch, body }, db) => {
            db.push(`${branch} ${JSON.stringify(body)}`);
            if (branch === "ship") throw new SagaAbort("we do not deliver there", { zip: "000" });
            return { id: `r${db.length}` };
          },
          compensate: ({ branch, body }, db) => void db.push(`undo ${branch} ${JSON.stringify(body)}`),
        }),
    });
    expect(end).toMatchObject({ status: "aborted", reason: "we do not deliver there" });
    expect(barrier.committed).toEqual(['charge {"cents":990}', 'undo charge {"cents":990}']);
  });
});

it("a participant ignores what its compensation returns, such as the result of a query", async () => {
  class QueryResult {
    readonly rowCount = 1;
  }
  const barrier = new MemoryBarrier();
  const end = await rehearse(order, 990, {
    services: (request) =>
      served(request, barrier, {
        action: ({ branch }) => (branch === "ship" ? Promise.reject(new SagaAbort("no")) : { id: "r" }),
        compensate: ({ branch }, db) => {
          db.push(`undo ${branch}`);
          return new QueryResult();
        },
      }),
  });
  expect([end.status, barrier.committed]).toEqual(["aborted", ["undo charge"]]);
});

it("a request has the headers of its branch, and its response is the result", async () => {
  const seen: OutboundRequest[] = [];
  const end = await rehearse(order, 5, {
    services: (request) => {
      seen.push(request);
      return { body: { id: "é" } };
    },
  });
  expect(end.output).toBe("é");
  expect(seen[0]).toMatchObject({ method: "POST", url: `${shop}/charge?currency=eur`, body: '{"cents":5}' });
  expect(seen[0]?.headers).toMatchObject({
    "idempotency-key": expect.stringMatching(/^"rehearsal\/[0-9a-f]{24}\/charge"$/),
    "saga-run": "rehearsal",
    "saga-branch": "charge",
    "saga-op": "action",
    traceparent: expect.stringMatching(/^00-[0-9a-f]{32}-[0-9a-f]{16}-01$/),
  });
  expect(seen[1]?.headers["traceparent"]?.slice(0, 36)).toBe(seen[0]?.headers["traceparent"]?.slice(0, 36));
});

const MINUTE_MS = 60_000;

it.each<readonly [string, readonly ServiceReply[], durationMs: number, asked: readonly string[]]>([
  [
    "425 keeps its interval",
    Array<ServiceReply>(8).fill({ status: 425, headers: { "retry-after": "60" } }),
    8 * MINUTE_MS,
    [],
  ],
  [
    "503 with Retry-After is the same",
    Array<ServiceReply>(3).fill({ status: 503, headers: { "retry-after": "60" } }),
    3 * MINUTE_MS,
    [],
  ],
  ["a 500 is retried soon", [{ status: 500 }, { status: 500 }], 150, []],
  [
    "202 with Location is asked there",
    [
      { status: 202, headers: { location: "/jobs/7", "retry-after": "60" } },
      { status: 202, headers: { "retry-after": "60" } },
    ],
    2 * MINUTE_MS,
    ["GET /jobs/7", "GET /jobs/7"],
  ],
  [
    "a forgotten job is begun again",
    [{ status: 202, headers: { location: "/jobs/7" } }, { status: 404 }],
    1_000,
    ["GET /jobs/7", "POST /go"],
  ],
])("%s", async (_, replies, durationMs, asked) => {
  const seen: string[] = [];
  const go = saga("go", (ctx) => ctx.http("go", `${shop}/go`, { retry: { maxAttempts: 3 } }));
  const end = await rehearse(go, undefined, {
    services: ({ method, url }) => {
      seen.push(`${method} ${url.slice(shop.length)}`);
      return replies[seen.length - 1] ?? { body: "done" };
    },
  });
  expect(end).toMatchObject({ status: "completed", output: "done" });
  expect(end.durationMs).toBeGreaterThanOrEqual(durationMs);
  expect(end.durationMs).toBeLessThan(durationMs + 2_000);
  if (asked.length > 0) expect(seen.slice(1)).toEqual(asked);
});

it("saga-http/keeps-location: Location is polled even if Retry-After is long enough for an eviction", async () => {
  const rig = new SagaRig();
  const seen: string[] = [];
  const send = ({ method }: OutboundRequest): Promise<OutboundResponse> => {
    seen.push(method);
    // A duplicate request receives the original response.
    const status = method === "GET" && seen.length > 2 ? 200 : 202;
    return Promise.resolve({ status, headers: { location: "/jobs/7" }, body: "", retryAfterMs: 3_000 });
  };
  rig.services = { participants: new Participants({ send }, rig.clock) };
  const go = saga("go", (ctx) => ctx.http("go", `${shop}/go`).then(() => ctx.signal("end")));
  const engine = await rig.engine([go], { evictAfterMs: 500 });
  const run = await rig.until(engine.start(go, undefined));
  await rig.clock.advance(10_000);
  expect(seen).toEqual(["POST", "GET", "GET"]);
  expect((await rig.until(run.status())).wakeMs).toBeDefined();
});

it.each([
  ["ftp://shop.example", "must begin with https:// or http://"],
  ["shop", "it is not a URL"],
  ["https://me:secret@shop.example", "must not contain credentials"],
])("the URL %s parks the run", async (url, reason) => {
  const wrong = saga("wrong", (ctx) => ctx.http("go", url));
  expect(await rehearse(wrong, undefined)).toMatchObject({ status: "parked", reason: expect.stringContaining(reason) });
});

it("headers that are no plain object park the run, instead of being dropped", async () => {
  const wrong = saga("wrong", (ctx) => ctx.http("go", shop, { headers: new Headers({ a: "b" }) as never }));
  const reason = expect.stringContaining("must be a plain object");
  expect(await rehearse(wrong, undefined)).toMatchObject({ status: "parked", reason });
});

it.each([
  "https://me:hunter2@shop.example",
  "https://:hunter2@shop.example",
  "https://hunter2@shop.example",
  "https://me:hunter2/@@shop.example",
  `https://me:hunter2${"2".repeat(200)}@shop.example`,
  "ftp://me:hunter2@shop.example",
  "me:hunter2@shop.example",
  "shop.example?token=hunter2",
])("the note of a run has no credentials of the invalid URL %#", async (url) => {
  const end = await rehearse(
    saga("wrong", (ctx) => ctx.http("go", url)),
    undefined,
    { services: () => ({}) },
  );
  expect(end).toMatchObject({ status: "parked", reason: expect.stringContaining("shop.example") });
  expect(JSON.stringify(end)).not.toContain("hunter2");
});

const HUGE = 7_000_000;

it.each([
  ["a result within the payload limit", [200, 1_999_000], [200, 0], "completed"],
  ["a result above the payload limit", [200, 2_000_001], [200, 0], "parked"],
  ["a result above the response limit", [200, HUGE], [200, 0], "parked"],
  ["a rejection", [409, HUGE], [200, 0], "aborted"],
  ["the response to a compensation", [409, 0], [200, HUGE], "aborted"],
  ["a compensation's result above the payload limit", [409, 0], [200, 2_000_001], "aborted"],
  ["an error page", [500, HUGE], [200, 0], "running"],
] as const)("a large response: %s", async (_, action, compensation, expected) => {
  const rig = new SagaRig();
  const send = ({ headers, responseBytesMax }: OutboundRequest): Promise<OutboundResponse> => {
    const [status, bytes] = headers["saga-op"] === "action" ? action : compensation;
    return bytes > responseBytesMax
      ? Promise.reject(new AlthingError("REQUEST_TOO_LARGE", "Cannot read the response", { details: { status } }))
      : Promise.resolve({ status, headers: {}, body: "a".repeat(bytes), retryAfterMs: undefined });
  };
  rig.services = { participants: new Participants({ send }, rig.clock) };
  const go = saga("go", async (ctx) => {
    await ctx.http("go", `${shop}/go`, { compensate: `${shop}/undo` });
  });
  const engine = await rig.engine([go]);
  const run = await rig.until(engine.start(go, undefined));
  await rig.clock.advance(1_000);
  expect((await rig.until(run.status())).status).toBe(expected);
});

it.each([
  ["PUT", "  r ", " a b  "],
  ["put", "r", "a"],
])("a signature survives the normalization of HTTP: %s, run %j, step %j", async (method, run, branch) => {
  const rig = new SagaRig();
  const send = async (request: OutboundRequest): Promise<OutboundResponse> => {
    const headers = Object.fromEntries(Object.entries(request.headers).map(([name, value]) => [name, value.trim()]));
    const received = { method: request.method.toUpperCase(), target: "/go", headers, body: utf8("") };
    const handlers: Handlers<undefined> = { action: (call) => [call.run, call.branch] };
    return { ...(await responseOf(received, { secret: "s" }, handlers, rig.clock.wallMs())), retryAfterMs: undefined };
  };
  rig.services = { participants: new Participants({ send }, rig.clock, { [shop]: "s" }) };
  const go = saga("go", (ctx) => ctx.http(branch, `${shop}/go`, { method, retry: { maxAttempts: 1 } }));
  const engine = await rig.engine([go]);
  expect(await rig.until((await rig.until(engine.start(go, undefined, { id: run }))).result())).toEqual([run, branch]);
});

it("a step may say when it wants to be retried, however often", async () => {
  let left = 20;
  const open = saga("open", (ctx) =>
    ctx.step(
      "ask",
      () => {
        if (left-- > 0) throw new RetryLater("it opens at eight", MINUTE_MS);
      },
      { retry: { maxAttempts: 1 } },
    ),
  );
  expect(await rehearse(open, undefined)).toMatchObject({ status: "completed", durationMs: 20 * MINUTE_MS });
});

it("signature/covers-request, signature/expiry: a signature is right for one request and for a short time", () => {
  const headers = { "idempotency-key": '"r/charge"', "saga-run": "r", "saga-branch": "charge", "saga-op": "action" };
  const request = { method: "POST", target: "/charge?x=1", headers, body: utf8('{"cents":5}') };
  const nowMs = 1_767_225_600_000;
  const own = { ...request, headers: { ...headers, ...branchSignature.sign(request, "secret", nowMs) } };
  expect(branchSignature.fault(own, "secret", nowMs + 60_000)).toBeUndefined();
  expect(branchSignature.fault(own, "another", nowMs)).toBe("its signature is wrong");
  expect(branchSignature.fault(own, "secret", nowMs + 3_600_000)).toContain("too old");
  expect(branchSignature.fault(request, "secret", nowMs)).toBe("it is not signed");
  expect(branchSignature.fault({ ...own, target: "/refund?x=1" }, "secret", nowMs)).toBe("its signature is wrong");
  expect(branchSignature.fault({ ...own, target: "/charge?x=2" }, "secret", nowMs)).toBe("its signature is wrong");
  expect(branchSignature.fault({ ...own, body: utf8('{"cents":9}') }, "secret", nowMs)).toContain("its body");
  expect(branchSignature.fault({ ...own, headers: { ...own.headers, "saga-op": "compensate" } }, "secret", nowMs)).toBe(
    "its signature is wrong",
  );
  const weaker = branchSignature.sign(request, "secret", nowMs)["signature-input"]?.replace('"saga-op"', "");
  expect(
    branchSignature.fault({ ...own, headers: { ...own.headers, "signature-input": weaker } }, "secret", nowMs),
  ).toContain("does not cover");
});

it("barrier/late-action: an action that comes after its compensation is rejected, and a repeated one has its first response", async () => {
  const barrier = new MemoryBarrier();
  const pass = (branch: string, op: "action" | "compensate") =>
    barrier.pass({ run: "r", branch, op }, (db) => db.push(op));
  expect(await pass("a", "compensate")).toEqual({ type: "empty" });
  expect(await pass("a", "action")).toEqual({ type: "late" });
  expect(await pass("b", "action")).toEqual({ type: "done", value: 1 });
  expect(await pass("b", "action")).toEqual({ type: "repeated", value: 1 });
  expect(barrier.committed).toEqual(["action"]);
});

it("saga-service/signed-only, saga-service/opaque-errors: a participant returns what is wrong with a request, and nothing of its own errors", async () => {
  const heard: unknown[] = [];
  const response = async (
    headers: Readonly<Record<string, string>>,
    body: string,
    secret?: string,
  ): Promise<string> => {
    const options = {
      onError: (error: unknown) => void heard.push(error),
      body: cents,
      ...(secret === undefined ? {} : { secret }),
    };
    const handlers: Handlers<undefined, number> = {
      action: ({ body: sent }) => {
        if (sent > 100) throw new Error("the table account is locked");
        return sent;
      },
    };
    const request = { method: "POST", target: "/", headers, body: utf8(body) };
    const { status, body: text } = await responseOf(request, options, handlers, 0);
    return `${status} ${text}`;
  };
  const cents = v.number("it must be a number");
  const branch = { "idempotency-key": '"r/a"', "saga-run": "r", "saga-branch": "a", "saga-op": "action" };
  expect(await response(branch, "7")).toBe("200 7");
  expect(await response(branch, '"x"')).toBe('400 {"reason":"the body is wrong: it must be a number"}');
  expect(await response(branch, "{")).toBe('400 {"reason":"the body is not JSON"}');
  expect(await response({ ...branch, "saga-op": "compensate" }, "7")).toContain("501");
  expect(await response({}, "7")).toContain("400");
  expect(await response(branch, "7", "secret")).toBe('401 {"reason":"it is not signed"}');
  expect(heard).toEqual([]);
  expect(await response(branch, "700")).toBe('500 {"reason":"the service has failed; its log says why"}');
  expect(heard).toEqual([new Error("the table account is locked")]);
});

it("a participant responds if its schema throws, or if the details of an abort are not JSON", async () => {
  const headers = { "idempotency-key": '"r/a"', "saga-run": "r", "saga-branch": "a", "saga-op": "action" };
  const body = v.pipe(v.string(), v.transform<string, unknown>(BigInt));
  const action = ({ body: cents }: { readonly body: unknown }): never => {
    throw new SagaAbort("insufficient funds", { cents: cents as number });
  };
  const respond = (text: string) =>
    responseOf({ method: "POST", target: "/", headers, body: utf8(text) }, { body }, { action }, 0);
  expect(await respond('"x"')).toMatchObject({ status: 500 });
  expect(await respond('"7"')).toMatchObject({ status: 409, body: expect.stringContaining("insufficient funds") });
});

it.each([202, 425, 503])("status %i with Retry-After: 0 is not retried at once", (status) => {
  expect(readResponse({ status, headers: {}, body: "", retryAfterMs: 0 })).toMatchObject({ afterMs: 200 });
});

it("an integer beyond 2^53 keeps its digits from a response to the next request, and a binary response its bytes", async () => {
  const rig = new SagaRig();
  const bodies: unknown[] = [];
  const json = { headers: { "content-type": "application/json" }, body: '{"id":9007199254740993}' };
  const binary = { headers: {}, body: "", bytes: Uint8Array.of(0xff, 0) };
  const send = ({ body }: OutboundRequest): Promise<OutboundResponse> =>
    Promise.resolve({ status: 200, retryAfterMs: undefined, ...(bodies.push(body) === 1 ? json : binary) });
  rig.services = { participants: new Participants({ send }, rig.clock, {}, undefined) };
  const relay = saga("relay", async (ctx) => {
    const { id } = await ctx.http<{ readonly id: bigint }>("create", shop);
    return [id, await ctx.http("print", shop, { body: { ids: [id] } })];
  });
  const run = await rig.until((await rig.engine([relay])).start(relay, undefined));
  expect(await rig.until(run.result())).toEqual([9007199254740993n, binary.bytes]);
  expect(bodies[1]).toBe('{"ids":[9007199254740993]}');
});
