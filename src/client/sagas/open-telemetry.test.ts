/** The spans of sagas, as OpenTelemetry's SDK exports them. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { context, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { start } from "../../althing.ts";
import type { OutboundRequest } from "../../ports/outbound.ts";
import { Participants } from "../../saga/http/participants.ts";
import { journalKinds, SagaRig } from "../../saga/testing/saga-rig.ts";
import { openEngine, SagaAbort, saga } from "../../saga.ts";
import { memoryDatabase } from "../../saga-testing.ts";
import { loadTracing } from "./open-telemetry.ts";

const exporter = new InMemorySpanExporter();
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
const tracer = trace.getTracer("application");
const tracing = await loadTracing();
beforeEach(() => exporter.reset());

/** Each span as `parent > name`, with `!` for an error. */
function tree(): readonly string[] {
  const spans = exporter.getFinishedSpans();
  const names = new Map(spans.map((span) => [span.spanContext().spanId, span.name]));
  return spans
    .map(({ name, parentSpanContext: parent, status }) => {
      return `${names.get(parent?.spanId ?? "") ?? ""} > ${name}${status.code === SpanStatusCode.ERROR ? "!" : ""}`;
    })
    .toSorted();
}

test.each(journalKinds)(
  "saga-trace/effects-only: a run that moves is one trace, without duplicates (%s)",
  async (kind) => {
    const rig = new SagaRig(kind);
    const requests: OutboundRequest[] = [];
    const response = { status: 200, headers: {}, body: "", retryAfterMs: undefined };
    const send = (request: OutboundRequest) => Promise.resolve(requests.push(request)).then(() => response);
    rig.services = { tracing, participants: new Participants({ send }, rig.clock, {}, tracing) };
    const mail = saga("mail", (ctx) => ctx.http("send", "https://mail.example/"));
    const order = saga("order", async (ctx) => {
      const charge = ({ number }: { readonly number: number }): void => {
        if (number === 1) throw new Error("busy");
        tracer.startSpan("bank").end();
      };
      await ctx.step("charge", charge, { compensate: () => undefined });
      await ctx.signal("go");
      await ctx.child("mail", mail, undefined);
      throw new SagaAbort("sold out");
    });
    const [client, first] = [await rig.engine([]), await rig.engine([order, mail])];
    const run = await rig.until(
      tracer.startActiveSpan("request", (span) => client.start(order, undefined).finally(() => span.end())),
    );
    await rig.when(async () => (await run.timeline()).some(({ type }) => type === "signal"));
    await rig.until(first.close());
    await rig.engine([order, mail]);
    await rig.until(run.signal("go"));
    await rig.failureOf(run.result());
    await rig.when(() => tree().includes("start order > saga order!"));
    expect(tree()).toEqual([
      " > request",
      "request > start order",
      "start mail > saga mail",
      "start mail > step send",
      "start order > compensate charge",
      "start order > saga order!",
      "start order > step charge",
      "start order > step charge!",
      "start order > step mail",
      "step charge > bank",
      "step mail > start mail",
    ]);
    const spans = exporter.getFinishedSpans();
    expect(new Set(spans.map((span) => span.spanContext().traceId)).size).toBe(1);
    const { traceId, spanId } = spans.find(({ name }) => name === "step send")?.spanContext() ?? {};
    expect(requests.map(({ headers }) => headers["traceparent"])).toEqual([`00-${traceId}-${spanId}-01`]);
    expect(spans.find(({ name }) => name === "compensate charge")?.attributes).toMatchObject({
      "althing.run.id": run.id,
      "althing.step.path": "charge",
    });
  },
);

const greet = saga("greet", (ctx) => ctx.step("hello", () => "halló"));

test("a run without a trace context gets a root, and one that is not sampled has no spans", async () => {
  const rig = new SagaRig();
  const untraced = await rig.engine([]);
  rig.services = { tracing };
  const engine = await rig.engine([greet]);
  const unsampled = trace.setSpanContext(context.active(), {
    traceId: "1".repeat(32),
    spanId: "2".repeat(16),
    traceFlags: 0,
  });
  await rig.until((await rig.until(context.with(unsampled, () => engine.start(greet, undefined)))).result());
  await rig.until((await rig.until(untraced.start(greet, undefined))).result());
  expect(tree()).toEqual([" > execute greet", "execute greet > saga greet", "execute greet > step hello"]);
});

test.each([
  [{}, 3],
  [{ tracing: false }, 0],
])("openEngine with %j exports %i spans", async (options, count) => {
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [greet], ...options });
  await (await engine.start(greet, undefined)).result();
  expect(tree()).toHaveLength(count);
});

test("a start inside a SQL transaction keeps the trace", async () => {
  await using node = await start({ memory: true });
  await using engine = await openEngine(node, { sagas: [greet] });
  const run = await node.sql.transaction((tx) => engine.start(greet, undefined, { tx }));
  await run.result();
  expect(tree()).toEqual([" > start greet", "start greet > saga greet", "start greet > step hello"]);
}, 120_000);

test("sagas work where @opentelemetry/api is not installed", async () => {
  const from = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);
  const program = `
    import { registerHooks } from "node:module";
    let hidden = 0;
    registerHooks({ resolve: (name, context, next) => next(name.startsWith("@opentelemetry/") ? "absent-" + ++hidden : name, context) });
    const { openEngine, saga } = await import(${from("../../saga.ts")});
    const { memoryDatabase } = await import(${from("../../saga-testing.ts")});
    const greet = saga("greet", (ctx) => ctx.step("hello", () => "halló"));
    const engine = await openEngine({ db: memoryDatabase() }, { sagas: [greet] });
    console.log(await (await engine.start(greet)).result(), hidden);
    await engine.close();`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  expect(stdout).toBe("halló 1\n");
}, 120_000);

test("a missing @opentelemetry/api is also recognized by the error code of Jest", async () => {
  const program = `
    import { registerHooks } from "node:module";
    const { loadTracing } = await import(${JSON.stringify(new URL("./open-telemetry.ts", import.meta.url).href)});
    const missing = Object.assign(new Error("Cannot find module"), { code: "MODULE_NOT_FOUND" });
    registerHooks({ resolve() { throw missing; } });
    console.log(String(await loadTracing()));`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  expect(stdout).toBe("undefined\n");
}, 120_000);

test.each(["onStart", "onEnd"] as const)("a span processor whose %s throws changes no outcome", async (method) => {
  const spy = vi.spyOn(SimpleSpanProcessor.prototype, method).mockImplementation(() => {
    throw new Error("a bug in the processor");
  });
  onTestFinished(() => spy.mockRestore());
  const once = saga("once", (ctx) => ctx.step("count", ({ number }) => number));
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [once] });
  expect(await (await engine.start(once, undefined)).result({ timeoutMs: 10_000 })).toBe(1);
  expect(spy).toHaveBeenCalled();
});
