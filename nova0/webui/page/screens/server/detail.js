// This screen shows one server, with its actions and tabs.
import { compute, may, nova0, unlessGone } from "../../api.js";
import { Console } from "../../consoles/console.js";
import { attempt, toast } from "../../dialog.js";
import { quoted } from "../../format.js";
import { t } from "../../language.js";
import { addRootImages, useData } from "../../live.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../view.js";
import { download, loaded, Menu, Screen, Tabs } from "../../widgets.js";
import { Operations, useOperations } from "../../workflows.js";
import { cellOf, useCells } from "../cells.js";
import { actionLabel } from "./action_labels.js";
import { CONTAINER, isOci, serverMode, supports, useDrivers } from "./drivers.js";
import { useExits } from "./exits.js";
import { History } from "./history.js";
import { offeredFor } from "./operations.js";
import { Ports } from "./ports.js";
import { RestorePoints } from "./restore_points.js";
import { Snapshots } from "./snapshots.js";
import { isIdleIn, Status } from "./status.js";
import { Summary } from "./summary.js";
import { FailedUpdate, UPDATE } from "./updates.js";

const LOG_LINES = 1000;
const LOG_EVERY_MS = 1500; // a guest writes without the controller's knowing: there is no event for it
const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*\x07?|[ -/]*[0-~])|[^\P{Cc}\n\t]|\p{Bidi_Control}/gu;

function Log({ server }) {
  const [state, setState] = useState({});
  const box = useRef();
  const follows = useRef(true);
  useEffect(() => {
    let timer;
    let shown = true;
    async function read() {
      if (!document.hidden) {
        const asked = compute.post(`/servers/${server.id}/action`, { "os-getConsoleOutput": { length: LOG_LINES } });
        const found = await asked.then(({ output }) => ({ data: output.replace(ESCAPES, "") }), (error) => ({ error }));
        if (shown) setState((before) => ({ data: before.data, ...found }));
      }
      if (shown) timer = setTimeout(read, LOG_EVERY_MS);
    }
    read();
    return () => {
      shown = false;
      clearTimeout(timer);
    };
  }, []);
  useLayoutEffect(() => {
    if (box.current && follows.current) box.current.scrollTop = box.current.scrollHeight;
  }, [state.data]);
  const scrolled = ({ target }) => (follows.current = target.scrollHeight - target.scrollTop - target.clientHeight < 20);
  const save = attempt(async () => {
    const { log } = await nova0.get(`/servers/${server.id}/log`);
    download(`${server.name}.log`, log.output.replace(ESCAPES, ""));
    if (log.older_lines !== "none") toast(t("The file has everything that the host keeps. Older lines may be gone."));
  });
  return loaded(state, (text) => html`<pre class="log" tabindex="0" ref=${box} onScroll=${scrolled}>${text || t("The console log is empty.")}</pre>
    <div class="buttons"><button onClick=${save}>${t("Download")}</button></div>`);
}

/** An action that fails after it was accepted leaves the server as it was, and no other sign. */
function LastFailure({ id }) {
  const state = useData([{ kind: "servers", id }], () => compute.get(`/servers/${id}/os-instance-actions`, { limit: 1 }));
  const last = state.data?.instanceActions[0];
  return last?.message && html`<p class="problem" role="alert">
    <a href="#/servers/${id}/history/${last.request_id}">${t("The last action failed: {action}", { action: actionLabel(last.action) })}</a>
  </p>`;
}

/** Names the volumes and exposed ports for which the server needs a second host. */
function HostDependencies({ id }) {
  const { data = [], error } = useData([{ kind: "servers", id }, "volumes", "networks"], () => nova0.list(`/servers/${id}/host-dependencies`, "host_dependencies"));
  if (error?.status >= 500) return html`<p class="note">${t("The dependencies on other hosts could not be checked: {message}", error)}</p>`;
  return data.filter((one) => one.is_remote).map((one) => {
    const values = { name: one.name, host: one.host ?? t("another host") };
    if (one.kind !== "volume") return html`<p class="note">${t("Exposed port {name} depends on {host}, and is unreachable while that host is off.", values)}</p>`;
    return html`<p class="note">${t("The server depends on {host} for volume {name}, and pauses while that host is off. An administrator can move the volume:", values)}
      ${" "}<code>nova0 volume migrate ${one.id} ${quoted(one.server_host ?? "HOST")}</code></p>`;
  });
}

/** Shows which volumes and shares of a container do not work as its user would expect. */
function MountWarnings({ id }) {
  const { data = [] } = useData([{ kind: "servers", id }, "volumes"], () => nova0.list(`/servers/${id}/mount-warnings`, "mount_warnings"));
  return data.map((one) => html`<p class="note">${one[0].toUpperCase()}${one.slice(1)}.</p>`);
}

