/** A program does the same after its private members have become ordinary ones. */
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { withPlainMembers } from "./plain-members.ts";

const programs: Readonly<Record<string, string>> = {
  "fields, methods, accessors and statics": `
    class A { static #made = 0; #n = ++A.#made; get #twice() { return 2 * this.#n; } #add(other) { return this.#twice + other?.#n; }
      sum(other) { return this.#add(other); } }
    new A().sum(new A())`,
  "the same name in a class, in its heir, and in the heir of that": `
    class A { #n = 1; #m() { return this.#n; } a() { return this.#m(); } }
    class B extends A { #n = 20; #m() { return this.#n; } b() { return this.#m(); } }
    class C extends B { #n = 300; c() { return this.#n; } }
    const c = new C(); c.a() + c.b() + c.c()`,
  "a class inside a class uses the outer names that it does not have": `
    class A extends Object { #n = 1; #k = 20; run() { const outer = this; return new (class { #n = 300; sum() { return this.#n + outer.#k; } })().sum() + this.#n; } }
    new A().run()`,
  "a public member of the same name, and texts that only look private": `
    class A { n = "é😀 this.#n"; #n = /#n/.source; both() { return \`\${this.n} \${this.#n}\`; } }
    new A().both()`,
};

test.each(Object.entries(programs))("%s", (_, program) => {
  const plain = withPlainMembers(program);
  expect(plain).not.toMatch(/#[a-z]+\b(?!["/])/);
  expect(runInNewContext(plain)).toBe(runInNewContext(program));
});

test.each([
  ["class A { #n; static is(x) { return #n in x; } }", /Use instanceof/],
  ["export default class extends Object { #n; }", /Give it one/],
])("%s is refused", (program, message) => {
  expect(() => withPlainMembers(program)).toThrow(message);
});
