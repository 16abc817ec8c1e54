import { time } from "../../format.js";
import { t } from "../../language.js";
import { events } from "../../live.js";
import { html } from "../../view.js";
import { Badge, Screen, Table } from "../../widgets.js";

const SAME = {
  openstack: ["# openstack server event list SERVER"],
  nova0: ["# nova0 watch"],
  python: ['print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/events?after=0&follow=false&all_projects=true").text)'],
};

export default function Events() {
  const columns = [
    { title: t("Time"), cell: (one) => time(one.at) },
    { title: t("Event"), class: "literal", cell: (one) => (one.failed ? html`<${Badge} tone="bad">${one.type}<//>` : one.type) },
    { title: t("Name"), cell: (one) => (one.serverId ? html`<a href="#/servers/${one.serverId}/history/${one.requestId}">${one.name}</a>` : one.name) },
    { title: t("Host"), class: "wide", cell: (one) => one.host },
    { title: t("Request"), class: "wide", cell: (one) => html`<code>${one.requestId}</code>` },
  ];
  return html`<${Screen} title=${t("Events")} same=${SAME}>
    <${Table} label=${t("Events")} columns=${columns} rows=${events.use()} empty=${t("Nothing yet.")} />
  <//>`;
}
