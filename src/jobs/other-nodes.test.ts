import { expect, onTestFinished, test, vi } from "vitest";
import { utf8 } from "../base/bytes.ts";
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
