// The graphs of a server's CPU, memory, disk and network use.
import { nova0 } from "../../api.js";
import { bytes, mib, percent } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html, useState } from "../../view.js";
import { Card, Empty, loaded } from "../../widgets.js";

const LIVE_INTERVAL_MS = 5000;
const MIN_SPAN_S = 30; // The time axis grows with the samples, so that a new server's graph is readable.
const MAX_GAP_S = 120; // A live graph starts with the samples that are taken once a minute.
const TONES = ["accent", "busy"];

/** `lines` holds [key of the samples, label] for each line. `minTop` is the top of the scale unless a sample is higher. */
function Chart({ title, metrics: { samples, interval_s: step }, lines, minTop, show }) {
  const last = samples.at(-1);
  const span = Math.max(last.at - samples[0].at, MIN_SPAN_S);
  const top = Math.max(minTop, ...lines.flatMap(([key]) => samples.map((one) => one[key] ?? 0)));
  /** Returns the runs of consecutive samples as lists of points. */
  function runs(key) {
    const found = [];
    for (const [at, one] of samples.entries()) {
      if (one[key] == null) continue;
      if (samples[at - 1]?.[key] == null || one.at - samples[at - 1].at > Math.max(2 * step, MAX_GAP_S)) found.push([]);
      found.at(-1).push([100 - (100 * (last.at - one.at)) / span, 100 - (100 * one[key]) / top]);
    }
    return found;
  }
  const line = (points) => `M${points.join("L")}h0`;
  const area = (points) => `${line(points)}V100H${points[0][0]}Z`;
  return html`<figure class="graph">
    <figcaption><b>${title}</b>
      ${lines.map(([key, label], at) => html`<span class="legend ${TONES[at]}">${label} ${last[key] == null ? "…" : show(last[key])}</span>`)}
    </figcaption>
    <small>${show(top)}</small>
    <svg class="chart" viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=${title}>
      ${lines.map(([key], at) => html`<g class=${TONES[at]}>
        <path class="line" d=${runs(key).map(line).join("")} />${at === 0 && html`<path class="area" d=${runs(key).map(area).join("")} />`}
      </g>`)}
    </svg>
    <small class="axis">
      <span>${span < 90 ? t("{count} s ago", { count: Math.round(span) }) : t("{count} min ago", { count: Math.round(span / 60) })}</span><span>${t("now")}</span>
    </small>
  </figure>`;
}

export function Metrics({ server }) {
  const [live, setLive] = useState(true);
  const read = () => nova0.get(`/servers/${server.id}/metrics`, { live });
  const state = useData(live ? [] : ["metrics"], read, [live, server.status], live ? LIVE_INTERVAL_MS : 0);
  const rate = { minTop: 1024, show: (count) => `${bytes(count)}/s` };
  const charts = [
    { title: t("CPU"), lines: [["cpu_percent", ""]], minTop: 100, show: percent },
    { title: t("Memory"), lines: [["memory_mib", ""]], minTop: server.flavor.ram, show: mib },
    { title: t("Disk"), lines: [["disk_read_bytes_per_s", t("read")], ["disk_write_bytes_per_s", t("written")]], ...rate },
    { title: t("Network"), lines: [["net_rx_bytes_per_s", t("received")], ["net_tx_bytes_per_s", t("sent")]], ...rate },
  ];
  const range = html`<div class="segmented">
    ${[[true, t("Live")], [false, t("Last hour")]].map(([value, label]) => html`<button aria-pressed=${live === value} onClick=${() => setLive(value)}>${label}</button>`)}
  </div>`;
  return html`<${Card} title=${t("Graphs")} icon="doctor" actions=${range}>
    ${loaded(state, ({ metrics }) => metrics.samples.length
      ? html`<div class="graphs">${charts.map((one) => html`<${Chart} metrics=${metrics} ...${one} />`)}</div>`
      : html`<${Empty} compact title=${t("No samples yet.")} text=${t("Only running servers are sampled. Samples are lost when the controller restarts.")} />`)}
  <//>`;
}
