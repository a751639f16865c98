/** The first file of a node's thread. It turns on Node's cache for compiled code before anything else is loaded. */
import { enableCompileCache } from "node:module";

enableCompileCache();
// The built package has the node in one file too, which loads several times as fast (`scripts/lib/bundle.ts`).
const { serveNode }: typeof import("./served-node.ts") = await (import.meta.url.endsWith(".ts")
  ? import("./served-node.ts")
  : import(new URL("../bundle/served-node.js", import.meta.url).href));
serveNode();
