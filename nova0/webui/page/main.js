// The frame around the screens. Each screen is a module that is loaded when it is first opened: see docs/reference/web-ui.md.
import { address, identity, may, ownProjects, send, session, signOut } from "./api.js";
import { ask, attempt, Dialogs, FieldError, forgetAll, toast } from "./dialog.js";
import { Icon } from "./icons.js";
import { language, LANGUAGES, setLanguage, t } from "./language.js";
import { connection, isAtWork, useData } from "./live.js";
import { EmptyProject, enterProject } from "./screens/empty_project.js";
import { SignIn } from "./screens/sign_in.js";
import { html, isPhone, render, route, stored, useEffect, useErrorBoundary, useRef, useState } from "./view.js";
import { isAdminScreen } from "./widgets.js";

// The first word of the address, and the title in the menu. The module is screens/WORD.js, or screens/admin/WORD.js.
const screens = () => ({
  overview: t("Overview"),
  servers: t("Servers"),
  launch: t("Launch"),
  images: t("Images"),
  volumes: t("Volumes"),
  shares: t("Shares"),
  buckets: t("Buckets"),
  networks: t("Networks"),
  balancers: t("Load balancers"),
  dns: t("DNS zones"),
  backups: t("Backup plans"),
  keys: t("Keys"),
  quotas: t("Quotas"),
  events: t("Events"),
});
const adminScreens = () => ({
  hosts: t("Hosts"),
  flavors: t("Flavors"),
  external: t("External networks"),
  doctor: t("Doctor"),
  alerts: t("Alerts"),
  mesh: t("Mesh"),
  projects: t("Projects"),
  users: t("Users"),
  classes: t("Classes"),
  providers: t("Identity providers"),
});

const theme = stored("localStorage", "theme", "system");
const showTheme = () => (document.documentElement.dataset.theme = theme.value);

function Preferences() {
  const themes = { system: t("System theme"), light: t("Light"), dark: t("Dark") };
  const choice = (label, options, value, set) => html`<select aria-label=${label} value=${value} onChange=${attempt((event) => set(event.target.value))}>
    ${Object.entries(options).map(([code, name]) => html`<option value=${code}>${name}</option>`)}
  </select>`;
  return html`<div class="preferences">
    ${choice(t("Language"), LANGUAGES, language.value, setLanguage)}
    ${choice(t("Theme"), themes, theme.use(), (value) => theme.set(value))}
  </div>`;
}

function changePassword() {
  const password = (name, label, autocomplete) => ({ name, label, type: "password", autocomplete });
  ask({
    title: t("Change password"),
    text: t("You will have to sign in again. Update the password in your clouds.yaml, too."),
    fields: [
      password("original_password", t("Password"), "current-password"),
      password("password", t("New password"), "new-password"),
    ],
    async run(user) {
      await send("POST", `identity/v3/users/${session.value.user.id}/password`, { body: { user }, token: null }).catch((error) => {
        throw /requires authentication/.test(error.message) ? new FieldError("original_password", t("The old password is wrong.")) : error;
      });
      session.set(null);
    },
  });
}

function leave() {
  function run() {
    signOut().catch((error) => toast(t("Your token could not be revoked, and stays valid until it expires: {message}", error), true));
    location.hash = "#/";
  }
  if (isAtWork()) ask({ title: t("Sign out"), text: t("A task is still running in this tab. Signing out stops it."), danger: true, run });
  else run();
}

async function chooseProject({ target }) {
  try {
    await enterProject(target.value);
  } finally {
    target.value = session.value?.project.id;
  }
}

function Header({ user, project, projects = [project], isMenuOpen, toggleMenu }) {
  const state = connection.use();
  const words = { connecting: t("Connecting"), live: t("Live"), offline: t("Disconnected: data may be out of date") };
  return html`<header>
    <button class="plain narrow" aria-label=${t("Menu")} aria-expanded=${isMenuOpen} aria-controls="menu" onClick=${toggleMenu}><${Icon} name="menu" /></button>
    <span class="connection ${state}" role="status">${words[state]}</span>
    <label><span>${t("Project")}</span>
      <select value=${project.id} onChange=${attempt(chooseProject)}>
        ${projects.map((one) => html`<option key=${one.id} value=${one.id}>${one.name}</option>`)}
      </select>
    </label>
    ${!isPhone.use() && html`<${Account} user=${user} />`}
  </header>`;
}

