/** The entry point of a node's thread. It enables the compile cache of Node.js before anything else is loaded. */
import { enableCompileCache } from "node:module";

enableCompileCache();
const { serveNode } = await import("./served-node.ts");
serveNode();
