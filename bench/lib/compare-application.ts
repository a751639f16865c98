/**
 * The application process of `npm run bench compare`: `node compare-application.ts BUILD URL`. It uses the library of
 * the given build. Each message `{ type, count }` runs that many operations and verifies their results.
 */
import { strictEqual } from "node:assert";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

export interface ApplicationRequest {
  readonly type: "transactions" | "sagas";
  readonly count: number;
}

const CONCURRENCY = 32;
const [build = "", url = ""] = process.argv.slice(2);
const entry = (name: string): string => pathToFileURL(join(build, "dist", "bundle", name)).href;
const { connect } = (await import(entry("client.js"))) as typeof import("../../src/client.ts");
const { openEngine, saga } = (await import(entry("saga.js"))) as typeof import("../../src/saga.ts");

const threeSteps = saga("three-steps", async (ctx, city: string) => {
  let length = 0;
  for (let i = 0; i < 3; i++) length += (await ctx.step("step", () => city)).length;
  return length;
});
const client = await connect(url);
let engine: ReturnType<typeof openEngine> | undefined;
let nextKey = 0;

const operations: Readonly<Record<ApplicationRequest["type"], () => Promise<void>>> = {
  transactions: async () => {
    const key = `Þórsmörk/${nextKey++}`;
    await client.db.transaction(async (tx) => {
      strictEqual(await tx.get(key), undefined);
      tx.put(key, "東京");
    });
  },
  sagas: async () => {
    engine ??= openEngine(client, { sagas: [threeSteps] });
    strictEqual(await (await (await engine).start(threeSteps, "Reykjavík")).result(), 27);
  },
};

async function run({ type, count }: ApplicationRequest): Promise<void> {
  let started = 0;
  const worker = async (): Promise<void> => {
    while (started++ < count) await operations[type]();
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  process.send?.("done");
}

process.on("message", (request: ApplicationRequest) => void run(request));
process.on("disconnect", () => process.exit());
process.send?.("ready");
