// The form that launches a server. Its defaults alone give a working one.
import { may, nova0 } from "../api.js";
import { attempt, Field, toast, useSubmit } from "../dialog.js";
import { bytes, flavorSize, gib, mib, nameOf } from "../format.js";
import { Icon } from "../icons.js";
import { t } from "../language.js";
import { holding, servers, useData } from "../live.js";
import { html, route, useEffect, useState } from "../view.js";
import { Card, Empty, Facts, loaded, Meter, Screen } from "../widgets.js";
import { importKey } from "./keys.js";
import { imageOf } from "./launch/distributions.js";
import { pasteDockerRun } from "./launch/docker_run.js";
import { classChoices, LastLaunch } from "./launch/for_class.js";
import { programFields, pullImage, volumePaths } from "./launch/oci.js";
import { Profiles } from "./launch/profiles.js";
import { optionFields } from "./launch/program_options.js";
import { choicesForClass, classCommands, commands, CUSTOM, fits, isIso, launch, minDisk, NEW_VOLUME, previewUserData, readChoices, releaseOf, withDefaults } from "./launch/request.js";
import { ifPullsAllowed } from "./registries.js";
import { marked, MOUNT, sizeFields, startFields, versionOf } from "./server/choices.js";
import { LanIsMissing } from "./server/connect.js";
import { CONTAINER, INSTANT, kindLabel, OCI, runsOci, VM } from "./server/drivers.js";
import { defaultPath, isNesting, mayBeReadOnly, shareKind } from "./shares.js";

const PREVIEW_DELAY_MS = 500;

/** A radio button or a checkbox in the form of a tile. */
function Tile({ type = "radio", mark, title, text, ...input }) {
  return html`<label class="tile">
    <input type=${type} ...${input} />${mark}<span><b>${title}</b><small>${text}</small></span>
  </label>`;
}

const Section = ({ title, children }) => html`<fieldset class="card"><legend>${title}</legend>${children}</fieldset>`;

function Kind({ data, values: { kinds, kind, isSpare }, choose }) {
  const texts = { [VM]: t("Runs its own kernel"), [CONTAINER]: t("Shares the host's kernel"), [OCI]: t("Runs one program from a Docker image"), [INSTANT]: t("Clones a booted virtual machine") };
  return kinds.length > 1 && html`<${Section} title=${t("Kind")}>
    <div class="tiles">${kinds.map((one) => html`<${Tile} key=${one} name="kind" value=${one} checked=${one === kind} title=${kindLabel(one)} text=${texts[one]}
      onChange=${() => choose({ kind: one, image: null })} />`)}</div>
    ${kind === INSTANT && !data.className && html`<${Field} name="spare" label=${t("Keep as a spare")} type="checkbox" checked=${isSpare} onChange=${(event) => choose({ isSpare: event.target.checked })}
      hint=${t("A spare waits until you launch an instant server with the same image, size and network.")} />`}
  <//>`;
}

function Images({ values: { image, release, kind, sources: data }, choose }) {
  function distributionTile(distribution) {
    const isChosen = release?.distribution.name === distribution.name;
    const version = isChosen ? release.version : distribution.versions[0];
    const state = imageOf({ distribution, version }, data.images) ? t("downloaded") : `↓ ${distribution.size_mb} MB`;
    return html`<${Tile} key=${distribution.name} name="image" checked=${isChosen} title=${distribution.title} text=${`${version} · ${state}`}
      mark=${html`<span class="mark ${distribution.name}" aria-hidden="true">${distribution.title[0]}</span>`}
      onChange=${() => choose({ kind, distribution: distribution.name, version: null, image: null })} />`;
  }
  const others = data.images.filter((one) => !releaseOf(one, data.distributions));
  const imageTile = (one) => html`<${Tile} key=${one.id} name="image" value=${one.id} checked=${!release && one.id === image?.id} title=${marked(one)}
    text=${[isIso(one) ? t("Installer ISO") : one.instance_uuid && t("Snapshot"), versionOf(one), bytes(one.size)].filter(Boolean).join(" · ")}
    mark=${html`<span class="mark"><${Icon} name="images" /></span>`} onChange=${() => choose({ kind, image: one.id })} />`;
  return html`<${Section} title=${t("Image")}>
    ${data.distributions.length > 0 && html`<div class="tiles">${data.distributions.map(distributionTile)}</div>`}
    ${release && html`<${Field} label=${t("Version")} value=${release.version} options=${release.distribution.versions.map((one) => [one, one])}
      hint=${!image && t("This image is downloaded when you launch. Keep the tab open until the server appears.")}
      onChange=${(event) => choose({ kind, distribution: release.distribution.name, version: event.target.value, image: null })} />`}
    ${others.length > 0 && html`<h3>${t("Images in this cloud")}</h3><div class="tiles scrolling">${others.map(imageTile)}</div>`}
    ${kind === OCI && html`<div class="buttons"><button type="button" onClick=${attempt(() => ifPullsAllowed(() => pullImage((id) => choose({ kind, image: id }))))}>${t("Pull an OCI image")}</button></div>`}
    ${kind !== OCI && !data.images.length && !data.distributions.length && html`<p>${t("There is no image of this kind yet.")} <a href="#/images">${t("Add an image")}</a></p>`}
    ${isIso(image) && html`<small>${t("The server starts with an empty disk and this ISO in its CD drive. Run the installer in the VNC console.")}</small>`}
  <//>`;
}