function showExternalAccount(provider) {
  ask({
    title: t("Your account"),
    text: html`<p>${t("Your password is managed by {provider}. To use the command line, run:", { provider })}</p>
      <pre tabindex="0">nova0 login ${address(".").href} --provider ${provider}</pre>`,
  });
}

async function providerOf(user) {
  if (user["OS-FEDERATION"]) return user["OS-FEDERATION"].identity_provider.id;
  return user.domain.id !== "default" && (await identity.get(`/users/${user.id}`)).user["nova0:provider"];
}

function Account({ user }) {
  const provider = useData([], () => providerOf(user)).data;
  const [title, open] = provider ? [t("Your account"), () => showExternalAccount(provider)] : [t("Change password"), changePassword];
  return html`<div class="account">
    <button class="plain user" title=${title} onClick=${open}>
      <${Icon} name="users" /><span class="unseen">${t("User")}</span><span>${user.name}</span>
    </button>
    <button class="plain" onClick=${leave}>${t("Sign out")}</button>
  </div>`;
}

function Opened({ name, words }) {
  const [{ Shown, problem }, setState] = useState({});
  const [fault] = useErrorBoundary((error) => console.error(error));
  useEffect(() => {
    const isAdmins = Object.hasOwn(adminScreens(), name);
    isAdminScreen.set(isAdmins || location.hash.startsWith("#/launch/class/"));
    if (!isAdmins && !Object.hasOwn(screens(), name)) setState({ problem: t("This page does not exist.") });
    else if (isAdmins && !may("admin")) setState({ problem: t("This page is for administrators.") });
    else {
      import(`./screens/${isAdmins ? "admin/" : ""}${name}.js`).then(
        (module) => setState({ Shown: module.default }),
        () => setState({ problem: t("This page could not be loaded. Reload it when the controller is reachable.") }),
      );
    }
  }, []);
  if (problem || fault) return html`<h1>nova0</h1><p class="problem" role="alert">${problem ?? String(fault)}</p>`;
  return Shown && html`<${Shown} words=${words} />`;
}

function Frame({ user, project }) {
  const [first, ...words] = route.use();
  const name = first || "overview";
  const main = useRef();
  const projects = useData(["identity"], ownProjects).data;
  const isProjectList = Object.hasOwn(screens(), name) && !words.length;
  const [isMenuOpen, setMenuOpen] = useState(false);
  useEffect(() => {
    main.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [name, words[0]]);
  const links = (titles) => Object.entries(titles).map(([word, title]) =>
    html`<a href="#/${word}" aria-current=${word === name && "page"} onClick=${() => setMenuOpen(false)}><${Icon} name=${word} />${title}</a>`);
  return html`<div class="frame" onKeyDown=${(event) => event.key === "Escape" && setMenuOpen(false)}>
    <button class="skip" onClick=${() => main.current.focus()}>${t("Skip to the content")}</button>
    <${Header} user=${user} project=${project} projects=${projects} isMenuOpen=${isMenuOpen} toggleMenu=${() => setMenuOpen(!isMenuOpen)} />
    <div class="side ${isMenuOpen ? "open" : ""}" id="menu"><nav aria-label=${t("Navigation")}>
      <a class="brand" href="#/" onClick=${() => setMenuOpen(false)}>nova0</a>
      ${links(screens())} ${may("admin") && html`<small>${t("Administration")}</small>${links(adminScreens())}`}
      ${isPhone.use() && html`<${Account} user=${user} />`}
    </nav></div>
    <main ref=${main} tabindex="-1">
      ${isProjectList && html`<${EmptyProject} project=${project} own=${projects} />`}
      <${Opened} key=${name} name=${name} words=${words} />
    </main>
    <footer><${Preferences} /></footer>
  </div>`;
}

function Page() {
  const now = session.use();
  language.use();
  const shown = now ? html`<${Frame} key=${now.token + now.roles} ...${now} />` : html`<${SignIn}><${Preferences} /><//>`;
  return html`${shown}<${Dialogs} />`;
}

theme.listen(showTheme);
showTheme();
session.listen(forgetAll);
await setLanguage().catch((error) => console.error("the catalogue was not loaded:", error));
const page = document.getElementById("page");
page.replaceChildren();
render(html`<${Page} />`, page);
