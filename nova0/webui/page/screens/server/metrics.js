// What a server has used in the last hour.
import { nova0 } from "../../api.js";
import { bytes, mib } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html } from "../../view.js";
import { Badge, Card, loaded } from "../../widgets.js";

const SAMPLES = 60; // that the controller keeps
const TONES = ["accent", "busy"];

/** `lines`: [key of the samples, label] each. `least`: the scale's top, unless a sample is higher. */
function Chart({ title, metrics: { samples, interval_s: step }, lines, least, show }) {
  const last = samples.at(-1);
  const top = Math.max(least, ...lines.flatMap(([key]) => samples.map((one) => one[key] ?? 0)));
  const path = (key) => samples.map((one, at) => {
    if (one[key] == null) return "";
    const isJoined = samples[at - 1]?.[key] != null && one.at - samples[at - 1].at < 2 * step;
    const x = Math.max(100 - (100 * (last.at - one.at)) / (SAMPLES * step), 0);
    return `${isJoined ? "L" : "M"}${x} ${100 - (100 * one[key]) / top}h0`;
  }).join("");
  const now = lines.map(([key, label], at) => html`<${Badge} tone=${TONES[at]}>${label} ${last[key] == null ? "?" : show(last[key])}<//>`);
  return html`<${Card} title=${title} actions=${now}>
    <div>
      <small>${show(top)}</small>
      <svg class="chart" viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=${title}>
        ${lines.map(([key], at) => html`<path class=${TONES[at]} d=${path(key)} />`)}
      </svg>
      <small class="axis"><span>${t("{count} min ago", { count: Math.round((SAMPLES * step) / 60) })}</span><span>${t("now")}</span></small>
    </div>
  <//>`;
}

export function Metrics({ server }) {
  const state = useData(["metrics"], () => nova0.get(`/servers/${server.id}/metrics`));
  const rate = { least: 1024, show: (count) => `${bytes(count)}/s` };
  const charts = [
    { title: t("CPU"), lines: [["cpu_percent", ""]], least: 100, show: (value) => `${Math.round(value)} %` },
    { title: t("Memory"), lines: [["memory_mib", ""]], least: server.flavor.ram, show: mib },
    { title: t("Disk"), lines: [["disk_read_bytes_per_s", t("read")], ["disk_write_bytes_per_s", t("written")]], ...rate },
    { title: t("Network"), lines: [["net_rx_bytes_per_s", t("received")], ["net_tx_bytes_per_s", t("sent")]], ...rate },
  ];
  return loaded(state, ({ metrics }) => metrics.samples.length
    ? html`<div class="cards">${charts.map((one) => html`<${Chart} metrics=${metrics} ...${one} />`)}</div>`
    : html`<p class="empty">${t("No samples yet. Running servers are sampled once a minute. Samples are lost when the controller restarts.")}</p>`);
}
