/**
 * A value of type numeric: an exact decimal number, NaN or an infinity. `numeric-text.ts` reads and writes it,
 * `numeric-arithmetic.ts` calculates.
 *
 *     1.50     coefficient 150n, scale 2
 *     1.5      coefficient 15n, scale 1: equal to 1.50, but shown as it is
 */

export class Numeric {
  readonly coefficient: bigint;
  /** The display scale: digits after the point, 0 to 16383. The value is coefficient / 10^scale. */
  readonly scale: number;
  readonly kind: "finite" | "nan" | "infinity" | "-infinity";

  constructor(coefficient: bigint, scale: number, kind: Numeric["kind"] = "finite") {
    this.coefficient = coefficient;
    this.scale = scale;
    this.kind = kind;
  }

  static readonly NAN: Numeric = new Numeric(0n, 0, "nan");
  static readonly INFINITY: Numeric = new Numeric(0n, 0, "infinity");
  static readonly NEGATIVE_INFINITY: Numeric = new Numeric(0n, 0, "-infinity");
  static readonly ZERO: Numeric = new Numeric(0n, 0);
}
