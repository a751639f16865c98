/** The first bytes of a connection to the public port, in arbitrary pieces: protocol detection, and the HTTP parsers. */
import { setImmediate as nextIteration } from "node:timers/promises";
import { CLIENT_PREFACE } from "../../../src/protocols/http2/frame.ts";
import { cancelRequest, encryptionRequest, startup } from "../../../src/protocols/pg/testing/raw-client.ts";
import { settingsBytes } from "../../../src/protocols/testing/http2-peer.ts";
import { Connection } from "../lib/connection.ts";
import { openNode } from "../lib/fuzzed-node.ts";
import { mutateBytes, mutateText } from "../lib/mutate.ts";
import { checkMessage, type Target } from "../lib/target.ts";

const http = (line: string, ...rest: readonly string[]): string =>
  `${line} HTTP/1.1\r\nHost: localhost:1\r\n${rest.join("\r\n")}`;
const GET = http("GET /aaa/file?versionId=null", "Range: bytes=0-1", "Connection: keep-alive", "\r\n");
const PUT = http("PUT /aaa/file", "Content-Length: 5", "x-amz-meta-a: b", "", "hello");
const requests = [
  ...[GET, PUT, PUT + GET + GET],
  http("PUT /aaa/file", "Transfer-Encoding: chunked", "Expect: 100-continue", "", "2;a=b\r\nhi\r\n0\r\nA: b\r\n\r\n"),
  http("POST /v3/kv/range", "Content-Length: 14", "Content-Type: application/json", "", '{"key":"YQ=="}'),
  http("GET /_althing/assets/a.js", "Origin: http://localhost:1", "Sec-Fetch-Site: same-origin", "\r\n"),
  http("OPTIONS /_althing/v1/node", "Origin: http://[::1]:2", "Access-Control-Request-Method: GET", "\r\n"),
  http("GET http://localhost/health", "Connection: Upgrade", "Upgrade: h2c", "Authorization: Basic YTpi", "\r\n"),
  http("CONNECT localhost:1", "\r\n"),
  http("HEAD /_althing/v1/whoami", "Forwarded: for=192.0.2.1", "Authorization: Bearer a.b", "\r\n"),
];
const binary = [
  Buffer.concat([CLIENT_PREFACE, settingsBytes([])]),
  Buffer.concat([encryptionRequest, startup()]),
  Buffer.concat([encryptionRequest.with(7, 0x30), encryptionRequest]), // GSSAPI first
  ...[startup(), cancelRequest(1, 2)],
  Buffer.from(`160301002d010000290303${"00".repeat(32)}00000213010100`, "hex"), // a TLS ClientHello
];

export const listener: Target = async (probe) => {
  const node = await openNode(probe, { guestAccess: "data" });
  await node.administer("files/create-bucket", { bucket: "aaa" });
  return {
    run: async (random) => {
      const valid = random.chance(0.3) ? random.pick(binary) : random.pick(requests);
      const isText = typeof valid === "string" && random.chance(0.7);
      const bytes = isText ? Buffer.from(mutateText(random, valid)) : mutateBytes(random, Buffer.from(valid));
      probe.sending(bytes);
      const connection = await Connection.open(node.server.address);
      const cut = random.below(random.pick([1, 10, 30, bytes.length]));
      connection.send(bytes.subarray(0, cut));
      await nextIteration();
      connection.send(bytes.subarray(cut));
      await nextIteration();
      const response = (await connection.end()).toString("latin1");
      if (/HTTP\/1\.1 5(?:00|20) /.test(response)) throw new Error(`an internal error: ${response}`);
      checkMessage(response);
      const name = response.startsWith("HTTP/") ? response.slice(0, 12) : `first byte ${response.codePointAt(0)}`;
      return { isAccepted: response !== "" && !name.endsWith(" 400"), name };
    },
    check: async () => {
      await node.administer("/v3/kv/put", { key: btoa("alive") });
    },
    close: () => node.close(),
  };
};
