/**
 * The distance operators of btree_gist. Its operator classes, like those of btree_gin, are in
 * `catalog/operator-classes.ts`.
 */
import { type FunctionDefinition, genericOperator } from "../functions/define-function.ts";
import { resolveOperator } from "../functions/function-resolution.ts";
import type { ExtensionContents } from "./define-extension.ts";

const distance = (name: string, result: string): FunctionDefinition =>
  genericOperator(`${name} <-> ${name} ${result}`, ({ types, typeOf }) => {
    const type = typeOf(0);
    const { evaluate } = resolveOperator("-", type, type, types);
    return (environment, a, b) => (type.compare(a, b) < 0 ? evaluate(environment, b, a) : evaluate(environment, a, b));
  });

export const btreeGist = (): ExtensionContents => ({
  functions: [
    ...["int2", "int4", "int8", "float4", "float8"].map((name) => distance(name, name)),
    ...["time", "timestamp", "timestamptz", "interval"].map((name) => distance(name, "interval")),
    distance("date", "int4"),
  ],
});
