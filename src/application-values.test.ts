/** Values that come from the application's environment: other realms, as under Jest, and misplaced arguments. */
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { parameterText } from "./client/sql/sql-values.ts";
import { diskError, errnoOf } from "./host/disk-error.ts";
import { hasErrno } from "./host/system-error.ts";
import { recordOf } from "./saga/error-record.ts";
import { openEngine, saga } from "./saga.ts";
import { memoryDatabase } from "./saga-testing.ts";

const foreign = <T>(source: string): T => runInNewContext(source) as T;

test("a system error of another realm keeps its code", () => {
  const error = foreign<Error>('Object.assign(new Error("no space"), { code: "ENOSPC", errno: -28 })');
  expect([errnoOf(error), hasErrno(error), diskError("write", error).code]).toEqual(["ENOSPC", true, "DISK_FULL"]);
  expect(recordOf(error)).toMatchObject({ message: "no space", code: "ENOSPC" });
});

test("SQL parameters of another realm are not sent as JSON", () => {
  expect(parameterText(foreign<ArrayBuffer>("new Uint8Array([1, 2]).buffer"))).toBe("\\x0102");
  expect(() => parameterText(foreign<object>("Promise.resolve(1)"))).toThrow("a promise");
  expect(parameterText(foreign<Date>("new Date(5)"))).toBe(parameterText(new Date(5)));
});

test("a saga stores dates and attributes of another realm", async () => {
  const stat = saga("stat", async (ctx) => {
    ctx.setAttributes(foreign<{ size: number }>("({ size: 1 })"));
    return await ctx.step("mtime", () => foreign<Date>("new Date(5)"));
  });
  await using engine = await openEngine({ db: memoryDatabase() }, { sagas: [stat] });
  expect(await (await engine.start(stat, undefined)).result({ timeoutMs: 20_000 })).toEqual(new Date(5));
}, 120_000);

test("saga() rejects options after its function, which it would ignore", () => {
  const define = (): unknown => Reflect.apply(saga, undefined, ["order", () => 1, { version: 2 }]);
  expect(define).toThrow("its options must come before the function");
});

test("an async change of db.update that rejects causes no unhandled rejection", async () => {
  const update = memoryDatabase().update<object>("a", () => Promise.reject(new Error("from the change")));
  await expect(update).rejects.toMatchObject({ code: "REQUEST_INVALID" });
});
