/**
 * Explains why a node cannot find its files after a bundler or a file tracer has processed the application
 * (docs/guide/frameworks.md). Those tools read this module too, so its expressions must keep their literal form.
 */
import { existsSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname } from "node:path";
import { AlthingError, hasCode } from "../base/errors.ts";
import { siblingModule } from "../host/sibling-module.ts";

/** Throws CONFIG_INVALID if this code was bundled, and so separated from its threads. */
export function requireUnbundled(): void {
  if (existsSync(siblingModule(import.meta.url, "node-thread-main"))) return;
  // Next.js reports this URL as a missing module while it bundles, so its error names the setting too.
  const next = new URL("./add althing to serverExternalPackages in next.config", import.meta.url);
  const inNext = decodeURIComponent(basename(next.pathname));
  const advice = `mark althing as external (ssr.external in Vite, --external:althing in esbuild, or ${inNext})`;
  throw new AlthingError("CONFIG_INVALID", `Cannot start the node: Althing was bundled without its threads; ${advice}`);
}

/** Adds advice to the error of a start that could not load lmdb because its binary was not deployed. */
export function withDeploymentAdvice(error: unknown): unknown {
  if (!hasCode(error, "CONFIG_INVALID") || error.details["platform"] === undefined) return error;
  if (storageBinaries().length > 0) return error;
  const advice = "deploy node_modules/@lmdb with the application (outputFileTracingIncludes in Next.js)";
  return new AlthingError("CONFIG_INVALID", `${error.message}, and ${advice}`, {
    details: error.details,
    cause: error,
  });
}

/** A tracer cannot follow how lmdb finds its binary. It follows these calls, and so deploys the binary. */
function storageBinaries(): readonly string[] {
  const require = createRequire(import.meta.url);
  try {
    const names = readdirSync(dirname(require.resolve(`@lmdb/lmdb-${process.platform}-${process.arch}`)));
    const variants = names.flatMap((name) => /^node\.napi\.(.*)node$/.exec(name)?.[1] ?? []);
    return variants.map((variant) =>
      require.resolve(`@lmdb/lmdb-${process.platform}-${process.arch}/node.napi.${variant}node`),
    );
  } catch {
    return [];
  }
}