function Size({ data, values: { flavor, size, needs, rootGib, canReplicate, replicated }, choose, errors }) {
  const tile = (one) => html`<${Tile} key=${one.id} name="flavor" checked=${one.id === flavor?.id} disabled=${!fits(one, needs, rootGib !== null)}
    title=${`${one.vcpus} vCPU · ${mib(one.ram)}`} text=${t("{disk} disk · {name}", { disk: gib(one.disk), name: one.name })} onChange=${() => choose({ flavor: one.id })} />`;
  const fields = sizeFields({}, { ram: Math.max(needs.min_ram, 1), disk: Math.max(rootGib === null ? minDisk(needs) : 1, 1) });
  return html`<${Section} title=${t("Size")}>
    <div class="tiles scrolling">
      ${data.flavors.map(tile)}
      <${Tile} name="flavor" checked=${!flavor} title=${t("Custom")} text=${t("Choose each value")}
        onChange=${() => choose({ flavor: CUSTOM, vcpus: size.vcpus, ram: size.ram, disk: size.disk })} />
    </div>
    ${!flavor && html`<div class="fields">
      ${fields.map((one) => html`<${Field} ...${one} errors=${errors} value=${size[one.name]} onInput=${(event) => choose({ [one.name]: event.target.value })} />`)}
    </div>`}
    ${canReplicate && html`<${Field} name="replicated" label=${t("Replicated")} type="checkbox" checked=${replicated} onChange=${(event) => choose({ replicated: event.target.checked })}
      hint=${t("Three hosts store the disks, and the server starts on another host if its own fails. Small writes are slower.")} />`}
  <//>`;
}

function Network({ data, values: { lan, networkId, isSpare }, choose, errors }) {
  const networks = [...data.networks.map((one) => [one.id, marked(one)]), ["auto", t("Select or create automatically")], ["none", t("None")]];
  const mark = (name) => html`<span class="mark"><${Icon} name=${name} /></span>`;
  return html`<${Section} title=${t("Network")}>
    <div class="tiles pairs">
      <${Tile} name="lan" checked=${!lan} mark=${mark("networks")} title=${t("Private")} text=${t("Reachable through nova0 and exposed ports")} onChange=${() => choose({ lan: false })} />
      <${Tile} name="lan" checked=${Boolean(lan)} disabled=${!data.lan || isSpare} mark=${mark("external")} title=${t("LAN")}
        text=${t("Open to every machine on the LAN")} onChange=${() => choose({ lan: true })} />
    </div>
    ${!data.lan && html`<small><${LanIsMissing} /></small>`}
    ${!lan?.dhcp && html`<${Field} name="network" label=${t("Private network")} errors=${errors} value=${networkId} options=${networks}
      onChange=${(event) => choose({ network: event.target.value })} />`}
  <//>`;
}

