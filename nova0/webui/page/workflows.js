// Long operations run on the controller. The web UI only starts, shows and cancels them.
import { may, nova0 } from "./api.js";
import { ask, attempt, toast } from "./dialog.js";
import { t } from "./language.js";
import { operationEnded, useData } from "./live.js";
import { html } from "./view.js";
import { Meter } from "./widgets.js";

const LABELS = {
  drain: (name) => t("Drain {name}", { name }),
  "replicate-server": (name) => t("Change the replication of {name}", { name }),
  "migrate-server": (name) => t("Migrate {name}", { name }),
  purge: (name) => t("Deleting {name}", { name }),
  reset: (name) => t("Reset {name}", { name }),
  "copy-server": (name) => t("Copying {name}", { name }),
  "update-application": (name) => t("Updating {name}", { name }),
  "launch-class": (name) => t("Launching servers for {name}", { name }),
  "create-class": (name) => t("Creating {name}", { name }),
};
const labelOf = (operation) => LABELS[operation.kind](operation.subject);

/** Starts an operation and returns when it is recorded. */
export async function startOperation(kind, body, success) {
  reportEnd((await nova0.post(`/operations/${kind}`, body)).operation, success);
}

/** Opens the confirmation of a purge or a reset with the inventory of `target`, or reports what prevents it. */
export function askToDelete(target, question) {
  attempt(async () => {
    const { resources, obstacles } = await nova0.get(`/inventory?${new URLSearchParams(target)}`);
    if (obstacles.length) throw new Error([t("Nothing can be deleted yet:"), ...obstacles].join("\n"));
    const rows = Object.entries(resources).filter(([, count]) => count);
    const list = rows.length > 0 && html`<ul lang="en">${rows.map(([kind, count]) => html`<li key=${kind}>${kind}: ${count}</li>`)}</ul>`;
    ask({ ...question, text: html`<p>${question.text}</p>${list}` });
  })();
}

/** Shows a toast when the operation ends, if the tab is still open. `success` is a text, or a function that reports the results. */
export function reportEnd(operation, success) {
  attempt(async () => {
    const { status, error, results } = await operationEnded(operation.id);
    const reasons = results.filter((one) => one.error).map((one) => `${one.name}: ${one.error}`);
    if (status === "failed") throw new Error([error, ...reasons].join("\n"));
    if (status !== "done") return;
    if (typeof success === "function") success(results);
    else toast(success ?? t("{label}: done.", { label: labelOf(operation) }));
  })();
}

/** Returns the running operations of these kinds, whichever client started them. */
export function useOperations(...kinds) {
  const { data = [] } = useData(["operations"], () => nova0.list("/operations", "operations", { running: true }));
  return data.filter((one) => kinds.includes(one.kind));
}

export function Operations({ of }) {
  return of.map((one) => html`<div class="operation" key=${one.id}>
    <${Meter} label=${labelOf(one)} used=${one.done} limit=${one.total} isProgress />
    <div class="heading">
      <small>${one.stage}</small>
      ${may("member") && html`<div class="buttons"><button onClick=${attempt(() => nova0.post(`/operations/${one.id}/cancel`))}>${t("Cancel")}</button></div>`}
    </div>
  </div>`);
}
