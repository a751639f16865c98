/** The sagas that a TypeScript or JavaScript file exports. */
import path from "node:path";
import { pathToFileURL } from "node:url";
import { messageOf } from "../../base/errors.ts";
import { moduleTypeAdvice } from "../../host/module-type.ts";
import type { AnySaga } from "../../saga/saga.ts";
import { CliFailure } from "../failure.ts";

export async function sagasIn(file: string): Promise<readonly AnySaga[]> {
  let module: object;
  try {
    module = (await import(pathToFileURL(path.resolve(file)).href)) as object; // a module is an object of its exports
  } catch (cause) {
    throw new CliFailure("usage", `Cannot load ${file}: ${messageOf(cause)}${moduleTypeAdvice(cause)}`, { cause });
  }
  const sagas = Object.values(module).flat().filter(isSaga);
  if (sagas.length > 0) return sagas;
  throw new CliFailure("usage", `Cannot find a saga in ${file}: export what saga() returns`);
}

const isSaga = (value: unknown): value is AnySaga =>
  typeof value === "object" &&
  value !== null &&
  typeof Reflect.get(value, "name") === "string" &&
  typeof Reflect.get(value, "version") === "number" &&
  typeof Reflect.get(value, "run") === "function";
