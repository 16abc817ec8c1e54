// The cloud's APIs, as any client asks them, and who is signed in.
// The token travels in a header and is kept in session storage: there is no cookie that another site could make use of.
import { t } from "./language.js";
import { Shared, stored } from "./view.js";

/** {token, user, project, roles}, or null. */
export const session = stored("sessionStorage", "session", null);
export const may = (role) => session.value?.roles.includes(role) ?? false;
/** Whether the cloud has ended the last session, and not its user. */
export const hasEnded = new Shared(false);

// Work of many requests must not go on for whoever signs in next: with its session, the request under way fails, and
// so does each further one at once.
let untilSignOut = new AbortController();
session.listen((now) => {
  hasEnded.set(false);
  if (now) return;
  untilSignOut.abort();
  untilSignOut = new AbortController();
});

export class ApiError extends Error {
  constructor(status, message, headers) {
    super(message);
    this.status = status;
    this.headers = headers;
  }
}

/** Beside the page, so that a proxy may put any prefix before both. */
export function address(path, query = {}) {
  const url = new URL(path, location.href);
  for (const [name, value] of Object.entries(query)) if (value != null) url.searchParams.set(name, value);
  return url;
}

/** The Response of a success. Throws ApiError, with the status 0 where nothing answered. */
export async function send(method, path, { query, body, headers, signal = untilSignOut.signal, token = session.value?.token } = {}) {
  if (token === undefined) throw new ApiError(401, t("Your session has ended. Sign in again."));
  const all = { Accept: "application/json", "OpenStack-API-Version": "compute 2.98, volume 3.71" };
  all.Prefer = "wait=0"; // else the show of a server waits a moment for its task to end
  if (token) all["X-Auth-Token"] = token;
  if (body !== undefined) all["Content-Type"] = "application/json";
  let answer;
  try {
    const request = { method, headers: { ...all, ...headers }, body: body instanceof Blob ? body : JSON.stringify(body), cache: "no-store", signal };
    answer = await fetch(address(path, query), request);
  } catch {
    throw unanswered();
  }
  if (answer.ok) return answer;
  if (answer.status === 401 && token && token === session.value?.token) {
    session.set(null);
    hasEnded.set(true);
  }
  throw refusal(answer.status, await answer.text(), answer.headers);
}

export function unanswered() {
  return new ApiError(0, t("The controller is unreachable. Run `nova0 status` on the controller."));
}

/** Each API wraps its message in its own way. */
export function refusal(status, text, headers) {
  let message;
  try {
    const body = JSON.parse(text);
    message = body.message ?? body.faultstring ?? body.description ?? Object.values(body)[0].message;
  } catch {
    message = text.slice(0, 300);
  }
  return new ApiError(status, message || `HTTP ${status}`, headers);
}

/** For `.catch()`: what is gone is null, and no error. */
export function unlessGone(error) {
  if (error.status !== 404) throw error;
  return null;
}

function service(root) {
  async function json(method, path, options) {
    const text = await (await send(method, root + path, options)).text();
    return text ? JSON.parse(text) : null;
  }
  return {
    get: (path, query, headers) => json("GET", path, { query, headers }),
    post: (path, body) => json("POST", path, { body }),
    put: (path, body) => json("PUT", path, { body }),
    patch: (path, body, headers) => json("PATCH", path, { body, headers }),
    delete: (path, query) => json("DELETE", path, { query }),
    /** All pages of a list. */
    async list(path, key, query = {}, headers) {
      const found = [];
      for (let marker = null; ; ) {
        const page = await json("GET", path, { query: { ...query, marker }, headers });
        found.push(...page[key]);
        const next = page.next ?? page.links?.next ?? page[`${key}_links`]?.find((link) => link.rel === "next")?.href;
        marker = next && address(next).searchParams.get("marker");
        if (!marker) return found;
      }
    },
  };
}

export const compute = service("v2.1");
export const identity = service("identity/v3");
export const image = service("image/v2");
export const network = service("network/v2.0");
export const volume = service("volume/v3");
export const balancer = service("load-balancer/v2/lbaas");
export const dns = service("dns/v2");
export const keyManager = service("key-manager/v1");
export const mesh = service("mesh/v1");
export const nova0 = service("nova0/v1");

