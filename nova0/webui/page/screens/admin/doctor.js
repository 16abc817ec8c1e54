// What `nova0 doctor` finds on each host.
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html, useState } from "../../view.js";
import { Badge, Card, loaded, Screen } from "../../widgets.js";
import { isProblem, listHosts, runChecks, useIsShown } from "./host_data.js";

const TONES = { ok: "good", warning: "busy", failed: "bad" };

function Checks({ host }) {
  const [round, setRound] = useState(0);
  const isShown = useIsShown();
  const state = useData([], () => runChecks(host, isShown), [host.state, round]);
  const lines = (checks) => html`<ul class="lines checks">
    ${checks.map((one) => html`<li>
      <span><b>${one.name}</b> ${one.text}${one.remedy && html`<br /><small>${one.remedy}</small>`}</span>
      <${Badge} tone=${TONES[one.state] ?? "idle"}>${one.state}<//>
    </li>`)}
  </ul>`;
  return html`<${Card} title=${host.name} icon="hosts" actions=${html`<button onClick=${() => setRound(round + 1)}>${t("Run checks again")}</button>`}>
    ${loaded(state, ({ checks }) => html`${checks.some(isProblem) ? lines(checks.filter(isProblem)) : html`<p>${t("All checks passed.")}</p>`}
      <details><summary>${t("All checks: {count}", { count: checks.length })}</summary>${lines(checks)}</details>`)}
  <//>`;
}

export default function Doctor() {
  const state = useData(["hosts"], listHosts);
  const same = {
    nova0: ["# nova0 doctor"],
    python: ['# cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/hosts/HOST/doctor")'],
  };
  return html`<${Screen} title=${t("Doctor")} about=${t("The results of `nova0 doctor` on each host, with a suggested fix for each problem.")} same=${same}>
    ${loaded(state, (hosts) => hosts.map((one) => html`<${Checks} key=${one.name} host=${one} />`))}
  <//>`;
}
