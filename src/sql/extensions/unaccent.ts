/** unaccent: a function and a text search dictionary. `catalog/text-search.ts` lists the dictionary. */
import { fn, stable } from "../functions/define-function.ts";
import { withoutAccents } from "../functions/text-search/accents.ts";
import { dictionaryOf } from "../functions/text-search/configurations.ts";
import type { ExtensionContents } from "./define-extension.ts";

export const unaccent = (): ExtensionContents => ({
  functions: [
    fn("unaccent(text) text", (_, text: string) => withoutAccents(text), stable),
    fn(
      "unaccent(regdictionary, text) text",
      (environment, oid: number, text: string) => dictionaryOf(environment, oid).lexize(text) ?? text,
      stable,
    ),
  ],
});