function tabsOf(server) {
  const { id } = server;
  const has = (feature) => may("member") && supports(server, feature);
  const same = (openstack, nova0, python) => ({ openstack: openstack && [openstack], nova0: nova0 && [nova0], python: [python] });
  return {
    "": [t("Summary"), Summary, same(`openstack server show ${id}`, `nova0 show ${id}`, `print(cloud.compute.get_server("${id}"))`)],
    screen: has("vnc_console") && [t("VNC console"), Console, same(`openstack console url show ${id}`, `nova0 vnc ${id} --url`, `print(cloud.compute.create_console("${id}", "novnc"))`)],
    shell: has("serial_console") && serverMode(server) === CONTAINER && !isOci(server) && [t("Shell"), Console, same(null, `# nova0 shell --user root ${id}`, `print(cloud.session.post(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/servers/${id}/shell").json())`)],
    serial: has("serial_console") && [isOci(server) ? t("Shell") : t("Serial console"), Console, same(`openstack console url show --serial ${id}`, `# nova0 console ${id}`, `print(cloud.compute.create_console("${id}", "serial"))`)],
    log: has("console_log") && [isOci(server) ? t("Output") : t("Log"), Log, same(`openstack console log show ${id}`, `nova0 log ${id}`, `print(cloud.compute.get_server_console_output("${id}"))`)],
    snapshots: supports(server, "server_snapshots") && [t("Snapshots"), Snapshots, same(null, `nova0 snapshot list ${id}`, `print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/servers/${id}/snapshots").json())`)],
    backups: [t("Restore points"), RestorePoints, same(null, "nova0 backup-plan list", `print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1/restore-points?server_id=${id}").json())`)],
    history: [t("History"), History, same(`openstack server event list ${id}`, `nova0 trace ${id}`, `print(list(cloud.compute.server_actions("${id}")))`)],
    ports: [t("Interfaces"), Ports, same(`openstack port list --server ${id}`, null, `print(list(cloud.network.ports(device_id="${id}")))`)],
  };
}

async function readServer(id) {
  const found = await compute.get(`/servers/${id}`).catch(unlessGone);
  if (found) await addRootImages([found.server]);
  return found;
}

export function Server({ id, words: [tab = "", ...words] }) {
  const isId = /^[0-9a-f-]{36}$/.test(id); // a link that somebody sent must not choose what is asked of the API
  const state = useData([{ kind: "servers", id }, "hosts"], async () => (isId ? readServer(id) : null));
  const troubles = useData([{ kind: "servers", id }, "hosts"], () => nova0.get("/troubles")).data?.troubles ?? [];
  const exits = useExits()({ id });
  const cells = useCells();
  const running = useOperations("copy-server", "migrate-server", "replicate-server", UPDATE);
  useDrivers();
  return loaded(state, (found) => {
    if (!found) {
      return html`<h1>${t("Server not found")}</h1><p>${t("The server was deleted or belongs to another project.")} <a href="#/servers">${t("Servers")}</a></p>`;
    }
    const { server } = found;
    const cell = cellOf(server, cells);
    const tabs = Object.entries(tabsOf(server)).filter(([word, offered]) => offered && !(cell && ["ports", "backups", "shell"].includes(word)));
    const [current, [, Tab, same]] = tabs.find(([word]) => word === tab) ?? tabs[0];
    const { first, more } = offeredFor(server);
    const actions = html`${first.map(([label, run, tone]) => html`<button key=${label} class=${tone} onClick=${run}>${label}</button>`)}
      <${Menu} label=${t("More")} items=${more} />`;
    return html`<${Screen} title=${server.name} beside=${html`<${Status} server=${server} exits=${exits} />`} actions=${actions} same=${same}>
      ${server.fault ? html`<p class="problem">${server.fault.message}</p>` : !exits?.failure && html`<${LastFailure} id=${id} />`}
      ${troubles.filter((one) => one.server === id).map((one) => html`<p class="problem">${one.what}: ${one.remedy}</p>`)}
      ${exits?.failure && isIdleIn(server, "SHUTOFF") && may("member") && html`<p>
        <button onClick=${attempt(() => nova0.delete(`/servers/${id}/failure`))}>${t("Dismiss the failure")}</button></p>`}
      ${cell?.state === "down" && html`<p class="problem">${t("Cell {name} is unreachable, so the state of this server is unknown.", cell)}</p>`}
      ${cell && html`<p class="note">${t("Manage the interfaces and volumes of this server with an OpenStack client, in the region {name}.", cell)}</p>`}
      ${!cell && html`<${HostDependencies} id=${id} />`}
      ${!cell && html`<${MountWarnings} id=${id} />`}
      ${isOci(server) && !cell && html`<${FailedUpdate} server=${server} />`}
      <${Operations} of=${running.filter((one) => one.subject === server.name)} />
      <${Tabs} label=${t("Server details")} tabs=${tabs.map(([word, [label]]) => [`#/servers/${id}/${word}`, label, word === current])} />
      <${Tab} key=${current} kind=${current} server=${server} cell=${cell} exits=${exits} words=${words} />
    <//>`;
  });
}