async function newToken(credentials, projectId) {
  const auth = { identity: credentials, scope: projectId && { project: { id: projectId } } };
  return tokenOf(await send("POST", "identity/v3/auth/tokens?nocatalog", { body: { auth }, token: null }));
}

export async function tokenOf(answer) {
  const { user, project, roles = [] } = (await answer.json()).token;
  return { token: answer.headers.get("X-Subject-Token"), user, project, roles: roles.map((role) => role.name.toLowerCase()) };
}

const rescoped = (token, projectId) => newToken({ methods: ["token"], token: { id: token } }, projectId);

export async function ownProjects(token) {
  return (await (await send("GET", "identity/v3/auth/projects", { token })).json()).projects;
}

/** Returns the ID of the project that `nova0 up` has chosen for an administrator, if the user still has a role in it. */
async function startProjectId({ token, user, roles }) {
  if (!roles.includes("admin")) return undefined;
  const id = (await (await send("GET", `identity/v3/users/${user.id}`, { token })).json()).user["nova0:web_ui_project_id"];
  return id && (await ownProjects(token)).find((one) => one.id === id && one.enabled)?.id;
}

/** Signs in with a password. Throws ApiError; with a receipt where a passcode is missing. */
export async function signIn({ name, domain, password, passcode }) {
  const user = { name, domain: domain ? { name: domain } : { id: "default" } };
  const credentials = { methods: ["password"], password: { user: { ...user, password } } };
  if (passcode) Object.assign(credentials, { methods: ["password", "totp"], totp: { user: { ...user, passcode } } });
  await startSession(await newToken(credentials));
}

/** Signs in with the result of `tokenOf`, which may be unscoped. It opens the start project, the default one or the first. */
export async function startSession(first) {
  const id = (await startProjectId(first)) || (first.project ?? (await ownProjects(first.token))[0])?.id;
  if (!id) throw new ApiError(403, t("You are not a member of any project. Ask an administrator to add you."));
  const next = id === first.project?.id ? first : await rescoped(first.token, id);
  remember([first.token]);
  enter(next);
}

export async function switchProject(id) {
  enter(await rescoped(session.value.token, id));
}

/** A token has the roles that its user has now, which may be others than at the sign-in. */
export async function readRoles() {
  const asked = session.value;
  const { token } = await identity.get("/auth/tokens", { nocatalog: "" }, { "X-Subject-Token": asked.token });
  const roles = token.roles.map((role) => role.name.toLowerCase());
  if (asked === session.value && String(roles.toSorted()) !== String(asked.roles.toSorted())) session.set({ ...asked, roles });
}

/** Signs out every tab, and revokes every token that one of them was given. */
export async function signOut() {
  const tokens = new Set([session.value.token, ...issued.value]);
  session.set(null);
  tabs.postMessage({ kind: "sign-out" });
  for (const one of tokens) {
    await send("DELETE", "identity/v3/auth/tokens", { token: one, headers: { "X-Subject-Token": one } }).catch((error) => {
      if (![401, 404].includes(error.status)) throw error;
    });
  }
}

// The tabs of a browser share a sign-in through messages. Each tab has its own session, and so its own project.
const OTHER_PROJECT_DELAY_MS = 150; // A tab that shows the wanted project answers first.
const tabs = new BroadcastChannel(`nova0:${location.pathname}`);
const issued = stored("sessionStorage", "issued", session.value?.earlier ?? []); // Earlier releases kept them in the session.
const lastProject = stored("localStorage", "project", null);
const remember = (tokens) => issued.set([...new Set([...issued.value, ...tokens])]);
const announce = () => session.value && tabs.postMessage({ kind: "session", session: session.value, tokens: issued.value });
const noteProject = () => session.value && lastProject.set(session.value.project.id);

function enter(next) {
  remember([next.token]);
  session.set(next);
  noteProject();
  announce();
}

tabs.onmessage = ({ data }) => {
  if (data.kind === "request" && data.project === session.value?.project.id) announce();
  else if (data.kind === "request") setTimeout(announce, OTHER_PROJECT_DELAY_MS);
  else if (data.kind === "sign-out") session.set(null);
  else {
    remember(data.tokens);
    if (!session.value) session.set(data.session);
  }
};
session.listen((now) => now || issued.set([]));
addEventListener("focus", noteProject);
if (!session.value && !location.hash.startsWith("#sso=")) tabs.postMessage({ kind: "request", project: lastProject.value });
