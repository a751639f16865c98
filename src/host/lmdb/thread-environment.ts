/** The environment variables of the threads that open LMDB. A thread has its own copy of them. */
import nodeModule from "node:module";
import { dirname } from "node:path";

/**
 * Both variables save CPU time at the start of a thread. Node.js gives a thread no compile cache by default. And the
 * `lmdb` package loads a serializer with a native part, which we never use, because all our values are bytes.
 */
export function threadEnvironment(): NodeJS.ProcessEnv {
  const cache = nodeModule.getCompileCacheDir?.(); // undefined in an application that has none, and on Deno
  return {
    ...process.env,
    MSGPACKR_NATIVE_ACCELERATION_DISABLED: "true",
    // Node.js appends its version's directory again
    ...(cache === undefined ? {} : { NODE_COMPILE_CACHE: dirname(cache) }),
  };
}
