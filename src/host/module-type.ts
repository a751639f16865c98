/**
 * The next step if `error` is from importing an ES module in a CommonJS package, which is what `npm init` creates. It
 * begins with a semicolon, and is empty for any other error.
 */
export function moduleTypeAdvice(error: unknown): string {
  const isCommonJs =
    error instanceof SyntaxError && /import statement outside a module|Unexpected token 'export'/.test(error.message);
  return isCommonJs ? "; run `npm pkg set type=module`, or use the extension .mts" : "";
}
