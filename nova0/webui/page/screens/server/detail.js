// One server, with a tab for each thing that it has.
import { compute, image, may, nova0, unlessGone } from "../../api.js";
import { Console } from "../../consoles/console.js";
import { ask, attempt } from "../../dialog.js";
import { bytes, EXPIRES_AT, flavorSize, nameOf, time } from "../../format.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../view.js";
import { buttonsColumn, Card, Facts, loaded, Menu, Screen, Table, Tabs } from "../../widgets.js";
import { ServerVolumes } from "../volumes.js";
import { actionLabel } from "./action_labels.js";
import { bootableImages, marked } from "./choices.js";
import { History } from "./history.js";
import { Metrics } from "./metrics.js";
import { offeredFor, rebuild, snapshot } from "./operations.js";
import { Ports } from "./ports.js";
import { addressesOf, hostOf, Status } from "./status.js";

const LOG_LINES = 1000;
const LOG_EVERY_MS = 1500; // a guest writes without the controller's knowing: there is no event for it
const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*\x07?|[ -/]*[0-~])|[^\P{Cc}\n\t]|\p{Bidi_Control}/gu;

function CdDrive({ server }) {
  const path = `/servers/${server.id}/cdrom`;
  const { data } = useData([{ kind: "servers", id: server.id }, "images"], async () => ({
    ...(await nova0.get(path)).cdrom,
    isos: (await bootableImages()).filter((one) => one.disk_format === "iso"),
  }));
  if (!data || !(data.image_id || data.isos.length)) return null;
  const set = (cdrom) => nova0.put(path, { cdrom });
  const fromCd = data.boot_order[0] === "cdrom";
  const insert = () => ask({
    title: t("Insert"),
    fields: [{ name: "image_id", label: t("Image"), options: data.isos.map((one) => [one.id, marked(one)]) }],
    run: set,
  });
  const medium = data.image_id && nameOf(data.isos.find((one) => one.id === data.image_id) ?? { id: data.image_id });
  return html`<${Card} title=${t("CD drive")}>
    <${Facts} facts=${[[t("Media"), medium || t("nothing")], [t("Boot order"), fromCd ? t("CD, then disk") : t("disk, then CD")]]} />
    ${may("member") && html`<div class="buttons">
      <button onClick=${insert} disabled=${!data.isos.length}>${t("Insert")}</button>
      <button onClick=${attempt(() => set({ image_id: null }))} disabled=${!data.image_id}>${t("Eject")}</button>
      <button onClick=${attempt(() => set({ boot_order: data.boot_order.toReversed() }))}>
        ${fromCd ? t("Boot from the disk first") : t("Boot from the CD first")}
      </button>
    </div><small>${t("A new boot order applies at the next start or hard restart.")}</small>`}
  <//>`;
}

