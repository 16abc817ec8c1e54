import { identity, nova0, session } from "../../api.js";
import { ask, attempt, FieldError } from "../../dialog.js";
import { t } from "../../language.js";
import { servers, useData } from "../../live.js";
import { buttonsColumn, Table } from "../../table.js";
import { html } from "../../view.js";
import { loaded, Screen } from "../../widgets.js";
import { editQuotas } from "../quotas.js";
import { Standing, toggle } from "./accounts.js";
import { askToDelete, Operations, startOperation, useOperations } from "../../workflows.js";

const SAME = {
  openstack: ["openstack project list", "# openstack project create NAME", "# openstack quota set --instances 4 NAME"],
  nova0: ["nova0 manage project list"],
  python: ["for project in cloud.identity.projects():", "    print(project.name)"],
};

function add() {
  ask({
    title: t("Add a project"),
    text: t("The project gets a network, and security group rules that allow SSH and ping."),
    fields: [{ name: "name", label: t("Name") }, { name: "description", label: t("Description"), optional: true }],
    async run(values) {
      const { project } = await identity.post("/projects", { project: { ...values, domain_id: "default" } });
      await nova0.post(`/projects/${project.id}/default-network`);
    },
  });
}

function remove(project) {
  askToDelete({ project_id: project.id }, {
    title: t("Delete this project?"),
    text: t("All resources of {name} are deleted with it.", project),
    fields: [{ name: "name", label: t("Type the name to confirm") }],
    confirm: t("Delete"),
    danger: true,
    run({ name }) {
      if (name !== project.name) throw new FieldError("name", t("The name does not match."));
      return startOperation("purge", { project_id: project.id });
    },
  });
}

export default function Projects() {
  const state = useData(["identity"], () => identity.list("/projects", "projects"));
  const owned = Map.groupBy(servers.use().data ?? [], (one) => one.tenant_id);
  const purges = useOperations("purge");
  const isCurrent = (one) => one.id === session.value?.project.id;
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => one.name },
    { title: t("Status"), cell: (one) => html`<${Standing} of=${one} />` },
    { title: t("Servers"), class: "wide", cell: (one) => owned.get(one.id)?.length ?? 0 },
    { title: t("Description"), class: "wide", cell: (one) => one.description },
    buttonsColumn((one) => [
      [t("Quotas"), attempt(() => editQuotas(one))],
      !isCurrent(one) && toggle("project", one),
      !isCurrent(one) && [t("Delete"), () => remove(one), "destructive"],
    ]),
  ];
  return html`<${Screen} title=${t("Projects")} actions=${html`<button class="primary" onClick=${add}>${t("Add a project")}</button>`} same=${SAME}>
    <${Operations} of=${purges} />
    ${loaded(state, (rows) => html`<${Table} label=${t("Projects")} columns=${columns} rows=${rows} />`)}
  <//>`;
}
