/** The entry point of a node's thread. It enables the compile cache of Node.js before anything else is loaded. */
const { enablePrivateCompileCache } = await import("../host/compile-cache.ts");
enablePrivateCompileCache();
const { serveNode } = await import("./served-node.ts");
serveNode();
