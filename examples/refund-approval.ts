// A refund that requires human approval. The timeout is ten seconds here; in production it might be two days.
//
//   npx node examples/refund-approval.ts         prompts you
//   npx node examples/refund-approval.ts --yes   approves the refund
//   npx node examples/refund-approval.ts --late  the approval times out, and the reserved money is released
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline/promises";
import { start } from "althing";
import { openEngine, SagaAbort, saga } from "althing/saga";

const refund = saga("refund", async (ctx, { cents, waitMs }: { readonly cents: number; readonly waitMs: number }) => {
  await ctx.step("set aside", () => console.log(`${cents} cents are set aside`), {
    compensate: () => console.log(`${cents} cents are free again`),
  });
  const { ok, timedOut, by } = await ctx.approve("manager", { question: `refund ${cents} cents?`, timeoutMs: waitMs });
  if (!ok) throw new SagaAbort(timedOut ? "the approval timed out" : `${by ?? "the manager"} said no`);
  const forward = await ctx.pivot("pay", () => console.log(`${cents} cents are paid`));
  await forward.step("letter", () => console.log("the customer gets a letter"));
  return `approved by ${by ?? "the manager"}`;
});

const flags = new Set(process.argv.slice(2));
const dir = await mkdtemp(join(tmpdir(), "refund-"));
const node = await start({ dir });
const engine = await openEngine(node, { sagas: [refund] });
const run = await engine.start(refund, { cents: 4_900, waitMs: flags.has("--late") ? 1_000 : 10_000 });

if (flags.has("--yes")) await run.approve("manager", { by: "Ann" });
else if (!flags.has("--late")) {
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  const late = new AbortController();
  void run.result().catch(() => late.abort()); // the approval timed out, and the saga has ended
  const question = "refund 4900 cents? (yes or no, you have ten seconds) ";
  const answer = await terminal.question(question, { signal: late.signal }).catch(() => undefined);
  terminal.close();
  if (answer === undefined) console.log("too late");
  // Ignores the error if the run has just ended.
  else await (answer.startsWith("y") ? run.approve("manager") : run.reject("manager")).catch(() => undefined);
}

const end = await run.result().catch((error: unknown) => (error instanceof Error ? error.message : String(error)));
console.log(`the end: ${end}`);
await engine.close();
await node.close();
await rm(dir, { recursive: true });
