// The backup plans and their labels, for the screens that show them. An administrator sees those of all projects.
import { identity, may, nova0, volume } from "../api.js";
import { nameOf } from "../format.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";

const MAX_NAMES = 8;
const RESULT_INTERVAL_MS = 30_000; // A backup that fails after it has begun changes no plan, so no event reports it.

export const listPlans = () => nova0.list("/backup-plans", "backup_plans", { all_projects: may("admin") });
export const scheduleOf = (plan) =>
  (plan.period === "daily" ? t("Daily, keeping {rotation}", plan) : t("Weekly, keeping {rotation}", plan)) + (plan.time ? ` (${plan.time} ${plan.time_zone})` : "");
export const errorsOf = (plan) => [...new Set(plan.last_runs.map((run) => run.error).filter(Boolean))];
export const volumeLabel = (makes, name) => (makes === "backup" ? t("Backups of the volume {name}", { name }) : t("Snapshots of the volume {name}", { name }));

/** Returns {data, error} with the plans, the failed ones first. Each also has a `target` label and a `project` name. */
export function usePlans() {
  const state = useData(["backup_plans"], listPlans, [], RESULT_INTERVAL_MS);
  const [hasPlans, hasVolumes] = [state.data?.length > 0, Boolean(state.data?.some((one) => one.volume_id))];
  const volumes = useData(["volumes"], async () => (hasVolumes ? volume.list("/volumes", "volumes", { all_tenants: may("admin") || null }) : []), [hasVolumes]);
  const projects = useData(["identity"], async () => (hasPlans && may("admin") ? identity.list("/projects", "projects") : []), [hasPlans]);
  const names = new Map([servers.use(), volumes, projects].flatMap(({ data = [] }) => data.map((one) => [one.id, nameOf(one)])));
  const named = (id) => names.get(id) ?? id;
  function targetOf(plan) {
    if (plan.tag) return t("Servers with the tag {tag}", plan);
    return plan.volume_id ? volumeLabel(plan.makes, named(plan.volume_id)) : named(plan.server_id);
  }
  const plans = state.data?.map((one) => ({ ...one, target: targetOf(one), project: names.get(one.project_id) }));
  return { ...state, data: plans?.sort((a, b) => Math.sign(errorsOf(b).length) - Math.sign(errorsOf(a).length)) };
}

/** Returns a sentence that names the servers without a plan, or "" if there are none. */
export function useUnprotected() {
  const { data = [] } = useData(["backup_plans", "servers"], () => nova0.list("/unprotected-servers", "servers", { all_projects: may("admin") }));
  const more = data.length > MAX_NAMES ? ` ${t("and {count} more", { count: data.length - MAX_NAMES })}` : "";
  return data.length ? t("No plan protects these servers: {names}", { names: data.slice(0, MAX_NAMES).map(nameOf).join(", ") + more }) : "";
}
