/**
 * An expression that is ready to be written, and the rules for its parentheses. The normal form parenthesizes every
 * operation; the pretty form omits the parentheses that a reader does not need.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, isSimpleNode(), for the rules.
 */

export type Shape =
  /** A name, a literal or an expression with its own delimiters. */
  | "atom"
  | "operator"
  /** IS NULL, IS DISTINCT FROM or a subquery. */
  | "test"
  | "and"
  | "or"
  | "not"
  /** A cast that calls no function. */
  | "relabel"
  /** Always parenthesized as an operand: `= ANY`, COLLATE, a row comparison. */
  | "other";

export interface Term {
  readonly shape: Shape;
  /** The name of a binary operator. */
  readonly operator?: string | undefined;
  /** The operand of `relabel`. */
  readonly inner?: Term;
  /** Whether it is a scalar subquery. */
  readonly isSubquery?: boolean;
  readonly write: () => void;
}

export interface Parent extends Pick<Term, "shape" | "operator"> {
  readonly isLeft?: boolean;
}

const levelOf = (operator: string | undefined): number | undefined =>
  operator === "+" || operator === "-" ? 1 : operator === "*" || operator === "/" || operator === "%" ? 2 : undefined;

const isLogic = ({ shape }: Parent): boolean => shape === "and" || shape === "or" || shape === "not";

/** Whether the pretty form parenthesizes this operand. */
export function needsParentheses(term: Term, parent: Parent): boolean {
  switch (term.shape) {
    case "atom":
      return false;
    case "relabel":
      return term.inner !== undefined && needsParentheses(term.inner, term);
    case "operator": {
      if (parent.shape !== "operator") return !isLogic(parent);
      const [own, outer] = [levelOf(term.operator), levelOf(parent.operator)];
      if (own === undefined || outer === undefined) return true;
      return own === outer ? parent.isLeft !== true : own < outer;
    }
    case "test":
      return !isLogic(parent);
    case "and":
    case "not":
      return parent.shape !== "and" && parent.shape !== "or";
    case "or":
      return parent.shape !== "or";
    case "other":
      return true;
  }
}
