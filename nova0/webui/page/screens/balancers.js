// Lists and creates load balancers. The address #/balancers/ID shows one of them with the health of its members.
import { balancer as api, keyManager, may, nova0, session, unlessGone } from "../api.js";
import { ask, attempt, confirmDelete, FieldError } from "../dialog.js";
import { byName, bytes, nameOf, options, time } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { buttonsColumn, Table } from "../table.js";
import { html } from "../view.js";
import { Card, Empty, Facts, loaded, Screen } from "../widgets.js";
import { LanIsMissing } from "./server/connect.js";

const KINDS = ["balancers", "networks"];
const HTTPS = "TERMINATED_HTTPS";
const MAX_PEM_BYTES = 256 << 10;
const SAME = {
  openstack: ["# With python-octaviaclient: openstack loadbalancer list"],
  nova0: ["nova0 balancer list", "# nova0 balancer create NAME --port 80 SERVER --lan", "# nova0 balancer show NAME"],
  python: ["print(list(cloud.load_balancer.load_balancers()))"],
};

const healthLabels = () => ({
  ONLINE: [t("Healthy"), "good"],
  DEGRADED: [t("Degraded"), "busy"],
  DRAINING: [t("Draining"), "busy"],
  ERROR: [t("Failing"), "bad"],
  OFFLINE: [t("Offline"), "idle"],
  NO_MONITOR: [t("Not checked"), "idle"],
});
const badge = (status, [label, tone]) => html`<span class="badge ${tone}" title=${status}>${label}</span>`;
const healthBadge = ({ operating_status: status }) => badge(status, healthLabels()[status]);

function statusBadge(one) {
  const status = one.provisioning_status;
  if (status === "ACTIVE") return healthBadge(one);
  return badge(status, status === "ERROR" ? [t("Error"), "bad"] : [t("Applying changes"), "busy"]);
}

const portsOf = (listeners) => listeners.map((one) => `${one.protocol_port}/${one.protocol.toLowerCase().replace("terminated_", "")}`).join(", ");
const serversOf = (all, projectId) => byName((all ?? []).filter((one) => one.tenant_id === projectId && Object.keys(one.addresses ?? {}).length));
const update = ({ id }, overview) => api.put(`/overviews/${id}`, { overview });

function parsePort(text) {
  if (/\/https$/i.test(text)) throw new FieldError("ports", t("Create the load balancer first, and then choose Set up HTTPS."));
  const [, port, memberPort = port, protocol = "tcp"] = /^(\d+)(?::(\d+))?(?:\/(tcp|http|udp))?$/i.exec(text) ?? [];
  if (![port, memberPort].every((one) => one >= 1 && one <= 65535)) throw new FieldError("ports", t("{text} is not a port such as 80, 80:8080/http or 53/udp.", { text }));
  return { protocol: protocol.toUpperCase(), port: Number(port), member_port: Number(memberPort) };
}

async function create(candidates) {
  const title = t("Create a load balancer");
  if (!candidates.length) return ask({ title, text: t("Launch a server first.") });
  const { lan } = await nova0.get("/lan");
  ask({
    title,
    fields: [
      { name: "name", label: t("Name"), maxlength: 255 },
      { name: "ports", label: t("Ports"), initial: "80", hint: t("Separate ports with commas, as in 443, 80:8080/http, 53/udp. A number after a colon is the servers' port.") },
      ...candidates.map((one) => ({ name: one.id, label: t("Forward to {name}", one), type: "checkbox" })),
      { name: "check_path", label: t("Health check path"), placeholder: "/healthz", optional: true, hint: t("Without a path, the check only connects to the port.") },
      { name: "lan", label: t("Connect to the LAN"), type: "checkbox", disabled: !lan, hint: !lan && html`<${LanIsMissing} />` },
    ],
    async run(values) {
      const ports = values.ports.split(/[\s,]+/).filter(Boolean).map(parsePort);
      const chosen = candidates.map((one) => one.id).filter((id) => values[id]);
      if (!chosen.length) throw new Error(t("Choose at least one server."));
      const overview = { name: values.name, servers: chosen, ports, lan: Boolean(values.lan), check_path: values.check_path || undefined };
      location.hash = `#/balancers/${(await api.post("/overviews", { overview })).overview.id}`;
    },
  });
}

async function readPem(field, file) {
  if (!file.name) return "";
  const data = new Uint8Array(file.size > MAX_PEM_BYTES ? 0 : await file.arrayBuffer());
  const text = new TextDecoder({ 255: "utf-16le", 254: "utf-16be" }[data[0]]).decode(data);
  if (!text.includes("-----BEGIN ")) throw new FieldError(field, t("Choose a PEM file of at most 256 KiB."));
  return text;
}

/** Adds an HTTPS port, or renews its certificate. A secret holds the files until the listener has a copy. */
function setUpHttps(balancer) {
  const existing = portsOf(balancer.listeners.filter((one) => one.protocol === HTTPS));
  const number = { type: "number", min: 1, max: 65535 };
  ask({
    title: t("Set up HTTPS"),
    text: existing ? t("This replaces the certificate of {ports}.", { ports: existing }) : t("The load balancer decrypts the requests, and sends them to the servers by HTTP."),
    fields: [
      { name: "certificate", label: t("Certificate with its chain"), type: "file" },
      { name: "key", label: t("Private key"), type: "file", optional: true, hint: t("Leave this empty if the certificate's file contains the key.") },
      !existing && { name: "port", label: t("Port"), initial: 443, ...number },
      !existing && { name: "member_port", label: t("Server port"), initial: balancer.members[0]?.protocol_port ?? 80, ...number },
    ],
    async run({ certificate, key, port, member_port }) {
      const payload = `${await readPem("certificate", certificate)}\n${await readPem("key", key)}`;
      const ports = existing ? undefined : [{ protocol: HTTPS, port: Number(port), member_port: Number(member_port) }];
      const expiration = new Date(Date.now() + 86400e3).toISOString(); // A closed tab cannot delete the secret.
      const { secret_ref } = await keyManager.post("/secrets", { name: "balancer-upload", expiration, payload, payload_content_type: "text/plain" });
      try {
        await api.put(`/overviews/${balancer.id}/ports`, { overview: { ports, certificate_ref: secret_ref } });
      } catch (error) {
        throw new Error(error.message.replace(secret_ref, () => certificate.name));
      } finally {
        await keyManager.delete(`/secrets/${secret_ref.split("/").pop()}`);
      }
    },
  });
}

