import { t } from "../../language.js";
import { events } from "../../live.js";
import { Table, timeColumn } from "../../table.js";
import { html } from "../../view.js";
import { Screen } from "../../widgets.js";
import { describeEvent, EventText } from "../server/action_labels.js";

const SAME = {
  openstack: ["# openstack server event list SERVER"],
  nova0: ["# nova0 watch"],
  python: ['print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/events?after=0&follow=false&all_projects=true").text)'],
};

export default function Events() {
  const columns = [
    { ...timeColumn(t("Time"), (one) => one.at, ""), isBelow: true },
    { title: t("Event"), class: "main", cell: (one) => html`<${EventText} event=${one} />`, text: describeEvent },
    { title: t("Type of event"), class: "wide", cell: (one) => html`<code>${one.type}</code>` },
    { title: t("Host"), class: "wide", cell: (one) => one.host },
  ];
  return html`<${Screen} title=${t("Events")} same=${SAME}>
    <${Table} label=${t("Events")} columns=${columns} rows=${events.use()} keywords=${(one) => [one.requestId]}
      empty=${{ icon: "events", title: t("Nothing yet."), text: t("Changes to servers and volumes appear here as they happen.") }} />
  <//>`;
}
