// The controller launches a server for each student. This module shows the progress, and the result for each project.
import { nova0, session } from "../../api.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { Table } from "../../table.js";
import { html } from "../../view.js";
import { Badge, Card } from "../../widgets.js";
import { Operations } from "../../workflows.js";

export const LAUNCH_CLASS = "launch-class";
export const classLaunchRoute = (name) => `#/launch/class/${encodeURIComponent(name)}`;

/** The form's choices by class. They stay until the sign-out, so that a teacher can fix a failure elsewhere and launch again. */
export const classChoices = new Map();
session.listen((now) => now || classChoices.clear());

/** Returns the recent launches for all classes, starting with the newest. */
export function useClassLaunches() {
  const { data = [] } = useData(["operations"], () => nova0.list("/operations", "operations"));
  return data.filter((one) => one.kind === LAUNCH_CLASS);
}

export function LastLaunch({ name }) {
  const last = useClassLaunches().find((one) => one.subject === name);
  if (!last) return null;
  const outcomes = { created: ["good", t("Launched")], skipped: ["idle", t("Already exists")], failed: ["bad", t("Failed")] };
  const columns = [
    { title: t("Project"), cell: (one) => (one.server ? html`<a href="#/servers/${one.server}">${one.name}</a>` : one.name) },
    { title: t("Status"), cell: (one) => html`<${Badge} tone=${outcomes[one.outcome][0]}>${outcomes[one.outcome][1]}<//>` },
    { title: t("Details"), class: "prose", cell: (one) => one.error || one.note },
  ];
  const rows = last.results.map(({ id, ...one }) => ({ ...one, server: id })).toSorted((a, b) => Boolean(b.error) - Boolean(a.error));
  return html`<${Card} title=${t("Last launch")}>
    ${last.status === "running" && html`<${Operations} of=${[last]} />`}
    ${last.status === "cancelled" && html`<p class="note">${t("The launch was cancelled.")}</p>`}
    ${last.status === "failed" && html`<p class="problem" role="alert">${last.error}</p>`}
    ${rows.length > 0 && html`<${Table} brief label=${t("Last launch")} columns=${columns} rows=${rows} />`}
  <//>`;
}