function Key({ data, values: { key }, choose }) {
  return html`<${Section} title=${t("SSH key")}>
    <div class="fields">
      <${Field} label=${t("Key")} value=${key} optional options=${[...data.keys.map((one) => [one, one]), ["", t("None")]]} onChange=${(event) => choose({ key: event.target.value })} />
      <div class="buttons"><button type="button" onClick=${() => importKey((name) => choose({ key: name }))}>${t("Import a public key")}</button></div>
    </div>
    ${!key && html`<small>${t("Most images have no password, so you cannot log in without a key, even at the console. User data can set a password.")}</small>`}
  <//>`;
}

function Volumes({ data, values: { image, volumeIds, hasMountPaths }, choose }) {
  const [hasNew, setHasNew] = useState(false);
  const pathField = (tag, label) => hasMountPaths && html`<${Field} key=${tag} name=${MOUNT + tag} label=${label} pattern="/.+" optional hint=${t("The default is /mnt/DEVICE, such as /mnt/vdb.")} />`;
  const toggle = ({ id }) => choose({ volumeIds: volumeIds.includes(id) ? volumeIds.filter((one) => one !== id) : [...volumeIds, id] });
  return html`<${Section} title=${t("Volumes")}>
    ${volumePaths(image).length > 0 && html`<p class="note">${t("This image keeps data in {paths}. Attach a volume or a share there, or an update will erase that data.", { paths: volumePaths(image).join(", ") })}</p>`}
    ${data.volumes.length > 0 && html`<div class="tiles scrolling">${data.volumes.filter((one) => hasMountPaths || one.status === "available").map((one) => html`<${Tile} key=${one.id} type="checkbox" checked=${volumeIds.includes(one.id)}
      mark=${html`<span class="mark"><${Icon} name="volumes" /></span>`} title=${nameOf(one)} text=${gib(one.size)} onChange=${() => toggle(one)} />`)}</div>`}
    ${data.volumes.filter(({ id }) => volumeIds.includes(id)).map((one) => pathField(one.id, t("Path of {name}", { name: nameOf(one) })))}
    <${Field} name="volumeGib" label=${t("New volume (GiB)")} type="number" min="1" optional hint=${t("The volume is kept when the server is deleted.")}
      onInput=${(event) => setHasNew(Boolean(event.target.value))} />
    ${hasNew && pathField(NEW_VOLUME, t("Path in the container"))}
  <//>`;
}

function Shares({ values: { offeredShares, shares, isContainer }, choose }) {
  const isChosen = ({ id }) => shares.some((one) => one.id === id);
  const others = ({ id }) => shares.filter((one) => one.id !== id);
  const set = (share, changes) => choose({ shares: [...others(share), { ...share, ...changes }] });
  return offeredShares.length > 0 && html`<${Section} title=${t("Shares")}>
    <div class="tiles scrolling">${offeredShares.map((one) => html`<${Tile} key=${one.id} type="checkbox" checked=${isChosen(one)} title=${one.name} text=${shareKind(one)}
      mark=${html`<span class="mark"><${Icon} name="shares" /></span>`} onChange=${() => (isChosen(one) ? choose({ shares: others(one) }) : set(one, { path: "", readOnly: false }))} />`)}</div>
    ${shares.map((one) => html`
      ${isContainer && !isNesting(one) && html`<${Field} label=${t("Path of {name}", one)} placeholder=${defaultPath(one)} pattern="/.+" optional value=${one.path} onInput=${(event) => set(one, { path: event.target.value })} />`}
      ${mayBeReadOnly(one) && !one.read_only && html`<${Field} label=${t("Attach {name} read-only", one)} type="checkbox" checked=${one.readOnly} onChange=${(event) => set(one, { readOnly: event.target.checked })} />`}`)}
    <small>${t("A server with a directory or a device stays on its host.")}</small>
  <//>`;
}

