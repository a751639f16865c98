/**
 * Small and capital letters as PostgreSQL has them in a UTF-8 locale: one character for one. JavaScript makes `SS` of `ß`, and looks at the neighbours of
 * a sigma.
 */
import { mapPieces } from "../budget/long-strings.ts";

/** Without these two, the whole text can be changed at once. */
const ODD_CAPITALS = /[İΣ]/g;

export const lowerCase = (text: string): string => mapPieces(text, lowerPiece);
export const upperCase = (text: string): string => mapPieces(text, upperPiece);

const lowerPiece = (text: string): string =>
  text.replace(ODD_CAPITALS, (capital) => (capital === "Σ" ? "σ" : "i")).toLowerCase();

function upperPiece(text: string): string {
  const upper = text.toUpperCase();
  return upper.length === text.length ? upper : text.replace(/\p{L}/gu, capitalOf);
}

function capitalOf(letter: string): string {
  const capital = letter.toUpperCase();
  return capital.length === letter.length ? capital : letter;
}
