import type { ChildProcess } from "node:child_process";

/**
 * Returns a child that was just spawned, or throws if no file descriptors were left for it, as `spawn` itself does
 * without memory. After EMFILE or ENFILE, Node.js returns a child without streams and `send`, contrary to its types.
 * The `error` event follows, and would end this process if a TypeError has kept the caller from listening to it.
 */
export function withPipes<Child extends ChildProcess>(child: Child): Child {
  if (Array.isArray(child.stdio)) return child;
  child.on("error", () => undefined);
  throw new Error(`Cannot start ${child.spawnfile}: too many open files; raise the limit with ulimit -n`);
}
