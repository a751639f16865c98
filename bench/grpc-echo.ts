/**
 * The upper limit for every gRPC number of a node: a stand-alone server that serves `etcdserverpb.KV/Put` immediately
 * with a constant. It uses the listener and the gRPC server of the real protocol server, and nothing else. Load it with
 * h2load:
 *
 *     node bench/grpc-echo.ts --port 7411 --put /tmp/put.bin
 *     h2load -n 100000 -c 8 -m 32 -H 'content-type: application/grpc' -H 'te: trailers' -d /tmp/put.bin \
 *       http://127.0.0.1:7411/etcdserverpb.KV/Put
 *
 * `--put FILE` first writes the request body: the gRPC prefix and a PutRequest with a 4-byte key and a 256-byte value.
 */

import { writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { frameMessage } from "../src/wire/grpc.ts";
import { servePuts } from "./lib/put-server.ts";

const { values } = parseArgs({ options: { port: { type: "string", default: "7411" }, put: { type: "string" } } });

if (values.put !== undefined) {
  const key = Buffer.from("key1");
  const value = Buffer.alloc(256, "x");
  writeFileSync(
    values.put,
    frameMessage(Buffer.concat([Buffer.from([0x0a, key.length]), key, Buffer.from([0x12, 0x80, 0x02]), value])),
  );
}

await servePuts(Number(values.port), (_, reply) => reply());
process.on("SIGTERM", () => process.exit(0));