function Summary({ server }) {
  const imageId = server.image?.id;
  const source = useData([], async () => (imageId ? image.get(`/images/${imageId}`).catch(unlessGone) : null), [imageId]).data;
  const facts = [
    [t("Addresses"), addressesOf(server).join(", ")],
    [t("Image"), source ? nameOf(source) : imageId],
    [t("Flavor"), `${server.flavor.original_name}: ${flavorSize(server.flavor)}`],
    [t("Key"), server.key_name],
    [t("Host"), hostOf(server)],
    [t("Created"), time(server.created)],
    [t("Expires"), time(server.metadata?.[EXPIRES_AT])],
    [t("Locked"), server.locked && (server.locked_reason || t("yes"))],
    [t("Description"), server.description],
    [t("Tags"), server.tags?.join(", ")],
    ["ID", server.id],
  ];
  const properties = Object.entries(server.metadata ?? {});
  return html`<div class="cards">
    <${Card} title=${t("Summary")}><${Facts} facts=${facts} /><//>
    ${properties.length > 0 && html`<${Card} title=${t("Properties")}><${Facts} facts=${properties} /><//>`}
    <${CdDrive} server=${server} />
  </div>`;
}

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
  return loaded(state, (text) => html`<pre class="log" tabindex="0" ref=${box} onScroll=${scrolled}>${text || t("The console log is empty.")}</pre>`);
}

function Snapshots({ server }) {
  const state = useData(["images"], () => image.list("/images", "images", { instance_uuid: server.id, owner: server.tenant_id }));
  const columns = [
    { title: t("Name"), cell: nameOf },
    { title: t("Status"), cell: (one) => one.status },
    { title: t("Size"), class: "wide", cell: (one) => bytes(one.size) },
    { title: t("Created"), class: "wide", cell: (one) => time(one.created_at) },
    buttonsColumn((one) => [may("member") && one.status === "active" && [t("Rebuild from snapshot"), attempt(() => rebuild([server], one.id))]]),
  ];
  return html`${may("member") && html`<div class="buttons"><button onClick=${() => snapshot([server])}>${t("Take a snapshot")}</button></div>`}
    ${loaded(state, (rows) => html`<${Table} label=${t("Snapshots")} columns=${columns} rows=${rows} empty=${t("No snapshots yet.")} />`)}`;
}

/** An action that fails after it was accepted leaves the server as it was, and no other sign. */
function LastFailure({ id }) {
  const state = useData([{ kind: "servers", id }], () => compute.get(`/servers/${id}/os-instance-actions`, { limit: 1 }));
  const last = state.data?.instanceActions[0];
  return last?.message && html`<p class="problem" role="alert">
    <a href="#/servers/${id}/history/${last.request_id}">${t("The last action failed: {action}", { action: actionLabel(last.action) })}</a>
  </p>`;
}

function tabsOf(id) {
  const same = (openstack, nova0, python) => ({ openstack: openstack && [openstack], nova0: nova0 && [nova0], python: [python] });
  const own = (path) => `print(cloud.session.get(cloud.compute.get_endpoint().split("/v2")[0] + "/nova0/v1${path}").json())`;
  return {
    "": [t("Summary"), Summary, same(`openstack server show ${id}`, "nova0 ps", `print(cloud.compute.get_server("${id}"))`)],
    screen: may("member") && [t("VNC console"), Console, same(`openstack console url show ${id}`, `nova0 vnc ${id} --url`, `print(cloud.compute.create_console("${id}", "novnc"))`)],
    serial: may("member") && [t("Serial console"), Console, same(`openstack console url show --serial ${id}`, `# nova0 console ${id}`, `print(cloud.compute.create_console("${id}", "serial"))`)],
    log: may("member") && [t("Log"), Log, same(`openstack console log show ${id}`, `nova0 log ${id}`, `print(cloud.compute.get_server_console_output("${id}"))`)],
    history: [t("Actions"), History, same(`openstack server event list ${id}`, `nova0 trace ${id}`, `print(list(cloud.compute.server_actions("${id}")))`)],
    metrics: [t("Metrics"), Metrics, same(null, null, own(`/servers/${id}/metrics`))],
    ports: [t("Interfaces"), Ports, same(`openstack port list --server ${id}`, null, `print(list(cloud.network.ports(device_id="${id}")))`)],
    volumes: [t("Volumes"), ServerVolumes, same(`openstack server volume list ${id}`, "nova0 volume list", `print(list(cloud.compute.volume_attachments("${id}")))`)],
    snapshots: [t("Snapshots"), Snapshots, same(`openstack server image create --name NAME ${id}`, `nova0 snapshot ${id} NAME`, `cloud.compute.create_server_image("${id}", "NAME")`)],
  };
}

export function Server({ id, words: [tab = "", ...words] }) {
  const isId = /^[0-9a-f-]{36}$/.test(id); // a link that somebody sent must not choose what is asked of the API
  const state = useData([{ kind: "servers", id }, "hosts"], async () => (isId ? compute.get(`/servers/${id}`).catch(unlessGone) : null));
  const troubles = useData([{ kind: "servers", id }, "hosts"], () => nova0.get("/troubles")).data?.troubles ?? [];
  return loaded(state, (found) => {
    if (!found) {
      return html`<h1>${t("Server not found")}</h1><p>${t("The server was deleted or belongs to another project.")} <a href="#/servers">${t("Servers")}</a></p>`;
    }
    const { server } = found;
    const tabs = Object.entries(tabsOf(id)).filter(([, offered]) => offered);
    const [current, [, Tab, same]] = tabs.find(([word]) => word === tab) ?? tabs[0];
    const { first, more } = offeredFor(server);
    const actions = html`${first.map(([label, run, tone]) => html`<button key=${label} class=${tone} onClick=${run}>${label}</button>`)}
      <${Menu} label=${t("More")} items=${more} />`;
    return html`<${Screen} title=${server.name} beside=${html`<${Status} server=${server} />`} actions=${actions} same=${same}>
      ${server.fault ? html`<p class="problem">${server.fault.message}</p>` : html`<${LastFailure} id=${id} />`}
      ${troubles.filter((one) => one.server === id).map((one) => html`<p class="problem">${one.what}: ${one.remedy}</p>`)}
      <${Tabs} label=${t("Server details")} tabs=${tabs.map(([word, [label]]) => [`#/servers/${id}/${word}`, label, word === current])} />
      <${Tab} key=${current} kind=${current} server=${server} words=${words} />
    <//>`;
  });
}
