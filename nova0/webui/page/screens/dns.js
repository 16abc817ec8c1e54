// Lists, creates and imports DNS zones. The address #/dns/ID shows one of them with its records.
import { dns as api, may, send, session, unlessGone } from "../api.js";
import { ask, attempt, confirmDelete, FieldError, toast } from "../dialog.js";
import { byName } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { buttonsColumn, Table } from "../table.js";
import { html } from "../view.js";
import { Card, download, Empty, Facts, loaded, Screen } from "../widgets.js";

const SAME = {
  openstack: ["# With python-designateclient: openstack zone list"],
  nova0: ["nova0 dns list", "# nova0 dns create lab.home.arpa", "# nova0 dns set www.lab.home.arpa A 192.168.1.201"],
  python: ["print(list(cloud.dns.zones()))"],
};
const EXAMPLES = {
  A: "192.168.1.201", AAAA: "2001:db8::1", CNAME: "www.example.org.", MX: "10 mail.example.org.", TXT: '"v=spf1 -all"',
  SRV: "0 5 5060 sip.example.org.", CAA: '0 issue "letsencrypt.org"', NS: "ns.example.org.", PTR: "www.example.org.",
};
const TYPES = [...Object.keys(EXAMPLES), "CERT", "DS", "HINFO", "HTTPS", "LOC", "NAPTR", "RP", "SPF", "SSHFP", "SVCB", "TLSA", "URI"];

const absolute = (name) => name.trim().toLowerCase().replace(/\.?$/, ".");
const mayChange = (one) => may("member") && one.project_id === session.value.project.id;
const ttlField = (initial, more) => ({ name: "ttl", label: t("TTL in seconds"), type: "number", min: 0, max: 2 ** 31 - 1, initial, ...more });
const emailField = (initial) => ({ name: "email", label: t("Contact email"), initial, optional: !initial });

function badge({ status }) {
  const [label, tone] = status === "ACTIVE" ? [t("Published"), "good"] : status === "ERROR" ? [t("Error"), "bad"] : [t("Applying changes"), "busy"];
  return html`<span class="badge ${tone}" title=${status}>${label}</span>`;
}

const createZone = () => ask({
  title: t("Create a zone"),
  fields: [{ name: "name", label: t("Name"), placeholder: "lab.home.arpa" }, emailField(), ttlField(3600)],
  async run({ name, email, ttl }) {
    const zone = await api.post("/zones", { name: absolute(name), email: email || `hostmaster@${absolute(name).slice(0, -1)}`, ttl: Number(ttl) });
    location.hash = `#/dns/${zone.id}`;
  },
});

const editZone = (zone) => ask({
  title: t("Edit the zone"),
  fields: [emailField(zone.email), ttlField(zone.ttl)],
  run: ({ email, ttl }) => api.patch(`/zones/${zone.id}`, { email, ttl: Number(ttl) }),
});

const deleteZone = (zone) => confirmDelete(t("Delete this zone and all its records?"), zone.name, async () => {
  await api.delete(`/zones/${zone.id}`);
  location.hash = "#/dns";
});

const importZone = () => ask({
  title: t("Import a zone file"),
  fields: [
    { name: "file", label: t("File"), type: "file" },
    { name: "name", label: t("Name"), optional: true, hint: t("The name is needed only if the file does not contain it.") },
  ],
  async run({ file, name }) {
    const request = { body: file, query: { name: name ? absolute(name) : null }, headers: { "Content-Type": "text/dns" } };
    const task = await (await send("POST", "dns/v2/zones/tasks/imports", request)).json();
    if (task.status === "ERROR") throw new Error(task.message);
    location.hash = `#/dns/${task.zone_id}`;
    for (const warning of task.message.match(/Warning: .*/s) ?? []) toast(warning, true);
  },
});

async function exportZone(zone) {
  const task = await api.post(`/zones/${zone.id}/tasks/export`);
  const file = await send("GET", `dns/v2/zones/tasks/exports/${task.id}/export`, { headers: { Accept: "text/dns" } });
  download(`${zone.name}zone`, await file.text());
}

/** Returns the full name for "@", a name relative to the zone, or a full name with or without its last dot. */
function fullName(text, zone) {
  if (text === "@") return zone.name;
  const isFull = text.endsWith(".") || `.${absolute(text)}`.endsWith(`.${zone.name.toLowerCase()}`);
  return isFull ? absolute(text) : absolute(text) + zone.name;
}

