import { compute, may, network, nova0, session, volume } from "../api.js";
import { ask, attempt } from "../dialog.js";
import { mib } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { html } from "../view.js";
import { Card, Facts, loaded, Meter, Screen } from "../widgets.js";

const IN_MIB = ["ram", "image_size_total"];

/** For each service: its title, the quotas that are shown, and how they are read ({name: {used, limit}}) and set. */
function services(projectId) {
  return [
    {
      title: t("Compute"),
      labels: { instances: t("Servers"), cores: t("vCPUs"), ram: t("Memory"), server_groups: t("Server groups") },
      read: async () => (await compute.get(`/os-quota-sets/${projectId}/detail`)).quota_set,
      set: (limits) => compute.put(`/os-quota-sets/${projectId}`, { quota_set: { ...limits, force: true } }),
    },
    {
      title: t("Networks"),
      labels: { network: t("Networks"), port: t("Ports"), router: t("Routers"), floatingip: t("Floating IPs"), security_group: t("Security groups") },
      read: async () => (await network.get(`/quotas/${projectId}/details`)).quota,
      set: (limits) => network.put(`/quotas/${projectId}`, { quota: { ...limits, force: true } }),
    },
    {
      title: t("Volumes"),
      labels: { volumes: t("Volumes"), snapshots: t("Snapshots"), gigabytes: t("Size of volumes (GiB)"), backups: t("Backups") },
      read: async () => (await volume.get(`/os-quota-sets/${projectId}`, { usage: true })).quota_set,
      set: (quota_set) => volume.put(`/os-quota-sets/${projectId}`, { quota_set }),
    },
    {
      title: t("Images"),
      labels: { image_count_total: t("Images"), image_size_total: t("Size of images") },
      async read() {
        const { limits, used } = await nova0.get(`/image-quotas/${projectId}`);
        return Object.fromEntries(Object.entries(limits).map(([name, limit]) => [name, { limit, used: used[name] }]));
      },
      set: (limits) => nova0.put(`/image-quotas/${projectId}`, limits),
    },
  ];
}

const read = (projectId) => Promise.all(services(projectId).map(async (one) => ({ ...one, quotas: await one.read() })));

export async function editQuotas(project) {
  const found = await read(project.id);
  ask({
    title: t("Quotas of {name}", project),
    text: t("Enter -1 for no limit. Existing resources are not affected."),
    fields: found.flatMap(({ labels, quotas }) => Object.entries(labels).map(([name, label]) =>
      ({ name, label: IN_MIB.includes(name) ? `${label} (MiB)` : label, type: "number", min: -1, initial: quotas[name].limit }))),
    confirm: t("Save"),
    async run(values) {
      for (const { labels, quotas, set } of found) {
        const changed = Object.keys(labels).filter((name) => Number(values[name]) !== quotas[name].limit);
        if (changed.length) await set(Object.fromEntries(changed.map((name) => [name, Number(values[name])])));
      }
    },
  });
}

export default function Quotas() {
  const { project } = session.value;
  const state = useData(["quotas", "servers", "networks", "images", "volumes"], () => read(project.id), [t("Quotas")]);
  const same = {
    openstack: ["openstack quota show --usage", "openstack limits show --absolute"],
    nova0: may("admin") ? [`nova0 manage quota ${project.id}`] : null,
    python: ["print(cloud.compute.get_quota_set(cloud.current_project_id, usage=True))"],
  };
  const actions = may("admin") && html`<button onClick=${attempt(() => editQuotas(project))}>${t("Edit")}</button>`;
  const meter = (quotas) => ([name, label]) => html`<${Meter} label=${label} used=${quotas[name].in_use ?? quotas[name].used}
    limit=${quotas[name].limit} show=${IN_MIB.includes(name) ? mib : String} />`;
  const limits = ({ key_pairs, metadata_items, server_group_members }) => [
    [t("Key pairs per user"), key_pairs.limit],
    [t("Properties per server"), metadata_items.limit],
    [t("Servers per group"), server_group_members.limit],
  ].map(([label, limit]) => [label, limit < 0 ? t("no limit") : limit]);
  return html`<${Screen} title=${t("Quotas")} actions=${actions} same=${same}>
    ${loaded(state, (found) => html`<div class="cards">
      ${found.map(({ title, labels, quotas }) => html`<${Card} title=${title}>${Object.entries(labels).map(meter(quotas))}<//>`)}
      <${Card} title=${t("Limits")}><${Facts} facts=${limits(found[0].quotas)} /><//>
    </div>`)}
  <//>`;
}
