// The health summary of the overview. For an administrator, it includes the results of `nova0 doctor` on the hosts.
import { may, nova0 } from "../api.js";
import { time } from "../format.js";
import { Icon } from "../icons.js";
import { t } from "../language.js";
import { servers, useData } from "../live.js";
import { html } from "../view.js";
import { isProblem, runChecks, useIsShown } from "./admin/host_data.js";
import { neverStarted, ServerLink } from "./server/status.js";

const MAX_CHECKED_HOSTS = 12; // In a larger cloud, only the Doctor screen checks the other hosts.
const MAX_LINES = 8;
const RECHECK_MS = 60_000;

function remedyOf(server) {
  if (server.status === "UNKNOWN") return server.fault?.details;
  return neverStarted(server) ? t("The server never started. Delete it and launch a new one.") : t("Hard restart, rebuild or delete the server.");
}

/** Returns {tone, who, what, remedy} for each problem that is known without running checks. */
function issuesOf(all, hosts, reported, platforms) {
  const link = (server) => html`<${ServerLink} server=${server} />`;
  const host = (name) => html`<a href="#/hosts">${name}</a>`;
  const issue = (tone, who, what, remedy) => ({ tone, who, what, remedy });
  return [
    ...hosts.filter((one) => one.state !== "up").map((one) =>
      issue("bad", host(one.name), t("down"), t("Start the host, or run `nova0 up` on it. If it cannot be recovered, run `nova0 evacuate-host {name}`.", one))),
    ...reported.map((one) => {
      const server = all.find(({ id }) => id === one.server);
      const who = server ? link(server) : hosts.some(({ name }) => name === one.host) ? host(one.host) : one.host;
      return { ...issue("bad", who, one.what, one.remedy), since: one.since };
    }),
    ...all.filter((one) => ["ERROR", "UNKNOWN"].includes(one.status)).map((one) => issue("bad", link(one), one.fault?.message ?? one.status, remedyOf(one))),
    ...platforms.filter((one) => one.emulated).map((one) =>
      issue("busy", one.hosts ? host(one.hosts.join(", ")) : one.architecture, t("Guests run without KVM and are slow."), one.reason)),
  ];
}

/** Returns the problems that the checks found, or undefined until they have run. A host without an answer is a failure. */
function useChecks(hosts) {
  const isShown = useIsShown();
  const check = (host) => runChecks(host, isShown, true).then(({ checks }) => checks.filter(isProblem), () => [{ state: "failed" }]);
  return useData([], async () => (await Promise.all(hosts.map(check))).flat(), [hosts.map((one) => one.name).join()], RECHECK_MS).data;
}

/** `hosts` is null while they are being loaded, and empty for a user who may not see them. */
export function Health({ hosts }) {
  const all = servers.use().data;
  const reported = useData(["hosts", "servers"], () => nova0.get("/health-issues"), [], RECHECK_MS).data?.health_issues;
  const platforms = useData(["hosts"], () => nova0.get("/platforms")).data?.platforms ?? [];
  const up = (hosts ?? []).filter((one) => one.state === "up");
  const checks = useChecks(up.slice(0, MAX_CHECKED_HOSTS));
  const issues = issuesOf(all ?? [], hosts ?? [], reported ?? [], platforms);
  const failed = (checks ?? []).filter((one) => one.state === "failed").length;
  const counts = [
    [failed, "doctor", "bad", (count) => t("Failed checks: {count}", { count })],
    [(checks?.length ?? 0) - failed, "doctor", "busy", (count) => t("Warnings: {count}", { count })],
    [(hosts ?? []).filter((one) => one.status !== "enabled").length, "hosts", "busy", (count) => t("Drained or disabled hosts: {count}", { count })],
    [up.length - MAX_CHECKED_HOSTS, "doctor", "idle", (count) => t("Hosts not checked: {count}", { count })],
  ].filter(([count]) => count > 0);
  const tones = [...issues.map((one) => one.tone), ...counts.map(([, , tone]) => tone)];
  const isComplete = all && hosts && reported && checks;
  const tone = ["bad", "busy"].find((one) => tones.includes(one)) ?? (isComplete ? "good" : "idle");
  const good = may("admin") ? t("All checks passed.") : t("No issues.");
  const titles = { bad: t("Something needs attention"), busy: t("The cloud works, with warnings"), good, idle: t("Checking…") };
  return html`<section class="card health ${tone}" aria-label=${t("Health")}>
    <div class="heading">
      <h2><${Icon} name=${{ good: "good", idle: "doctor" }[tone] ?? "warning"} />${titles[tone]}</h2>
      <div class="buttons">
        ${!isComplete && tone !== "idle" && html`<small>${t("Checking…")}</small>`}
        ${counts.map(([count, screen, style, text]) => html`<a class="badge ${style}" href="#/${screen}">${text(count)}</a>`)}
      </div>
    </div>
    ${issues.length > 0 && html`<ul class="lines ruled">
      ${issues.slice(0, MAX_LINES).map((one) => html`<li><p>${one.who}: ${one.what}<br /><small>${one.since && `${t("Since {time}", { time: time(one.since) })} · `}${one.remedy}</small></p></li>`)}
      ${issues.length > MAX_LINES && html`<li class="muted">${t("and {count} more", { count: issues.length - MAX_LINES })}</li>`}
    </ul>`}
  </section>`;
}
