/**
 * How a built-in extension declares its objects.
 *
 * extension/fixed-oids. The objects of an extension have the same OIDs in every database, from a range that belongs to
 *     the extension. So a tablet, which has no catalog, can resolve its types and calls.
 */
import { type FunctionDefinition, fn, type Options } from "../functions/define-function.ts";
import type { Evaluate } from "../functions/resolved-call.ts";
import { notSupported } from "../sql-error.ts";
import type { TypeDefinition } from "../values/define-type.ts";
import type { TypeCast } from "../values/sql-type.ts";
import type { ValueEnvironment } from "../values/value-environment.ts";

export interface AvailableExtension {
  readonly name: string;
  /** The only version that exists here. */
  readonly version: string;
  readonly comment: string;
  /** extension/fixed-oids: the first of `EXTENSION_OIDS` OIDs. It is stored in columns, so it must never change. */
  readonly firstOid: number;
  /** Creating it needs no superuser. Default: true. */
  readonly isTrusted?: boolean;
  /** They exist in all databases, as if the extension were preloaded. */
  readonly settings?: readonly ExtensionSetting[];
  /** Called on first use. */
  readonly build?: () => ExtensionContents;
}

export const EXTENSION_OIDS = 120;

export type ExtensionType = Omit<TypeDefinition, "oid" | "arrayOid" | "schema" | "casts"> & {
  /** Of the names of its input and output functions, by which some drivers recognize the type: `hstore_`. */
  readonly functionPrefix: string;
  /** It has no functions for a binary format. */
  readonly isTextOnly?: boolean;
};

/** What `pg_operator` says about an operator besides its types. */
export interface OperatorFacts {
  /** The name of the function that does the same. */
  readonly routine: string;
  readonly commutator: string;
  /** The prefix of the names of its selectivity estimators. */
  readonly estimator?: string;
}

export interface ExtensionContents {
  /** Their order determines their OIDs, so a new type goes to the end. */
  readonly types?: readonly ExtensionType[];
  /** Functions, operators and aggregates. Signatures name the extension's types like built-in ones: `citext[]`. */
  readonly functions?: readonly FunctionDefinition[];
  /** By the name of an operator that has no overloads in the extension. */
  readonly operators?: ReadonlyMap<string, OperatorFacts>;
  /** One of the two types belongs to the extension. */
  readonly casts?: readonly (Omit<TypeCast, "from" | "to"> & { readonly from: string; readonly to: string })[];
  /** A virtual table. Its columns are in the format of `SystemRelation`. */
  readonly view?: { readonly name: string; readonly columns: string };
  /** For a type with text subscripts and text items: `get(value, key)` is strict, `set(value, key, item)` is not. */
  readonly subscripts?: { readonly get: Evaluate; readonly set: Evaluate };
  /** Functions and types of the original extension that fail with 0A000 here. */
  readonly unsupported?: readonly string[];
}

/** A function that is listed in the catalog, but is a `SessionFunction` or cannot be called at all. */
export const declared = (signature: string, options: Options = { volatility: "volatile" }): FunctionDefinition =>
  fn(
    signature,
    () => {
      throw notSupported(`this call of ${signature.slice(0, signature.indexOf("("))}`);
    },
    options,
  );

export interface ExtensionSetting {
  /** In lower case, with the extension's prefix: `pg_trgm.similarity_threshold`. */
  readonly name: string;
  readonly value: string;
  readonly description: string;
  readonly kind:
    | { readonly type: "boolean" }
    | { readonly type: "choice"; readonly values: readonly string[] }
    | { readonly type: "integer"; readonly min: number; readonly max: number; readonly unit: undefined }
    | { readonly type: "real"; readonly min: number; readonly max: number };
}

/** The value as SHOW writes it. A function that calls this is stable, not immutable. */
export const settingOf = ({ settings }: ValueEnvironment, { name, value }: ExtensionSetting): string =>
  settings.extensions?.[name] ?? value;
