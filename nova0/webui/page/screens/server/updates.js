// Checks OCI containers for updates, starts an update, and offers the way back after one has failed.
import { compute, may, nova0 } from "../../api.js";
import { ask, FieldError, toast } from "../../dialog.js";
import { t } from "../../language.js";
import { useData } from "../../live.js";
import { html, useState } from "../../view.js";
import { Badge } from "../../widgets.js";
import { startOperation } from "../../workflows.js";
import { loginFields, loginOf } from "../launch/oci.js";
import { bootableImages, imageOptions } from "./choices.js";
import { imageKind, isOci, OCI } from "./drivers.js";
import { volumesOf } from "./status.js";

export const UPDATE = "update-application";
export const applicationPath = ({ id }) => `/servers/${id}/application`;
export const readApplication = async (server, withSecrets) => (await nova0.get(applicationPath(server) + (withSecrets ? "/secrets" : ""))).application;
const check = async (server, body = {}) => (await nova0.post(`${applicationPath(server)}/check`, body)).version;

/** Returns a warning that names the VOLUME paths which a new root disk erases, if there are any. */
export const dataLoss = ({ unmounted_volumes: paths }) =>
  paths.length > 0 && html`<p class="problem">${t("The data in {paths} will be erased, because no volume or share is attached there.", { paths: paths.join(", ") })}</p>`;

export async function update(server, application) {
  const isLossy = application.unmounted_volumes.length > 0;
  const images = (await bootableImages()).filter((one) => imageKind(one) === OCI && one.id !== server.image.id);
  const isCurrent = () => toast(t("{name} is up to date.", server));
  ask({
    title: t("Update {name}", server),
    text: html`<p>${t("If the image is new, nova0 takes a snapshot and replaces the root disk. The settings, volumes, shares and addresses are kept.")}</p>${dataLoss(application)}`,
    fields: ({ image_id: imageId }) => [
      images.length > 0 && { name: "image_id", label: t("Source"), options: [["", t("The registry")], ...imageOptions(images)], optional: true },
      ...(imageId ? [] : [{ name: "reference", label: t("Image"), initial: application.source?.replace("docker://", ""), autocapitalize: "none" }, ...loginFields()]),
      volumesOf(server).length > 0 && { name: "volumes", label: t("Include the attached volumes in the snapshot"), type: "checkbox", initial: true },
      { name: "rollBack", label: t("Go back automatically if the new version exits"), type: "checkbox" },
      isLossy && { name: "discard", label: t("Erase the data in {paths}", { paths: application.unmounted_volumes.join(", ") }), type: "checkbox" },
    ],
    confirm: t("Update"),
    async run({ image_id: imageId, reference, volumes, rollBack, discard, ...login }) {
      let source = { image_id: imageId };
      if (!imageId) {
        source = { reference: reference.trim(), ...loginOf(login) };
        const version = await check(server, source);
        if (version.is_current) return isCurrent();
        if (version.image_id) source = { image_id: version.image_id };
      }
      if (isLossy && !discard) throw new FieldError("discard", t("Confirm the loss, or move the data to a volume first."));
      const body = { server_id: server.id, ...source, with_volumes: Boolean(volumes), roll_back: Boolean(rollBack), discard_data: Boolean(discard) };
      await startOperation(UPDATE, body, (results) => (results.some((one) => one.outcome === "current") ? isCurrent() : toast(t("{name} was updated.", server))));
    },
  });
}

/** Offers the snapshot of a failed update, until the user changes the server in another way. */
export function FailedUpdate({ server }) {
  const { data: failed } = useData(["operations", { kind: "servers", id: server.id }], async () => {
    const last = (await nova0.list("/operations", "operations")).find((one) => one.kind === UPDATE && one.results.some(({ id }) => id === server.id));
    if (!last?.results.some((one) => one.outcome === "crashed")) return null;
    const { instanceActions } = await compute.get(`/servers/${server.id}/os-instance-actions`, { limit: 20 });
    return instanceActions.find(({ action }) => ["rebuild", "restoreSnapshot", "changeSettings"].includes(action))?.action === "rebuild" ? last : null;
  });
  if (!failed?.results.some(({ id }) => id === server.image.id)) return null;
  const snapshot = failed.results.find((one) => one.kind === "snapshot");
  const goBack = () => ask({
    title: t("Go back to the previous version"),
    text: t("{server} returns to the snapshot {name}. Data that was written since then will be lost.", { server: server.name, name: snapshot.name }),
    confirm: t("Restore"),
    danger: true,
    run: () => nova0.post(`/servers/${server.id}/snapshots/${snapshot.id}/restore`, { start: true }),
  });
  return html`<div class="problem" role="alert">
    <p>${t("The new version of {name} did not stay up.", server)}</p>
    ${may("member") && html`<div class="buttons"><button onClick=${goBack}>${t("Go back to the previous version")}</button>
      <a class="button" href="#/servers/${server.id}/log">${t("Output")}</a></div>`}
  </div>`;
}

/** Returns a button that checks the OCI containers among the servers, and a table column with the results. */
export function useUpdateCheck(servers) {
  const [{ found, isBusy }, setState] = useState({});
  const containers = servers.filter(isOci);
  async function checkAll() {
    if (isBusy) return;
    const results = new Map();
    setState({ found: results, isBusy: true });
    for (const server of containers) {
      results.set(server.id, { imageId: server.image.id, ...(await check(server).catch((error) => ({ error }))) });
      setState({ found: results, isBusy: true });
    }
    setState({ found: results });
  }
  function cell(server) {
    const result = found.get(server.id);
    if (!result || result.imageId !== server.image?.id) return null;
    if (result.is_current != null) return result.is_current ? html`<${Badge} tone="good">${t("Up to date")}<//>` : html`<${Badge} tone="busy">${t("Update available")}<//>`;
    const why = result.error?.message ?? t("An earlier release pulled the image and recorded no digest. An update records one.");
    return html`<button onClick=${() => ask({ title: server.name, text: why })}>${t("Unknown")}</button>`;
  }
  return {
    button: may("member") && containers.length > 0 && html`<button aria-busy=${isBusy} onClick=${checkAll}>${t("Check for updates")}</button>`,
    column: found && { title: t("Update"), text: (one) => String(found.get(one.id)?.is_current ?? ""), cell },
  };
}
