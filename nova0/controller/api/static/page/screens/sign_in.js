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
        ${t("This connection is not encrypted: your password can be read on the way. `nova0 up --public ADDR` serves the page by TLS.")}
      </p>`}
      ${hasEnded.use() && html`<p class="note">${t("Your session has ended. Sign in again.")}</p>`}
      <${Field} name="name" label=${t("User")} autocomplete="username" autocapitalize="none" />
      <${Field} name="password" label=${t("Password")} type="password" autocomplete="current-password" />
      ${needsPasscode && html`<${Field} name="passcode" label=${t("Passcode")} autocomplete="one-time-code" inputmode="numeric" />`}
      <details>
        <summary>${t("Another domain")}</summary>
        <${Field} name="domain" label=${t("Domain")} placeholder="Default" optional />
      </details>
      ${problem}<button class="primary" aria-busy=${busy}>${t("Sign in")}</button>
    </form>
    <details>
      <summary>${t("The first time here?")}</summary>
      <p>${t("A new cloud has the users demo and admin. On its controller these commands print their passwords:")}</p>
      <pre tabindex="0">${"nova0 page --password\nnova0 page --password --admin"}</pre>
      <p>${t("In a class, your teacher has yours.")}</p>
    </details>
    ${location.protocol === "https:" && html`<details>
      <summary>${t("Did the browser warn of the certificate?")}</summary>
      <p>${t("A cloud signs its own certificate unless it was given one. Compare the fingerprint that the browser shows with what `nova0 page` prints on the controller before you sign in. To end the warning, import tls/ca.pem of the controller's state folder into the browser; it then trusts this cloud for every site.")}</p>
    </details>`}
    ${children}
  </main>`;
}
