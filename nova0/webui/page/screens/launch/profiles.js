// Converts between the launch form and a profile, which stores options of `nova0 launch` as they are typed.
import { nova0 } from "../../api.js";
import { ask, attempt, confirmDelete, Field } from "../../dialog.js";
import { base64, options } from "../../format.js";
import { t } from "../../language.js";
import { html } from "../../view.js";
import { CONTAINER, INSTANT, OCI } from "../server/drivers.js";
import { envText, ociSettings } from "./oci.js";
import { CUSTOM, extraOptions, optionWords } from "./request.js";

const MIB = { M: 1, G: 1024, T: 1024 ** 2 };
const SECONDS = { s: 1, m: 60, h: 3600, d: 86_400, w: 604_800 };

/** Returns the only item with this name or ID. */
function named(items, name) {
  const found = items.filter((one) => [one.id, one.name].includes(name));
  return found.length === 1 ? found[0] : undefined;
}

function sizeIn(unit, text) {
  const [, number, given] = /^(\d+(?:\.\d+)?) ?([MGT])(?:I?B)?$/.exec(text.toUpperCase()) ?? [];
  const amount = (number * MIB[given]) / MIB[unit];
  return Number.isInteger(amount) ? amount : undefined;
}

function textOf(encoded) {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(Uint8Array.from(atob(encoded), (one) => one.charCodeAt(0)));
  } catch {
    return undefined; // A text field cannot hold compressed user data.
  }
}

function shareOf(text, shares) {
  const [, name, path = "", readOnly] = /^([^:]*)(?::(.*?))??(:ro)?$/s.exec(text);
  return { id: named(shares, name)?.id, path, readOnly: Boolean(readOnly) };
}

/** Returns the options of a profile. The form lists nesting among the shares. */
const entriesOf = ({ nesting, ...rest }) => Object.entries(nesting ? { ...rest, share: [...new Set([rest.share ?? [], "nesting"].flat())] } : rest);

/** Returns the choices that an option makes in the form, or null if the form cannot express the option. */
function choicesFor(option, value, data, { kinds, kind }) {
  const [text, list] = [String(value), [value].flat().map(String)];
  const whole = /^\d+$/.test(text) ? text : undefined;
  const ofKind = (wanted) => kinds.includes(wanted) && { kind: wanted, ...(kind !== wanted && { image: null }) };
  const readers = {
    container: () => ofKind(CONTAINER),
    instant: () => ofKind(INSTANT),
    flavor: () => ({ flavor: named(data.flavors, text)?.id }),
    cpus: () => ({ flavor: CUSTOM, vcpus: whole }),
    memory: () => ({ flavor: CUSTOM, ram: sizeIn("M", text) }),
    disk: () => ({ flavor: CUSTOM, disk: sizeIn("G", text) }),
    network: () => ({ network: text === "none" ? text : named(data.networks, text)?.id }),
    lan: () => ({ lan: true }),
    replicated: () => data.canReplicate && { replicated: true },
    key: () => ({ key: text === "none" ? "" : data.keys.find((one) => one === text) }),
    "user-data": () => ({ userData: textOf(text) }),
    expires: () => /^\d+ ?[smhdw]$/.test(text) && { hours: String((parseInt(text, 10) * SECONDS[text.at(-1)]) / 3600) },
    share: () => ({ shares: list.map((one) => shareOf(one, data.shares)) }),
    "start-order": () => ({ startOrder: whole }),
    "start-delay": () => ({ startDelay: whole }),
    env: () => !/[\r\n]/.test(text) && list.every((one) => one.includes("=")) && { env: envText(list.map((one) => one.split(/=(.*)/s))) },
    command: () => !/[\r\n]/.test(text) && { command: text },
    restart: () => ({ restart: ["no", "on-failure", "always"].find((one) => one === text.replace("unless-stopped", "always")) }),
  };
  const choices = Object.hasOwn(readers, option) && readers[option]();
  return choices && !Object.values(choices).includes(undefined) ? choices : null;
}

