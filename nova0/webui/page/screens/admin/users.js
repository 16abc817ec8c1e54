import { identity, session } from "../../api.js";
import { ask } from "../../dialog.js";
import { options } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { buttonsColumn, Table } from "../../table.js";
import { html, useState } from "../../view.js";
import { loaded, Screen } from "../../widgets.js";
import { grant, newPassword, PROVIDER, readAccounts, resetPassword, showPassword, Standing, toggle } from "./accounts.js";

const SAME = {
  openstack: ["openstack user list", "openstack role assignment list --names", "# openstack role add --user NAME --project PROJECT member"],
  nova0: ["nova0 manage user list"],
  python: ["for user in cloud.identity.users():", "    print(user.name)"],
};

async function read(domainId) {
  const [accounts, all] = await Promise.all([readAccounts(domainId), identity.list("/role_assignments", "role_assignments", { include_names: true })]);
  return { ...accounts, grants: Map.groupBy(all.filter((one) => one.user && one.scope.project), (one) => one.user.id) };
}

function roleFields({ projects, roles }, more = []) {
  return [
    { name: "projectId", label: t("Project"), options: [["", ""], ...options(projects)] },
    { name: "roleId", label: t("Role"), hint: t("The role admin applies to the whole cloud. The role manager is limited to the project."), options: [...options(roles), ...more], initial: roles.find((one) => one.name === "member")?.id },
  ];
}

function add(data) {
  ask({
    title: t("Add a user"),
    fields: [{ name: "name", label: t("Name") }, ...roleFields(data)],
    async run({ name, projectId, roleId }) {
      const password = newPassword();
      const { user } = await identity.post("/users", { user: { name, password, domain_id: "default", default_project_id: projectId } });
      await grant(projectId, user.id, roleId);
      showPassword(name, password);
    },
  });
}

function setRole(user, data) {
  ask({
    title: t("Role of {name}", user),
    text: t("This role replaces the user's current roles in that project."),
    fields: roleFields(data, [["none", t("None")]]),
    confirm: t("Save"),
    async run({ projectId, roleId }) {
      const path = `/projects/${projectId}/users/${user.id}/roles`;
      if (roleId !== "none") await grant(projectId, user.id, roleId);
      for (const role of await identity.list(path, "roles")) if (role.id !== roleId) await identity.delete(`${path}/${role.id}`);
    },
  });
}

function remove(user) {
  ask({
    title: t("Delete this user?"),
    text: t("Servers that {name} created are kept, because they belong to projects.", user),
    confirm: t("Delete"),
    danger: true,
    run: () => identity.delete(`/users/${user.id}`),
  });
}

export default function Users() {
  const [domainId, setDomainId] = useState("default");
  const domains = useData(["identity"], () => identity.list("/domains", "domains")).data ?? [];
  const state = useData(["identity"], () => read(domainId), [domainId]);
  const { data } = state;
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => one.name },
    { title: t("Status"), cell: (one) => html`<${Standing} of=${one} />` },
    { title: t("Roles"), class: "wide", cell: ({ id }) => data.grants.get(id)?.map((one) => `${one.scope.project.name}: ${one.role.name}`).join(", ") },
    buttonsColumn((one) => one.id === session.value?.user.id ? [] : [
      [t("Role"), () => setRole(one, data)],
      !one[PROVIDER] && [t("New password"), () => resetPassword(one)],
      toggle("user", one),
      [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  const actions = html`
    ${(domains.length > 1 || domainId !== "default") && html`<select aria-label=${t("Domain")} value=${domainId} onChange=${(event) => setDomainId(event.target.value)}>
      ${options(domains).map(([id, name]) => html`<option key=${id} value=${id}>${name}</option>`)}
    </select>`}
    ${data && domainId === "default" && html`<button class="primary" onClick=${() => add(data)}>${t("Add a user")}</button>`}`;
  return html`<${Screen} title=${t("Users")} actions=${actions} same=${SAME}>
    ${loaded(state, ({ users }) => html`<${Table} label=${t("Users")} columns=${columns} rows=${users} />`)}
  <//>`;
}
