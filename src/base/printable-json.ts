/**
 * Escapes the characters that `JSON.stringify` leaves, and that a terminal acts on: DEL, the C1 controls, line
 * separators and bidirectional overrides. The JSON keeps its value.
 */
export function printableJson(json: string): string {
  return json.replace(
    /[\u007f-\u009f\u2028-\u202e\u2066-\u2069]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
