/** The TypeScript examples of the README and the guides, as programs that can run. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../../../scripts/lib/repository.ts";

/** The `ts` and `js` code blocks of a Markdown page, in order. */
export function codeBlocks(page: string): readonly string[] {
  const text = readFileSync(join(root, page), "utf8");
  return [...text.matchAll(/^```[tj]s\n(.*?)^```/gms)].map(([, code = ""]) => code);
}

/**
 * A module that defines, as globals, the names that the text around an example introduces. An example's own imports and
 * declarations take precedence. The services of the saga examples are fakes that succeed.
 */
export const surroundings: string = `
import * as althing from "althing";
import * as mapreduce from "althing/mapreduce";
import * as raft from "althing/raft";
import * as ring from "althing/ring";
import * as sagas from "althing/saga";
import { openAsBlob, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
const service = new Proxy({}, { get: (_, name) => async () => "done: " + name });
writeFileSync("cat.jpg", "miaou é");
Object.assign(globalThis, mapreduce, raft, ring, sagas, althing, { openAsBlob, readFile });
Object.assign(globalThis, { stock: service, bank: service, shipping: service, mail: service, show: console.log });
`;
