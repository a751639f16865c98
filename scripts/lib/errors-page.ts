/** The reference page of error codes, generated from the table in `src/base/errors.ts`. */
import { errors } from "../../src/base/errors.ts";

export const errorsPagePath = "docs/reference/errors.md";

const meaning = {
  safe: "The request had no effect, or is idempotent. You can retry it.",
  unsafe: "The request may have taken effect. Check the state before you retry, or make the request idempotent.",
  never: "The same request will fail again. Fix the cause first.",
} as const;

/** Returns the page's Markdown, with a trailing newline. */
export function errorsPage(): string {
  const lines = [
    "# Error codes",
    "",
    "<!-- Written by scripts/generate.ts from src/base/errors.ts; a test compares the two. -->",
    "",
    "Operational errors are instances of `AlthingError`, with a `code` from this table, `details` and often a `cause`. A",
    "failed assertion has no code: it is a bug, and it stops the node. See [troubleshooting](../guide/runbook.md).",
    "",
    "The `retry` property states whether the caller can retry:",
    "",
    ...Object.entries(meaning).map(([retry, text]) => `- \`${retry}\`: ${text}`),
    "",
    "| Code | Retry | Meaning |",
    "|---|---|---|",
    ...Object.entries(errors).map(([code, { retry, text }]) => `| \`${code}\` | ${retry} | ${text} |`),
  ];
  return `${lines.join("\n")}\n`;
}
