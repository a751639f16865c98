/** Errors keep their class, code, properties and cause through the journal. */
import { expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { crashEverywhere } from "../saga-testing.ts";
import { errorOf, type Failure, failureOfAttempt, SagaAbort, StepFailed } from "./failure.ts";
import { saga } from "./saga.ts";
import { SagaRig } from "./testing/saga-rig.ts";

class Declined extends SagaAbort {
  readonly cards = ["Visa", "銀聯"];
  readonly at = new Date(5);

  get first(): string | undefined {
    return this.cards[0];
  }
}
class Stolen extends Declined {}
class Unreachable extends Error {
  readonly code = "ECONNRESET";
}

const stored = (error: unknown): Failure => JSON.parse(JSON.stringify(failureOfAttempt(error))) as Failure;
const thrown = (error: Error) => (): never => {
  throw error;
};

test("saga-error/declared-classes: the saga sees the same errors after a crash at any point", async () => {
  const pay = saga("pay", { errors: [Declined, Unreachable] }, async (ctx) => {
    const caught = (error: unknown): unknown => error;
    const stolen = new Stolen("it was stolen", { card: 1 }, { code: 43, cause: new RangeError("limit") });
    const first = await ctx.step("charge", thrown(stolen)).catch(caught);
    const failing = thrown(new TypeError("fetch failed", { cause: new Unreachable("reset") }));
    const second = await ctx.step("notify", failing, { retry: { maxAttempts: 2 } }).catch(caught);
    await ctx.sleep(10);
    if (!(first instanceof Declined && second instanceof StepFailed && second.cause instanceof TypeError)) return [];
    const { cause } = second.cause;
    const { message, details, code, at } = first;
    const inner = [first.cause instanceof RangeError, cause instanceof Unreachable && cause.code];
    return [first instanceof Stolen, first.first, message, details, code, at, ...inner];
  });
  await crashEverywhere(async (rehearse) => {
    const { output } = await rehearse(pay, undefined);
    expect(output).toEqual([false, "Visa", "it was stolen", { card: 1 }, 43, new Date(5), true, "ECONNRESET"]);
  });
});

test("the class passes through a parent that does not declare it, to a caller in another process", async () => {
  const rig = new SagaRig();
  const child = saga("child", (ctx) => ctx.step("charge", thrown(new Stolen("no", { card: 1 }, { code: "stolen" }))));
  const parent = saga("parent", (ctx) => ctx.child("pay", child, undefined));
  await rig.engine([parent, child]);
  const client = await rig.engine([]);
  const run = await rig.until(client.start({ ...parent, errors: [Stolen] }, undefined));
  const { code, cause } = (await rig.failureOf(run.result())) as AlthingError;
  expect([code, cause]).toEqual(["SAGA_ABORTED", expect.any(Stolen)]);
  expect(cause).toMatchObject({ message: "child: no", code: "stolen", details: { card: 1 }, first: "Visa" });
  const undeclared = ((await rig.failureOf(client.run(run.id).result())) as Error).cause;
  expect(Object.getPrototypeOf(undeclared)).toBe(SagaAbort.prototype);
});

test("StepFailed has the code of the last attempt, and an AlthingError stays one", async () => {
  const rig = new SagaRig();
  const missing = thrown(new AlthingError("NOT_FOUND", "Cannot find it", { details: { path: "a" } }));
  const reads = saga("reads", (ctx) => ctx.step("read", missing, { retry: { maxAttempts: 1 } }));
  const run = await rig.until((await rig.engine([reads])).start(reads, undefined));
  const { cause } = (await rig.failureOf(run.result())) as Error;
  expect(cause).toBeInstanceOf(StepFailed);
  expect(cause).toMatchObject({ code: "NOT_FOUND", cause: { retry: "never", details: { path: "a" } } });
});

test("a hostile error has a record of bounded size", () => {
  const error = Object.assign(new Error("a".repeat(1e6)), { page: "b".repeat(1e6), socket: new Map(), port: 80 });
  Object.assign(error, { cause: error, self: error });
  Object.defineProperty(error, "code", { get: thrown(error), enumerable: true });
  expect(JSON.stringify(stored(error)).length).toBeLessThan(50_000);
  expect(Object.entries(errorOf(stored(error)).cause as Error)).toEqual([["port", 80]]);
});

test.each([{ classes: 7 }, { fields: "{" }, { fields: '{"__proto__":null}' }, { cause: 1 }, { code: {} }, { name: 1 }])(
  "a corrupt record still yields an abort: %j",
  (part) => expect(errorOf({ type: "abort", message: "no", ...(part as object) })).toBeInstanceOf(SagaAbort),
);

test("saga() rejects classes that it could not restore", () => {
  const define = (errors: unknown) => () => saga("s", { errors: errors as never }, () => Promise.resolve());
  expect(define([Map])).toThrow("errors must list classes of Error");
  expect(define([Declined, class Declined extends Error {}])).toThrow("the same name");
});
