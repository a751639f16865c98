/**
 * The two Double Metaphone codes of a word.
 * Source  Philips 2000, "The Double Metaphone Search Algorithm".
 */
import { lettersOf, type SoundCoder, type SoundRule, soundCoder } from "./sound-rules.ts";

const CODE_LENGTH = 4;
const VOWEL = "[AEIOUY]";
/** The word is padded with these, so that its end also counts as a space. */
const PADDING = "     ";
const END = `(?=${PADDING}$)`;
const GERMANIC = "(?<=^(?:VAN |VON |SCH).*)";

const rulesOfC: readonly SoundRule[] = [
  ["(?<=[^AEIOUY]A)CH(?![IE])|(?<=[BM]A)CH(?=ER)", "K"],
  ["^CA(?=ESAR)", "S"],
  ["CH(?=IA)", "K"],
  ["(?<=.)CH(?=AE)", "K", "X"],
  ["^CH(?=ARAC|ARIS|OR(?!E)|YM|IA|EM)", "K"],
  [`CH${GERMANIC}|(?<=OR)CH(?=ES|ID)|(?<=AR)CH(?=IT)|CH(?=[TS])|(?<=^|[AOUE])CH(?=[LRNMBHFVW ])`, "K"],
  ["(?<=^MC.*)CH|(?<=^M)CH", "K"],
  ["^CH", "X"],
  ["CH", "X", "K"],
  ["(?!(?<=WI)CZ)CZ", "S", "X"],
  ["CCI(?=A)", "X"],
  ["(?<=^A)CC(?!HU)[IEH]|(?<=U)CCE(?=[ES])", "KS"],
  ["(?<!^M)CC(?!HU)[IEH]", "X"],
  ["(?<!^M)CC|C[KGQ]", "K"],
  ["CI(?=[OEA])", "S", "X"],
  ["C[IEY]", "S"],
  ["C(?: [CQG]|C(?![EI]))?", "K"],
];

const rulesOfG = (other: string): readonly SoundRule[] => [
  ["(?<=[^AEIOUY])GH", "K"],
  ["^GH(?=I)", "J"],
  ["^GH", "K"],
  ["(?<=[BHD].|[BHD]..|[BH]...)GH", ""],
  ["(?<=[CGLRT].U)GH", "F"],
  ["(?<!I)GH", "K"],
  ["GH", ""],
  [`${other}(?<=^${VOWEL})GN`, "KN", "N"],
  [`${other}GN(?!EY)`, "N", "KN"],
  ["GN", "KN"],
  [`${other}GL(?=I)`, "KL", "L"],
  ["^G(?=Y|E[SPBLYIR]|I[BLNE]).", "K", "J"],
  ["(?<![EI])(?!(?<=[RO])GY)G(?=ER|Y)(?<!^(?=[DRM]ANGER).*).", "K", "J"],
  [`(?:G[EIY]|(?<=[AO])GG(?=I))${GERMANIC}|GE(?=T)`, "K"],
  ["GI(?=ER )", "J"],
  ["G[EIY]|(?<=[AO])GG(?=I)", "J", "K"],
  ["GG?", "K"],
];

const rulesOfS = (slavic: string): readonly SoundRule[] => [
  ["(?<=[IY])S(?=L)", ""],
  ["^S(?=UGAR)", "X", "S"],
  ["SH(?=EIM|OEK|OLM|OLZ)", "S"],
  ["SH", "X"],
  [`${slavic}SI[OA]`, "S"],
  ["SI[OA]", "S", "X"],
  ["^S(?=[MNLW])|SZ", "S", "X"],
  ["SCH(?=E[RN])", "X", "SK"],
  ["SCH(?=OO|UY|E[DM])", "SK"],
  ["^SCH(?![AEIOUYW])", "X", "S"],
  ["SCH", "X"],
  ["SC[IEY]", "S"],
  ["SC.", "SK"],
  [`(?<=[AO]I)S${END}`, "", "S"],
  ["SS?", "S"],
];

/** The pattern `slavic` matches only in a word that looks Slavic or Germanic, and `other` only in other words. */
function rules(isSlavic: boolean): readonly SoundRule[] {
  const [slavic, other] = isSlavic ? ["", "(?!)"] : ["(?!)", ""];
  return [
    ["^(?:[GKP](?=N)|W(?=R)|P(?=S))", ""],
    ["^X", "S"],
    [`^${VOWEL}`, "A"],
    ["BB?", "P"],
    ["\xc7", "S"],
    ...rulesOfC,
    ["DG[IEY]", "J"],
    ["DG", "TK"],
    ["D[TD]?", "T"],
    ["FF?|VV?", "F"],
    ...rulesOfG(other),
    [`(?<=^|${VOWEL})H${VOWEL}`, "H"],
    ["^J(?=OSE )|(?<=^SAN .*)J", "H"],
    ["J(?=OSE)", "J", "H"],
    ["^JJ?", "J", "A"],
    [`${other}(?<=${VOWEL})J(?=[AO])`, "J", "H"],
    [`J${END}`, "J", ""],
    ["(?<![SKL])J(?![LTKSNMBZ])J?", "J"],
    ["JJ", ""],
    ["KK?|QQ?", "K"],
    [`(?:(?<=I)LL(?=[OA]${END})|(?<=A)LL(?=E${END})|(?<=A)LL(?=E)(?=.*(?:[AO]S?)${END}))`, "L", ""],
    ["LL?", "L"],
    [`(?<=U)MB(?:${END}|(?=ER))|MM?`, "M"],
    ["NN?|\xd1", "N"],
    ["PH", "F"],
    ["P[PB]?", "P"],
    [`${other}(?<=IE)(?<!M[EA]IE)R${END}`, "", "R"],
    ["RR?", "R"],
    ...rulesOfS(slavic),
    ["TIO(?=N)|TIA|TCH", "X"],
    [`(?:TH|TT(?=H))${GERMANIC}|TH(?=[OA]M)`, "T"],
    ["TH|TT(?=H)", "0", "T"],
    ["T[TD]?", "T"],
    ["WR", "R"],
    [`^WI(?=[CT]Z)..`, "ATS", "FFX"],
    [`^W(?=${VOWEL})`, "A", "F"],
    ["^W(?=H)", "A"],
    [`(?<=${VOWEL})W${END}|(?<=[EO])W(?=SK[IY])|(?<=^SCH.*)W`, "", "F"],
    ["WI[CT]Z", "TS", "FX"],
    [`(?<=[AO]U)X${END}`, ""],
    ["X[CX]?", "KS"],
    ["ZH", "J"],
    [`ZZ(?=[OIA])|${slavic}(?<=[^T])ZZ?`, "S", "TS"],
    ["ZZ?", "S"],
  ];
}

const coders = new Map<boolean, SoundCoder>();

export function doubleMetaphone(text: string): readonly [primary: string, alternate: string] {
  const word = lettersOf(text);
  const coder = coders.getOrInsertComputed(/[WK]|CZ/.test(word), (isSlavic) => soundCoder(rules(isSlavic)));
  const [primary, alternate] = coder(word + PADDING, ({ length }) => length >= CODE_LENGTH);
  return [primary.slice(0, CODE_LENGTH), alternate.slice(0, CODE_LENGTH)];
}
