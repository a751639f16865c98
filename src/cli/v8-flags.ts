/** The V8 flags of a node's process. */
import { flushCompileCache } from "node:module";
import { setFlagsFromString } from "node:v8";

const HEAP_GROWTH = "--heap-growing-percent=70";

/**
 * A server's garbage is small and short-lived. The flags set the young generation to 4 MiB instead of 16, and collect
 * the old generation when it has doubled instead of quadrupled. A node with 100,000 keys then needs 220 MiB instead of
 * 300, and loses about a tenth of its throughput under full load. The old generation may reach 64 MiB before its first
 * collection, because a small heap doubles often. The shebang line of `main.ts` has the same flags.
 */
export const nodeV8Flags: readonly string[] = ["--max-semi-space-size=4", "--initial-old-space-size=64", HEAP_GROWTH];

/**
 * Sets the flags that V8 reads at each collection. They are set after the node has loaded, because V8 rejects a code
 * cache that was built with other flags. `main.ts` has reset the heap growth for the same reason.
 */
export function setHeapFlags(): void {
  flushCompileCache(); // code cached later is tagged with these flags, so the next start could not use it
  setFlagsFromString(HEAP_GROWTH);
  // The young generation is small, so a parallel collection only costs CPU time.
  setFlagsFromString("--no-parallel-scavenge");
  // Each socket read allocates a buffer outside V8's heap. By default V8 marks the whole heap after every 64 MB of such
  // buffers: ten times during an upload of 64 MiB, which took half of its CPU time. With this flag the buffers count
  // towards the heap's usual limits. Node.js 24 has the flag; a version without it would print an error.
  if (!process.versions.node.startsWith("24.")) return;
  setFlagsFromString("--external-memory-accounted-in-global-limit");
  // V8's first optimizing compiler is fast, and its code is nearly as good. The second, TurboFan, takes 10 to 40 ms per
  // function and by default starts after 3,000 calls: for some hundred functions at the same time, just when the first
  // load needs the CPUs.
  setFlagsFromString(`--invocation-count-for-turbofan=${servesSql ? 1_000 : 20_000}`);
}

let servesSql = false;

/**
 * A SQL transaction calls most of its functions once, so they would wait long for TurboFan. If it starts early, the
 * first several thousand transactions are slower, and the later ones faster.
 */
export function setSqlFlags(): void {
  servesSql = true;
  setHeapFlags();
  // The parser is WebAssembly, and its grammar is one function. Optimizing it takes V8 a second and some hundred
  // megabytes, much of which the allocator retains. Parsing is hardly faster afterwards.
  setFlagsFromString("--no-wasm-dynamic-tiering --no-wasm-tier-up");
}
