// What was asked of a server: each action with its steps, and the path that its request took (docs/how-to/teaching.md).
import { compute, may, nova0, send } from "../../api.js";
import { date, duration, time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { Table, timeColumn } from "../../table.js";
import { html, useEffect, useState } from "../../view.js";
import { Badge, Card, loaded, Tabs } from "../../widgets.js";
import { actorOf, useActivity } from "../activity.js";
import { actionLabel } from "./action_labels.js";

function Steps({ server, requestId }) {
  const path = `/servers/${server.id}/os-instance-actions/${requestId}`;
  const state = useData([{ kind: "servers", id: server.id }], () => compute.get(path));
  const tones = { Success: "good", Error: "bad" };
  const columns = [
    { title: t("Step"), cell: (one) => one.event },
    { title: t("Result"), cell: (one) => html`<${Badge} tone=${tones[one.result] ?? "busy"}>${one.result ?? t("in progress")}<//>` },
    { title: t("Duration"), cell: (one) => one.finish_time && duration(date(one.finish_time) - date(one.start_time)), order: (one) => one.finish_time && date(one.finish_time) - date(one.start_time) },
    may("admin") && { title: t("Host"), class: "wide", cell: (one) => one.host },
    { title: t("Details"), class: "prose", isBelow: true, cell: (one) => one.details },
  ];
  return loaded(state, ({ instanceAction: { events } }) =>
    html`<${Table} brief label=${t("Steps")} columns=${columns} rows=${events.toReversed()} empty=${{ title: t("This action has no recorded steps.") }} />`);
}

/** As a picture, in which nothing can run. */
function Diagram({ svg }) {
  const [url, setUrl] = useState();
  useEffect(() => setUrl(`data:image/svg+xml;charset=utf-8,${encodeURIComponent(svg)}`), [svg]);
  return html`<figure class="picture" tabindex="0"><img src=${url} alt=${t("Sequence diagram of the request. The table below contains the same steps.")} /></figure>`;
}

function Path({ server, requestId }) {
  const state = useData([{ kind: "servers", id: server.id }], async () => ({
    ...(await nova0.get(`/traces/${requestId}`)).trace,
    svg: await (await send("GET", `nova0/v1/traces/${requestId}/diagram`, { headers: { Accept: "image/svg+xml" } })).text(),
  }));
  const columns = [
    { title: t("Started"), cell: (one) => duration(one.start_ms), order: (one) => one.start_ms },
    { title: t("Direction"), cell: (one) => `${one.from} → ${one.to}` },
    { title: t("Step"), class: "prose", isBelow: true, cell: (one) => (one.error ? `${one.name}: ${one.error}` : one.name) },
    { title: t("Duration"), cell: (one) => (one.duration_ms == null ? t("in progress") : duration(one.duration_ms)), order: (one) => one.duration_ms },
    may("admin") && { title: t("Host"), class: "wide", cell: (one) => one.host },
  ];
  return loaded(state, ({ svg, spans, missing }) => html`${missing.map((text) => html`<p class="note">${text}</p>`)}
    <${Diagram} svg=${svg} />
    <details><summary>${t("Show as a table")}</summary><${Table} brief label=${t("Trace")} columns=${columns} rows=${spans} /></details>`);
}

export function History({ server, words: [requestId, view] }) {
  const path = `/servers/${server.id}/os-instance-actions`;
  const state = useData([{ kind: "servers", id: server.id }], () => compute.get(path, { limit: 50 }));
  const records = useActivity({ subject_id: server.id }, [{ kind: "servers", id: server.id }]).data ?? [];
  const recordOf = (action) => records.find((one) => one.request_id === action.request_id);
  const label = (action) => actionLabel(recordOf(action)?.action === "server.update_disk" ? "update" : action.action);
  const link = (action) => `#/servers/${server.id}/history/${action.request_id}`;
  const columns = [
    { title: t("Action"), cell: (one) => html`<a href=${link(one)}>${label(one)}</a>` },
    timeColumn(t("Time"), (one) => one.start_time, ""),
    { title: t("Actor"), isBelow: true, cell: (one) => recordOf(one) && actorOf(recordOf(one)) },
    { title: t("Result"), class: "wide", cell: (one) => one.message && html`<${Badge} tone="bad">${one.message}<//>` },
    { title: t("Request"), class: "wide", cell: (one) => html`<code>${one.request_id}</code>` },
  ];
  return loaded(state, ({ instanceActions: actions }) => {
    const open = actions.find((one) => one.request_id === requestId) ?? actions[0];
    const isPath = view === "path";
    return html`${open && html`<${Card} title=${`${label(open)}, ${time(open.start_time)}`}>
        <${Tabs} label=${t("Action details")} tabs=${[[link(open), t("Steps"), !isPath], [`${link(open)}/path`, t("Trace"), isPath]]} />
        <${isPath ? Path : Steps} key=${open.request_id} server=${server} requestId=${open.request_id} />
      <//>`}
      <${Table} label=${t("History")} columns=${columns} rows=${actions} />`;
  });
}
