// The cells of this cloud, and the state of their links.
import { nova0 } from "../api.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { html } from "../view.js";
import { Badge, Card } from "../widgets.js";

/** Returns the cells at every level. The list is empty while it loads. */
export function useCells() {
  return (useData(["hosts"], () => nova0.get("/cells")).data?.cells ?? []).flatMap((cell) => [cell, ...cell.sites]);
}

/** Returns the cell that has a server, or undefined. A cell has the name of its availability zone. */
export const cellOf = (server, cells) => cells.find(({ name }) => name === server["OS-EXT-AZ:availability_zone"]);

export function Cells() {
  const cells = useCells();
  return cells.length > 0 && html`<${Card} title=${t("Cells")} icon="hosts">
    <ul class="lines ruled">${cells.map((one) => html`<li key=${one.name}>
      <span>${one.name} <small class="error">${one.error}</small></span>
      ${one.status === "disabled" && html`<${Badge} tone="busy">${t("Disabled")}<//>`}
      <${Badge} tone=${one.state === "up" ? "good" : "bad"}>${one.state === "up" ? t("Link up") : t("Link down")}<//>
    </li>`)}</ul>
  <//>`;
}
