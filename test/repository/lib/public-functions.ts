/**
 * Lists the public functions that take options, from the types of the package's entry points. A function is public if
 * an entry point exports it, or if it is a method of a value that user code receives: a result, a property, or an
 * argument of a callback.
 *
 * TypeScript 7 marks this API as unstable; `package.json` pins the version.
 */
import { join, relative } from "node:path";
import { API, type Checker, SignatureKind, SymbolFlags, type Symbol as TsSymbol, type Type } from "typescript/sync";
import { entryPoints } from "../../../scripts/lib/manifest.ts";
import { root } from "../../../scripts/lib/repository.ts";

/** A parameter holds options if its name says so, its type's name does, or all its properties are optional. */
const optionsName = /(?:options|settings|plan)$/i;

/** Names such as `start`, `new Ring` and `Files.write`, each followed by its entry point or file: `start (althing)`. */
export function functionsWithOptions(): readonly string[] {
  const api = new API({ cwd: root });
  try {
    const config = join(root, "tsconfig.entries.json");
    const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config);
    if (project === undefined) throw new Error(`Cannot load ${config}`);
    const walk = new Walk(project.checker);
    for (const { specifier, source } of entryPoints()) {
      const file = project.program.getSourceFile(join(root, source));
      const module = file && project.checker.getSymbolAtLocation(file);
      if (module === undefined) throw new Error(`Cannot load the entry point ${specifier}`);
      walk.module(specifier, module);
    }
    return [...walk.found].sort();
  } finally {
    api.close();
  }
}

class Walk {
  readonly found = new Set<string>();
  readonly #checker: Checker;
  readonly #seen = new Set<number>();

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  module(name: string, module: TsSymbol): void {
    for (const exported of this.#checker.getExportsOfModule(module)) {
      const symbol = (exported.flags & SymbolFlags.Alias) === 0 ? exported : this.#checker.getAliasedSymbol(exported);
      if ((symbol.flags & SymbolFlags.Value) !== 0) this.#value(`${name} ${exported.name}`, this.#typeOf(symbol));
    }
  }

  /** A value that user code receives. */
  #value(name: string, type: Type | undefined): void {
    if (type === undefined || this.#seen.has(type.id)) return;
    this.#seen.add(type.id);
    if (type.isUnionType() || type.isIntersectionType()) {
      for (const part of type.getTypes() ?? []) this.#value(name, part);
      return;
    }
    if (!type.isObjectType()) return;
    if (isOurs(type.getSymbol())) {
      if (type.isTypeReference() && type.getTarget() !== type) return this.#value(name, type.getTarget());
      this.#signatures(name, type);
    } else if (type.isTypeReference()) {
      for (const inner of this.#checker.getTypeArguments(type)) this.#value(name, inner); // Promise<T>, T[]
      return;
    }
    for (const property of this.#checker.getPropertiesOfType(type)) {
      if (/^(?:#|__)/.test(property.name) || property.name === "prototype" || !isOurs(property)) continue;
      const owner = property.getParent()?.name ?? "__";
      this.#value(`${owner.startsWith("__") ? name : owner}.${property.name}`, this.#typeOf(property));
    }
  }

  #signatures(name: string, type: Type): void {
    for (const kind of [SignatureKind.Call, SignatureKind.Construct]) {
      for (const signature of this.#checker.getSignaturesOfType(type, kind)) {
        for (const parameter of signature.getParameters()) {
          const given = this.#typeOf(parameter);
          if (given === undefined) continue;
          if (this.#isOptions(parameter, given)) this.found.add(name);
          this.#callback(`${name}(${parameter.name})`, given);
        }
        this.#value(`${name}()`, this.#checker.getReturnTypeOfSignature(signature));
      }
    }
  }

  #callback(name: string, type: Type): void {
    for (const signature of this.#checker.getSignaturesOfType(type, SignatureKind.Call)) {
      for (const parameter of signature.getParameters()) this.#value(name, this.#typeOf(parameter));
    }
  }

  #isOptions(parameter: TsSymbol, type: Type): boolean {
    const typeName = (type.getAliasSymbol() ?? type.getSymbol())?.name ?? "";
    if (optionsName.test(parameter.name) || optionsName.test(typeName)) return true;
    const properties = this.#checker.getPropertiesOfType(type);
    return properties.length > 0 && properties.every(({ flags }) => (flags & SymbolFlags.Optional) !== 0);
  }

  #typeOf(symbol: TsSymbol): Type | undefined {
    return this.#checker.getNonNullableType(this.#checker.getTypeOfSymbol(symbol));
  }
}

const isOurs = (symbol: TsSymbol | undefined): boolean =>
  symbol?.declarations.some(({ path }) => !relative(root, path).includes("node_modules")) === true;
