/** The login with a password or a token. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Alert } from "../components/basics.tsx";
import { useAction } from "../data/hooks.ts";
import { logIn } from "../data/login.ts";
import { useObservable } from "../data/observable.ts";
import { firstPlace } from "../data/places.ts";
import { hrefOf, route } from "../data/route.ts";
import { mayAdminister, session } from "../data/session.ts";

export function Login(): JSX.Element {
  const now = useObservable(session);
  const { isBusy, error, run } = useAction();
  const [name, setName] = useState("");
  const [secret, setSecret] = useState("");
  const nameInput = useRef<HTMLInputElement>(null);
  useEffect(() => nameInput.current?.focus(), []);
  const submit = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      await logIn(name.trim(), secret);
      if (route.value.page !== "login") return;
      location.assign((mayAdminister("monitor") ? undefined : firstPlace()) ?? hrefOf("overview"));
    });
  };
  const problem = error ?? (now.type === "login" ? now.reason : undefined);
  return (
    <section aria-label="Log in" class="login">
      <h1>Log in</h1>
      <Alert>{problem}</Alert>
      <form onSubmit={submit}>
        <label>
          User
          <input
            ref={nameInput}
            autocomplete="username"
            value={name}
            onInput={(event) => setName(event.currentTarget.value)}
          />
        </label>
        <label>
          Password or token
          <input
            type="password"
            autocomplete="current-password"
            value={secret}
            onInput={(event) => setSecret(event.currentTarget.value)}
          />
        </label>
        <button type="submit" class="main" disabled={isBusy || secret === ""}>
          Log in
        </button>
      </form>
      <p class="quiet">
        For a token, leave the user empty. The administrator’s token is in <code>admin.token</code> in the node’s data
        directory. With <code>althing dev</code>, press <kbd>c</kbd> in its terminal instead.
      </p>
    </section>
  );
}
