// A durable node embedded in your application. Any etcd client can connect to it.
// Run it:  npx node examples/embedded.ts
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { start } from "althing";

const dir = await mkdtemp(join(tmpdir(), "embedded-"));
{
  await using node = await start({ dir });
  await node.kv.put("greeting", "hello");
  console.log("greeting:", await node.kv.get("greeting"));
  console.log(`etcdctl --endpoints=${node.address} get greeting`);
}
{
  await using node = await start({ dir }); // reopens the data directory
  console.log("after a restart:", await node.kv.get("greeting"));
}
await rm(dir, { recursive: true });
