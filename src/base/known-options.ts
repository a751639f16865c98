/**
 * The check that every public function applies to its options. The compiler finds unknown options only in object
 * literals; JavaScript, a spread or a parsed file can pass anything, and a misspelt option would silently select the
 * default.
 */
import { AlthingError } from "./errors.ts";
import { suggest } from "./suggest.ts";

/** Other names for an option that are too different for `suggest` to find. */
const synonyms = new Map<string, string>([
  ["attempts", "maxAttempts"],
  ["attemptsMax", "maxAttempts"],
  ["clusterMayBeDown", "clusterOptional"],
  ["eventsMax", "maxEvents"],
  ["isolationLevel", "isolation"],
  ["isReadOnly", "readOnly"],
  ["keepMs", "retentionMs"],
  ["meanwhile", "interact"],
  ["missedMs", "catchupWindowMs"],
  ["operationsMax", "maxOperations"],
  ["operationsMin", "minOperations"],
  ["passed", "onPass"],
  ["pauseMs", "initialDelayMs"],
  ["pauseMsMax", "maxDelayMs"],
  ["realMsMax", "maxDurationMs"],
  ["retries", "maxAttempts"],
  ["runsMax", "maxRuns"],
  ["stepsMax", "maxSteps"],
  ["traceEntriesMax", "maxTraceEntries"],
  ["ttl", "ttlMs"],
  ["workMax", "maxWork"],
  ["writesPerKeyMax", "maxWritesPerKey"],
  ["zonesMin", "minZones"],
]);

/** Options that are booleans in every function. Unchecked, `createNew: 1` would overwrite a file. */
const flags = new Set([
  ...["readOnly", "reverse", "autoAcknowledge", "recursive", "createNew", "replace", "force", "urgent", "repeatable"],
  ...["header", "hive", "quotedNewlines", "compress", "detach", "fresh", "sendKey", "clusterOptional"],
  ...["mayExpire", "writesFollowReads", "sequentialKeys", "linearizableKeys"],
]);

/**
 * Throws `AlthingError` REQUEST_INVALID if `options` is not an object, has a property that is not in `known`, or has a
 * flag that is not a boolean. `undefined` counts as no options. `action` completes the message "Cannot …", as in
 * "scan a range".
 */
export function checkKnownOptions(action: string, options: unknown, known: readonly string[]): void {
  if (options === undefined) return;
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: the options must be an object`);
  }
  for (const name in options) {
    if (known.includes(name)) {
      if (flags.has(name)) checkChoice(action, name, Reflect.get(options, name), [true, false]);
      continue;
    }
    const suggestion = suggest(synonyms.get(name) ?? name, known);
    const hint = suggestion === undefined ? `. The options are: ${known.join(", ")}` : ` (did you mean ${suggestion}?)`;
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: there is no option ${name}${hint}`, {
      details: { option: name },
    });
  }
}

/** Throws `AlthingError` REQUEST_INVALID unless `value` is undefined or one of `choices`. */
export function checkChoice(action: string, name: string, value: unknown, choices: readonly unknown[]): void {
  if (value === undefined || choices.includes(value)) return;
  const expected = choices.map((choice) => JSON.stringify(choice)).join(" or ");
  throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${name} must be ${expected}`, {
    details: { option: name },
  });
}

/**
 * For a function without options whose counterparts elsewhere have some, such as a TTL for `put`. It declares the
 * parameter as `options?: never`. Throws `AlthingError` REQUEST_INVALID.
 */
export function checkNoOptions(action: string, options: unknown): void {
  if (options !== undefined) throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: this call takes no options`);
}

/** Where a method takes its options, and their names. */
export interface MethodOptions {
  /** The position of the options among the arguments. */
  readonly at: number;
  readonly known: readonly string[];
  /** The method returns no promise, so wrong options are thrown. Otherwise the returned promise is rejected. */
  readonly throws?: boolean;
}

/** Wraps an internal service for user code: the listed methods check their options. Internal callers skip that. */
export function withKnownOptions<T extends object>(
  service: T,
  methods: { readonly [Name in keyof T]?: MethodOptions },
): T {
  const wrappers = new Map<unknown, unknown>();
  const wrap = (name: keyof T, method: (...args: readonly unknown[]) => unknown) => {
    const options = methods[name];
    if (options === undefined) return method.bind(service);
    const action = `call ${String(name)}()`;
    return (...args: readonly unknown[]): unknown => {
      try {
        checkKnownOptions(action, args[options.at], options.known);
      } catch (error) {
        if (options.throws === true) throw error;
        return Promise.reject(error);
      }
      return Reflect.apply(method, service, args);
    };
  };
  return new Proxy(service, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      if (typeof value !== "function" || name === "constructor") return value;
      if (!wrappers.has(value)) wrappers.set(value, wrap(name as keyof T, value as () => unknown)); // a method of T
      return wrappers.get(value);
    },
  });
}

/** A comparison alone would accept null, `""` and numeric strings, which come from JSON and the environment. */
export const isAtLeast = (value: unknown, least: number): boolean => typeof value === "number" && value >= least;

export const isPositive = (value: unknown): boolean => typeof value === "number" && value > 0;
