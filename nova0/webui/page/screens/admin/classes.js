// A class is the users and projects that bear its name: the same as those of `nova0 class` (docs/how-to/teaching.md).
import { identity, nova0 } from "../../api.js";
import { ask, FieldError, toast } from "../../dialog.js";
import { base64, EXPIRES_AT, expiry } from "../../format.js";
import { t } from "../../language.js";
import { holding, servers, useData } from "../../live.js";
import { buttonsColumn, Table } from "../../table.js";
import { html } from "../../view.js";
import { Card, download, Empty, loaded, Menu, Screen } from "../../widgets.js";
import { classLaunchRoute, LAUNCH_CLASS, useClassLaunches } from "../launch/for_class.js";
import { endOf, listSso, newPassword, PROVIDER, readAccounts, resetPassword, ssoPath, Standing, update } from "./accounts.js";
import { askToDelete, Operations, startOperation, useOperations } from "../../workflows.js";

const CLASS = "nova0:class";
const NAME = /^[\p{L}\p{N}][\p{L}\p{M}\p{N}._+@-]{0,63}$/u;
const MOST = 500; // students at a time
const MAX_FILE_BYTES = 80 * 1024;
const SAME = {
  nova0: ["nova0 class list", "# nova0 class add os101.csv --expires 2027-03-31", "# nova0 class expire os101 now", "# nova0 class rm os101"],
  openstack: [`# openstack project create --property ${CLASS}=os101 alice`],
  python: ["for project in cloud.identity.get('/projects').json()['projects']:", `    print(project['name'], project.get('${CLASS}'))`],
};

const number = (name, label, initial, least = -1) => ({ name, label, initial, type: "number", min: least });
const limitFields = () => [
  number("instances", t("Servers per student"), 2),
  number("cores", t("vCPUs per student"), 4),
  number("ram", t("Memory per student (MiB)"), 4096),
  { name: "day", label: t("Last day"), type: "date", min: new Date().toLocaleDateString("sv"), optional: true },
];
const quotasOf = ({ instances, cores, ram }) => ({ instances: Number(instances), cores: Number(cores), ram: Number(ram) });
const saveRule = (name, fields) => identity.put(ssoPath("classes", name), { class: fields });

/** Returns the file's bytes in base64, so that the controller detects their encoding as `nova0 class add` does. */
async function readFile({ file, names }) {
  if (names.trim()) throw new FieldError("names", t("Either choose a file or enter names."));
  if (file.size > MAX_FILE_BYTES) throw new FieldError("file", t("The file can have at most 80 KiB. Remove unused columns."));
  return base64(new Uint8Array(await file.arrayBuffer()));
}

/** Reads the list, and shows the accounts for confirmation. Throws if a name is invalid or belongs to somebody else. */
async function preview(values) {
  const { name, count, names } = values;
  if (!NAME.test(name)) throw new FieldError("name", t("{name}: a name must start with a letter or digit, and can contain up to 64 letters, digits and . _ - + @ characters.", { name }));
  const numbered = Array.from({ length: count }, (_, at) => `${name}-${String(at + 1).padStart(2, "0")}`);
  const list = values.file.name ? { file: await readFile(values) } : { text: names.trim() ? names : numbered.join("\n") };
  const { students, notes } = await nova0.post("/class-lists/preview", { ...list, user_column: values.user_column.trim() || undefined });
  if (students.length > MOST) throw new Error(t("You can create at most {count} at a time.", { count: MOST }));
  const accounts = await readAccounts();
  const listed = (kind) => accounts[`${kind}s`].filter((one) => students.some((student) => student[kind] === one.name));
  const taken = [...listed("user"), ...listed("project")].find((one) => one.domain_id === "default" && one[CLASS] !== name);
  if (taken) throw new Error(t("{name} already exists outside this class. Nothing was created.", taken));
  for (const one of students) one.expires ??= values.day ? endOf(values.day) : null;
  const columns = [
    { title: t("Student"), cell: (one) => one.user },
    { title: t("Project"), cell: (one) => one.project },
    { title: t("Role"), cell: (one) => one.role },
    { title: t("Last day"), cell: (one) => one.expires && new Date(one.expires).toLocaleDateString("sv") },
  ];
  ask({
    title: t("Create these accounts?"),
    text: html`${notes.map((note) => html`<p class="problem">${note}</p>`)}
      <${Table} brief label=${name} columns=${columns} rows=${students.map((one) => ({ id: one.user, ...one }))} />`,
    confirm: t("Create a class"),
    run: () => make(values, students, accounts),
  });
}

