/** The result of one check of `althing doctor`, with a suggested fix. */
export interface Finding {
  readonly name: string;
  readonly result: "ok" | "warn" | "fail";
  readonly text: string;
  readonly next?: string;
}
