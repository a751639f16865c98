/** The V8 flags of a node's process. */
import { flushCompileCache } from "node:module";
import { setFlagsFromString } from "node:v8";

const HEAP_GROWTH = "--heap-growing-percent=70";

/**
 * A server's garbage is small and short-lived. The flags make the young generation 4 MiB instead of 16, and collect the old
 * one when it has doubled instead of quadrupled. A node with 100,000 keys then needs 220 MiB instead of 300, and loses about a
 * tenth of its throughput under full load. The old generation may reach 64 MiB before it is first collected: while it is small it
 * doubles again and again. The first line of `main.ts` has the same flags.
 */
export const nodeV8Flags: readonly string[] = ["--max-semi-space-size=4", "--initial-old-space-size=64", HEAP_GROWTH];

/**
 * Sets the flags that V8 reads at each collection. They wait until the node has loaded everything, because V8 uses no code
 * cache that was made with other flags. `main.ts` has reset the growth for the same reason.
 */
export function setHeapFlags(): void {
  flushCompileCache(); // code that is cached later has the mark of these flags, so the next start could not use it
  setFlagsFromString(HEAP_GROWTH);
  // The young generation is small, so more threads for its collection only cost processor time.
  setFlagsFromString("--no-parallel-scavenge");
  // Each read of a socket makes a buffer outside of V8's heap. By default V8 marks the whole heap whenever 64 MB of such buffers
  // were made: ten times during an upload of 64 MiB, which took half of its processor time. With this flag the buffers count as a
  // part of the heap, which then decides as usual. Node.js 24 has the flag; a version without it would print an error.
  if (!process.versions.node.startsWith("24.")) return;
  setFlagsFromString("--external-memory-accounted-in-global-limit");
  // V8's first optimizing compiler is quick, and its code is nearly as good. The second one takes 10 to 40 ms for a function, and by
  // default begins after 3,000 calls: for some hundred functions at once, just when the first load needs the processors.
  setFlagsFromString(`--invocation-count-for-turbofan=${servesSql ? 1_000 : 20_000}`);
}

let servesSql = false;

/**
 * A transaction of SQL calls most of its functions once, so they would wait long for V8's second compiler. If that begins
 * early, the first several thousand transactions are slower, and the later ones faster.
 */
export function setSqlFlags(): void {
  servesSql = true;
  setHeapFlags();
  // The parser is WebAssembly, and its grammar is one function. To optimize that takes V8 a second and some hundred megabytes, of which the
  // allocator keeps much. Statements are hardly parsed faster afterwards.
  setFlagsFromString("--no-wasm-dynamic-tiering --no-wasm-tier-up");
}