function remove(one) {
  confirmDelete(t("Delete this load balancer?"), t("{name} stops forwarding traffic. Its servers keep running.", { name: nameOf(one) }), async () => {
    await api.delete(`/loadbalancers/${one.id}`, { cascade: true });
    location.hash = "#/balancers";
  });
}

function Members({ balancer }) {
  const { members, listeners } = balancer;
  const others = serversOf(servers.use().data, balancer.project_id).filter(({ id }) => !members.some((one) => one.server_id === id));
  const name = (member) => member.name || member.address;
  const add = () => ask({
    title: t("Add a server"),
    fields: [{ name: "server", label: t("Server"), options: options(others) }],
    run: ({ server }) => update(balancer, { add: [server] }),
  });
  const removeMember = (member) => ask({
    title: t("Remove"),
    text: t("{name} gets no new connections from this load balancer, on any port.", { name: name(member) }),
    danger: true,
    run: () => update(balancer, { remove: members.filter((one) => one.address === member.address).map((one) => one.id) }),
  });
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => (one.server_id ? html`<a href="#/servers/${one.server_id}">${name(one)}</a>` : name(one)) },
    { title: t("Status"), cell: healthBadge },
    { title: t("Address"), class: "wide", cell: (one) => one.address },
    { title: t("Port"), cell: (one) => one.protocol_port },
    { title: t("Listener"), class: "wide", cell: (member) => portsOf(listeners.filter((one) => one.default_pool_id === member.pool_id)) },
    may("member") && buttonsColumn((one) => [[t("Remove"), () => removeMember(one), "destructive"]]),
  ];
  const actions = may("member") && html`<button disabled=${!others.length} onClick=${add}>${t("Add a server")}</button>`;
  return html`<${Card} title=${t("Members")} icon="servers" actions=${actions}>
    <${Table} brief label=${t("Members")} columns=${columns} rows=${byName(members)} />
  <//>`;
}

function Detail({ id }) {
  const state = useData(KINDS, () => api.get(`/overviews/${encodeURIComponent(id)}`), [id]);
  const one = state.error?.status === 404 ? undefined : state.data?.overview;
  const actions = one && may("member") && html`<button onClick=${() => setUpHttps(one)}>${t("Set up HTTPS")}</button>
    <button class="destructive" onClick=${() => remove(one)}>${t("Delete")}</button>`;
  return html`<${Screen} title=${one ? nameOf(one) : t("Load balancers")} beside=${one && statusBadge(one)} actions=${actions} same=${SAME}>
    ${loaded({ ...state, data: one }, ({ stats }) => html`
      ${one.fault && html`<p class="problem" role="alert">${one.fault}</p>`}
      <${Card} title=${t("Details")} icon="info"><${Facts} facts=${[
        [t("LAN"), one.lan_address],
        [t("LAN name"), one.lan_name],
        [t("Address"), one.vip_address],
        [t("Ports"), portsOf(one.listeners)],
        [t("Host"), one.host],
        [t("Connections"), t("{active_connections} active, {total_connections} in total", stats)],
        [t("Traffic"), t("{received} received, {sent} sent", { received: bytes(stats.bytes_in), sent: bytes(stats.bytes_out) })],
        [t("Created"), time(one.created_at)],
        ["ID", one.id],
      ]} /><//>
      <${Members} balancer=${one} />`)}
  <//>`;
}

function List() {
  const state = useData(KINDS, () => api.list("/overviews", "overviews", { all_projects: may("admin") || null }).catch(unlessGone));
  const all = servers.use().data;
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => html`<a href="#/balancers/${one.id}">${nameOf(one)}</a>` },
    { title: t("Status"), cell: statusBadge },
    { title: t("Address"), cell: (one) => one.lan_address ?? one.vip_address },
    { title: t("Ports"), class: "wide", cell: (one) => portsOf(one.listeners) },
    { title: t("Members"), class: "wide", cell: (one) => one.members.length },
    may("admin") && { title: t("Host"), class: "wide", cell: (one) => one.host },
    may("member") && buttonsColumn((one) => [[t("Delete"), () => remove(one), "destructive"]]),
  ];
  const start = attempt(() => create(serversOf(all, session.value.project.id)));
  const actions = state.data && may("member") && html`<button class="primary" disabled=${!all} onClick=${start}>${t("Create a load balancer")}</button>`;
  const empty = { icon: "balancers", title: t("No load balancers yet."), text: t("A load balancer distributes connections among servers, and avoids those that fail.") };
  return html`<${Screen} title=${t("Load balancers")} actions=${actions} same=${SAME}>
    ${loaded(state, (rows) => (rows ? html`<${Table} label=${t("Load balancers")} columns=${columns} rows=${byName(rows)} empty=${empty} />`
      : html`<${Empty} icon="balancers" title=${t("Load balancers are disabled.")} text=${t("An administrator can enable them in [api] enabled_apis.")} />`))}
  <//>`;
}

export default function Balancers({ words: [id] }) {
  return id ? html`<${Detail} id=${id} />` : html`<${List} />`;
}
