// One stream of events keeps every screen true: it says what kind of thing has changed, and that is read again.
import { compute, may, nova0, readRoles, send, session, unlessGone, volume } from "./api.js";
import { Shared, useEffect, useState } from "./view.js";

const SILENT_MS = 40_000; // the controller writes every 15 s
const EVENTS_KEPT = 200;
const SHOWN_SINGLY = 12; // of more changed servers the list is read
const AGAIN_MS = [1000, 30_000]; // after a read that has failed: at first, and at most
const SERVERS_A_PAGE = 250; // so that no answer takes the browser long to read

/** "connecting", "live" or "offline". */
export const connection = new Shared("connecting");
/** The newest notifications, the last one first: {id, type, at, failed, serverId, name, host, requestId}. */
export const events = new Shared([]);
/** {data: the servers that the user sees, newest first; error}. An administrator sees those of all projects. */
export const servers = new Shared({});
const changes = new Shared(null); // {kind, ids}; without a kind: everything

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** `read`, run once at a time. What is asked for meanwhile makes it run once more, after as long a rest as it took. */
function coalesced(read) {
  let running = false;
  let wanted = false;
  return async () => {
    wanted = true;
    if (running) return;
    running = true;
    while (wanted) {
      wanted = false;
      const began = performance.now();
      await read();
      await sleep(Math.min(performance.now() - began, 1000));
    }
    running = false;
  };
}

/**
 * Returns {data, error} of `load()`, which runs again when one of `kinds` changes. With other `keys`, it starts afresh.
 * Measurements have no events, so `intervalMs` also repeats the load while the tab is visible.
 */
export function useData(kinds, load, keys = [], intervalMs = 0) {
  const [state, setState] = useState({});
  useEffect(() => {
    let shown = true;
    let timer;
    let failures = 0;
    const refresh = coalesced(async () => {
      if (!shown) return;
      clearTimeout(timer);
      const found = await load().then((data) => ({ data }), (error) => ({ error }));
      if (shown) setState((before) => ({ data: before.data, ...found }));
      const mayPass = found.error && (!found.error.status || found.error.status === 429 || found.error.status >= 500);
      if (mayPass) timer = setTimeout(refresh, Math.min(AGAIN_MS[0] * 2 ** failures++, AGAIN_MS[1]));
      else failures = 0;
    });
    if (connection.value !== "connecting") refresh();
    const stop = changes.listen(({ kind, ids }) => {
      const named = (one) => one === kind || (one.kind === kind && (!ids || ids.includes(one.id)));
      if (!kind || kinds.some(named)) refresh();
    });
    const polling = intervalMs && setInterval(() => document.hidden || refresh(), intervalMs);
    return () => {
      shown = false;
      clearInterval(polling);
      stop();
      setState({});
    };
  }, keys);
  return state;
}

/** Resolves with an operation once it has ended, and calls `report` with each earlier state. It survives an outage. */
export function operationEnded(id, report = () => {}) {
  return new Promise((resolve, reject) => {
    const check = coalesced(async () => {
      if (!session.value) return stop();
      try {
        const { operation } = await nova0.get(`/operations/${id}`);
        if (operation.status === "running") return report(operation);
        resolve(operation);
      } catch (error) {
        if (!error.status || error.status >= 500) return;
        reject(error);
      }
      stop();
    });
    const stop = changes.listen(({ kind = "operations", ids }) => kind === "operations" && (!ids || ids.includes(id)) && check());
    check();
  });
}

/** Gives each container that has a root volume the image which the Compute API omits. The first volume is the root. */
export async function addRootImages(listed) {
  const rootOf = (server) => !server.image && server["os-extended-volumes:volumes_attached"]?.[0]?.id;
  const ids = listed.map(rootOf).filter(Boolean);
  if (!ids.length) return;
  const roots = ids.length > 1 ? await volume.list("/volumes/detail", "volumes", { all_tenants: may("admin") || null })
    : [(await volume.get(`/volumes/${ids[0]}`).catch(unlessGone))?.volume];
  const images = new Map(roots.map((one) => [one?.id, one?.volume_image_metadata]));
  for (const server of listed) {
    const properties = images.get(rootOf(server));
    if (properties?.hw_vm_mode === "exe") server.image = { id: properties.image_id, properties, isOnVolume: true };
  }
}

/** Until `signal` ends it. */
function followServers(signal) {
  let known = new Map();
  let stale = null; // ids; null: all
  const refresh = coalesced(async () => {
    const ids = stale;
    stale = new Set();
    if (signal.aborted || ids?.size === 0) return;
    try {
      if (ids && ids.size <= SHOWN_SINGLY) {
        for (const id of ids) {
          const server = (await compute.get(`/servers/${id}`).catch(unlessGone))?.server;
          if (server) await addRootImages([server]);
          if (server && server.status !== "SOFT_DELETED") known.set(id, server);
          else known.delete(id);
        }
      } else {
        const query = { limit: SERVERS_A_PAGE, all_tenants: may("admin") || null };
        known = new Map((await compute.list("/servers/detail", "servers", query)).map((one) => [one.id, one]));
        await addRootImages([...known.values()]);
      }
      const order = (one) => one.created + one.id;
      if (!signal.aborted) servers.set({ data: [...known.values()].sort((a, b) => (order(a) < order(b) ? 1 : -1)) });
    } catch (error) {
      stale = null;
      if (!signal.aborted) servers.set({ ...servers.value, error });
      setTimeout(refresh, 3000);
    }
  });
  let down = ""; // hosts: their servers' host_status changes with no word of it
  const lookAtHosts = coalesced(async () => {
    try {
      const { services } = await compute.get("/os-services", { binary: "nova-compute" });
      const before = down;
      down = services.filter((one) => one.state !== "up").map((one) => one.host).sort().join();
      if (down !== before) changes.set({ kind: "servers" });
    } catch (error) {
      console.info("which hosts are down is not known:", error.message);
    }
  });
  const stop = changes.listen(({ kind: named, ids }) => {
    if (may("admin") && (named ?? "hosts") === "hosts") lookAtHosts();
    if ((named ?? "servers") !== "servers") return;
    stale = stale && ids ? new Set([...stale, ...ids]) : null;
    refresh();
  });
  signal.addEventListener("abort", stop);
}

