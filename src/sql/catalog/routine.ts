/**
 * The descriptor of a user-defined function, procedure or aggregate.
 * Source  PostgreSQL 15, sections 53.39 (pg_proc) and 53.2 (pg_aggregate) of its documentation.
 */

import type { Volatility } from "../functions/resolved-call.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { Acl, Ownership } from "./acl.ts";
import type { Bindings, StoredExpression } from "./bindings.ts";

export interface Routine extends Ownership {
  readonly oid: number;
  readonly kind: "routine";
  readonly schema: number;
  readonly name: string;
  readonly acl?: Acl | undefined;
  readonly comment?: string;
  /** Set if a user with the permission `ddl` may have written it (session-roles/trusted-code). */
  readonly author?: Ownership | undefined;
  readonly routineKind: "function" | "procedure" | "aggregate";
  /** An aggregate has the language `internal`. */
  readonly language: "sql" | "plpgsql" | "internal";
  readonly parameters: readonly RoutineParameter[];
  /** With several output parameters it is `record`. */
  readonly resultType: number;
  readonly returnsSet: boolean;
  /** The body as written. Empty if there is a `standardBody`. */
  readonly source: string;
  /** Set for a body in the standard's syntax. */
  readonly standardBody?: {
    readonly form: "atomic" | "return";
    readonly searchPath: readonly string[];
    /** For RETURN, its expression. */
    readonly statements: readonly string[];
    /** For each statement. */
    readonly bindings?: readonly (Bindings | null)[] | undefined;
  };
  readonly volatility: Volatility;
  readonly isStrict: boolean;
  readonly isSecurityDefiner: boolean;
  /** The SET clauses, in effect during a call. */
  readonly settings: readonly (readonly [name: string, value: string])[];
  /** These four are only recorded in the catalog. */
  readonly isLeakproof: boolean;
  readonly parallel: "safe" | "restricted" | "unsafe";
  readonly cost: number;
  readonly rows: number;
  readonly aggregate?: AggregateParts;
}

export interface RoutineParameter {
  /** Empty if it has none. */
  readonly name: string;
  /** A variadic parameter has an array type. */
  readonly type: number;
  readonly mode: "in" | "out" | "inout" | "variadic" | "table";
  readonly default?: StoredExpression;
}

/** A support function of an aggregate. `oid` is absent for a built-in one. */
export interface SupportFunction {
  readonly oid?: number;
  readonly name: string;
}

export interface AggregateParts {
  readonly transition: SupportFunction;
  readonly final?: SupportFunction;
  /** FINALFUNC_EXTRA: the final function also receives a null for each argument. */
  readonly hasFinalExtra: boolean;
  readonly stateType: number;
  readonly initialState?: string;
}

export const TRIGGER_TYPE = 2279;
export const EVENT_TRIGGER_TYPE = 3838;
export const VOID_TYPE = 2278;
export const RECORD_TYPE = 2249;

export const isTriggerFunction = ({ resultType }: Routine): boolean =>
  resultType === TRIGGER_TYPE || resultType === EVENT_TRIGGER_TYPE;

export const isInput = ({ mode }: RoutineParameter): boolean => mode !== "out" && mode !== "table";
export const isOutput = ({ mode }: RoutineParameter): boolean => mode !== "in" && mode !== "variadic";

/** The types that identify a routine among those with the same schema and name. */
export const inputTypesOf = ({ parameters }: Pick<Routine, "parameters">): readonly number[] =>
  parameters.filter(isInput).map(({ type }) => type);

/** Empty for a body in quotes. */
export const bodyTexts = ({ standardBody: body }: Pick<Routine, "standardBody">): readonly StoredExpression[] =>
  body?.statements.map((sql, i) => ({ sql, searchPath: body.searchPath, bindings: body.bindings?.[i] ?? undefined })) ??
  [];

export const unknownLanguage = (name: string): SqlError =>
  /^(c|internal|plperlu?|plpython3?u|pltclu?|plv8)$/.test(name)
    ? notSupported(`language "${name}"`)
    : new SqlError("42704", `language "${name}" does not exist`, {
        hint: "Althing has the languages sql and plpgsql.",
      });
