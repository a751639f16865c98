/** Selects the type declarations that the package ships: those that its entry points reach, a fifth of all. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { entryPoints, manifest } from "./manifest.ts";
import { root } from "./repository.ts";

const typesFolder = "dist/types";

/** An import or export statement, or an `import()` type. The lines of a doc comment start with `*`. */
const SPECIFIER = /(?<=^(?!\s*\/?\*).*(?:\bfrom |\bimport\(|^import )")[^"]+(?=")/gm;

/** Copies them from the output of `tsc -b`, replacing their directory. */
export function copyDeclarations(): void {
  rmSync(join(root, typesFolder), { recursive: true, force: true });
  const installed = Object.keys(manifest().dependencies);
  const files = new Set(entryPoints().map(({ types }) => basename(types)));
  for (const file of files) {
    const text = readFileSync(join(root, "dist", file), "utf8").replace(SPECIFIER, (specifier) => {
      if (specifier.startsWith(".")) {
        files.add(join(dirname(file), specifier).replace(/\.ts$/, ".d.ts"));
        return specifier.replace(/\.ts$/, ".js");
      }
      if (specifier.startsWith("node:") || installed.includes(specifier)) return specifier;
      throw new Error(`Cannot publish the types of ${file}: they import ${specifier}, which users do not install`);
    });
    mkdirSync(dirname(join(root, typesFolder, file)), { recursive: true });
    writeFileSync(join(root, typesFolder, file), text.replace(/^\/\/# sourceMappingURL=.*/m, ""));
  }
}