/** The frames of a stream of server-sent events, those that arrived together in one list. */
async function* frames(query, lastId, signal) {
  const answer = await send("GET", "nova0/v1/events", {
    query: { all_projects: may("admin"), ...query },
    headers: lastId == null ? {} : { "Last-Event-ID": lastId },
    signal,
  });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ; ) {
    const { value, done } = await reader.read();
    if (done) return;
    const whole = (rest + value).split("\n\n");
    rest = whole.pop();
    const field = (line) => [line.slice(0, line.indexOf(":")), line.slice(line.indexOf(":") + 2)];
    yield whole.map((frame) => Object.fromEntries(frame.split("\n").map(field)));
  }
}

function keep(notifications) {
  const kept = new Map(events.value.map((one) => [one.id, one]));
  for (const frame of notifications.slice(-EVENTS_KEPT)) {
    const message = JSON.parse(frame.data);
    const of = message.payload?.["nova_object.data"] ?? {};
    kept.set(Number(frame.id), {
      id: Number(frame.id),
      type: message.event_type,
      at: message.timestamp,
      failed: message.priority === "ERROR",
      serverId: of.uuid,
      name: of.display_name ?? message.payload?.display_name,
      host: of.host,
      requestId: of.request_id,
    });
  }
  events.set([...kept.values()].sort((a, b) => b.id - a.id).slice(0, EVENTS_KEPT));
}

/** Some of what happened before `newest`, as far as that is kept. */
async function readEarlier(newest, signal) {
  for (const after of [Math.max(newest - EVENTS_KEPT / 2, 0), 0]) {
    try {
      for await (const some of frames({ follow: false }, after, signal)) keep(some.filter((frame) => frame.data));
      return;
    } catch (error) {
      if (error.status !== 410) return console.info("earlier events are not shown:", error.message);
    }
  }
}

/** Returns when the tab is shown: a browser has six connections to a site for all its tabs together. */
function shown() {
  return new Promise((resolve) => {
    if (!document.hidden) resolve();
    else document.addEventListener("visibilitychange", resolve, { once: true });
  });
}

let holds = 0;
export const isAtWork = () => holds > 0;

/** Runs `work`, and keeps the stream open meanwhile though the tab is hidden. Closing the tab is asked about. */
export async function holding(work) {
  const warn = (event) => event.preventDefault();
  holds += 1;
  addEventListener("beforeunload", warn);
  try {
    return await work();
  } finally {
    holds -= 1;
    removeEventListener("beforeunload", warn);
  }
}

async function follow(signal) {
  let lastId = null;
  while (!signal.aborted) {
    if (!holds) await shown();
    if (signal.aborted) return;
    readRoles().catch((error) => console.info("the roles are not read:", error.message)); // a stream ends when they change
    const attempt = new AbortController();
    const end = () => attempt.abort();
    let silence = setTimeout(end, SILENT_MS);
    let opened = false;
    signal.addEventListener("abort", end, { signal: attempt.signal });
    document.addEventListener("visibilitychange", () => document.hidden && !holds && end(), { signal: attempt.signal });
    try {
      for await (const some of frames({ changes: true }, lastId, attempt.signal)) {
        clearTimeout(silence);
        silence = setTimeout(end, SILENT_MS);
        if (!opened) {
          opened = true;
          if (lastId == null) readEarlier(Number(some[0]?.id ?? 0), signal);
          connection.set("live");
          changes.set({}); // changes are not sent again, as notifications are
        }
        lastId = some.findLast((frame) => frame.id)?.id ?? lastId;
        for (const frame of some) if (frame.event === "change") changes.set(JSON.parse(frame.data));
        const notifications = some.filter((frame) => frame.id && frame.data);
        if (notifications.length) keep(notifications);
      }
    } catch (error) {
      if (error.status === 410) {
        lastId = null;
        events.set([]);
      } else if (!opened && !signal.aborted && connection.value !== "offline") {
        connection.set("offline");
        changes.set({});
      }
    }
    clearTimeout(silence);
    end();
    await sleep(opened ? 200 : 1000 + 1000 * Math.random());
  }
}

let following;

function restart() {
  following?.abort();
  following = new AbortController();
  connection.set("connecting");
  events.set([]);
  servers.set({});
  if (!session.value) return changes.set({}); // This ends the waits for operations.
  followServers(following.signal);
  follow(following.signal);
}

session.listen(restart);
restart();
