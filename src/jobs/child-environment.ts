/** The environment of processes that have to do with user code: nothing of the node's own, which may have secrets. */
import { tmpdir } from "node:os";
import { join } from "node:path";

const PASSED_ON = ["PATH", "TZ", "LANG", "LC_ALL", "LC_CTYPE"];

export function childEnvironment(): NodeJS.ProcessEnv {
  const own: NodeJS.ProcessEnv = {};
  for (const name of PASSED_ON) own[name] = process.env[name]; // Node.js leaves out what is undefined
  return { ...own, NODE_COMPILE_CACHE: join(tmpdir(), "node-compile-cache") };
}
