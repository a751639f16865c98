/** Asks ICU's library for the collation elements of each character and contraction. */
import { DynamicLibrary, toString as textAt } from "node:ffi";
import { characters, type Element, type ObservedOrder, type Recorder } from "./observed-order.ts";

const [FRENCH, ALTERNATE, CASE_FIRST, NUMERIC, ON, SHIFTED, UPPER_FIRST] = [0, 1, 2, 7, 17, 20, 25];
const CONTINUATION = 0xc0;
/** Hangul syllables are decomposed at run time. The rare Han characters would double the size of the tables. */
const isLeftOut = (unit: string): boolean => /^[\p{Cn}\u{ac00}-\u{d7a3}\u{20000}-\u{2ffff}]$/u.test(unit);

/** `path`: that of `libicui18n.so.N`. */
export function icuRecorder(path: string): Recorder {
  const library = new DynamicLibrary(path);
  const bind = <T>(name: string, signature: string): ((...args: unknown[]) => T) => {
    const types = signature.split(" ").map((it) => (it === "*" ? "pointer" : it));
    const definition = { arguments: types.slice(0, -1), return: types.at(-1) } as never;
    return library.getFunction(`${name}_${path.split(".").at(-1)}`, definition) as never;
  };
  const status = (): Int32Array => new Int32Array(1);
  const ok = status();
  const open = bind<bigint>("ucol_open", "string * *");
  const attribute = bind<number>("ucol_getAttribute", "* i32 * i32");
  const openElements = bind<bigint>("ucol_openElements", "* * i32 * *");
  const setText = bind("ucol_setText", "* * i32 * void");
  const next = bind<number>("ucol_next", "* * i32");
  const sortKey = bind("ucol_getSortKey", "* * i32 * i32 i32");
  const [text, key] = [Buffer.alloc(1024), Buffer.alloc(1024)];

  function elementsOf(iterator: bigint, unit: string): number[][] {
    setText(iterator, text, text.write(unit, "utf16le") / 2, ok);
    const digit = /^\p{Nd}$/u.test(unit) ? digitOf(unit) : undefined;
    const elements: [number, number, number, number][] = [];
    for (let half = next(iterator, ok); half !== -1; half = next(iterator, ok)) {
      const [primary, secondary, tertiary, last] = [half >>> 16, (half >>> 8) & 0xff, half & 0x3f, elements.at(-1)];
      if ((half & CONTINUATION) === CONTINUATION && last !== undefined)
        last.splice(0, 3, last[0] + primary, last[1] + secondary, last[2] + tertiary);
      else if (half !== 0) {
        const kind = digit === undefined ? 1 + ((half >> 6) & 3) : 4 + digit;
        elements.push([primary * 0x1_0000, secondary << 8, tertiary << 8, kind]);
      }
    }
    return elements;
  }

  function contractionsOf(collator: bigint): readonly string[] {
    const set = bind<bigint>("uset_openEmpty", "*")();
    bind("ucol_getContractionsAndExpansions", "* * * i8 * void")(collator, set, 0n, 1, ok);
    const item = bind<number>("uset_getItem", "* i32 * * * i32 * i32");
    return Array.from({ length: bind<number>("uset_getItemCount", "* i32")(set) }, (_, i) =>
      text.toString("utf16le", 0, 2 * item(set, i, status(), status(), text, 500, status())),
    ).filter((unit) => unit !== "");
  }

  const common = [...characters().filter((unit) => !isLeftOut(unit)), "\ufffe", "\uffff"];
  common.push(...contractionsOf(open("", ok)));

  function observe(collator: bigint): ObservedOrder {
    const iterator = openElements(collator, text, 0, ok);
    const options = [
      attribute(collator, FRENCH, ok) === ON ? "kb-true" : [],
      attribute(collator, ALTERNATE, ok) === SHIFTED ? "ka-shifted" : [],
      attribute(collator, CASE_FIRST, ok) === UPPER_FIRST ? "kf-upper" : [],
    ];
    const setAttribute = bind("ucol_setAttribute", "* i32 i32 * void");
    setAttribute(collator, ALTERNATE, SHIFTED + 1, ok);
    const units = new Map<string, readonly Element[]>();
    // A locale that moves a script changes the first byte of its weights, but only in sort keys.
    const leads = new Map<number, number>();
    for (const unit of [...common, ...contractionsOf(collator), "\u0378"]) {
      const elements = elementsOf(iterator, unit);
      units.set(unit === "\u0378" ? "\0unlisted" : unit, elements);
      const primary = elements[0]?.[0] ?? 0;
      if (primary === 0 || leads.has(primary >>> 16)) continue;
      sortKey(collator, text, unit.length, key, key.length);
      leads.set(primary >>> 16, key[0] ?? 0);
    }
    const moved = (primary: number): number => {
      let high = primary >>> 16;
      while (high > 0 && !leads.has(high)) high--;
      return primary === 0 ? 0 : (leads.get(high) ?? 0) * 2 ** 32 + primary;
    };
    units.set("\0variable", [[bind<number>("ucol_getVariableTop", "* * u32")(collator, ok), 0, 0, 0]]);
    for (const [unit, elements] of units)
      units.set(
        unit,
        elements.map(([primary = 0, ...rest]) => [moved(primary), ...rest]),
      );
    setAttribute(collator, NUMERIC, ON, ok);
    const [[number = 0, ...rest] = []] = elementsOf(openElements(collator, text, 0, ok), "0");
    units.set("\0number", [[moved(number), ...rest]]);
    // With all kinds in use, the rank of each is its value.
    units.set(
      "\0kinds",
      Array.from({ length: 13 }, (_, i) => [0, 0, 0, i + 1]),
    );
    return { units, options: options.flat().join("-") };
  }

  const available = Array.from({ length: bind<number>("ucol_countAvailable", "i32")() }, (_, i) =>
    textAt(bind<bigint>("ucol_getAvailable", "i32 *")(i)),
  );
  const variants = `und@emoji und@eor ar@compat bn@traditional de@phonebook de_AT@phonebook es@traditional
    fi@traditional ja@unihan kn@traditional ko@unihan ln@phonetic si@dictionary sv@traditional vi@traditional
    zh@pinyin zh@stroke zh@unihan zh@zhuyin`.split(/\s+/);
  const byRules = new Map<string, () => ObservedOrder>();
  const locales = new Map<string, () => ObservedOrder>();
  for (const name of ["und", ...available, "zh_HK", "zh_MO", "zh_TW", ...variants]) {
    const collator = open(String(name).replace("@", "@collation="), status());
    const length = bind<number>("ucol_getRulesEx", "* i32 * i32 i32")(collator, 0, 0n, 0);
    const rules = Buffer.alloc(2 * length);
    bind("ucol_getRulesEx", "* i32 * i32 i32")(collator, 0, rules, length);
    const tag = String(name).toLowerCase().replaceAll("_", "-");
    const short = tag.replace(/traditional|dictionary/, (word) => word.slice(0, 4)).replace("phonebook", "phonebk");
    locales.set(
      short,
      byRules.getOrInsert(rules.toString("utf16le"), () => observe(collator)),
    );
  }
  return { locales };
}

/** Unicode assigns the digits of a script consecutively, from zero. */
function digitOf(unit: string): number {
  const point = unit.codePointAt(0) ?? 0;
  let first = point;
  while (/\p{Nd}/u.test(String.fromCodePoint(first - 1))) first--;
  return (point - first) % 10;
}
