// The dialog that overrides a host's allocation ratios.
import { nova0 } from "../../api.js";
import { ask } from "../../dialog.js";
import { t } from "../../language.js";

export async function editRatios(host) {
  const ratios = (await nova0.get("/allocation-ratios")).allocation_ratios.find((one) => one.host === host.name);
  const labels = { cpu: t("CPU"), memory: t("Memory"), disk: t("Disk") };
  const initial = (name) => (ratios[name].is_overridden ? String(ratios[name].ratio) : "");
  ask({
    title: t("Allocation ratios of {name}", host),
    text: t("Servers can be given this multiple of the host's capacity. With more than 1 for memory or disk, guests fail when they really use it all."),
    fields: Object.entries(labels).map(([name, label]) => ({
      name, label, type: "number", step: "any", min: 0.01, optional: true, initial: initial(name), placeholder: ratios[name].configured,
      hint: t("Leave it empty for the configured ratio, {configured}.", ratios[name]),
    })),
    confirm: t("Save"),
    run(values) {
      const changed = Object.keys(labels).filter((name) => values[name] !== initial(name));
      return nova0.put(`/allocation-ratios/${encodeURIComponent(host.name)}`, Object.fromEntries(changed.map((name) => [name, values[name] ? Number(values[name]) : null])));
    },
  });
}