const editRecords = (zone, old) => ask({
  title: old ? t("Edit") : t("Add a record"),
  text: old && `${old.name} ${old.type}`,
  confirm: t("Save"),
  fields: ({ type = old?.type ?? "A" }) => [
    !old && { name: "name", label: t("Name"), placeholder: "www", hint: t("Use @ for the zone itself.") },
    !old && { name: "type", label: t("Type"), options: TYPES.map((one) => [one, one]) },
    { name: "records", label: t("Values"), type: "textarea", initial: old?.records.join("\n"), placeholder: EXAMPLES[type], hint: t("Write one value on each line.") },
    ttlField(old?.ttl ?? undefined, { optional: true, placeholder: zone.ttl }),
  ],
  async run({ name, type = old.type, records, ttl }) {
    if (/^[^"\n]*[“”„«]/m.test(records)) throw new FieldError("records", t("Replace the typographic quotes with plain double quotes."));
    const body = { records: records.split("\n").map((one) => one.trim()).filter(Boolean), ttl: ttl ? Number(ttl) : null };
    const path = `/zones/${zone.id}/recordsets`;
    await (old ? api.put(`${path}/${old.id}`, body) : api.post(path, { ...body, type, name: fullName(name.trim(), zone) }));
    const target = !["TXT", "SPF"].includes(type) && records.split(/\s+/).find((word) => /^([\w:-]+|[\d.]+)\.$/.test(word));
    if (target) toast(t("The record is saved, but its target {target} is not a full host name.", { target }), true);
  },
});

function Records({ zone }) {
  const path = `/zones/${zone.id}/recordsets`;
  const state = useData(["dns"], () => api.list(path, "recordsets", { sort_key: "name", sort_dir: "asc" }), [path]);
  const remove = (one) => confirmDelete(t("Delete these records?"), `${one.name} ${one.type}`, () => api.delete(`${path}/${one.id}`));
  const isEditable = (one) => !one.managed && [zone, one].some(mayChange);
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => one.name.slice(0, -zone.name.length - 1) || "@" },
    { title: t("Type"), cell: (one) => one.type },
    { title: t("Values"), class: "main", isBelow: true, cell: (one) => html`<span title=${one.records.join("\n")}>${one.records.join(", ")}</span>` },
    { title: "TTL", class: "wide", cell: (one) => one.ttl ?? zone.ttl },
    { title: t("Status"), class: "wide", cell: (one) => html`${badge(one)} ${one.managed && html`<small>${t("Automatic")}</small>`}` },
    may("member") && buttonsColumn((one) => (isEditable(one) ? [[t("Edit"), () => editRecords(zone, one)], [t("Delete"), () => remove(one), "destructive"]] : [])),
  ];
  return loaded(state, (rows) => html`<${Table} label=${t("Records")} columns=${columns} rows=${rows} keywords=${(one) => [one.name]} />`);
}

function Detail({ id }) {
  const path = `/zones/${encodeURIComponent(id)}`;
  const state = useData(["dns"], async () => ({ ...(await api.get(path)), ...(await api.get(`${path}/nameservers`)) }), [id]);
  const zone = state.error?.status === 404 ? undefined : state.data;
  const actions = zone && may("member") && html`<button class="primary" onClick=${() => editRecords(zone)}>${t("Add a record")}</button>
    ${mayChange(zone) && html`<button onClick=${() => editZone(zone)}>${t("Edit the zone")}</button>
      <button onClick=${attempt(() => exportZone(zone))}>${t("Export")}</button>
      <button class="destructive" onClick=${() => deleteZone(zone)}>${t("Delete the zone")}</button>`}`;
  return html`<${Screen} title=${zone?.name ?? t("DNS zones")} beside=${zone && badge(zone)} actions=${actions} same=${SAME}>
    ${loaded({ ...state, data: zone }, () => html`
      ${zone.fault && html`<p class="problem" role="alert">${zone.fault}</p>`}
      <${Card} title=${t("Details")} icon="info"><${Facts} facts=${[[t("Description"), zone.description], [t("Name servers"), zone.addresses.join(", ")], [t("Contact email"), zone.email], ["ID", zone.id]]} /><//>
      <${Records} zone=${zone} />`)}
  <//>`;
}

function List() {
  const state = useData(["dns"], () => api.list("/zones", "zones").catch(unlessGone));
  const columns = [
    { title: t("Name"), class: "main", cell: (one) => html`<a href="#/dns/${one.id}">${one.name}</a>` },
    { title: t("Status"), cell: badge },
    { title: t("Description"), class: "wide", cell: (one) => one.description },
  ];
  const actions = state.data && may("member") && html`<button onClick=${importZone}>${t("Import a zone file")}</button>
    <button class="primary" onClick=${createZone}>${t("Create a zone")}</button>`;
  const empty = { icon: "dns", title: t("No DNS zones yet."), text: t("A zone holds the records of a domain, such as lab.home.arpa.") };
  return html`<${Screen} title=${t("DNS zones")} actions=${actions} same=${SAME}>
    ${loaded(state, (rows) => (rows ? html`<${Table} label=${t("DNS zones")} columns=${columns} rows=${byName(rows)} empty=${empty} />`
      : html`<${Empty} icon="dns" title=${t("DNS zones are disabled.")} text=${t("An administrator can enable them in [api] enabled_apis.")} />`))}
  <//>`;
}

export default function Dns({ words: [id] }) {
  return id ? html`<${Detail} id=${id} />` : html`<${List} />`;
}
