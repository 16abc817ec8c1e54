import { hasEnded, send, signIn } from "../api.js";
import { Field, useSubmit } from "../dialog.js";
import { t } from "../language.js";
import { html, stored, useEffect, useState } from "../view.js";
import { SingleSignOn } from "./single_sign_on.js";

const lastDirectory = stored("localStorage", "directory", null);
const readProviders = async () => (await (await send("GET", "identity/v3/auth/nova0-providers", { token: null })).json()).providers;

export function SignIn({ children }) {
  const [needsPasscode, setNeedsPasscode] = useState(false);
  const [providers, setProviders] = useState([]);
  useEffect(() => {
    readProviders().then(setProviders, (error) => console.info("the identity providers were not loaded:", error.message));
  }, []);
  const directories = providers.filter((one) => one.kind === "ldap").map((one) => [one.domain, one.label]);
  const { submit, busy, problem } = useSubmit((values) =>
    signIn({ ...values, domain: values.domain || values.directory }).catch((error) => {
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
    <${SingleSignOn} providers=${providers.filter((one) => one.kind === "oidc")} />
    <form class="card" method="post" onSubmit=${submit}>
      ${!isSecureContext && html`<p class="problem">
        ${t("This connection is not encrypted, so others on the network can read your password. Start the cloud with `nova0 up --public ADDR` to enable HTTPS.")}
      </p>`}
      ${hasEnded.use() && html`<p class="note">${t("Your session has ended. Sign in again.")}</p>`}
      <${Field} name="name" label=${t("User")} autocomplete="username" autocapitalize="none" />
      <${Field} name="password" label=${t("Password")} type="password" autocomplete="current-password" />
      ${directories.length > 0 && html`<${Field} name="directory" label=${t("Account type")} options=${[["", t("Local account")], ...directories]}
        initial=${lastDirectory.value} onChange=${(event) => lastDirectory.set(event.target.value)} optional />`}
      ${needsPasscode && html`<${Field} name="passcode" label=${t("Passcode")} autocomplete="one-time-code" inputmode="numeric" />`}
      <details>
        <summary>${t("Use another domain")}</summary>
        <${Field} name="domain" label=${t("Domain")} placeholder="Default" optional />
      </details>
      ${problem}<button class="primary" aria-busy=${busy}>${t("Sign in")}</button>
    </form>
    <details>
      <summary>${t("Signing in for the first time?")}</summary>
      <p>${t("If you own this cloud, sign in as admin. To see the password, run this command on the controller:")}</p>
      <pre tabindex="0">nova0 ui --admin --password</pre>
      <p>${t("If you are a student, ask your teacher for your password.")}</p>
    </details>
    ${location.protocol === "https:" && html`<details>
      <summary>${t("Did the browser show a certificate warning?")}</summary>
      <p>${t("By default, the cloud uses its own certificate authority. Before you sign in, compare the fingerprint in the browser with the output of `nova0 ui` on the controller. To remove the warning, an administrator can get a trusted certificate with `nova0 tls acme`.")}</p>
    </details>`}
    ${children}
  </main>`;
}
