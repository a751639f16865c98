/**
 * The JSON API's client against servers that misbehave:
 * which endpoint it calls, what it never sends twice, what it reports.
 */
// @slow

import { createServer, type RequestListener, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import { route } from "../../api/route.ts";
import { tabletRoutes } from "../../api/tablets.ts";
import { userRoutes } from "../../api/users.ts";
import { AlthingError } from "../../base/errors.ts";
import { type CliFailure, toFailure } from "../../cli/failure.ts";
import { ApiClient } from "./api-client.ts";

const read = route("GET x", "public", "read");
const readSplit = route("GET x", "public", "read", { response: tabletRoutes.split.response });
const named = route("GET x/{name}", "public", "read", { request: userRoutes.list.request });
const change = route("POST x", "public", "change");
const idempotent = route("POST x", "public", "change", { effect: "idempotent" });

const DEAD = "http://127.0.0.1:1";
const servers: Server[] = [];

async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`; // of a server that listens
}

const answer =
  (json: object, status = 200): RequestListener =>
  (_, response) =>
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(json));

const connect = (endpoints: readonly string[], timeoutMs = 5_000): ApiClient =>
  new ApiClient(endpoints, { timeoutMs, signal: new AbortController().signal });

async function failureOf(call: Promise<unknown>): Promise<CliFailure> {
  const error: unknown = await call.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  if (error instanceof AlthingError) return toFailure(error);
  throw new Error(`no failure of a command: ${String(error)}`);
}

afterEach(() => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    server.close();
  }
});

describe("ApiClient", () => {
  test("explains that the port belongs to another kind of server", async () => {
    const page = await serve((_, response) => response.writeHead(403).end("<html><h1>Forbidden</h1></html>"));
    const other = /^Cannot complete the request to \S+: a proxy or another server responded with HTTP status 403$/;
    expect((await failureOf(connect([page]).call(read))).message).toMatch(other);
    const secure = connect([page.replace("http:", "https:")]);
    expect((await failureOf(secure.call(read))).message).toContain("does not speak TLS");
  });

  test("reports a change with too large headers as rejected, not as unknown", async () => {
    const rejects = await serve((request, response) =>
      request.url === "/_althing/livez" ? answer({})(request, response) : response.writeHead(431).end(),
    );
    expect(await failureOf(connect([rejects]).call(tabletRoutes.split, { tablet: 1 }))).toMatchObject({
      code: "REQUEST_TOO_LARGE",
      message: expect.stringContaining("its URL and headers are too large; nothing was changed"),
    });
  });

  test("failover/at-most-once: a change whose response is lost is reported as unknown and not sent again; a read is sent to the next endpoint", async () => {
    let asked = 0;
    const breaks = await serve((request, response) => {
      if (request.url === "/_althing/livez") return answer({})(request, response); // the probe
      asked++;
      request.socket.destroy();
    });
    const good = await serve(answer({ left: 1, right: 2 }));
    const client = connect([breaks, good]);
    expect(await failureOf(client.call(tabletRoutes.split, { tablet: 1 }))).toMatchObject({
      exit: "failure",
      code: "OUTCOME_UNKNOWN",
      message: expect.stringMatching(/^Cannot complete the request to .* the change may or may not have happened$/),
    });
    expect(asked).toBe(1);
    expect(await client.call(readSplit)).toEqual({ left: 1, right: 2 });
    expect(asked).toBe(1); // the client avoids the endpoint that failed
    expect(await connect([breaks, good]).call(readSplit)).toEqual({ left: 1, right: 2 });
    expect(asked).toBe(2);
  });

  test("api-client/probe-first: an endpoint that accepts calls but never responds is skipped", async () => {
    const mute = await serve(() => undefined);
    const good = await serve(answer({ left: 1, right: 2 }));
    expect(await connect([mute, good], 6_000).call(tabletRoutes.split, { tablet: 1 })).toEqual({
      left: 1,
      right: 2,
    });
  });

  test("api-client/hung-node: an idempotent call leaves an endpoint that has stopped responding", async () => {
    let isHung = false;
    const hangs = await serve((request, response) => isHung || answer({})(request, response));
    const good = await serve(answer({}));
    const options = { timeoutMs: 600_000, signal: new AbortController().signal, probeAfterMs: 20, probeTimeoutMs: 200 };
    const client = new ApiClient([hangs, good], options);
    await client.call(change);
    isHung = true;
    expect(await client.call(idempotent)).toEqual({});
    expect(client.here().endpoints).toEqual([good]);
  });

  test("failover/at-most-once: a call marked as repeatable is sent to the next endpoint too", async () => {
    const breaks = await serve((request) => request.socket.destroy());
    const good = await serve(answer({}));
    expect(await connect([breaks, good]).call(idempotent)).toEqual({});
  });

  test("api-client/one-deadline: endpoints without a leader are called until the deadline, then their own error is reported", async () => {
    let asked = 0;
    const leaderless = await serve((request, response) => {
      asked++;
      const error = { code: "GROUP_NO_LEADER", message: "Cannot read: no leader is reachable", retry: "safe" };
      answer({ error }, 503)(request, response);
    });
    const start = performance.now();
    const failure = await failureOf(connect([leaderless, DEAD], 2_000).call(change));
    expect(failure).toMatchObject({ exit: "unhealthy", message: "Cannot read: no leader is reachable" });
    expect(asked).toBeGreaterThan(1);
    expect(performance.now() - start).toBeLessThan(30_000);
  });

  test("api-client/one-deadline: a call is not repeated when its response would come too late", async () => {
    const error = { code: "GROUP_NO_LEADER", message: "Cannot write: no leader is reachable", retry: "safe" };
    let asked = 0;
    const slow = await serve((request, response) => {
      asked++;
      setTimeout(() => answer({ error }, 503)(request, response), 1_000);
    });
    const failure = await failureOf(connect([slow], 2_000).call(change));
    expect({ exit: failure.exit, asked }).toEqual({ exit: "unhealthy", asked: 1 });
  });

  test("failover/fail-fast: a lost majority is reported immediately, unless another node still hopes for a leader", async () => {
    const asked = { lost: 0, electing: 0 };
    const refusal = {
      code: "GROUP_NO_LEADER",
      message: "Cannot read: no majority: node 2 is unreachable",
      retry: "safe",
    };
    const lost = await serve((request, response) => {
      asked.lost++;
      answer({ error: { ...refusal, missing: [2] } }, 503)(request, response);
    });
    expect((await failureOf(connect([lost], 60_000).call(change))).message).toBe(refusal.message);
    expect(asked.lost).toBe(1);
    const electing = await serve((request, response) => {
      const isOver = ++asked.electing > 3;
      answer(isOver ? {} : { error: refusal }, isOver ? 200 : 503)(request, response);
    });
    expect(await connect([lost, electing], 60_000).call(change)).toEqual({});
  });

  test("api-client/one-deadline: a call without a response ends at the deadline, and a change may still happen", async () => {
    const mute = await serve(() => undefined);
    expect(await failureOf(connect([mute], 2_000).call(change))).toMatchObject({
      exit: "timeout",
      code: "TIMEOUT",
      message: expect.stringContaining("the change may still happen"),
    });
    expect((await failureOf(connect([mute], 200).call(read))).message).not.toContain("may still happen");
  });

  test("names all endpoints if none can be reached", async () => {
    expect(await failureOf(connect([DEAD, "http://127.0.0.1:2"]).call(read))).toMatchObject({
      exit: "unreachable",
      message: `Cannot reach any of ${DEAD}, http://127.0.0.1:2: connection refused`,
    });
  });

  test("rejects responses that it does not understand", async () => {
    const odd = connect([await serve(answer({ left: "1" }))]);
    expect((await failureOf(odd.call(readSplit))).message).toMatch(/^Cannot read the response of .*left/);
    const page = connect([await serve((_, response) => response.writeHead(502).end("<h1>Bad gateway</h1>"))], 1_000);
    expect((await failureOf(page.call(read))).message).toContain("HTTP status 502");
    const newer = connect([await serve(answer({ error: { code: "OF_TOMORROW", message: "Cannot do it" } }, 400))]);
    expect(await failureOf(newer.call(read))).toMatchObject({ exit: "failure", code: "OF_TOMORROW" });
  });

  test("a read skips an endpoint without a keyspace, and does not wait for it", async () => {
    let requests = 0;
    const acceptor = await serve((_, response) => response.writeHead(404).end(String(++requests)));
    expect(await connect([acceptor, await serve(answer({}))]).call(read)).toEqual({});
    requests = 0;
    expect((await failureOf(connect([acceptor]).call(read))).message).toContain("it has no keyspace");
    expect(requests).toBe(1);
  });

  test("keeps the fields of a newer node, and sends names and queries percent-encoded", async () => {
    const echo = await serve((request, response) => answer({ left: 1, right: 2, url: request.url })(request, response));
    const declared = { ...named, response: readSplit.response };
    expect(await connect([echo]).call(declared, { name: "a/ü?", after: "b&c=d e", limit: undefined })).toEqual({
      ...{ left: 1, right: 2 },
      url: "/_althing/v1/x/a%2F%C3%BC%3F?after=b%26c%3Dd%20e",
    });
  });

  test("here() stays with the endpoint that responded", async () => {
    const good = await serve(answer({}));
    const client = connect([DEAD, good]);
    await client.call(read);
    expect(client.here().endpoints).toEqual([good]);
  });
});

test("an id of dots does not become a request to another route", async () => {
  const client = connect([await serve(answer({}))]);
  await expect(client.call(userRoutes.removeToken, { name: "alice", id: ".." })).rejects.toThrow("Cannot use . or ..");
  await expect(client.call(named, { name: "a..", after: "/../" })).resolves.toEqual({});
});
