/** The manager's side, against participants that respond with nonsense or never. */
import type { ServerResponse } from "node:http";
import { expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { BranchRejected } from "./protocol.ts";
import { clientOf, listen, newXid, unhurried } from "./testing/stock-service.ts";

type Reply = (response: ServerResponse) => unknown;

const reply =
  (status: number, body: string, headers = {}): Reply =>
  (response) =>
    response.writeHead(status, headers).end(body);
const fine = '{"result":1,"vote":"prepared","state":"committed","id":"a","branches":[]}';

const nonsense: Readonly<Record<string, readonly [Reply, string]>> = {
  "a page of HTML": [reply(200, "<h1>Welcome</h1>"), "no valid JSON object"],
  "an empty object": [reply(200, "{}"), "follows the protocol"],
  "other words": [reply(200, '{"vote":"yes","state":"prepared","id":7,"branches":[null]}'), "follows the protocol"],
  "202 with the right body": [reply(202, fine), "responded with 202"],
  "a proxy's 409": [reply(409, "Conflict"), "responded with 409"],
  "a redirect": [reply(307, fine, { location: "/elsewhere" }), "redirects are not followed"],
  "a huge body": [reply(200, fine + " ".repeat(1_100_000)), "at most 1048576 bytes"],
  "half of a body": [(response) => response.write(fine, () => response.destroy()), "check that it is running"],
  "a closed connection": [(response) => response.destroy(), "check that it is running"],
};

it.each(Object.entries(nonsense))(
  "tm-http/explicit-response: %s is no result, vote or state",
  async (_, [bad, text]) => {
    let respond = reply(200, fine);
    await using server = await listen((request, response) => request.resume().on("end", () => respond(response)));
    const client = clientOf(server.url);
    const xid = newXid();
    await client.begin(xid, unhurried).call("a");
    respond = bad;
    for (const request of [
      () => client.begin(newXid(), unhurried).call("a"),
      () => client.prepare(xid, unhurried),
      () => client.commit(xid, unhurried),
      () => client.rollback(xid, unhurried),
      () => client.recover(unhurried),
      () => client.identify(unhurried),
    ])
      await expect(request()).rejects.toMatchObject({ code: "UNREACHABLE", message: expect.stringContaining(text) });
  },
);

it("a rollback ends a call that gets no response, and a signal ends the rollback", async () => {
  const paths: string[] = [];
  await using server = await listen((request) => paths.push(request.url?.replace(/.*-01/, "") ?? ""));
  const client = clientOf(server.url);
  const xid = newXid();
  const branch = client.begin(xid, unhurried);
  const calls = [branch.call("a"), branch.call("b")];
  await expect.poll(() => paths, { timeout: 20_000 }).toEqual(["/calls/1"]);
  const stop = new AbortController();
  const rollback = client.rollback(xid, stop);
  for (const call of calls) await expect(call).rejects.toThrow("has not responded in time");
  await expect(branch.call("c")).rejects.toThrow("has ended");
  await expect.poll(() => paths, { timeout: 20_000 }).toEqual(["/calls/1", "/rollback"]);
  stop.abort();
  await expect(rollback).rejects.toThrow("has not responded in time");
});

it("tm-http/known-calls: prepare waits for calls, and fails after one whose outcome is unknown", async () => {
  const held = new Deferred<void>();
  await using server = await listen(async (request, response) => {
    await held.promise;
    reply(request.url?.endsWith("/calls/2") === true ? 500 : 200, fine)(response);
  });
  const client = clientOf(server.url);
  const xid = newXid();
  const branch = client.begin(xid, unhurried);
  void branch.call("a");
  void branch.call("b");
  const vote = client.prepare(xid, unhurried);
  held.resolve();
  await expect(vote).rejects.toThrow("Cannot call b");
});

it("tm-http/known-calls: a rejection that the application has not received fails the prepare", async () => {
  await using server = await listen((request, response) =>
    (request.url?.endsWith("/calls/1") === true ? reply(409, '{"reason":"sold out"}') : reply(200, fine))(response),
  );
  const client = clientOf(server.url);
  const [forgotten, late, caught] = [newXid(), newXid(), newXid()];
  const branch = client.begin(forgotten, unhurried);
  void branch.call("a");
  await branch.call("b");
  await expect(client.prepare(forgotten, unhurried)).rejects.toThrow("sold out");

  const ignore = (): void => undefined;
  void client.begin(late, unhurried).call("a").catch(ignore);
  await expect(client.prepare(late, unhurried)).rejects.toThrow("sold out");

  const other = client.begin(caught, unhurried);
  await other.call("a").catch(ignore);
  void other.call("b");
  expect(await client.prepare(caught, unhurried)).toBe("prepared");
});

it("sends a request again if its connection breaks, with its headers", async () => {
  const seen: unknown[] = [];
  await using server = await listen((request, response) =>
    seen.push(request.headers.authorization) === 1 ? response.destroy() : reply(200, fine)(response),
  );
  const client = clientOf(server.url, { headers: { Authorization: "Bearer t" } });
  expect(await client.begin(newXid(), unhurried).call("a")).toBe(1);
  expect(seen).toEqual(["Bearer t", "Bearer t"]);
});

it("a branch whose calls were all rejected is read-only, and a rejection has its details", async () => {
  await using server = await listen((_, response) => reply(409, '{"reason":"no","details":[1]}')(response));
  const client = clientOf(server.url);
  const xid = newXid();
  const error: unknown = await client
    .begin(xid, unhurried)
    .call("a")
    .catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(BranchRejected);
  expect(error).toMatchObject({ message: "no", details: { details: [1] } });
  expect(await client.prepare(xid, unhurried)).toBe("read-only");
  await expect(client.commit(xid, unhurried)).rejects.not.toBeInstanceOf(BranchRejected);
});

it("a listing ends if the participant repeats a page, or never runs out of them", async () => {
  const page = (): string => JSON.stringify({ branches: Array.from({ length: 5_000 }, () => ({ xid: newXid() })) });
  let fixed: string | undefined;
  await using server = await listen((_, response) => reply(200, fixed ?? page())(response));
  expect(await clientOf(server.url).recover(unhurried)).toHaveLength(10_000);
  fixed = page();
  await expect(clientOf(server.url).recover(unhurried)).rejects.toThrow("no valid xid");
});

it("rejects invalid URLs, secrets, headers and inputs before it sends anything", async () => {
  for (const url of ["ship", "ftp://ship", "https://a:b@ship", "https://ship/?a", "https://ship/#a"])
    expect(() => clientOf(url), url).toThrow("the URL is invalid");
  expect(() => clientOf("https://ship", { secret: undefined as never })).toThrow("the secret is empty");
  expect(() => clientOf("https://ship", { headers: { a: "b\r\nc: d" } })).toThrow("printable ASCII");
  expect(() => clientOf("https://ship", { headers: new Headers({ a: "b" }) as never })).toThrow("a plain object");
  const begin = () => clientOf("https://ship.invalid").begin(newXid(), unhurried);
  await expect(begin().call("a", new Map())).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  await expect(begin().call("a", "é".repeat(600_000))).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
});
