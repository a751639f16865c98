#!/usr/bin/env node
/**
 * The first file that runs. It uses only old syntax and loads the rest later, so that an older Node.js prints a clear
 * error instead of a syntax error.
 */
if (Number(process.versions.node.split(".")[0]) < 26) {
  process.stderr.write(
    "error: Cannot run althing: it needs Node.js 26 or newer, this is " +
      process.versions.node +
      ". Next: install a current Node.js from https://nodejs.org\n",
  );
  process.exitCode = 1;
} else {
  // libuv's threads for disk I/O. With the default of four, a few large reads would delay the log's fsync.
  process.env["UV_THREADPOOL_SIZE"] ??= "16";
  // The flags of `v8-flags.ts` configure the heap, which exists by now. But V8 rejects a code cache that was built
  // with other flags, and Node.js recompiles its own modules for each thread. So the flags are reset to their defaults
  // while the program loads.
  process
    .getBuiltinModule("node:v8")
    .setFlagsFromString("--max-semi-space-size=0 --initial-old-space-size=0 --heap-growing-percent=0");
  void import("../host/compile-cache.ts")
    .then(function (cache) {
      cache.enablePrivateCompileCache();
      return import("./program.ts");
    })
    .then(function (program) {
      return program.main(process.argv.slice(2));
    });
}
