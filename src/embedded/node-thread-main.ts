/** The entry point of a node's thread. It enables the compile cache of Node.js before anything else is loaded. */
import { enableCompileCache } from "node:module";

enableCompileCache();
const { serveNode } = await servedNodeModule();
serveNode();

/** The built package has the node in one file too, which loads several times as fast (`scripts/lib/bundle.ts`). */
function servedNodeModule(): Promise<typeof import("./served-node.ts")> {
  if (import.meta.url.endsWith(".ts")) return import("./served-node.ts");
  return import(new URL("../bundle/served-node.js", import.meta.url).href);
}
