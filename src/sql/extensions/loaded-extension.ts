/** Builds the objects of an extension on first use. They are immutable, so all databases of a node share them. */
import { assert } from "../../base/assert.ts";
import type { FunctionDefinition } from "../functions/define-function.ts";
import { arrayTypeOf } from "../values/array-type.ts";
import { defineType } from "../values/define-type.ts";
import type { SqlType, SqlTypes, TypeCast } from "../values/sql-type.ts";
import { builtinTypes, oidInSignature, signatureNameOf } from "../values/type-registry.ts";
import { extensionOfOid } from "./available.ts";
import {
  type AvailableExtension,
  declared,
  EXTENSION_OIDS,
  type ExtensionContents,
  type ExtensionType,
} from "./define-extension.ts";

/** The start of an extension's range is for its types and their array types. */
const TYPE_OIDS = 8;

type WithOid<T> = T & { readonly oid: number };

const supportFunctions = ({ name, functionPrefix, isTextOnly }: ExtensionType): readonly FunctionDefinition[] =>
  [`in(cstring) ${name}`, `out(${name}) cstring`, `recv(internal) ${name}`, `send(${name}) bytea`]
    .slice(0, isTextOnly === true ? 2 : 4)
    .map((signature) => declared(functionPrefix + signature, {}));

export class LoadedExtension {
  /** With their array types, in a nominal schema. */
  readonly types: readonly SqlType[];
  /** Including operators and aggregates. Only the OIDs of types are stored, so these may change between releases. */
  readonly functions: readonly WithOid<FunctionDefinition>[];
  readonly casts: readonly WithOid<TypeCast>[];
  readonly operators: ExtensionContents["operators"];
  readonly unsupported: readonly string[];
  readonly subscripts: ExtensionContents["subscripts"];
  readonly view: WithOid<NonNullable<ExtensionContents["view"]>> | undefined;
  readonly #firstOid: number;
  readonly #definitions: readonly ExtensionType[];
  readonly #byName: ReadonlyMap<string, readonly FunctionDefinition[]>;

  constructor({ name, firstOid, build }: AvailableExtension) {
    const { types = [], functions = [], casts = [], unsupported = [], operators, subscripts, view } = build?.() ?? {};
    this.#firstOid = firstOid;
    this.#definitions = types;
    this.operators = operators;
    this.unsupported = unsupported;
    this.subscripts = subscripts;
    let oid = firstOid + TYPE_OIDS;
    this.functions = [...functions, ...types.flatMap(supportFunctions)].map((definition) => ({
      ...this.#qualified(definition),
      oid: oid++,
    }));
    this.casts = casts.map((cast) => ({ ...cast, oid: oid++, from: this.#oidOf(cast.from), to: this.#oidOf(cast.to) }));
    this.view = view && { ...view, oid: oid++ };
    this.types = this.typesIn("public").flatMap((type) => [type, arrayTypeOf(type)]);
    const isInRange = this.types.length <= TYPE_OIDS && oid <= firstOid + EXTENSION_OIDS;
    assert(isInRange, "extension/fixed-oids: the objects of an extension are within its range", { name });
    this.#byName = Map.groupBy(this.functions, (definition) => definition.name);
  }

  /** The functions or operators of this name. */
  named(name: string): readonly FunctionDefinition[] {
    return this.#byName.get(name) ?? [];
  }

  functionOf(oid: number): FunctionDefinition | undefined {
    return this.functions[oid - this.#firstOid - TYPE_OIDS];
  }

  /** The OID of the input or output function of one of its types: `in`, `out`, `recv` or `send`. */
  supportOid(type: SqlType, suffix: string): number | undefined {
    const prefix = this.#definitions.find(({ name }) => name === type.name)?.functionPrefix ?? "";
    return this.named(prefix + suffix)[0]?.oid;
  }

  typeOf(oid: number): SqlType | undefined {
    return this.types[oid - this.#firstOid];
  }

  /** Without their array types. */
  typesIn(schema: string): readonly SqlType[] {
    return this.#definitions.map((type, i) => {
      const oid = this.#firstOid + 2 * i;
      const casts = this.casts.filter(({ from, to }) => from === oid || to === oid);
      return defineType({ ...type, schema, oid, arrayOid: oid + 1, casts });
    });
  }

  #ownOid(name: string): number | undefined {
    const index = this.#definitions.findIndex((type) => name === type.name || name === `${type.name}[]`);
    return index < 0 ? undefined : this.#firstOid + 2 * index + (name.endsWith("[]") ? 1 : 0);
  }

  #oidOf(name: string): number {
    const oid = this.#ownOid(name) ?? builtinTypes.byName(name)?.oid;
    assert(oid !== undefined, "a cast of an extension names two types", { name });
    return oid;
  }

  /** Names the extension's types by OID, because they are not in pg_catalog. */
  #qualified(definition: FunctionDefinition): FunctionDefinition {
    const qualify = (name: string): string => {
      const oid = this.#ownOid(name);
      return oid === undefined ? name : signatureNameOf(oid);
    };
    return {
      ...definition,
      arguments: definition.arguments.map(qualify),
      result: qualify(definition.result),
      columns: definition.columns.map(({ name, type }) => ({ name, type: qualify(type) })),
    };
  }
}

const loaded = new Map<AvailableExtension, LoadedExtension>();

export function loadExtension(extension: AvailableExtension): LoadedExtension {
  return loaded.getOrInsertComputed(extension, () => new LoadedExtension(extension));
}

/** The extension whose range contains the OID (extension/fixed-oids). */
export function loadExtensionOf(oid: number): LoadedExtension | undefined {
  const extension = extensionOfOid(oid);
  return extension && loadExtension(extension);
}

/** The types that every node knows without a catalog: the built-in ones, and by OID those of extensions. */
export const portableTypes: SqlTypes = {
  byOid: (oid) => builtinTypes.byOid(oid) ?? loadExtensionOf(oid)?.typeOf(oid),
  byName(name, schema) {
    const oid = oidInSignature(name);
    return oid === undefined ? builtinTypes.byName(name, schema) : portableTypes.byOid(oid);
  },
};
