// The activity log, and the notifications of the event stream: see docs/how-to/activity.md.
import { may } from "../api.js";
import { t } from "../language.js";
import { events } from "../live.js";
import { Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { Badge, loaded, Screen, Tabs } from "../widgets.js";
import { actionOf, actorOf, resultOf, useActivity } from "./activity.js";
import { describeEvent, EventText } from "./server/action_labels.js";

const SAME = {
  openstack: ["# openstack server event list SERVER"],
  nova0: ["nova0 operation list --all"],
  python: ['print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/activity").json())'],
};
const LIMIT = 500;
const DETAIL_LENGTH = 80; // The tooltip has the whole text.

const shortened = (text) => (text.length > DETAIL_LENGTH ? `${text.slice(0, DETAIL_LENGTH)}…` : text);

const subjectOf = (one) => [one.subject_kind, one.subject || one.subject_id].filter(Boolean).join(" ");

function Activity() {
  const state = useActivity({ limit: LIMIT });
  const subject = (one) => {
    const hasHistory = one.action.startsWith("server.") && one.subject_id && one.request_id;
    return hasHistory ? html`<a href="#/servers/${encodeURIComponent(one.subject_id)}/history/${encodeURIComponent(one.request_id)}">${subjectOf(one)}</a>` : subjectOf(one);
  };
  const columns = [
    { ...timeColumn(t("Time"), (one) => one.started_at, ""), isBelow: true },
    { title: t("Action"), cell: actionOf },
    { title: t("Subject"), class: "main", cell: subject },
    { title: t("Actor"), isBelow: true, cell: actorOf },
    may("admin") && { title: t("Project"), class: "wide", cell: (one) => one.project },
    { title: t("Result"), cell: (one) => html`<${Badge} tone=${resultOf(one)[1]}>${resultOf(one)[0]}<//>` },
    { title: t("Details"), class: "prose", isBelow: true, cell: (one) => one.detail && html`<span title=${one.detail}>${shortened(one.detail)}</span>` },
  ];
  return loaded(state, (rows) => html`<${Table} label=${t("Activity")} columns=${columns} rows=${rows} keywords=${(one) => [one.action, one.request, one.request_id]}
    empty=${{ icon: "events", title: t("Nothing yet."), text: t("Every change appears here, with its actor and its result.") }} />`);
}

function Notifications() {
  const columns = [
    { ...timeColumn(t("Time"), (one) => one.at, ""), isBelow: true },
    { title: t("Event"), class: "main", cell: (one) => html`<${EventText} event=${one} />`, text: describeEvent },
    { title: t("Type of event"), class: "wide", cell: (one) => html`<code>${one.type}</code>` },
    may("admin") && { title: t("Host"), class: "wide", cell: (one) => one.host },
  ];
  return html`<${Table} label=${t("Notifications")} columns=${columns} rows=${events.use()} keywords=${(one) => [one.requestId]}
    empty=${{ icon: "events", title: t("Nothing yet."), text: t("Changes to servers and volumes appear here as they happen.") }} />`;
}

export default function Events({ words: [view] }) {
  const isStream = view === "notifications";
  return html`<${Screen} title=${t("Events")} same=${SAME}>
    <${Tabs} label=${t("Events")} tabs=${[["#/events", t("Activity"), !isStream], ["#/events/notifications", t("Notifications"), isStream]]} />
    <${isStream ? Notifications : Activity} />
  <//>`;
}
