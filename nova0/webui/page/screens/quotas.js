import { may, nova0, session } from "../api.js";
import { ask, attempt } from "../dialog.js";
import { mib } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { html } from "../view.js";
import { Card, Facts, loaded, Meter, Screen } from "../widgets.js";

const IN_MIB = ["ram", "image_size_total", "s3_size_mb"];

/** Returns the title of each card, with the labels of its quotas. `nova0 quota` also shows the less common ones. */
const groups = () => [
  [t("Compute"), { instances: t("Servers"), cores: t("vCPUs"), ram: t("Memory"), server_groups: t("Server groups") }],
  [t("Networks"), {
    network: t("Networks"), port: t("Ports"), router: t("Routers"), floatingip: t("Floating IPs"),
    security_group: t("Security groups"), security_group_rule: t("Security group rules"),
  }],
  [t("Volumes"), {
    volumes: t("Volumes"), snapshots: t("Snapshots"), gigabytes: t("Size of volumes (GiB)"), backups: t("Backups"),
    backup_gigabytes: t("Size of backups (GiB)"),
  }],
  [t("Images"), { image_count_total: t("Images"), image_size_total: t("Size of images") }],
  [t("Other services"), { lb_loadbalancer: t("Load balancers"), dns_zones: t("DNS zones"), s3_buckets: t("Buckets"), s3_size_mb: t("Size of buckets") }],
];

async function read(projectId) {
  return Object.fromEntries((await nova0.get(`/quotas/${projectId}`)).quotas.map((one) => [one.name, one]));
}

export async function editQuotas(project) {
  const quotas = await read(project.id);
  ask({
    title: t("Quotas of {name}", project),
    text: t("Enter -1 for no limit, or nothing for the default. Existing resources are not affected."),
    fields: groups().flatMap(([, labels]) => Object.entries(labels).map(([name, label]) =>
      ({ name, label: IN_MIB.includes(name) ? `${label} (MiB)` : label, type: "number", min: -1, optional: true, initial: quotas[name].limit }))),
    confirm: t("Save"),
    run(values) {
      const changed = Object.entries(values).filter(([name, text]) => text !== String(quotas[name].limit));
      return nova0.put(`/quotas/${project.id}`, { limits: Object.fromEntries(changed.map(([name, text]) => [name, text ? Number(text) : null])) });
    },
  });
}

export default function Quotas() {
  const { project } = session.value;
  const state = useData(["quotas", "servers", "networks", "images", "volumes", "dns"], () => read(project.id));
  const same = {
    openstack: ["openstack quota show --usage", "openstack limits show --absolute"],
    nova0: [`nova0 quota ${project.id}`, ...(may("admin") ? [`# nova0 quota ${project.id} instances=20`] : [])],
    python: ["print(cloud.compute.get_quota_set(cloud.current_project_id, usage=True))"],
  };
  const actions = may("admin") && html`<button onClick=${attempt(() => editQuotas(project))}>${t("Edit")}</button>`;
  const meter = (quotas) => ([name, label]) => html`<${Meter} label=${label} used=${quotas[name].used}
    limit=${quotas[name].limit} show=${IN_MIB.includes(name) ? mib : String} />`;
  const limits = ({ key_pairs, metadata_items, server_group_members }) => [
    [t("Key pairs per user"), key_pairs.limit],
    [t("Properties per server"), metadata_items.limit],
    [t("Servers per group"), server_group_members.limit],
  ].map(([label, limit]) => [label, limit < 0 ? t("no limit") : limit]);
  return html`<${Screen} title=${t("Quotas")} actions=${actions} same=${same}>
    ${loaded(state, (quotas) => html`<div class="cards">
      ${groups().map(([title, labels]) => html`<${Card} title=${title}>${Object.entries(labels).map(meter(quotas))}<//>`)}
      <${Card} title=${t("Limits")}><${Facts} facts=${limits(quotas)} /><//>
    </div>`)}
  <//>`;
}
