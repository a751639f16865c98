/** The environment of processes with user code. It excludes the node's variables, which may contain secrets. */
import { privateCompileCache } from "../host/compile-cache.ts";

const PASSED_ON = ["PATH", "TZ", "LANG", "LC_ALL", "LC_CTYPE"];
// Under Yarn's Plug'n'Play, no package loads without the hooks that this variable names.
if (process.versions["pnp"] !== undefined) PASSED_ON.push("NODE_OPTIONS");

export function childEnvironment(compileCache: string | undefined = privateCompileCache()): NodeJS.ProcessEnv {
  const own: NodeJS.ProcessEnv = {};
  for (const name of PASSED_ON) own[name] = process.env[name]; // Node.js omits undefined values
  return { ...own, NODE_COMPILE_CACHE: compileCache };
}
