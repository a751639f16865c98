/**
 * A worker whose steps block or kill its process. Argument: the journal, as the URL of a PostgreSQL database, the address
 * of a node, or a directory for a node inside this process. It prints `ready ADDRESS`, and a line for each attempt.
 */
import { writeSync } from "node:fs";
import { start } from "../../../src/althing.ts";
import { connect } from "../../../src/client.ts";
import { openEngine, saga } from "../../../src/saga.ts";

const [journal = ""] = process.argv.slice(2);

const blocking = saga("blocking", (ctx, ms: number) =>
  ctx.step("render", ({ key }) => {
    writeSync(1, `attempt ${key}\n`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
  }),
);
const killing = saga("killing", (ctx) =>
  ctx.step("resize", () => process.kill(process.pid, "SIGKILL"), { retry: { maxAttempts: 2 } }),
);

const node = journal.startsWith("/") ? await start({ dir: journal }) : undefined;
const source = node ?? (journal.startsWith("postgres:") ? journal : await connect(journal));
await openEngine(source, { sagas: [blocking, killing] });
writeSync(1, `ready ${node?.address ?? journal}\n`);