async function make(values, students, accounts) {
  const exists = (name) => accounts.users.some((one) => one.name === name && one.domain_id === "default");
  const passwords = [];
  const completed = students.map((student) => {
    const password = exists(student.user) ? "" : student.password || newPassword();
    if (password && !student.password) passwords.push(`${student.user},${student.project},${password}\n`);
    const team = students.filter((one) => one.project === student.project);
    return { ...student, password, quotas: Object.assign(quotasOf(values), ...team.map((one) => one.quotas)) };
  });
  function handOut() {
    if (!passwords.length) return;
    const list = `user,project,password\n${passwords.join("")}`;
    const save = () => download(`${values.name}.csv`, `\ufeff${list}`); // Excel needs the BOM to recognize UTF-8.
    const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);
    ask({
      title: t("The students' passwords"),
      text: html`<p>${t("These passwords will not be shown again. Students sign in at {address}", { address: location.href.split("#")[0] })}</p>
        ${isLocal && html`<p class="problem">${t("This address works only on this machine. For other machines, start the cloud with `nova0 up --public ADDRESS`.")}</p>`}
        <pre class="passwords" tabindex="0">${list}</pre>`,
      confirm: t("Download"),
      run: save,
    });
  }
  await startOperation("create-class", { name: values.name, students: completed });
  handOut(); // This does not wait for the operation, because closing the tab would lose the passwords.
}

function add() {
  ask({
    title: t("Create a class"),
    text: t("Each student gets a project with a network. To add students to a class, enter its name. Existing students keep their passwords, and get these quotas if you list them again."),
    fields: [
      { name: "name", label: t("Name"), placeholder: "os101" },
      { ...number("count", t("Students"), 30, 1), max: MOST },
      { name: "names", label: t("Student names (instead of numbers)"), type: "textarea", rows: 3, optional: true, hint: t("Enter one user name per line, or paste a table with a column named user.") },
      { name: "file", label: t("Class list file (instead of names)"), type: "file", optional: true, hint: t("Choose a CSV or text file.") },
      { name: "user_column", label: t("User column"), optional: true, hint: t("Enter the header of the column with the user names (--user-column), if it is not detected.") },
      ...limitFields(),
    ],
    run: preview,
  });
}

function addFromGroup({ providers, classes }) {
  ask({
    title: t("Create from a group"),
    text: t("Each member of the group gets a project with a network at the next sign-in."),
    fields: [
      { name: "name", label: t("Name"), placeholder: "os101" },
      { name: "provider", label: t("Identity provider"), options: providers.map(({ id }) => [id, id]) },
      { name: "group", label: t("Group"), hint: t("Enter the group's name at the provider, or * for all users.") },
      ...limitFields(),
    ],
    confirm: t("Create a class"),
    run({ name, provider, group, day, ...limits }) {
      if (classes.some((one) => one.name === name && one.rule)) throw new FieldError("name", t("A group already defines this class."));
      return saveRule(name, { provider, group, quotas: quotasOf(limits), expires_at: endOf(day) });
    },
  });
}

const everybody = ({ users, projects }) => [...users.map((one) => ["user", one]), ...projects.map((one) => ["project", one])];

const expire = (label, members, when) => holding(async () => {
  if (members.rule) await saveRule(members.name, { expires_at: when, lifetime: null });
  for (const [kind, one] of everybody(members)) await update(kind, one, { [EXPIRES_AT]: when });
  toast(t("{label}: done.", { label }));
});

function setLastDay(members) {
  ask({
    title: t("Set the last day"),
    fields: [{ name: "day", label: t("Last day"), type: "date", hint: t("Leave this empty for no expiry."), optional: true }],
    confirm: t("Save"),
    run: ({ day }) => expire(t("Set the last day"), members, endOf(day)),
  });
}

function expireNow(members) {
  ask({
    title: t("Expire now"),
    text: members.rule && !members.users.length
      ? t("The projects of {name} can no longer be used, and their servers are stopped. Nothing is deleted.", members)
      : t("The students of {name} can no longer sign in, and their servers are stopped. Nothing is deleted.", members),
    danger: true,
    run: () => expire(t("Expire now"), members, expiry(new Date(Date.now() - 60_000))),
  });
}

function reset(name, projects, target) {
  askToDelete(target, {
    title: t("Reset {name}", { name }),
    text: t("All resources are deleted in these projects: {names}. Each project gets a new network. Users, passwords and quotas are kept.", { names: projects.map((one) => one.name).join(", ") }),
    confirm: t("Reset"),
    danger: true,
    run: () => startOperation("reset", target),
  });
}

