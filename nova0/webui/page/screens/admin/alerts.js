// The destinations of alerts and heartbeats (docs/how-to/alerts.md).
import { nova0 } from "../../api.js";
import { ask, attempt, confirmDelete, toast } from "../../dialog.js";
import { time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { buttonsColumn, Table, timeColumn } from "../../table.js";
import { html } from "../../view.js";
import { Badge, loaded, Screen } from "../../widgets.js";

const PATH = "/alert-destinations";
const REFRESH_MS = 15_000; // A delivery causes no event.
const SAME = {
  nova0: ["nova0 alert list", "# nova0 alert add URL", "# nova0 alert test"],
  python: ['print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/alert-destinations").json())'],
};

function add() {
  ask({
    title: t("Add destination"),
    fields: ({ kind }) => [
      { name: "kind", label: t("Type"), options: [["alerts", t("Alerts")], ["heartbeat", t("Heartbeat")]] },
      {
        name: "url",
        label: "URL",
        spellcheck: false,
        hint: kind === "heartbeat"
          ? t("The ping URL of a service such as Healthchecks or Uptime Kuma. It is not shown again.")
          : t("A webhook (https://) or an Apprise URL, such as mailtos://, ntfy:// or tgram://. It is not shown again."),
      },
      kind === "heartbeat" && { name: "heartbeat_s", label: t("Interval in seconds"), type: "number", initial: 60, min: 10, max: 86_400 },
      { name: "name", label: t("Name"), optional: true },
    ],
    run: ({ url, name, heartbeat_s }) =>
      nova0.post(PATH, { alert_destination: { url, name: name || undefined, heartbeat_s: heartbeat_s && Number(heartbeat_s) } }),
  });
}

async function test({ id, name }) {
  const { error } = await nova0.post(`${PATH}/${id}/test`);
  toast(error ? `${name}: ${error}` : t("{name}: the test was delivered.", { name }), Boolean(error));
}

const setMute = ({ id }, seconds) => nova0.patch(`${PATH}/${id}`, { alert_destination: { mute_s: seconds } });

const setReminders = ({ id }, reminders) => nova0.patch(`${PATH}/${id}`, { alert_destination: { reminders } });

function mute(one) {
  ask({
    title: t("Mute"),
    text: t("Afterwards, one message reports what has changed in the meantime."),
    fields: [{ name: "hours", label: t("Hours"), type: "number", initial: 1, min: 1, max: 366 * 24 }],
    run: ({ hours }) => setMute(one, 3600 * hours),
  });
}

function Status({ of }) {
  const [tone, text] = { muted: ["idle", t("Muted")], failing: ["bad", t("Error")], active: ["good", t("Enabled")] }[of.status];
  const notes = [
    of.muted_until && t("Until {time}", { time: time(of.muted_until) }),
    of.error && `${t("Since {time}", { time: time(of.failing_since) })}: ${of.error}`,
    of.queued > 0 && t("Queued messages: {queued}", of),
  ];
  return html`<${Badge} tone=${tone}>${text}<//>${notes.filter(Boolean).map((note) => html`<br /><small>${note}</small>`)}`;
}

export default function Alerts() {
  const state = useData(["alerts"], () => nova0.get(PATH), [], REFRESH_MS);
  const columns = [
    { title: t("Name"), cell: (one) => one.name },
    { title: t("Type"), class: "wide", cell: (one) => (one.heartbeat_s ? t("Heartbeat every {heartbeat_s} s", one) : one.url) },
    { title: t("Status"), cell: (one) => html`<${Status} of=${one} />` },
    timeColumn(t("Last message"), (one) => one.sent_at),
    buttonsColumn((one) => [
      [t("Send a test"), attempt(() => test(one))],
      !one.heartbeat_s && (one.muted_until ? [t("Unmute"), attempt(() => setMute(one, 0))] : [t("Mute"), () => mute(one)]),
      !one.heartbeat_s && [one.reminders ? t("Stop daily reminders") : t("Send daily reminders"), attempt(() => setReminders(one, !one.reminders))],
      [t("Delete"), () => confirmDelete(t("Delete {name}", one), t("Its queued messages are discarded."), () => nova0.delete(`${PATH}/${one.id}`)), "danger"],
    ]),
  ];
  const empty = { icon: "alerts", title: t("Nobody is told when something fails."), text: t("Add a destination to get a message when a health issue begins and when it ends.") };
  return html`<${Screen} title=${t("Alerts")} same=${SAME} actions=${html`<button class="primary" onClick=${add}>${t("Add destination")}</button>`}>
    ${loaded(state, ({ alert_destinations }) => html`<${Table} label=${t("Alerts")} columns=${columns} rows=${alert_destinations} empty=${empty} />`)}
  <//>`;
}
