import { expect, onTestFinished, test, vi } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { HttpTransport } from "../client/http/transport.ts";
import { findCluster } from "./other-nodes.ts";

test("a job that reaches one node over TLS sends its token to no other node in plaintext", async () => {
  const members = [{ clientURLs: ["https://a:1"] }, { clientURLs: ["http://b:1"] }];
  const send = vi.spyOn(HttpTransport.prototype, "send").mockResolvedValue(utf8(JSON.stringify({ members })));
  onTestFinished(() => send.mockRestore());
  const urlsFor = async (endpoint: string): Promise<readonly string[]> =>
    (await findCluster({ endpoints: [endpoint], credentials: { token: "secret" } })).urls;
  expect(await urlsFor("https://a:1")).toEqual(["https://a:1", "https://b:1"]);
  expect(await urlsFor("https://b:1")).toEqual(["https://b:1", "https://a:1"]);
  expect(await urlsFor("http://b:1")).toEqual(["http://b:1", "https://a:1"]);
});

test("a job begins with the first endpoint that responds", async () => {
  const send = vi
    .spyOn(HttpTransport.prototype, "send")
    .mockImplementation((url) =>
      url.includes("hung") ? Promise.reject(new AlthingError("TIMEOUT", "no response")) : Promise.resolve(utf8("")),
    );
  onTestFinished(() => send.mockRestore());
  const urlsFor = async (endpoints: readonly string[]): Promise<readonly string[]> =>
    (await findCluster({ endpoints, credentials: {} })).urls;
  expect(await urlsFor(["hung:1", "a:1", "b:1"])).toEqual(["http://a:1", "http://b:1", "http://hung:1"]);
  expect(await urlsFor(["a:1", "hung:1"])).toEqual(["http://a:1", "http://hung:1"]);
  const listed = await findCluster({ endpoints: "a:1, b:1" as never }); // as for `connect()`
  expect(listed.urls.map((url) => new URL(url).host)).toEqual(["a:1", "b:1"]);
  expect(await urlsFor(["hung:1", "hung:2"])).toEqual(["http://hung:1", "http://hung:2"]);
});
