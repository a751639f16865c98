/** Connects the mutually recursive parts of the binder; see `Binders`. */
import type { Binders } from "./binding.ts";
import { bindExpression } from "./expressions.ts";
import { bindQuery } from "./select.ts";
import { supportCall } from "./user-aggregates.ts";

export const binders: Binders = {
  expression: bindExpression,
  query: bindQuery,
  support: (...args) => supportCall(...args).expression,
};
