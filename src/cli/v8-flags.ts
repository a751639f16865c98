/** The V8 flags of a node's process. design/package.md#runtime-flags says which are worth having. */
import nodeModule from "node:module";
import { setFlagsFromString } from "node:v8";

const HEAP_GROWTH = "--heap-growing-percent=70";
const HEAP_FLAGS_MS = 10_000;

/**
 * A server's garbage is small and short-lived. The flags set the young generation to 4 MiB instead of 16, and collect
 * the old generation when it has doubled instead of quadrupled, which halves the memory of a busy node. The old
 * generation may reach 64 MiB before its first collection. `bin/althing.js` has the same flags.
 */
export const nodeV8Flags: readonly string[] = ["--max-semi-space-size=4", "--initial-old-space-size=64", HEAP_GROWTH];

/**
 * Called after the node has loaded. A node that gets writes immediately soon starts the thread that writes checkpoints.
 * With other flags than the default ones, that thread recompiles Node.js's own modules, which doubles the cost of its
 * start. So the flags are set when the first thread has responded, or after `HEAP_FLAGS_MS`.
 */
export function scheduleHeapFlags(): void {
  process.once("worker", (thread) => thread.once("message", setHeapFlags));
  setTimeout(setHeapFlags, HEAP_FLAGS_MS).unref();
}

/** `main.ts` has reset the flag, because V8 rejects code cached with other flags. */
function setHeapFlags(): void {
  nodeModule.flushCompileCache?.(); // code cached later is tagged with this flag, so the next start could not use it
  setFlagsFromString(HEAP_GROWTH);
  setFlagsFromString("--no-parallel-scavenge"); // for a small young generation, more threads only cost CPU time
}

/** Called before SQL is loaded for its first client. */
export function setSqlFlags(): void {
  setHeapFlags();
  // The parser is one large WebAssembly function. Optimizing it gains little, and the allocator retains 30 MiB.
  setFlagsFromString("--no-wasm-dynamic-tiering --no-wasm-tier-up");
  // Our own kernels are two to three times slower without optimization. This exempts 32 functions of each module.
  setFlagsFromString("--wasm-tier-mask-for-testing=-1");
}