function UserData(field) {
  const [warnings, setWarnings] = useState([]);
  useEffect(() => {
    if (!field.value) return setWarnings([]);
    let isCurrent = true;
    const timer = setTimeout(async () => {
      const found = await previewUserData(field.value).catch((error) => ({ warnings: [error.message] }));
      if (isCurrent) setWarnings(found.warnings);
    }, PREVIEW_DELAY_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [field.value]);
  return html`<${Field} ...${field} name="user_data" label=${t("Script or cloud-config")} type="textarea" rows="4" placeholder="#cloud-config" hint=${t("cloud-init runs this on the first boot.")} />
    ${warnings.map((text) => html`<p class="problem" role="status">${text}</p>`)}`;
}

function Options({ data, values, choose, errors }) {
  const { kind, canBootFromVolume, needs, rootGib } = values;
  const bound = (name) => ({ name, errors, optional: true, value: values[name], onInput: (event) => choose({ [name]: event.target.value }) });
  function programOption(field) {
    const key = field.type === "checkbox" ? "checked" : "value";
    return html`<${Field} key=${field.name} ...${field} ...${{ [key]: values.program[field.name] }} errors=${errors}
      onInput=${(event) => choose({ program: { ...values.program, [field.name]: event.target[key] } })} />`;
  }
  return html`<${Section} title=${kind === OCI ? t("Program") : t("User data")}>
    ${kind === OCI ? programFields().map((one) => html`<${Field} key=${one.name} ...${one} ...${one.type === "file" ? { errors } : bound(one.name)} />`)
      : html`<${UserData} ...${bound("userData")} />`}
    ${kind === OCI && html`<details><summary>${t("Further settings of the program")}</summary>${optionFields().map(programOption)}</details>`}
    <details>
      <summary>${t("More options")}</summary>
      ${canBootFromVolume && html`<${Field} name="onVolume" label=${t("Root disk on a volume")} type="checkbox" checked=${rootGib !== null}
        onChange=${(event) => choose({ onVolume: event.target.checked })} hint=${t("The volume is kept when the server is deleted.")} />`}
      ${rootGib !== null && html`<${Field} name="rootGib" label=${t("Size (GiB)")} type="number" min=${Math.max(1, minDisk(needs))} value=${rootGib}
        onInput=${(event) => choose({ rootGib: event.target.value })} />`}
      ${!data.className && html`<${Field} name="count" label=${t("Count")} type="number" min="1" initial="1" errors=${errors} />`}
      <${Field} ...${bound("hours")} label=${t("Expires after (hours)")} type="number" min="0.1" max="100000" step="any"
        hint=${t("An expired server is stopped, and deleted later.")} />
      ${startFields().map((one) => html`<${Field} ...${one} ...${bound(one.name)} />`)}
    </details>
  <//>`;
}

/** Why a host would be chosen: the scheduler is asked, and nothing is claimed. */
function Explanation({ image, flavor }) {
  const state = useData(["hosts"], () => nova0.post("/schedule/explain", { flavor: flavor.id, image: image.id }), [image.id, flavor.id]);
  const reasons = ({ weights }) => Object.entries(weights).filter(([, one]) => one.weighted)
    .map(([name, one]) => `${name} ${one.weighted.toFixed(2)}`).join(", ");
  return html`<${Card} title=${t("Placement preview")}>
    ${loaded(state, ({ order, filters }) => html`
      ${order.length ? html`<p class="note">${order.length > 1 ? t("{host} has the highest sum of weights.", order[0]) : t("{host} is the only host that fits.", order[0])}</p>`
        : html`<p class="problem">${t("No host meets the requirements.")}</p>`}
      <ul class="lines">
        ${order.slice(0, 5).map((one) => html`<li><b>${one.host}</b><span>${one.sum.toFixed(2)}</span>${reasons(one) && html`<small>${reasons(one)}</small>`}</li>`)}
        ${filters.filter((one) => one.removed.length).map((one) => html`<li>
          <span>${t("{name} excludes {hosts}", { name: one.name, hosts: one.removed.slice(0, 10).join(", ") })}</span><small>${one.lack}</small>
        </li>`)}
      </ul>`)}
  <//>`;
}

function Form({ data, values, chosen, choose }) {
  const { image, release, flavor, size, name, lan, key, kind, isSpare, hasVolumes } = values;
  const [progress, setProgress] = useState();
  const { submit, busy, errors, problem } = useSubmit(async (form) => {
    if (!image && !release) throw new Error(t("Choose an image."));
    const isOnForm = () => route.value[0] === "launch";
    try {
      const ids = await holding(() => launch(data, values, form, setProgress));
      if (isOnForm() && data.className) scrollTo(0, 0); // The progress is above the form.
      else if (isOnForm()) location.hash = ids.length > 1 ? "#/servers" : `#/servers/${ids[0]}/${isIso(image) ? "screen" : ""}`;
    } catch (error) {
      if (!isOnForm()) toast(`${name}: ${error.message}`, true);
      throw error;
    } finally {
      setProgress();
    }
  });
  const shared = { data, values, choose, errors };
  const parts = [Kind, Images, Size, !data.className && Network, !data.className && !isSpare && kind !== OCI && Key, hasVolumes && Volumes, Shares, !isSpare && Options];
  const facts = [
    [t("Kind"), isSpare ? t("Spare") : kindLabel(kind)],
    [t("Image"), release ? `${release.distribution.title} ${release.version}` : image && marked(image)],
    [t("Size"), flavorSize(size)],
    [t("Replicated"), values.replicated && t("Yes")],
    [t("Network"), lan ? t("LAN") : t("Private")],
    [t("SSH key"), kind !== OCI && (data.className ? t("Each student's own") : key || t("None"))],
    [t("Shares"), values.shares.map(nameOf).join(", ")],
    [t("Expires after (hours)"), values.hours],
    [t("Start order"), values.startOrder],
  ];
  return html`<form class="launch" onSubmit=${submit} onInvalidCapture=${(event) => event.target.closest("details")?.setAttribute("open", "")}>
    <div>${parts.map((Part) => Part && html`<${Part} ...${shared} />`)}</div>
    <aside aria-label=${t("Summary")}>
      <${Card} title=${t("Summary")}>
        <${Field} name="name" label=${t("Name")} placeholder=${name} value=${chosen.name ?? ""} maxlength="255" optional errors=${errors} onInput=${(event) => choose({ name: event.target.value })} />
        <${Facts} facts=${facts} />
        <${Profiles} ...${shared} chosen=${chosen} />
        ${progress && html`<${Meter} label=${t("Downloading")} used=${progress.done} limit=${progress.total} show=${bytes} isProgress />`}
        ${problem}<button class="primary large" aria-busy=${busy}>${t("Launch")}</button>
      <//>
      ${may("admin") && image && flavor && !values.shares.length && html`<${Explanation} image=${image} flavor=${flavor} />`}
    </aside>
  </form>`;
}

function Launch({ imageId, className }) {
  const state = useData(["images", "flavors", "networks", "keypairs", "volumes", "shares", "profiles"], () => readChoices(imageId));
  const all = servers.use().data ?? [];
  const [chosen, setChosen] = useState(classChoices.get(className) ?? { image: imageId });
  if (className) classChoices.set(className, chosen);
  const choose = (changes) => setChosen((before) => ({ ...before, ...changes }));
  if (!may("member")) return html`<h1>${t("Launch a server")}</h1><p class="note">${t("You have read-only access to this project. Ask an administrator for the member role.")}</p>`;
  return loaded(state, (choices) => {
    const data = className ? choicesForClass(choices, className) : choices;
    const values = withDefaults(data, chosen, all);
    const screen = className ? {
      title: t("Launch a server for each student of {name}", { name: className }),
      about: t("Each project gets the server in its own network, with the student's SSH key. Projects that already have a server of this name are skipped, so you can repeat the launch."),
      same: classCommands(values, data),
    } : {
      title: t("Launch a server"),
      actions: runsOci() && html`<button onClick=${pasteDockerRun}>${t("Paste a docker run line")}</button>`,
      same: commands(values, data.images),
    };
    return html`<${Screen} ...${screen}>
      ${className && html`<${LastLaunch} name=${className} />`}
      ${data.images.length || data.distributions.length || runsOci()
        ? html`<${Form} data=${data} values=${values} choose=${choose} chosen=${chosen} />`
        : html`<${Empty} icon="images" title=${t("No images yet.")} action=${html`<a class="button" href="#/images">${t("Add an image")}</a>`} />`}
    <//>`;
  });
}

export default function LaunchScreen({ words: [first, name] }) {
  if (first !== "class") return html`<${Launch} imageId=${first} />`;
  if (!may("admin")) return html`<h1>nova0</h1><p class="problem" role="alert">${t("This page is for administrators.")}</p>`;
  return html`<${Launch} key=${name} className=${name && decodeURIComponent(name)} />`;
}
