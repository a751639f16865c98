/**
 * Removes accents, as the default rules of the unaccent extension do.
 * Source  Unicode's decompositions, and CLDR's transliteration from Latin to ASCII for the characters that have none.
 */
import { replaceEach } from "../../budget/long-strings.ts";

/** Each item is a replacement, a colon, and the characters that it replaces. Phonetic letters are left out. */
const TRANSLITERATIONS = [
  "A:Ⱥ AE:Æ B:ƁƂɃ C:ƇȻ D:ÐĐƉƊƋ E:ƐɆ F:Ƒ G:ƓǤ H:Ħ I:ƖƗ J:Ɉ K:Ƙ L:ĿŁȽ N:ŊƝ O:Ø OE:Œ OI:Ƣ P:Ƥ R:Ɍ SS:ẞ T:ŦƬƮȾ TH:Þ",
  "U:Ʉ V:Ʋ Y:ƳɎ Z:ƵȤ DZ:Ǆ Dz:ǅ dz:ǆ Е:Ё е:ё",
  "ae:æ b:ƀƃɓ c:ƈȼ d:ðđƌɖɗ e:ɇɛ f:ƒ g:ǥɠ h:ħ hv:ƕ i:ıɨ j:ȷɉ k:ƙ l:ŀłƚ n:ŋƞɲ 'n:ŉ o:ø oe:œ oi:ƣ p:ƥ q:ĸ r:ɍ ss:ß",
  "t:ŧƫƭʈ th:þ u:ʉ v:ʋ y:ƴɏ z:ƶȥ",
  "!:¡ ?:¿ (C):© (R):® (P):℗ +/-:± *:×⁎ /:÷∕ <<:«≪《 >>:»≫》 <:‹˂〈 >:›˃〉 -:\u00ad‐‑‒–—―− ||:‖∥ |:∣ ^:˄ˆ ~:˜",
  `':‘’‛′ʹʻʼʽˈ ":“”‟″ʺ ,:‚、 ,,:„ .:。 [:⁅〔 ]:⁆〕 °C:℃ °F:℉ Rs:₹ TL:₺ +:˖ -:˗`,
].join(" ");

/** Those whose compatibility decomposition is used: fractions, digraphs, numerals, ligatures, full-width forms. */
const COMPATIBLE = /[¼-¾Ĳ-ǳ․-…‼⁄⁇-⁉℀-℟℡℣-ℨℬ-↉⑴-⒵⩴-⩶ﬀ-ﬆ︐-︲︵-﹈﹐-﹫！-～]/;

/** Combining accents are removed. */
const COMBINING = /[\u0300-\u0362\u20dd-\u20e0\u20e2-\u20e4]/;

let rules: Map<string, string> | undefined;

function transliterations(): Map<string, string> {
  const items = TRANSLITERATIONS.split(" ").map((item) => item.split(/:(?!.*:)/));
  return new Map(items.flatMap(([to = "", all = ""]) => Array.from(all, (from) => [from, to] as const)));
}

function derived(character: string): string {
  if (COMBINING.test(character)) return "";
  const plain = /^([A-Za-zΑ-Ωα-ω])\p{M}+$/u.exec(character.normalize("NFD"))?.[1];
  if (plain !== undefined || !COMPATIBLE.test(character)) return plain ?? character;
  const compatible = character.normalize("NFKD").replace("⁄", "/");
  return /^[ -~]+$/.test(compatible) ? compatible : character;
}

export function withoutAccents(text: string): string {
  const known = (rules ??= transliterations());
  return replaceEach(text, /[\u00a0-\ud7ff\ue000-\uffff]/g, (character) => {
    let found = known.get(character);
    if (found === undefined) known.set(character, (found = derived(character)));
    return found;
  });
}
