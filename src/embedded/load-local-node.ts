/** Loads `local-node.ts`: through `chunk-loader.ts` in the installed package, and otherwise with `import`. */
import nodeModule from "node:module";
import { fileURLToPath } from "node:url";
import { runInThisContext } from "node:vm";
import { AlthingError } from "../base/errors.ts";
import { lazy } from "../base/lazy.ts";
import { privateCompileCache } from "../host/compile-cache.ts";
import { siblingModule } from "../host/sibling-module.ts";
import type { ChunkLoader } from "./chunk-loader.ts";

type LocalNode = typeof import("./local-node.ts");

export const loadLocalNode: () => Promise<LocalNode["openLocalNode"]> = lazy(async () => {
  const loader = await usableLoader().catch(() => undefined); // the application was bundled, or deployed without it
  if (loader === undefined) return (await import("./local-node.ts")).openLocalNode;
  const { openLocalNode } = (await loader.import("./local-node.js")) as LocalNode; // its chunk
  return async (options) => {
    const services = await openLocalNode(options);
    return { ...services, close: () => services.close().finally(() => loader.save()) };
  };
});

async function usableLoader(): Promise<ChunkLoader | undefined> {
  const { bun, deno } = process.versions;
  if (import.meta.url.endsWith(".ts") || (bun ?? deno) !== undefined) return undefined;
  // The application has decided about the cache.
  if (nodeModule.getCompileCacheDir() !== undefined || "NODE_DISABLE_COMPILE_CACHE" in process.env) return undefined;
  if (runInThisContext("Object") !== Object) return undefined; // Jest runs its modules in another realm
  const file = fileURLToPath(siblingModule(import.meta.url, "chunk-loader"));
  const loaded = nodeModule.createRequire(import.meta.url)(file) as typeof import("./chunk-loader.ts");
  const cache = privateCompileCache();
  if (cache === undefined) return undefined;
  const loader = new loaded.ChunkLoader(cache);
  // chunk-loader/one-copy. A test runner may have loaded its own copy of the library.
  return (await loader.import("./althing.js"))["AlthingError"] === AlthingError ? loader : undefined;
}
