// The identity providers, with their last error and the rules for their groups (docs/how-to/group-roles.md).
import { identity } from "../../api.js";
import { attempt, toast } from "../../dialog.js";
import { time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { Table } from "../../table.js";
import { html, useState } from "../../view.js";
import { Badge, Card, Empty, loaded, Screen } from "../../widgets.js";
import { listSso, ssoPath } from "./accounts.js";

const REFRESH_MS = 30_000; // A check that changes nothing causes no event.
const SAME = {
  nova0: ["nova0 sso list", "nova0 sso-rule list", "# nova0 sso check NAME", "# nova0 sso-rule add GROUP --project PROJECT"],
  openstack: ["openstack identity provider list"],
  python: ["for provider in cloud.identity.get('/NOVA0-SSO/providers').json()['providers']:", "    print(provider['id'], provider['error'])"],
};

async function read() {
  const [providers, ...rules] = await Promise.all(["providers", "rules", "classes"].map(listSso));
  return providers.map((one) => ({ ...one, rules: rules.flat().filter((rule) => rule.provider === one.id) }));
}

function statusOf({ enabled, issuer, error }) {
  if (!enabled) return ["idle", t("Disabled")];
  if (!issuer) return ["idle", t("Not configured")];
  return error ? ["bad", t("Error")] : ["good", t("Enabled")];
}

function Provider({ of }) {
  const [isChecking, setChecking] = useState(false);
  const [checkedAt, setCheckedAt] = useState();
  async function check() {
    setChecking(true);
    const { provider } = await identity.post(`${ssoPath("providers", of.id)}/check`).finally(() => setChecking(false));
    setCheckedAt(provider.checked_at);
    toast(provider.error || t("{label}: done.", { label: t("Check now") }), Boolean(provider.error));
  }
  const columns = [
    { title: t("Group"), cell: (one) => one.group },
    { title: t("Project"), cell: (one) => one.project ?? t("Own project in class {name}", one) },
    { title: t("Role"), cell: (one) => one.role },
    { title: t("Users"), class: "wide", cell: (one) => one.member_count },
  ];
  const [tone, status] = statusOf(of);
  const latest = [of.checked_at, checkedAt].filter(Boolean).sort().at(-1);
  const facts = [
    of.kind === "ldap" ? "LDAP" : "OpenID Connect",
    t("{active_users} of {users} users are active", of),
    of.unchecked_users && t("{unchecked_users} cannot be checked without a refresh token", of),
    latest && t("Last check: {time}", { time: time(latest) }),
  ];
  return html`<${Card} title=${of.id} actions=${tone !== "idle" && html`<button disabled=${isChecking} onClick=${attempt(check)}>${t("Check now")}</button>`}>
    <p><${Badge} tone=${tone}>${status}<//> ${facts.filter(Boolean).join(" · ")}</p>
    ${of.error && html`<p class="problem">${of.error}</p>`}
    <${Table} brief label=${of.id} columns=${columns} rows=${of.rules} empty=${{ title: t("No group has a role. Add a rule with `nova0 sso-rule add GROUP --project PROJECT`.") }} />
  <//>`;
}

export default function Providers() {
  const state = useData(["identity"], read, [], REFRESH_MS);
  return html`<${Screen} title=${t("Identity providers")} same=${SAME}>
    ${loaded(state, (providers) => providers.length
      ? providers.map((one) => html`<${Provider} key=${one.id} of=${one} />`)
      : html`<${Empty} icon="providers" title=${t("No identity providers yet.")} text=${t("To let people sign in with their existing accounts, run `nova0 sso add` or `nova0 ldap add`.")} />`)}
  <//>`;
}
