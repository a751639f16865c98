// Uses the database of a running cluster from an application without an embedded node.
// Run it:  npm start, and in another terminal  npx node examples/client.ts 127.0.0.1:7400
import { connect, jsonOf } from "althing/client";

await using client = await connect(process.argv[2]); // one endpoint is enough; several allow failover
const visits = client.db.withValues(jsonOf<number>());
const count = await visits.transaction(async (tx) => {
  const next = ((await tx.get(["visits"])) ?? 0) + 1;
  tx.put(["visits"], next);
  return next;
});
console.log(`visit ${count}`);