/** Returns the options of a profile that has the form's values, and these variables as a list of NAME=VALUE. */
function optionsOf(data, values, env) {
  const { kind, flavor, size, networkId, lan, key, userData } = values;
  const network = named(data.networks, networkId);
  const all = {
    container: kind === CONTAINER,
    instant: kind === INSTANT,
    ...(flavor ? { flavor: flavor.name } : { cpus: String(size.vcpus), memory: `${size.ram}M`, disk: `${size.disk}G` }),
    network: networkId === "none" ? networkId : network && (named(data.networks, network.name)?.name || network.id),
    lan: Boolean(lan),
    key: kind !== OCI && (key || "none"),
    "user-data": base64(userData),
    env: kind === OCI && env?.length && env,
  };
  return { ...Object.fromEntries(Object.entries(all).filter(([, value]) => value)), ...extraOptions({ ...values, env: "" }) };
}

/** Returns the options of a profile that a launch would not use, for example because they do not suit the image. */
function unapplied(profile, data, values) {
  const current = optionsOf(data, values, values.env && profile.options.env);
  function lacksShare(text) {
    const { id, path, readOnly } = shareOf(String(text), data.shares);
    return !values.shares.some((one) => one.id === id && (one.path || !path) && (one.readOnly || !readOnly));
  }
  return Object.fromEntries(entriesOf(profile.options).flatMap(([option, value]) => {
    if (option === "share") return [[option, [value].flat().filter(lacksShare)]];
    const choices = choicesFor(option, value, data, values);
    const isApplied = choices && option in current && (option !== "flavor" || choices.flavor === values.flavor.id) && (option !== "key" || !choices.key || values.key);
    return isApplied ? [] : [[option, value]];
  }));
}

const described = (stored) => optionWords({ ...stored, ...("user-data" in stored && { "user-data": true }) }).join("\n");

export function Profiles({ data, values, chosen, choose }) {
  const profile = data.profiles.find((one) => one.id === chosen.profile);
  function apply({ target: { value: id } }) {
    const stored = entriesOf(data.profiles.find((one) => one.id === id)?.options ?? {});
    const choices = Object.assign({}, ...stored.map(([option, value]) => choicesFor(option, value, data, values)));
    const cleared = Object.fromEntries((chosen.fromProfile ?? []).map((key) => [key, undefined]));
    choose({ ...cleared, ...choices, profile: id, fromProfile: Object.keys(choices).filter((key) => key !== "image") });
  }
  async function save({ target: { form } }) {
    if (!form.reportValidity()) return;
    const { env = {} } = values.kind === OCI ? await ociSettings(values, form.elements.envFile.files[0]) : {};
    const stored = optionsOf(data, values, Object.entries(env).map((pair) => pair.join("=")));
    ask({
      title: t("Save as a profile"),
      text: html`<pre tabindex="0">${described(stored)}</pre>
        <p>${t("Everyone in the project can read a profile, including its user data and environment. It has no image, name, count or volumes.")}</p>
        ${values.kind === OCI && html`<p>${t("A profile does not store the further settings of the program, such as its user.")}</p>`}`,
      fields: [{ name: "name", label: t("Name") }],
      confirm: t("Save"),
      async run({ name }) {
        choose({ profile: (await nova0.post("/profiles", { profile: { name, options: stored } })).profile.id });
      },
    });
  }
  const remove = () => confirmDelete(t("Delete this profile?"), profile.name, () => nova0.delete(`/profiles/${profile.id}`));
  const omitted = profile && described(unapplied(profile, data, values));
  return html`${data.profiles.length > 0 && html`<${Field} name="profile" label=${t("Profile")} optional value=${profile?.id ?? ""} options=${[["", t("None")], ...options(data.profiles)]} onChange=${apply} />`}
    ${omitted && html`<p class="problem" role="status">${t("These options of the profile are not applied:")}<br /><code>${omitted}</code></p>`}
    <div class="buttons">
      <button type="button" onClick=${attempt(save)}>${t("Save as a profile")}</button>
      ${profile && html`<button type="button" class="destructive" onClick=${remove}>${t("Delete the profile")}</button>`}
    </div>`;
}
