// What `nova0 doctor` finds on each host.
import { nova0 } from "../../api.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html, useEffect, useRef, useState } from "../../view.js";
import { Badge, Card, loaded, Screen } from "../../widgets.js";
import { hypervisors } from "./hypervisors.js";

const TONES = { ok: "good", warning: "busy", failed: "bad" };
const lanes = [Promise.resolve(), Promise.resolve()]; // a look takes seconds, and the browser has few connections

function inTurn(work) {
  const result = lanes.shift().then(work);
  lanes.push(Promise.allSettled([result]));
  return result;
}

function Checks({ host }) {
  const [round, setRound] = useState(0);
  const shown = useRef(true); // once the screen is left, hosts whose turn has not come are not asked
  useEffect(() => () => (shown.current = false), []);
  const look = () => shown.current && nova0.get(`/hosts/${encodeURIComponent(host.name)}/doctor`);
  const state = useData([], () => inTurn(look), [host.state, round]);
  const lines = (checks) => html`<ul class="lines">
    ${checks.map((one) => html`<li>
      <span><b>${one.name}</b> ${one.text}${one.remedy && html`<br /><small>${one.remedy}</small>`}</span>
      <${Badge} tone=${TONES[one.state] ?? "idle"}>${one.state}<//>
    </li>`)}
  </ul>`;
  const isWrong = (one) => ["warning", "failed"].includes(one.state);
  return html`<${Card} title=${host.name} actions=${html`<button onClick=${() => setRound(round + 1)}>${t("Run checks again")}</button>`}>
    ${loaded(state, ({ checks }) => html`${checks.some(isWrong) ? lines(checks.filter(isWrong)) : html`<p>${t("All checks passed.")}</p>`}
      <details><summary>${t("All checks: {count}", { count: checks.length })}</summary>${lines(checks)}</details>`)}
  <//>`;
}

export default function Doctor() {
  const state = useData(["hosts"], hypervisors);
  const same = {
    nova0: ["# nova0 doctor"],
    python: ['# cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/hosts/HOST/doctor")'],
  };
  return html`<${Screen} title=${t("Doctor")} same=${same}>
    ${loaded(state, (hosts) => hosts.map((one) => html`<${Checks} key=${one.id} host=${one} />`))}
  <//>`;
}
