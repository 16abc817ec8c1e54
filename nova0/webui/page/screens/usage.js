// The graphs and the present usage of servers, volumes and hosts.
import { may, nova0 } from "../api.js";
import { bytes, mib, percent, time } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { html, useState } from "../view.js";
import { Card, Empty, loaded, Meter } from "../widgets.js";

const LIVE_INTERVAL_MS = 5000;
const REFRESH_MS = 30_000;
const MIN_SPAN_S = 30; // The time axis grows with the samples, so that a new server's graph is readable.
const MAX_GAP_S = 150; // A live graph starts with the samples that are taken once a minute.
const [HOUR_S, DAY_S] = [3600, 86_400];
const TONES = ["accent", "busy"];

function since(seconds) {
  if (seconds < 90) return t("{count} s ago", { count: Math.round(seconds) });
  if (seconds < 2 * HOUR_S) return t("{count} min ago", { count: Math.round(seconds / 60) });
  if (seconds < 2 * DAY_S) return t("{count} h ago", { count: Math.round(seconds / HOUR_S) });
  return t("{count} days ago", { count: Math.round(seconds / DAY_S) });
}

/**
 * `lines` holds [key of the samples, label] for each line. `minTop` is the top of the scale unless a sample is higher.
 * The legend shows the last sample, or the one at the time `pointed`.
 */
function Chart({ title, metrics: { samples, interval_s: step, until }, lines, minTop, show, pointed, point }) {
  const end = until ?? samples.at(-1).at;
  const span = Math.max(end - samples[0].at, MIN_SPAN_S);
  const top = Math.max(minTop, ...lines.flatMap(([key]) => samples.map((one) => one[key] ?? 0)));
  const x = (one) => 100 - (100 * (end - one.at)) / span;
  const nearest = (at) => samples.reduce((best, one) => (Math.abs(one.at - at) < Math.abs(best.at - at) ? one : best));
  const chosen = pointed ? nearest(pointed) : samples.at(-1);
  /** Returns the runs of consecutive samples as lists of points. */
  function runs(key) {
    const found = [];
    for (const [at, one] of samples.entries()) {
      if (one[key] == null) continue;
      if (samples[at - 1]?.[key] == null || one.at - samples[at - 1].at > Math.max(2 * step, MAX_GAP_S)) found.push([]);
      found.at(-1).push([x(one), 100 - (100 * one[key]) / top]);
    }
    return found;
  }
  function pointAt({ clientX, currentTarget }) {
    const { right, width } = currentTarget.getBoundingClientRect();
    point(end - (span * (right - clientX)) / width);
  }
  const line = (points) => `M${points.join("L")}h0`;
  const area = (points) => `${line(points)}V100H${points[0][0]}Z`;
  return html`<figure class="graph">
    <figcaption><b>${title}</b>
      ${lines.map(([key, label], at) => html`<span class="legend ${TONES[at]}">${label} ${chosen[key] == null ? "…" : show(chosen[key])}</span>`)}
    </figcaption>
    <small>${show(top)}</small>
    <svg class="chart" viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=${title} onPointerMove=${pointAt} onPointerLeave=${() => point(null)}>
      ${lines.map(([key], at) => html`<g class=${TONES[at]}>
        <path class="line" d=${runs(key).map(line).join("")} />${at === 0 && html`<path class="area" d=${runs(key).map(area).join("")} />`}
      </g>`)}
      ${pointed && html`<path class="cursor" d="M${x(chosen)},0V100" />`}
    </svg>
    <small class="axis">
      ${pointed ? html`<span>${time(new Date(chosen.at * 1000).toISOString())}</span>` : html`<span>${since(span)}</span><span>${t("now")}</span>`}
    </small>
  </figure>`;
}

/** Shows the history of the object at `path`. Only a server has a live graph, and `memory` is in MiB. */
export function Graphs({ path, memory, hasLive, status, absence }) {
  const [range, setRange] = useState(hasLive ? "live" : "hour");
  const [pointed, point] = useState(null);
  const read = () => nova0.get(`${path}/metrics`, { range, live: range === "live" || null }); // A cell of an earlier release knows only `live`.
  const state = useData(range === "hour" ? ["metrics"] : [], read, [path, range, status], range === "live" ? LIVE_INTERVAL_MS : REFRESH_MS);
  const rate = { minTop: 1024, show: (count) => `${bytes(count)}/s` };
  function charts(metrics) {
    const size = Math.max(0, ...metrics.samples.map((one) => one.disk_total_bytes ?? 0));
    return [
      memory && { title: t("CPU"), lines: [["cpu_percent", ""]], minTop: 100, show: percent },
      memory && { title: t("Memory"), lines: [["memory_mib", ""]], minTop: memory, show: mib },
      size && { title: t("Used space"), lines: [["disk_used_bytes", ""]], minTop: size, show: bytes },
      { title: t("Disk"), lines: [["disk_read_bytes_per_s", t("read")], ["disk_write_bytes_per_s", t("written")]], ...rate },
      memory && { title: t("Network"), lines: [["net_rx_bytes_per_s", t("received")], ["net_tx_bytes_per_s", t("sent")]], ...rate },
    ].filter(Boolean).map((one) => html`<${Chart} key=${one.title} metrics=${metrics} pointed=${pointed} point=${point} ...${one} />`);
  }
  const ranges = { ...(hasLive && { live: t("Live") }), hour: t("Hour"), day: t("Day"), week: t("Week"), month: t("Month"), year: t("Year") };
  const buttons = html`<div class="segmented">
    ${Object.entries(ranges).map(([value, label]) => html`<button aria-pressed=${range === value} onClick=${() => setRange(value)}>${label}</button>`)}
  </div>`;
  return html`<${Card} title=${t("Graphs")} icon="doctor" actions=${buttons}>
    ${loaded(state, ({ metrics }) => metrics.samples.length
      ? html`<div class="graphs">${charts(metrics)}
        ${metrics.file_systems?.length > 0 && html`<div class="mounts"><b>${t("File systems")}</b>
          ${metrics.file_systems.map((one) => html`<${Meter} label=${one.path} used=${one.used_bytes} limit=${one.total_bytes} show=${bytes} />`)}
        </div>`}
      </div>`
      : html`<${Empty} compact title=${t("No samples yet.")} text=${absence} />`)}
  <//>`;
}

/** Returns a map from the ID of each running server or used volume to its last sample. */
export function useUsage(kind) {
  const read = async () => new Map((await nova0.list(`/metrics/${kind}`, kind, { all_projects: may("admin") })).map((one) => [one.id, one]));
  return useData([], read, [], REFRESH_MS).data ?? new Map();
}

/** Returns a column with one value of each row's last sample, above the row's `size`. Only the size is searched. */
export function usageColumn(title, usage, key, show, size = () => "") {
  const value = (row) => usage.get(row.id)?.[key];
  const cell = (row) => html`<div class="usage">${value(row) != null && show(value(row), usage.get(row.id))}<small>${size(row)}</small></div>`;
  return { title, class: "wide", text: (row) => size(row) || "", order: value, cell };
}

export function spaceColumn(title, usage, size) {
  const share = (sample) => sample?.disk_total_bytes && (100 * sample.disk_used_bytes) / sample.disk_total_bytes;
  const show = (used, sample) => html`<span class=${share(sample) >= 90 && "error"} title="${bytes(used)} / ${bytes(sample.disk_total_bytes)}">${percent(share(sample))}</span>`;
  return { ...usageColumn(title, usage, "disk_used_bytes", show, size), order: (row) => share(usage.get(row.id)) };
}
