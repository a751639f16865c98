/**
 * Takes the place of valibot in the fuzzer's thread, and remembers the schemas that handlers use. So the fuzzer knows
 * every field of every request without a second description of the API.
 */
import * as v from "valibot";

// oxlint-disable-next-line althing/no-reexport -- it must have all exports of the module that it replaces
export * from "valibot";

/** The schemas since the fuzzer has last emptied this list. */
export const usedSchemas: v.GenericSchema[] = [];

export const safeParse: typeof v.safeParse = (schema, input, config) => {
  if (usedSchemas.length < 4) usedSchemas.push(schema);
  return v.safeParse(schema, input, config);
};