function remove(members) {
  askToDelete({ class: members.name }, {
    title: t("Delete this class?"),
    text: members.rule && !members.users.length
      ? t("The rule and the projects of {name} are deleted, with all their resources. The users remain.", members)
      : t("The users and projects of {name} are deleted, with all their resources.", members),
    fields: [{ name: "name", label: t("Type the name to confirm") }],
    confirm: t("Delete"),
    danger: true,
    run({ name }) {
      if (name !== members.name) throw new FieldError("name", t("The name does not match."));
      return startOperation("purge", { class: members.name });
    },
  });
}

/** Returns a row for each member of the group who has a project. The row has the status of that project. */
function groupStudents({ rule, projects }) {
  return (rule?.projects ?? []).flatMap(({ id, user }) =>
    projects.filter((one) => one.id === id).map((one) => ({ ...one, name: user, default_project_id: id, [PROVIDER]: rule.provider })));
}

function Class({ members, owned, lastLaunch }) {
  const { rule } = members;
  const projectOf = (user) => members.projects.find((one) => one.id === user.default_project_id);
  const columns = [
    { title: t("Student"), cell: (one) => one.name },
    { title: t("Status"), cell: (one) => html`<${Standing} of=${one} />` },
    { title: t("Project"), class: "wide", cell: (one) => projectOf(one)?.name },
    { title: t("Servers"), cell: (one) => owned.get(one.default_project_id)?.length ?? 0 },
    buttonsColumn((one) => [
      !one[PROVIDER] && [t("New password"), () => resetPassword(one)],
      projectOf(one) && [t("Reset"), () => reset(projectOf(one).name, [projectOf(one)], { project_id: projectOf(one).id }), "destructive"],
    ]),
  ];
  const items = [
    [t("Set the last day"), () => setLastDay(members)],
    [t("Expire now"), () => expireNow(members), "destructive"],
    members.projects.length > 0 && [t("Reset all"), () => reset(members.name, members.projects, { class: members.name }), "destructive"],
    [t("Delete"), () => remove(members), "destructive"],
  ];
  const actions = html`${members.projects.length > 0 && html`<a class="button" href=${classLaunchRoute(members.name)}>${t("Launch for each student")}</a>`}
    <${Menu} label=${t("Class actions")} items=${items.filter(Boolean)} />`;
  return html`<${Card} title=${members.name} actions=${actions}>
    ${lastLaunch?.status === "failed" && html`<p class="problem"><a href=${classLaunchRoute(members.name)}>${lastLaunch.error}</a></p>`}
    ${rule && html`<p>${t("The group {group} of {provider} has {member_count} known members.", rule)}${" "}
      <${Standing} of=${{ enabled: true, [EXPIRES_AT]: rule.expires_at }} /></p>`}
    <${Table} compact label=${members.name} columns=${columns} rows=${[...members.users, ...groupStudents(members)]}
      empty=${{ title: rule ? t("Each member of the group gets a project with a network at the next sign-in.") : t("This class has no students.") }} />
  <//>`;
}

async function read() {
  const [{ users, projects }, rules, providers] = await Promise.all([readAccounts(), listSso("classes"), listSso("providers")]);
  const of = (things, name) => things.filter((one) => one[CLASS] === name && one.domain_id === "default");
  const names = new Set([...users, ...projects].map((one) => one[CLASS]).filter((name) => name && typeof name === "string"));
  for (const rule of rules) names.add(rule.name);
  const all = [...names].sort().map((name) => ({ name, users: of(users, name), projects: of(projects, name), rule: rules.find((one) => one.name === name) }));
  return { providers, classes: all.filter((one) => one.rule || everybody(one).length) };
}

export default function Classes() {
  const state = useData(["identity"], read);
  const owned = Map.groupBy(servers.use().data ?? [], (one) => one.tenant_id);
  const launches = useClassLaunches();
  const running = useOperations("create-class", LAUNCH_CLASS, "reset", "purge");
  const actions = html`${state.data?.providers.length > 0 && html`<button onClick=${() => addFromGroup(state.data)}>${t("Create from a group")}</button>`}
    <button class="primary" onClick=${add}>${t("Create a class")}</button>`;
  return html`<${Screen} title=${t("Classes")} actions=${actions} same=${SAME}>
    <${Operations} of=${running} />
    ${loaded(state, ({ classes }) => classes.length
      ? classes.map((one) => html`<${Class} key=${one.name} members=${one} owned=${owned} lastLaunch=${launches.find(({ subject }) => subject === one.name)} />`)
      : html`<${Empty} icon="classes" title=${t("No classes yet.")} text=${t("A class gives each student an account, a project and a quota, and can expire at the end of the term.")} />`)}
  <//>`;
}
