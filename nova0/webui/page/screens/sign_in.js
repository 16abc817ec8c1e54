import { hasEnded, signIn } from "../api.js";
import { Field, useSubmit } from "../dialog.js";
import { t } from "../language.js";
import { html, useEffect, useState } from "../view.js";

export function SignIn({ children }) {
  const [needsPasscode, setNeedsPasscode] = useState(false);
  const { submit, busy, problem } = useSubmit((values) =>
    signIn(values).catch((error) => {
      if (error.headers?.has("Openstack-Auth-Receipt") && !values.passcode) return setNeedsPasscode(true);
      if (error.status === 401 && /requires authentication/.test(error.message)) {
        error.message = t("The name or the password is wrong, or the account has expired.");
      }
      throw error;
    }),
  );
  useEffect(() => {
    document.title = "nova0";
    document.querySelector(needsPasscode ? "[name=passcode]" : "[name=name]").focus();
  }, [needsPasscode]);
  return html`<main class="sign-in">
    <h1 class="brand">nova0</h1>
    <form class="card" method="post" onSubmit=${submit}>
      ${!isSecureContext && html`<p class="problem">
        ${t("This connection is not encrypted, so others on the network can read your password. Start the cloud with `nova0 up --public ADDR` to enable HTTPS.")}
      </p>`}
      ${hasEnded.use() && html`<p class="note">${t("Your session has ended. Sign in again.")}</p>`}
      <${Field} name="name" label=${t("User")} autocomplete="username" autocapitalize="none" />
      <${Field} name="password" label=${t("Password")} type="password" autocomplete="current-password" />
      ${needsPasscode && html`<${Field} name="passcode" label=${t("Passcode")} autocomplete="one-time-code" inputmode="numeric" />`}
      <details>
        <summary>${t("Use another domain")}</summary>
        <${Field} name="domain" label=${t("Domain")} placeholder="Default" optional />
      </details>
      ${problem}<button class="primary" aria-busy=${busy}>${t("Sign in")}</button>
    </form>
    <details>
      <summary>${t("Signing in for the first time?")}</summary>
      <p>${t("A new cloud has the users demo and admin. To see their passwords, run these commands on the controller:")}</p>
      <pre tabindex="0">${"nova0 ui --password\nnova0 ui --password --admin"}</pre>
      <p>${t("If you are a student, ask your teacher for your password.")}</p>
    </details>
    ${location.protocol === "https:" && html`<details>
      <summary>${t("Did the browser show a certificate warning?")}</summary>
      <p>${t("By default, the cloud uses its own certificate authority. Before you sign in, compare the fingerprint in the browser with the output of `nova0 ui` on the controller. To remove the warning, import tls/ca.pem from the controller's state directory. The browser then trusts that authority for every site.")}</p>
    </details>`}
    ${children}
  </main>`;
}
