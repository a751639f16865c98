import type { Prng } from "../../../base/prng.ts";

/** SQL text, or false if the choice does not apply. */
type Choice = string | false | (() => string);

/** Random fragments of SQL text. */
export class RandomChoices {
  protected readonly random: Prng;

  constructor(random: Prng) {
    this.random = random;
  }

  protected one(...choices: readonly Choice[]): string {
    const choice = this.random.pick(choices.filter((it) => it !== false));
    return typeof choice === "string" ? choice : choice();
  }

  protected maybe(chance: number, text: string): string {
    return this.random.chance(chance) ? text : "";
  }

  /** Between one and `max` fragments, separated by commas. */
  protected list(max: number, next: () => string): string {
    return Array.from({ length: 1 + this.random.below(max) }, next).join(", ");
  }
}
