// Explains to an administrator why a project's screens are empty, and offers the project that has the most servers.
import { identity, may, session, switchProject } from "../api.js";
import { ask, attempt } from "../dialog.js";
import { t } from "../language.js";
import { isAtWork, servers, useData } from "../live.js";
import { html, stored } from "../view.js";

const isDismissed = stored("localStorage", "empty-project-dismissed", false);

export async function enterProject(id) {
  if (isAtWork()) throw new Error(t("A task is still running in this tab. Wait for it to finish, or switch projects in another tab."));
  await switchProject(id);
}

function join(project) {
  ask({
    title: t("Switch to {name}", project),
    text: t("You have no role in {name}. Switching gives you the admin role there.", project),
    async run() {
      const [role] = await identity.list("/roles", "roles", { name: "admin" });
      await identity.put(`/projects/${project.id}/users/${session.value.user.id}/roles/${role.id}`);
      await enterProject(project.id);
    },
  });
}

function Offer({ current, id, own }) {
  const project = useData(["identity"], () => identity.get(`/projects/${id}`), [id]).data?.project;
  if (!project?.enabled) return null;
  const enter = own.some((one) => one.id === id) ? attempt(() => enterProject(id)) : () => join(project);
  return html`<div class="note offer">
    <p>${t("The project {current} has no servers, and {name} has the most. Volumes, DNS zones and everything that you create belong to the selected project.", { current: current.name, name: project.name })}</p>
    <div class="buttons">
      <button class="primary" onClick=${enter}>${t("Switch to {name}", project)}</button>
      <button onClick=${() => isDismissed.set(true)}>${t("Do not show again")}</button>
    </div>
  </div>`;
}

/** `own` holds the projects in which the user has a role, or is undefined while they are being loaded. */
export function EmptyProject({ project, own }) {
  const byProject = Map.groupBy(servers.use().data ?? [], (one) => one.tenant_id);
  if (isDismissed.use() || !may("admin") || !own || !byProject.size || byProject.has(project.id)) return null;
  const [[id]] = [...byProject].sort(([, a], [, b]) => b.length - a.length);
  return html`<${Offer} current=${project} id=${id} own=${own} />`;
}
