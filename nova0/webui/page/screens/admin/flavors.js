import { compute } from "../../api.js";
import { ask, confirmDelete } from "../../dialog.js";
import { gib, mib } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { buttonsColumn, Table } from "../../table.js";
import { html } from "../../view.js";
import { loaded, Screen } from "../../widgets.js";
import { bySize, sizeFields } from "../server/choices.js";

const SAME = {
  openstack: ["openstack flavor list --all", "# openstack flavor create --vcpus 4 --ram 8192 --disk 80 NAME"],
  nova0: ["nova0 flavor", "# nova0 flavor add NAME --cpus 4 --memory 8G --disk 80G"],
  python: ["for flavor in cloud.compute.flavors():", "    print(flavor.name, flavor.vcpus, flavor.ram, flavor.disk)"],
};

function add() {
  ask({
    title: t("Add a flavor"),
    fields: [{ name: "name", label: t("Name") }, ...sizeFields({ vcpus: 2, ram: 4096, disk: 40 })],
    run: ({ name, vcpus, ram, disk }) => compute.post("/flavors", { flavor: { name, vcpus: Number(vcpus), ram: Number(ram), disk: Number(disk) } }),
  });
}

function remove(flavor) {
  confirmDelete(t("Delete this flavor?"), t("Servers that use {name} keep their size.", flavor), () => compute.delete(`/flavors/${encodeURIComponent(flavor.id)}`));
}

export default function Flavors() {
  const state = useData(["flavors"], async () => bySize(await compute.list("/flavors/detail", "flavors", { is_public: "None" })));
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => one.name },
    { title: t("vCPUs"), cell: (one) => one.vcpus },
    { title: t("Memory"), cell: (one) => mib(one.ram), order: (one) => one.ram },
    { title: t("Disk"), class: "wide", cell: (one) => gib(one.disk), order: (one) => one.disk },
    { title: t("Visibility"), class: "wide", cell: (one) => (one["os-flavor-access:is_public"] ? t("All projects") : t("Selected projects")) },
    buttonsColumn((one) => [[t("Delete"), () => remove(one), "destructive"]]),
  ];
  const about = t("A flavor is a named size that users can choose for a server.");
  return html`<${Screen} title=${t("Flavors")} about=${about} actions=${html`<button class="primary" onClick=${add}>${t("Add a flavor")}</button>`} same=${SAME}>
    ${loaded(state, (rows) => html`<${Table} label=${t("Flavors")} columns=${columns} rows=${rows} empty=${{ icon: "flavors", title: t("No flavors yet.") }} />`)}
  <//>`;
}
