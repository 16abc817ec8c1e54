// The hosts, their measured load and their checks, for the screens that show them.
import { nova0 } from "../../api.js";
import { byName } from "../../format.js";
import { useData } from "../../live.js";
import { useEffect, useRef } from "../../view.js";

const LOAD_INTERVAL_MS = 10_000;
const queues = [Promise.resolve(), Promise.resolve()]; // Checks take seconds, and the browser has few connections.

export const listHosts = async () => byName((await nova0.get("/hosts", { measure: false })).hosts);
export const isProblem = (check) => ["warning", "failed"].includes(check.state);

/** Returns {data, error} with the hosts. Their load takes a second to measure, and is null until then. */
export function useHosts() {
  const state = useData(["hosts", "servers", "volumes"], listHosts);
  const measured = useData([], () => nova0.get("/hosts"), [], LOAD_INTERVAL_MS).data?.hosts ?? [];
  const loads = new Map(measured.map(({ name, cpu_percent, memory_used_mb }) => [name, { cpu_percent, memory_used_mb }]));
  return { ...state, data: state.data?.map((one) => ({ ...one, ...(one.state === "up" && loads.get(one.name)) })) };
}

/** Returns a reference whose value turns false when the component is removed. */
export function useIsShown() {
  const isShown = useRef(true);
  useEffect(() => () => (isShown.current = false), []);
  return isShown;
}

/** Runs `nova0 doctor` on a host, unless the screen was left before the host's turn. */
export function runChecks(host, isShown, cached = false) {
  const result = queues.shift().then(() => (isShown.current ? nova0.get(`/hosts/${encodeURIComponent(host.name)}/doctor`, { cached }) : { checks: [] }));
  queues.push(Promise.allSettled([result]));
  return result;
}
